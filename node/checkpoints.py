"""Record on disk that a container which must not run twice was started.

After a restart, the agent cannot rely on other sources: the pod's status may lack the start (the
agent died before writing it, or the cluster was restored from a backup), and the runtime may have
lost the container. The checkpoint is therefore synced to disk before the start. It is removed with
the pod's directory.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.node.machine.containers import StartCheckpoint
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability

if TYPE_CHECKING:
    from pathlib import Path

FOLDER = "started"


def write(pod_directory: Path, container: str, checkpoint: StartCheckpoint) -> None:
    """Record a start so that it survives a power cut. Raises OSError."""
    folder = pod_directory / FOLDER
    folder.mkdir(exist_ok=True)
    data = f"{checkpoint.attempt} {checkpoint.id}\n".encode("ascii")
    atomic_files.write(folder / container, data, Durability.NEW, ORDINARY_MODE)
    atomic_files.sync(pod_directory, pod_directory.parent)


def read(pod_directory: Path) -> dict[str, StartCheckpoint]:
    """Return the last recorded start of each container, by the container's name."""
    checkpoints = {}
    for path in (pod_directory / FOLDER).glob("[!.]*"):
        try:
            attempt, container_id = path.read_text("ascii").split()
            checkpoints[path.name] = StartCheckpoint(int(attempt), container_id)
        except (OSError, ValueError):  # A damaged checkpoint still proves that there was a start.
            checkpoints[path.name] = StartCheckpoint(0, "")
    return checkpoints
