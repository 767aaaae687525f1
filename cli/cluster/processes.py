"""Find the processes of Holdfast clusters on this machine by their command lines, and run commands.

A cluster's processes are its programs, its containerd instances and the shims of its pods.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from holdfast.cli import program_table
from holdfast.cli.program_table import PROGRAMS, MachineRole
from holdfast.runtime import _pid_namespaces
from holdfast.system.process.subprocesses import OnInterruption, run_async

NODE_PROGRAMS = program_table.names_with_role(MachineRole.NODE)
CONTROL = program_table.CONTROL.name
SHIM = "containerd-shim-runc-v2"
_DEFAULT_NODE_DIR = Path("/var/lib/holdfast/node")  # The default data directory of `holdfast node`.


@dataclass(frozen=True, slots=True)
class RunningProcess:
    """A running process of a cluster."""

    pid: int
    name: str
    """The name of a Holdfast program, "containerd" or SHIM."""
    path: Path
    """The data directory, configuration file or socket on its command line."""
    network: str
    """Its network namespace, as the kernel names it."""
    argv: tuple[str, ...] = ()
    """Its command line."""

    @property
    def data_dir(self) -> Path | None:
        """Return the data directory of its `holdfast up` cluster, or None if it belongs to none."""
        for folder in self.path.parents:
            if (folder / "up.json").exists():
                return folder
        return None


def list_running() -> Iterator[RunningProcess]:
    """Yield every running process that belongs to a cluster, except those in containers."""
    for pid, words in command_lines():
        with contextlib.suppress(OSError):  # The process has just exited.
            if (identified := identify(words)) and not _pid_namespaces.is_nested(pid):
                yield RunningProcess(pid, *identified, network_of(str(pid)), words)


def command_lines() -> Iterator[tuple[int, tuple[str, ...]]]:
    """Yield the PID and command line of every process on this machine."""
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has just exited.
            line = (folder / "cmdline").read_bytes().decode(errors="replace")
            yield int(folder.name), tuple(line.removesuffix("\0").split("\0"))


def network_of(pid: str = "self") -> str:
    """Return the network namespace of a process. Raises OSError if the process has exited."""
    return str(Path(f"/proc/{pid}/ns/net").readlink())


def identify(words: Sequence[str]) -> tuple[str, Path] | None:
    """Return the program name and path of a cluster's process, given its command line `words`.

    The path is the program's data directory, containerd's configuration file or a shim's socket.
    Return None for unrelated processes and for agents of hollow (simulated) nodes.
    """
    program = Path(words[0]).name
    if program == "containerd":
        path = flag_value(words, "--config")
    elif program == SHIM:
        path = flag_value(words, "-address")
    else:
        program = next(
            (candidate for candidate in PROGRAMS if f"holdfast.{candidate}" in words[1:3]), ""
        )
        if not program or flag_value(words, "--hollow"):
            return None
        path = flag_value(words, PROGRAMS[program].dir_flag) or str(_DEFAULT_NODE_DIR)
    return (program, Path(path)) if path else None


def flag_value(words: Sequence[str], flag: str) -> str:
    """Return the value of a flag in the command line `words`, or "" if it is not there."""
    for word, next_word in pairwise((*words, "")):
        if word == flag:
            return next_word
        if word.startswith(f"{flag}="):
            return word.partition("=")[2]
    return ""


async def run(argv: list[str], stdin: str = "") -> tuple[int, str]:
    """Run a command and return its exit code and combined output."""
    result = await run_async(
        argv, stdin=stdin, merge_stderr=True, on_interruption=OnInterruption.LEAVE_RUNNING
    )
    return result.returncode, result.stdout
