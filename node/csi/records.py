"""On-disk records of the CSI volumes of pods.

A record is written before the driver is called, so the volume can be cleaned up after any crash of
the agent. A lost record is written again when the volume is next published, and derived from the
PersistentVolume when it is released. Functions here block on the disk.

In this module, `folder` is the directory of one volume of one pod, which holds the record and the
target path. `data` is the agent's data directory, and `uid` is a pod's UID.
"""

from __future__ import annotations

import json
import os
import shutil
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING

from holdfast.node.csi import layout
from holdfast.node.volumes import mountpoints
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class CsiVolumeRecord:
    """A CSI volume in a pod. The field names are stored as JSON keys and must not change."""

    driver: str
    handle: str
    """The volume's ID in the driver (`volumeHandle`)."""
    staged: str = ""
    """The staging directory, or "" if the volume is not staged."""
    attachment: str = ""
    """The name of the VolumeAttachment, or "" if there is none."""
    done: bool = False
    """Whether the volume is published and ready for containers."""
    mounted: bool = False
    """Whether the driver created a mount, which does not survive a reboot."""


def target(folder: Path) -> Path:
    """Return the volume's target path in the directory of its record."""
    return folder / "mount"


def write(folder: Path, record: CsiVolumeRecord) -> None:
    """Write the record atomically. Raises OSError."""
    folder.mkdir(mode=0o750, parents=True, exist_ok=True)
    data = json.dumps(asdict(record)).encode()
    atomic_files.write(folder / layout.RECORD, data, Durability.OLD_OR_NEW, ORDINARY_MODE)


def read(folder: Path) -> CsiVolumeRecord | None:
    """Return the record, or None if it is missing or damaged. Raises OSError."""
    try:
        return CsiVolumeRecord(**json.loads((folder / layout.RECORD).read_text()))
    except (FileNotFoundError, ValueError, TypeError):
        return None


def mark_published(folder: Path, record: CsiVolumeRecord) -> None:
    """Record that the volume is published."""
    write(folder, replace(record, done=True, mounted=bool(mountpoints.list_under(target(folder)))))


def is_published(folder: Path, record: CsiVolumeRecord | None) -> bool:
    """Return whether the volume is still published as it was recorded."""
    if record is None or not record.done:
        return False
    return (
        target(folder).exists() and bool(mountpoints.list_under(target(folder))) == record.mounted
    )


def pod_volumes(data: Path, uid: str) -> list[Path]:
    """Return the directories of a pod's CSI volumes."""
    return sorted(layout.publish_directory(data, uid).glob("*/"))


def other_users(data: Path, folder: Path, record: CsiVolumeRecord) -> Iterator[Path]:
    """Yield the directories through which pods use the volume of `record`, except `folder`.

    A directory that has lost its record counts if it has the same name, which is the volume's,
    and a target. One without a target is just being created or removed, and can belong to an
    inline volume that only happens to have that name.
    """
    for path in (layout.kubelet_dir(data) / "pods").glob("*/volumes/kubernetes.io~csi/*/"):
        if path == folder:
            continue
        if other := read(path):
            if (other.driver, other.handle) == (record.driver, record.handle):
                yield path
        elif path.name == folder.name and os.path.lexists(target(path)):
            yield path


def remove(folder: Path) -> None:
    """Remove an unmounted volume's directory. Raises OSError if the target is not empty."""
    path = target(folder)
    if path.is_dir():
        path.rmdir()
    else:
        path.unlink(missing_ok=True)
    shutil.rmtree(folder)


def remove_unknown(folder: Path) -> None:
    """Unmount and remove a volume's directory without its driver. It deletes no data."""
    for point in mountpoints.list_under(folder):
        mountpoints.unmount(point)
    remove(folder)


def remove_pod(data: Path, uid: str) -> None:
    """Remove the directory of a pod that has no volumes left."""
    top = layout.kubelet_dir(data) / "pods" / uid
    for path in (top / "volumes" / "kubernetes.io~csi", top / "volumes", top):
        if path.is_dir():
            path.rmdir()
