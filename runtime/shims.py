"""Shims that their containerd forgot: a containerd that is killed while a pod starts leaves one
that its successor neither uses nor ends.

A shim is forgotten when the runtime lists nothing by its id and it is older than the containerd
that answers now, or than any start that this agent still waits for: a call that is given up, as by
an agent that is killed, may leave one, too. A younger one may belong to a pod that is just being
started.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import signal
import socket
import struct
import time
from collections.abc import Container
from dataclasses import dataclass
from pathlib import Path

PROGRAM = "containerd-shim-runc-v2"
CLEANING_S = 10.0
"""So long is containerd left to clean up by itself after a call that was given up."""
_LOGS = "io.kubernetes.cri.sandbox-log-directory"
_STARTED = 19  # the 22nd field of /proc/PID/stat, counted behind the program's name


@dataclass(frozen=True, slots=True)
class Shim:
    """One process. id: of the sandbox it was made for. logs: the directory of the pod's logs, ""
    = unknown. started: in ticks since the machine's start. deserted: containerd has removed the
    directory it works in, and it holds no process."""

    pid: int
    id: str
    logs: str
    started: int
    deserted: bool = False


def forgotten(shims: list[Shim], known: Container[str], since: int, data: Path) -> list[Shim]:
    """Those that nobody will end. since: see `settled_since`. data: the directory below
    which our pods log; a shim whose pod logs elsewhere is somebody else's. A deserted one is of use
    to nobody, whosever it was."""
    return [
        shim
        for shim in shims
        if shim.id not in known
        and shim.started < since
        and (shim.deserted or (shim.logs and Path(shim.logs).is_relative_to(data)))
    ]


def end_forgotten(
    address: Path,
    known: Container[str],
    data: Path,
    begun_s: float = math.inf,
    cleaning_s: float = CLEANING_S,
) -> int:
    """Look, and end them; returns how many. Raises OSError when nobody answers on the socket."""
    # In this order: what starts in between is younger than the containerd.
    found = forgotten(of(address), known, settled_since(address, begun_s, cleaning_s), data)
    for shim in found:
        end(shim)
    return len(found)


def of(address: Path) -> list[Shim]:
    """The shims of the containerd on this socket."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it ended meanwhile
            words = (folder / "cmdline").read_bytes().decode(errors="replace").split("\0")
            if Path(words[0]).name == PROGRAM and str(address) in words and "-id" in words:
                pid = int(folder.name)
                name = words[words.index("-id") + 1]
                bundle = folder / "cwd"
                gone = str(bundle.readlink()).endswith(" (deleted)")
                deserted = gone and not _children(pid)
                found.append(Shim(pid, name, _logs(bundle), started(pid), deserted))
    return found


def settled_since(address: Path, begun_s: float = math.inf, cleaning_s: float = CLEANING_S) -> int:
    """What began before this time, in ticks since the machine's start, is known to the containerd
    on the socket or will never be. begun_s: when the oldest start began that is still under way, in
    seconds since the machine's start. Asked by whoever alone starts pods there. Raises OSError."""
    now_s = time.clock_gettime(time.CLOCK_BOOTTIME)
    waited_for = int(min(begun_s, now_s - cleaning_s) * os.sysconf("SC_CLK_TCK"))
    return max(answering_since(address), waited_for)


def moment(ticks: int) -> float:
    """Ticks since the machine's start as Unix seconds."""
    since_s = time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
    return time.time() - since_s


def answering_since(address: Path) -> int:
    """When the process that listens on the socket started. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as asked:
        asked.connect(str(address))
        credentials = asked.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    return started(struct.unpack("3i", credentials)[0])


def end(shim: Shim) -> None:
    """Kill it with what it holds. Its mounts go with the next start of containerd."""
    for pid in (*_children(shim.pid), shim.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def _children(pid: int) -> list[int]:
    """None of a process that is gone. Raises OSError when that cannot be told."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return [
            int(child)
            for file in Path(f"/proc/{pid}/task").glob("*/children")
            for child in file.read_text().split()
        ]
    return []


def started(pid: int) -> int:
    """When a process did, in ticks since the machine's start. Raises OSError."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[_STARTED])


def _logs(bundle: Path) -> str:
    """Read from the container's specification in the directory the shim works in."""
    try:
        annotations = json.loads((bundle / "config.json").read_text()).get("annotations", {})
    except (OSError, ValueError):
        return ""
    return str(annotations.get(_LOGS, ""))
