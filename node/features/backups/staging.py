"""Holds a busy volume as of one moment, without a copy of the files that did not change.

restic has already saved the volume while its pods ran, in the base snapshot. The stage is a mirror
in which each file that has not changed since is only a placeholder: a hole with the file's size and
metadata. When restic saves the stage, it takes the data of a file from the base snapshot if the
size and the mtime match. Two things could go wrong there:

- restic could take a real copy for unchanged. `seal` prevents that.
- restic could read a placeholder. The caller must check for that with `has_data`.

Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import errno
import os
import stat
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.node.features.backups import supplement
from holdfast.node.volumedata import changes
from holdfast.node.volumedata.mirror import DirectoryMirror

if TYPE_CHECKING:
    from holdfast.node.volumedata.context import VolumeContext

HEADROOM_SHARE = 0.02
"""The share of the disk that stages leave free above the level at which the node reclaims space."""
INODES_FREE_SHARE = 0.1
"""The share of the disk's inodes that stages leave free. Pods are evicted at half of that."""
_MTIME_STEPS_NS = (1, 10**9)
"""The smallest differences that file systems record."""


class StageRoom:
    """The space that stages may use on a directory's disk, without any harm to the node."""

    def __init__(self, context: VolumeContext, directory: Path) -> None:
        disk = os.statvfs(directory)
        total_bytes = disk.f_blocks * disk.f_frsize
        levels = context.reserved_disk_bytes(total_bytes), context.untouched_disk_bytes(total_bytes)
        self._free_bytes_min = max(levels) + int(total_bytes * HEADROOM_SHARE)
        self._directory = directory

    def require(self, count_bytes: int) -> None:
        """Raise ENOSPC unless that much more fits."""
        disk = os.statvfs(self._directory)
        has_inodes = disk.f_favail >= disk.f_files * INODES_FREE_SHARE
        if not has_inodes or disk.f_bavail * disk.f_frsize - count_bytes < self._free_bytes_min:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


class VolumeStage(DirectoryMirror):
    """The base snapshot began at `since_ns`, when the source had these `directories`."""

    def __init__(
        self,
        source: Path,
        target: Path,
        require_room: Callable[[int], None],
        since_ns: int,
        directories: Mapping[str, int],
    ) -> None:
        super().__init__(source, target, require_room)
        self._since_ns = since_ns
        self._directories = directories
        self._copies: set[int] = set()
        """The inodes of the stage's files that are not placeholders."""
        self._hole_bytes: dict[int, int] = {}
        """The holes of each placeholder's original that has some, by the placeholder's inode."""

    def copy_data(self, parent: int, handle: int, copy: int, target: Path) -> None:
        """Copy a file that has changed or moved, and make any other a placeholder."""
        status, inode = os.fstat(handle), os.fstat(copy).st_ino
        saved_parent = self._directories.get(str(target.parent.relative_to(self.target)))
        self._hole_bytes.pop(inode, None)
        if status.st_ctime_ns >= self._since_ns or saved_parent != os.fstat(parent).st_ino:
            self._copies.add(inode)
            super().copy_data(parent, handle, copy, target)
        else:
            self._copies.discard(inode)
            os.ftruncate(copy, status.st_size)
            if hole_bytes := supplement.count_hole_bytes(handle, status):
                self._hole_bytes[inode] = hole_bytes

    def count_hole_bytes(self, handle: int, status: os.stat_result) -> int:
        """Return the size of the holes that the original of a file in the stage has."""
        if status.st_ino in self._copies:
            return supplement.count_hole_bytes(handle, status)
        return self._hole_bytes.get(status.st_ino, 0)

    def seal(self, saved_ns: int) -> None:
        """Make restic read every real copy. The base snapshot was complete at `saved_ns`.

        An mtime that the base snapshot may have recorded is advanced by a nanosecond, because a
        write through a dirty page leaves it as it is. No pass may follow.
        """
        pending, now_ns = set(self._copies), time.time_ns()
        for parent, name, _, status in changes.walk(self.target):
            is_copy = stat.S_ISREG(status.st_mode) and status.st_ino in pending
            if is_copy and not saved_ns <= status.st_mtime_ns <= now_ns:
                pending.remove(status.st_ino)
                for step_ns in _MTIME_STEPS_NS:
                    times = status.st_atime_ns, status.st_mtime_ns + step_ns
                    os.utime(name, ns=times, dir_fd=parent)
                    if os.lstat(name, dir_fd=parent).st_mtime_ns != status.st_mtime_ns:
                        break

    def has_data(self, path: str) -> bool:
        """Return whether reading the entry at a relative path gives what the volume held."""
        try:
            status = (self.target / path).lstat()
        except (FileNotFoundError, NotADirectoryError):
            return False
        is_placeholder = stat.S_ISREG(status.st_mode) and status.st_ino not in self._copies
        return not (is_placeholder and status.st_size)
