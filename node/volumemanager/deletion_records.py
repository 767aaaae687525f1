"""The records that mark directories of built-in volumes as deleted, and the erasure of those.

A directory is erased here only while it has a record. Whoever is about to use one removes the
record first, with `take_back`. The functions block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import shutil
import threading
from functools import lru_cache
from pathlib import Path

from holdfast.api.objects.storage import deleted
from holdfast.api.objects.storage.deleted import DeletionRecord
from holdfast.node.volumemanager import pvc
from holdfast.node.volumes import mountpoints
from holdfast.system.files import atomic_files

DIRECTORY = ".deleted"
"""Where the records are, beside the volumes."""
_ERASING_PREFIX = ".erasing-"

_lock = threading.Lock()
"""Makes an erasure and a `take_back` of the same volume take turns."""


def read(data: Path) -> list[DeletionRecord]:
    """Return the records, oldest first. `data` is the agent's directory."""
    records: list[DeletionRecord] = []
    for path in (pvc.volumes_dir(data) / DIRECTORY).glob("pvc-*"):
        records += _read(path)
    return deleted.oldest_first(records)


def write(data: Path, record: DeletionRecord) -> None:
    """Mark a volume as deleted, durably."""
    path = _path(data, record.handle)
    with _lock:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        atomic_files.write(path, deleted.encode([record]).encode(), atomic_files.Durability.NEW)
        atomic_files.sync(pvc.volumes_dir(data))


def take_back(data: Path, directory: str, only: DeletionRecord | None = None) -> None:
    """Remove a volume's record durably, if it has one. With `only`, leave a newer record alone."""
    path = _path(data, directory)
    with _lock:
        if path.is_file() and (only is None or only in _read(path)):
            path.unlink()
            atomic_files.sync(path.parent)


def erase(data: Path, record: DeletionRecord) -> bool:
    """Erase a deleted volume. Return False if it was taken back. Calls must not overlap.

    The directory is renamed first, so that half of it is never used.
    """
    volume, path = pvc.volumes_dir(data) / record.handle, _path(data, record.handle)
    doomed = volume.with_name(_ERASING_PREFIX + record.handle)
    if mounts := mountpoints.list_under(volume):
        raise OSError(errno.EBUSY, "something is still mounted there", str(mounts[0]))
    with _lock:
        if record not in _read(path):
            return False
        if volume.is_dir():
            volume.rename(doomed)
        path.unlink()
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(doomed)
    return True


def finish_erasures(data: Path) -> None:
    """Erase what an interrupted `erase` has left. It must not overlap with that."""
    for record in read(data):
        if not (pvc.volumes_dir(data) / record.handle).is_dir():
            take_back(data, record.handle, only=record)
    for doomed in pvc.volumes_dir(data).glob(f"{_ERASING_PREFIX}*"):
        shutil.rmtree(doomed)


def used_bytes(data: Path) -> int:
    """Return the space that deleted volumes take, and would give up. It is cheap to repeat."""
    try:
        return _used_bytes(data, (pvc.volumes_dir(data) / DIRECTORY).stat().st_mtime_ns)
    except FileNotFoundError:
        return 0


@lru_cache(maxsize=1)
def _used_bytes(data: Path, _changed_ns: int) -> int:
    return sum(record.used_bytes for record in read(data))


def _path(data: Path, directory: str) -> Path:
    return pvc.volumes_dir(data) / DIRECTORY / Path(directory).name


def _read(path: Path) -> list[DeletionRecord]:
    """A damaged record counts as none, so its directory is reported as a forgotten volume."""
    try:
        records = deleted.decode(path.read_text(errors="replace"))
    except FileNotFoundError:
        return []
    return [record for record in records[:1] if record.handle == path.name]
