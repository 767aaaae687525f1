"""How `holdfast down` asks a node agent on the same machine to stop its pods.

The supervisor, which is the process that started the agent, writes a request into the agent's
directory and sends `SIGNAL`. The agent stops its pods and keeps a progress file there up to date.
It keeps running until it gets SIGTERM, so that its node is not marked unreachable while other nodes
are still stopping their pods.
"""

from __future__ import annotations

import contextlib
import json
import signal
from typing import TYPE_CHECKING, NamedTuple

from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

SIGNAL = signal.SIGUSR1
_REQUEST = "stop-request"
_HELD = "stop-held"
_PROGRESS = "stop-progress.json"


class StopProgress(NamedTuple):
    """What an agent is still waiting for."""

    running: tuple[str, ...]
    """The pods that still have processes, as NAMESPACE/NAME."""
    deadline: float
    """The time by which the last of those pods will have been killed, in Unix seconds."""
    done: bool = False
    """Whether the agent has finished, and has tried to report the pods' statuses."""


def limit_grace(directory: Path, grace_s: int) -> None:
    """Ask the agent to cap each pod's grace period at `grace_s`.

    If the request cannot be written, as on a full disk, pods keep their own grace periods.
    """
    with contextlib.suppress(OSError):
        (directory / _REQUEST).write_text(f"{grace_s}\n")


def grace_limit_s(directory: Path) -> int | None:
    """Return the cap that `limit_grace` requested, or None if pods keep their own grace periods."""
    try:
        return int((directory / _REQUEST).read_text())
    except (OSError, ValueError):
        return None


def hold(directory: Path, pods: Collection[str]) -> None:
    """Ask the agent to keep these pods, given as NAMESPACE/NAME, running until the next call.

    If the request cannot be written, as on a full disk, no pod is held.
    """
    data = "\n".join(pods).encode()
    try:
        atomic_files.write(directory / _HELD, data, Durability.NONE, ORDINARY_MODE)
    except OSError:
        with contextlib.suppress(OSError):
            (directory / _HELD).unlink()


def held(directory: Path) -> frozenset[str]:
    """Return the pods that must keep running, because pods that depend on them still run."""
    try:
        return frozenset((directory / _HELD).read_text().split())
    except (OSError, ValueError):
        return frozenset()


def write_progress(directory: Path, progress: StopProgress) -> None:
    """Write the agent's progress file.

    Errors are ignored, so that pods stop even on a full disk.
    """
    data = json.dumps(progress).encode()
    with contextlib.suppress(OSError):
        atomic_files.write(directory / _PROGRESS, data, Durability.NONE, ORDINARY_MODE)


def progress(directory: Path) -> StopProgress | None:
    """Return the agent's last report, or None if there is none."""
    try:
        running, deadline, done = json.loads((directory / _PROGRESS).read_text())
    except (OSError, ValueError):
        return None
    return StopProgress(tuple(running), deadline, done)


def clear(directory: Path) -> None:
    """Remove the files of an earlier stop."""
    for name in (_REQUEST, _HELD, _PROGRESS):
        with contextlib.suppress(OSError):
            (directory / name).unlink()
