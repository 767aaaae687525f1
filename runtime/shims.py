"""Find and kill orphaned containerd shims.

If containerd is killed while a pod starts, it leaves a shim that its successor neither uses nor
stops. An abandoned call, such as one from a killed agent, can do the same.

A shim is an orphan if the runtime lists nothing with its ID and it is too old to belong to a pod
that is still starting. A shim is too old in either of two cases:

- It started before the running containerd process did.
- It started more than CLEANING_S ago, and before the oldest pod start that is still in progress.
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

from holdfast.runtime import _pid_namespaces

PROGRAM = "containerd-shim-runc-v2"
CLEANING_S = 10.0
"""How long containerd gets to clean up by itself after an abandoned call."""
_LOG_DIRECTORY_ANNOTATION = "io.kubernetes.cri.sandbox-log-directory"
_START_TIME_INDEX = 19  # Field 22 of /proc/PID/stat, counted after the program's name.


@dataclass(frozen=True, slots=True)
class Shim:
    """A shim process."""

    pid: int
    id: str
    """The ID of the sandbox that it was started for."""
    logs: str
    """The pod's log directory, or "" if that is unknown."""
    started: int
    """Its start time in clock ticks since boot."""
    deserted: bool = False
    """Whether containerd has deleted its working directory and it has no child processes."""


def find_orphans(
    shims: list[Shim], known_ids: Container[str], since: int, data: Path
) -> list[Shim]:
    """Return the orphans among the shims.

    `known_ids` holds the IDs that the runtime lists. `since` is an upper bound, the cutoff from
    `orphan_cutoff`: only shims that started before it can be orphans. A shim whose pod does not log
    below `data`, the agent's data directory, belongs to another user of containerd and is left
    alone. The exception is a deserted shim, which has neither a working directory nor children: it
    is an orphan no matter who owns it.
    """
    return [
        shim
        for shim in shims
        if shim.id not in known_ids
        and shim.started < since
        and (shim.deserted or (shim.logs and Path(shim.logs).is_relative_to(data)))
    ]


def kill_orphans(
    address: Path,
    known_ids: Container[str],
    data: Path,
    begun_s: float = math.inf,
    cleaning_s: float = CLEANING_S,
) -> int:
    """Kill the orphaned shims and return their number.

    `address` is containerd's socket. See `find_orphans` for `known_ids` and `data`, and
    `orphan_cutoff` for `begun_s` and `cleaning_s`. Raises OSError if containerd is not listening.
    """
    # List the shims first, so that any started in between is younger than containerd.
    orphans = find_orphans(
        list_shims(address), known_ids, orphan_cutoff(address, begun_s, cleaning_s), data
    )
    for shim in orphans:
        kill(shim)
    return len(orphans)


def list_shims(address: Path) -> list[Shim]:
    """Return the shims of the containerd on this socket."""
    shims = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has exited.
            words = (folder / "cmdline").read_bytes().decode(errors="replace").split("\0")
            is_shim = Path(words[0]).name == PROGRAM and str(address) in words and "-id" in words
            if is_shim and not _pid_namespaces.is_nested(int(folder.name)):
                pid = int(folder.name)
                sandbox_id = words[words.index("-id") + 1]
                bundle = folder / "cwd"
                is_deleted = str(bundle.readlink()).endswith(" (deleted)")
                deserted = is_deleted and not _children(pid)
                shims.append(Shim(pid, sandbox_id, _log_directory(bundle), started(pid), deserted))
    return shims


def orphan_cutoff(address: Path, begun_s: float = math.inf, cleaning_s: float = CLEANING_S) -> int:
    """Return the time, in clock ticks since boot, before which an orphaned shim must have started.

    A sandbox whose start began before the cutoff is either listed by containerd or was abandoned.
    `begun_s` is when the oldest pod start in progress began, in seconds since boot, or infinity if
    there is none. `cleaning_s` is how long containerd gets to clean up after an abandoned call.
    The caller must be the only one that starts pods on this containerd. Raises OSError.
    """
    now_s = time.clock_gettime(time.CLOCK_BOOTTIME)
    cutoff_ticks = int(min(begun_s, now_s - cleaning_s) * os.sysconf("SC_CLK_TCK"))
    return max(listener_start_time(address), cutoff_ticks)


def ticks_to_unix(ticks: int) -> float:
    """Convert clock ticks since boot to Unix seconds."""
    age_s = time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
    return time.time() - age_s


def listener_start_time(address: Path) -> int:
    """Return when the process that listens on the socket started, in clock ticks since boot.

    Raises OSError.
    """
    return started(listener_pid(address))


def listener_pid(address: Path) -> int:
    """Return the process that listens on the socket. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(address))
        credentials = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    return int(struct.unpack("3i", credentials)[0])


def kill(shim: Shim) -> None:
    """Kill a shim and its children. containerd removes its mounts at the next start."""
    for pid in (*_children(shim.pid), shim.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def _children(pid: int) -> list[int]:
    """Return a process's children, or none if it is gone. Raises OSError for other failures."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return [
            int(child)
            for file in Path(f"/proc/{pid}/task").glob("*/children")
            for child in file.read_text().split()
        ]
    return []


def started(pid: int) -> int:
    """Return a process's start time in clock ticks since boot. Raises OSError."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[_START_TIME_INDEX])


def _log_directory(bundle: Path) -> str:
    """Return the pod's log directory from the OCI spec in the shim's bundle, or ""."""
    try:
        annotations = json.loads((bundle / "config.json").read_text()).get("annotations", {})
    except (OSError, ValueError):
        return ""
    return str(annotations.get(_LOG_DIRECTORY_ANNOTATION, ""))
