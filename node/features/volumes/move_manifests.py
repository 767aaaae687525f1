"""Finds the files of a moving volume that rsync must compare, although they look unchanged.

rsync skips a file with the same size and modification time, and a program can keep both. Before
each copy, the sender therefore lists the inode and change time of every file in a manifest. The
receiver trusts only the files whose entry is the same as in the last completed copy, and marks the
others as outdated. A manifest holds only hashes, so it cannot name a path to the receiver.

The functions block, follow no symlinks, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

_PATH_BYTES, _VERSION_BYTES = 16, 8
_ENTRY_BYTES = _PATH_BYTES + _VERSION_BYTES
BYTES_MAX = 2_000_000 * _ENTRY_BYTES
"""Further files get no entry, so each copy compares their contents."""
RECENT_NS = 2_000_000_000
"""A file that has changed this recently gets no entry: another change could get the same time."""
_VANISHED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


class VolumeScan(NamedTuple):
    """What a sender has found in a volume."""

    manifest: bytes
    size_bytes: int
    """The disk space that the files use."""


class _File(NamedTuple):
    path_hash: bytes
    parent: int
    """The descriptor of its directory."""
    name: str
    status: os.stat_result


def scan(root: Path, now_ns: int) -> VolumeScan:
    """Return a volume's manifest and size. Pods may be changing it."""
    manifest, size_bytes = bytearray(), 0
    for file in _regular_files(root):
        status = file.status
        size_bytes += _used_bytes(status)
        if status.st_ctime_ns < now_ns - RECENT_NS and len(manifest) < BYTES_MAX:
            version = f"{status.st_ino} {status.st_ctime_ns}".encode()
            manifest += file.path_hash + _hash(version, _VERSION_BYTES)
    return VolumeScan(bytes(manifest), size_bytes)


def mark_outdated(root: Path, previous: bytes, current: bytes) -> int:
    """Make rsync compare each file of a copy that may have changed. Return the copy's size."""
    old_versions, new_versions, size_bytes = _Versions(previous), _Versions(current), 0
    for file in _regular_files(root):
        version = new_versions.get(file.path_hash)
        if not version or version != old_versions.get(file.path_hash):
            if file.status.st_nlink > 1:
                # rsync writes in place, and the other names may no longer be links of this file.
                os.unlink(file.name, dir_fd=file.parent)
                continue
            os.utime(file.name, dir_fd=file.parent, follow_symlinks=False)
        size_bytes += _used_bytes(file.status)
    return size_bytes


def remove_large_outdated(root: Path, previous: bytes, current: bytes, bytes_max: int) -> None:
    """Remove the files of a copy that may have changed, and use more than `bytes_max`."""
    old_versions, new_versions = _Versions(previous), _Versions(current)
    for file in _regular_files(root):
        if _used_bytes(file.status) > bytes_max:
            version = new_versions.get(file.path_hash)
            if not version or version != old_versions.get(file.path_hash):
                os.unlink(file.name, dir_fd=file.parent)


class _Versions:
    """Looks up a manifest's entries, in a tenth of the memory that a dictionary would need."""

    def __init__(self, manifest: bytes) -> None:
        self._buckets: dict[bytes, bytearray] = {}
        for start in range(0, len(manifest), _ENTRY_BYTES):
            entry = manifest[start : start + _ENTRY_BYTES]
            self._buckets.setdefault(entry[:2], bytearray()).extend(entry)

    def get(self, path_hash: bytes) -> bytes:
        """Return the hash of a file's version, or b"" if it has no entry."""
        bucket = self._buckets.get(path_hash[:2], b"")
        start = bucket.find(path_hash)
        return b"" if start < 0 else bytes(bucket[start + _PATH_BYTES : start + _ENTRY_BYTES])


def _used_bytes(status: os.stat_result) -> int:
    return status.st_blocks * 512 // max(1, status.st_nlink)


def _hash(data: bytes, size_bytes: int) -> bytes:
    return hashlib.blake2b(data, digest_size=size_bytes).digest()


def _regular_files(root: Path) -> Iterator[_File]:
    def on_error(error: OSError) -> None:
        if error.errno not in _VANISHED:
            raise error

    descriptor = os.open(root, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for directory, _, names, parent in os.fwalk(".", onerror=on_error, dir_fd=descriptor):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    status = os.stat(name, dir_fd=parent, follow_symlinks=False)
                    if stat.S_ISREG(status.st_mode):
                        path_hash = _hash(os.fsencode(f"{directory}/{name}"), _PATH_BYTES)
                        yield _File(path_hash, parent, name, status)
    except RecursionError:
        raise OSError(errno.ELOOP, "the directories are nested too deeply") from None
    finally:
        os.close(descriptor)
