"""Copies a directory tree that a pod may be changing, and catches up in further passes.

The copy keeps owners, modes, times, extended attributes, hard links, holes and special files. Where
the file system has reflinks, it shares the data. A pod could replace any entry with a symlink or a
device while root reads it, so the source is only reached through descriptors, without following
symlinks. Memory grows with the number of directories and of files with several links.

Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import shutil
import stat
import threading
from collections.abc import Iterator
from pathlib import Path

from holdfast.node.volumedata import inodes

DEPTH_MAX = 200
"""The most levels of directories. Each takes three descriptors."""
CHUNK_BYTES = 16 << 20
"""How much is copied between two checks of the free space and of `stop`."""
_FICLONE = 0x40049409


class DirectoryMirror:
    """Makes the directory `target`, which nothing else may touch, equal to `source`.

    Writing stops with ENOSPC before fewer than `reserved_bytes` of the disk would be free.
    """

    def __init__(self, source: Path, target: Path, reserved_bytes: int = 0) -> None:
        self.stop = threading.Event()
        """Set it from another thread to end the pass with ECANCELED."""
        self._source = source
        self._target = target
        self._reserved_bytes = reserved_bytes
        self._origins: dict[int, int] = {}
        """The inode of the source directory that each target directory, by inode, is a copy of."""
        self._first_links: dict[tuple[int, int], tuple[Path, int]] = {}
        """The path and inode of this pass's copy of each file that has several links."""
        self._started_ns = 0
        self._is_stable = True

    def sync(self, started_ns: int) -> bool:
        """Copy what has changed since the previous pass began. `started_ns` is from `changes`.

        Return whether the target now is exactly what the source was at `started_ns`. After an
        error, the target is of no use.
        """
        previous_ns, self._started_ns = self._started_ns, started_ns
        self._is_stable = True
        self._first_links.clear()
        with inodes.opened(self._source, os.O_DIRECTORY) as source:
            self._sync_directory(source, self._target, previous_ns, 0)
        return self._is_stable

    def _sync_directory(self, source: int, target: Path, since_ns: int, depth: int) -> None:
        if depth > DEPTH_MAX:
            raise OSError(errno.ELOOP, f"the volume has over {DEPTH_MAX} levels of directories")
        inode, target_inode = os.fstat(source).st_ino, target.stat().st_ino
        if self._origins.get(target_inode) != inode:  # A rename leaves the files' ctimes alone.
            self._origins[target_inode], since_ns = inode, 0
        with os.scandir(target) as entries:
            for entry in entries:
                if _status(entry.name, source) is None:
                    _remove(Path(entry.path))
        with os.scandir(source) as entries:
            for entry in entries:
                self._check_stop()
                self._sync_entry(source, target / entry.name, since_ns, depth)
        _copy_metadata(source, target)
        self._observe(os.fstat(source))

    def _sync_entry(self, parent: int, target: Path, since_ns: int, depth: int) -> None:
        try:
            handle = os.open(target.name, inodes.HANDLE, dir_fd=parent)
        except FileNotFoundError:
            _remove(target)
            return
        try:
            status = os.fstat(handle)
            if stat.S_ISDIR(status.st_mode):
                existing = _status(target)
                if existing is None or not stat.S_ISDIR(existing.st_mode):
                    _remove(target)
                    target.mkdir(0o700)
                    since_ns = 0
                with inodes.opened(inodes.path_of(handle), os.O_DIRECTORY) as directory:
                    self._sync_directory(directory, target, since_ns, depth + 1)
            else:
                self._sync_file(handle, status, target, since_ns)
                self._observe(os.fstat(handle))
        finally:
            os.close(handle)

    def _sync_file(self, handle: int, status: os.stat_result, target: Path, since_ns: int) -> None:
        """Copy or link anything but a directory."""
        key = status.st_dev, status.st_ino
        if first_link := self._first_links.get(key):
            path, inode = first_link
            # A listing can repeat a name, so the first copy or its directory may be replaced.
            if path != target and (first := _status(path)) and first.st_ino == inode:
                _remove(target)
                os.link(path, target, follow_symlinks=False)
                return
        if status.st_ctime_ns >= since_ns or not _looks_equal(status, _status(target)):
            self._replace_file(handle, status, target)
        if status.st_nlink > 1:
            self._first_links[key] = target, target.lstat().st_ino

    def _replace_file(self, handle: int, status: os.stat_result, target: Path) -> None:
        """Make a new copy. The old one is not written to, because it may have other links."""
        _remove(target)
        if stat.S_ISREG(status.st_mode):
            with (
                inodes.opened(inodes.path_of(handle), os.O_NOATIME) as source,
                inodes.opened(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as copy,
            ):
                self._copy_data(source, copy, status.st_size)
        elif stat.S_ISLNK(status.st_mode):
            target.symlink_to(os.readlink("", dir_fd=handle))
        else:
            os.mknod(target, status.st_mode, status.st_rdev)
        _copy_metadata(handle, target)

    def _copy_data(self, source: int, copy: int, size_bytes: int) -> None:
        with contextlib.suppress(OSError):
            fcntl.ioctl(copy, _FICLONE, source)
            return
        for offset, end in _data_ranges(source, size_bytes):
            position = os.lseek(copy, offset, os.SEEK_SET)
            while position < end:
                self._check_stop()
                count = min(CHUNK_BYTES, end - position)
                disk = os.fstatvfs(copy)
                if disk.f_bavail * disk.f_frsize - count < self._reserved_bytes:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                # Nothing is sent if the file has been truncated.
                position += os.sendfile(copy, source, position, count) or end
        os.ftruncate(copy, size_bytes)

    def _observe(self, status: os.stat_result) -> None:
        """Take note of the status that an entry has after it was copied."""
        if status.st_ctime_ns >= self._started_ns:
            self._is_stable = False

    def _check_stop(self) -> None:
        if self.stop.is_set():
            raise OSError(errno.ECANCELED, os.strerror(errno.ECANCELED))


def _data_ranges(descriptor: int, size_bytes: int) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each part of a file that is not a hole."""
    end = 0
    while end < size_bytes:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
            end = min(os.lseek(descriptor, start, os.SEEK_HOLE), size_bytes)
        except OSError as error:
            if error.errno == errno.ENXIO:  # Only a hole is left.
                return
            raise
        yield start, end


def _copy_metadata(source: int, target: Path) -> None:
    with inodes.opened(target) as copy:
        inodes.write_metadata(copy, inodes.read_metadata(source))


def _looks_equal(status: os.stat_result, copy: os.stat_result | None) -> bool:
    """Compare what catches most changes even if the clock was set back."""
    expected = status.st_mode, status.st_size, status.st_mtime_ns
    return copy is not None and (copy.st_mode, copy.st_size, copy.st_mtime_ns) == expected


def _status(path: str | Path, parent: int | None = None) -> os.stat_result | None:
    try:
        return os.lstat(path, dir_fd=parent)
    except (FileNotFoundError, NotADirectoryError):
        return None


def _remove(path: Path) -> None:
    try:
        path.unlink(missing_ok=True)
    except IsADirectoryError:
        shutil.rmtree(path)
