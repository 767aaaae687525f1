"""Copies a directory tree that a pod may be changing, and catches up in further passes.

The copy keeps owners, modes, times, extended attributes, hard links, holes and special files. A
later pass looks at the status of every entry, and reads only the files that have changed. A pod
could replace any entry with a symlink or a device while root reads it, so the source is only
reached through descriptors, without following symlinks. `cp` and rsync offer no such protection,
and rsync makes no reflinks. Memory grows with the number of directories and of files with several
links.

Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
import threading
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from holdfast.node.volumedata import file_copies, inodes

DEPTH_MAX = 200
"""The most levels of directories. Each takes three descriptors."""


class _Directory(NamedTuple):
    """A directory that a pass is working on."""

    source: int
    """The descriptor of the original."""
    target: Path
    since_ns: int
    """The files that have changed since then need a new copy."""
    depth: int


class DirectoryMirror:
    """Makes the directory `target`, which nothing else may touch, equal to `source`.

    `require_room` gets the bytes that are about to be written, and raises if they must not be.
    """

    def __init__(
        self, source: Path, target: Path, require_room: Callable[[int], None] = lambda _bytes: None
    ) -> None:
        self.source = source
        self.target = target
        self.stop = threading.Event()
        """Set it from another thread to end the pass with ECANCELED."""
        self._require_room = require_room
        self._origins: dict[int, int] = {}
        """The inode of the source directory that each target directory, by inode, is a copy of."""
        self._first_links: dict[tuple[int, int], tuple[Path, int]] = {}
        """The path and inode of this pass's copy of each file that has several links."""
        self._started_ns = 0
        self._is_stable = True

    def sync(self, started_ns: int, overlap_ns: int = 0) -> bool:
        """Copy what has changed since `overlap_ns` before the previous pass began.

        `started_ns` is from `changes`. Return whether the target now is exactly what the source was
        then. After an error, the target is of no use.
        """
        since_ns, self._started_ns = self._started_ns - overlap_ns, started_ns
        self._is_stable = True
        self._first_links.clear()
        with inodes.opened(self.source, os.O_DIRECTORY) as source:
            self._sync_directory(_Directory(source, self.target, since_ns, 0))
        return self._is_stable

    def copy_data(self, _parent: int, handle: int, copy: int, _target: Path) -> None:
        """Give the open file `copy` the data of a regular file in the directory `parent`."""
        with inodes.opened(inodes.path_of(handle), os.O_NOATIME) as source:
            file_copies.update(source, copy, os.fstat(source).st_size, self._before_writing)

    def _sync_directory(self, directory: _Directory) -> None:
        source, target = directory.source, directory.target
        if directory.depth > DEPTH_MAX:
            raise OSError(errno.ELOOP, f"the volume has over {DEPTH_MAX} levels of directories")
        inode, target_inode = os.fstat(source).st_ino, target.stat().st_ino
        if self._origins.get(target_inode) != inode:  # A rename leaves the files' ctimes alone.
            self._origins[target_inode], directory = inode, directory._replace(since_ns=0)
        with os.scandir(target) as entries:
            for entry in entries:
                if _status(entry.name, source) is None:
                    _remove(Path(entry.path))
        with os.scandir(source) as entries:
            for entry in entries:
                self._check_stop()
                if not _is_unchanged(directory, entry.name):
                    self._sync_entry(directory, target / entry.name)
        status = os.fstat(source)
        if status.st_ctime_ns >= directory.since_ns or not _looks_equal(status, target.stat()):
            _copy_metadata(source, target)
        self._observe(os.fstat(source))

    def _sync_entry(self, parent: _Directory, target: Path) -> None:
        try:
            handle = os.open(target.name, inodes.HANDLE, dir_fd=parent.source)
        except FileNotFoundError:
            _remove(target)
            return
        try:
            status, since_ns = os.fstat(handle), parent.since_ns
            if stat.S_ISDIR(status.st_mode):
                existing = _status(target)
                if existing is None or not stat.S_ISDIR(existing.st_mode):
                    _remove(target)
                    target.mkdir(0o700)
                    since_ns = 0
                with inodes.opened(inodes.path_of(handle), os.O_DIRECTORY) as source:
                    self._sync_directory(_Directory(source, target, since_ns, parent.depth + 1))
            else:
                self._sync_file(parent, handle, status, target)
                self._observe(os.fstat(handle))
        finally:
            os.close(handle)

    def _sync_file(
        self, parent: _Directory, handle: int, status: os.stat_result, target: Path
    ) -> None:
        """Copy or link anything but a directory."""
        key = status.st_dev, status.st_ino
        if first_link := self._first_links.get(key):
            path, inode = first_link
            # A listing can repeat a name, so the first copy or its directory may be replaced.
            if path != target and (first := _status(path)) and first.st_ino == inode:
                _remove(target)
                os.link(path, target, follow_symlinks=False)
                return
        if status.st_ctime_ns >= parent.since_ns or not _looks_equal(status, _status(target)):
            self._copy_file(parent, handle, status, target)
        if status.st_nlink > 1:
            self._first_links[key] = target, target.lstat().st_ino

    def _copy_file(
        self, parent: _Directory, handle: int, status: os.stat_result, target: Path
    ) -> None:
        """Update the old copy of a regular file unless it has other links, or make a new one."""
        is_regular, old = stat.S_ISREG(status.st_mode), _status(target)
        if old and not (is_regular and stat.S_ISREG(old.st_mode) and old.st_nlink == 1):
            _remove(target)
        if is_regular:
            with inodes.opened(target, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW) as copy:
                self.copy_data(parent.source, handle, copy, target)
        elif stat.S_ISLNK(status.st_mode):
            target.symlink_to(os.readlink("", dir_fd=handle))
        else:
            os.mknod(target, status.st_mode, status.st_rdev)
        _copy_metadata(handle, target)

    def _observe(self, status: os.stat_result) -> None:
        """Take note of the status that an entry has after it was copied."""
        if status.st_ctime_ns >= self._started_ns:
            self._is_stable = False

    def _before_writing(self, count_bytes: int) -> None:
        self._check_stop()
        self._require_room(count_bytes)

    def _check_stop(self) -> None:
        if self.stop.is_set():
            raise OSError(errno.ECANCELED, os.strerror(errno.ECANCELED))


def _is_unchanged(parent: _Directory, name: str) -> bool:
    """Return whether an entry needs no work. Most of a pause can be spent here."""
    status = _status(name, parent.source)
    return (
        status is not None
        and status.st_ctime_ns < parent.since_ns
        and status.st_nlink == 1
        and not stat.S_ISDIR(status.st_mode)
        and _looks_equal(status, _status(f"{parent.target}/{name}"))
    )


def _copy_metadata(source: int, target: Path) -> None:
    with inodes.opened(target) as copy:
        inodes.write_metadata(copy, inodes.read_metadata(source))


def _looks_equal(status: os.stat_result, copy: os.stat_result | None) -> bool:
    """Compare what catches most changes even if the clock was set back."""
    return (
        copy is not None
        and (copy.st_mode, copy.st_mtime_ns) == (status.st_mode, status.st_mtime_ns)
        and (copy.st_size == status.st_size or stat.S_ISDIR(status.st_mode))
    )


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
