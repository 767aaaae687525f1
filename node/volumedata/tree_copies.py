"""Copies an image's files into a volume, which pods may be changing at the same time.

Neither side is trusted, and this runs as root. Every entry is therefore reached by its name in an
open directory, and no symlink is followed. `DirectoryMirror` does not fit, because nothing else may
touch its target. A copy keeps owners, modes, times, hard links, holes and special files, but no
extended attributes, some of which no container could set.

Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import stat
import threading
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from holdfast.node.volumedata import directories, file_copies, inodes
from holdfast.node.volumedata.mirror import DEPTH_MAX
from holdfast.runtime.interface import USERNS_LENGTH
from holdfast.system.files import atomic_files

FSYNCS_MAX = 32
"""How many entries are flushed one by one. For more, flushing the whole file system is faster."""
_LINKS = "links"
_LIBC = ctypes.CDLL(None, use_errno=True)
_RENAME_NOREPLACE = 1
_CAPABILITY_VERSION, _CAP_SYS_RESOURCE = 0x20080522, 24


class TreeCopier:
    """Writes into volumes on behalf of one pod, and does only what the pod's root could do."""

    def __init__(self, *, has_own_users: bool = False) -> None:
        self.stop = threading.Event()
        """Set it from another thread to end a copy with ECANCELED."""
        self._has_own_users = has_own_users
        self._entries = 0
        self._is_fuse = False

    def copy(self, source: int, stage: int, name: str) -> None:
        """Make a durable copy of the handle `source`, as `name` in the empty directory `stage`."""
        self._entries, self._is_fuse = 0, directories.is_fuse(inodes.path_of(stage))
        os.mkdir(_LINKS, 0o700, dir_fd=stage)
        with _within_quotas(), opened_directory(_LINKS, stage) as links:
            self._copy_entry(source, stage, name, links, 0)
        if self._entries > FSYNCS_MAX:
            directories.flush(inodes.path_of(stage))

    def copy_each(self, sources: Iterable[int], stage: int) -> None:
        """Make a durable copy of each handle in `stage`, named by its position from 0.

        A directory's copy is empty, and hard links become files of their own.
        """
        self._entries, self._is_fuse = 0, directories.is_fuse(inodes.path_of(stage))
        with _within_quotas():
            for index, source in enumerate(sources):
                self._copy_entry(source, stage, str(index), None, 0)
        if self._entries > FSYNCS_MAX:
            directories.flush(inodes.path_of(stage))

    def set_owner(self, handle: int, uid: int, gid: int) -> None:
        """Give a file to a user and a group, which must exist in the pod's user namespace."""
        if self._has_own_users and max(uid, gid) >= USERNS_LENGTH:
            raise OSError(errno.EINVAL, f"the pod's user namespace has no ID {max(uid, gid)}")
        os.chown(inodes.path_of(handle), uid, gid)

    def set_access(self, handle: int, status: os.stat_result) -> None:
        """Give a file the owner and mode of `status`. A new owner would clear the setuid bit."""
        self.set_owner(handle, status.st_uid, status.st_gid)
        if not stat.S_ISLNK(os.fstat(handle).st_mode):
            inodes.path_of(handle).chmod(stat.S_IMODE(status.st_mode))

    def give(self, source: int, target: int, uid: int, gid: int, depth: int = 0) -> None:
        """Set the owner of the handle `target`, and of those files below it that `source` has."""
        self.check(depth)
        self.set_owner(target, uid, gid)
        if is_directory(source) and is_directory(target):
            for name in names_in(source):
                with (
                    contextlib.suppress(FileNotFoundError),
                    inodes.opened(Path(name), parent=source) as original,
                    inodes.opened(Path(name), parent=target) as copy,
                ):
                    self.give(original, copy, uid, gid, depth + 1)

    def move(self, source: int, target: int, name: str, *, replace: bool, depth: int = 0) -> None:
        """Move an entry between open directories, and merge it with a directory of its name.

        Any other entry of that name stays, unless `replace` is set.
        """
        self.check(depth)
        if rename_new(name, source, name, target):
            return
        with (
            inodes.opened(Path(name), parent=source) as new,
            inodes.opened(Path(name), parent=target) as old,
        ):
            if is_directory(new) and is_directory(old):
                for child in names_in(new):
                    self.move(new, old, child, replace=replace, depth=depth + 1)
                if replace:
                    self.set_access(old, os.fstat(new))
                sync(old)
            elif replace and not (is_directory(new) or is_directory(old)):
                os.rename(name, name, src_dir_fd=source, dst_dir_fd=target)

    def _copy_entry(
        self, source: int, parent: int, name: str, links: int | None, depth: int
    ) -> None:
        """Without the directory `links`, this copies nothing but the entry itself."""
        self.check(depth)
        self._entries += 1
        status = os.fstat(source)
        is_linked = status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode)
        # A name in `links` leads to the first copy without a path that a pod could redirect.
        link = f"{status.st_dev}-{status.st_ino}"
        if is_linked and links is not None and exists(link, links):
            os.link(link, name, src_dir_fd=links, dst_dir_fd=parent, follow_symlinks=False)
            return
        if stat.S_ISDIR(status.st_mode):
            os.mkdir(name, 0o700, dir_fd=parent)
            with opened_directory(name, parent) as copy:
                children = [] if links is None else names_in(source)
                for child in children:
                    with inodes.opened(Path(child), parent=source) as handle:
                        self._copy_entry(handle, copy, child, links, depth + 1)
                self._finish(copy, status)
        elif stat.S_ISREG(status.st_mode):
            with (
                inodes.opened(inodes.path_of(source), os.O_RDONLY) as original,
                inodes.opened(Path(name), os.O_RDWR | os.O_CREAT | os.O_EXCL, parent) as copy,
            ):
                file_copies.update(original, copy, status.st_size, lambda _: self.check(depth))
                self._finish(copy, status)
        elif not self._copy_special(source, status, parent, name):
            return
        if is_linked and links is not None:
            os.link(name, link, src_dir_fd=parent, dst_dir_fd=links, follow_symlinks=False)

    def _copy_special(self, source: int, status: os.stat_result, parent: int, name: str) -> bool:
        """Return False for a device that is left out, because the pod could not create it."""
        if stat.S_ISLNK(status.st_mode):
            os.symlink(os.readlink("", dir_fd=source), name, dir_fd=parent)
        elif self._has_own_users and (stat.S_ISCHR(status.st_mode) or stat.S_ISBLK(status.st_mode)):
            return False
        else:
            os.mknod(name, stat.S_IFMT(status.st_mode), status.st_rdev, dir_fd=parent)
        with inodes.opened(Path(name), parent=parent) as copy:
            self._set_metadata(copy, status)
        return True

    def _finish(self, copy: int, status: os.stat_result) -> None:
        self._set_metadata(copy, status)
        if self._entries <= FSYNCS_MAX or self._is_fuse:
            sync(copy)

    def _set_metadata(self, copy: int, status: os.stat_result) -> None:
        self.set_access(copy, status)
        os.utime(inodes.path_of(copy), ns=(status.st_atime_ns, status.st_mtime_ns))

    def check(self, depth: int = 0) -> None:
        """Raise OSError if the work is to end, or has gone too deep."""
        if self.stop.is_set():
            raise OSError(errno.ECANCELED, os.strerror(errno.ECANCELED))
        if depth > DEPTH_MAX:
            raise OSError(errno.ELOOP, f"there are over {DEPTH_MAX} levels of directories")


def opened_directory(name: str, parent: int) -> AbstractContextManager[int]:
    """Provide a descriptor of a directory in `parent`. A symlink to one is an error."""
    return inodes.opened(Path(name), os.O_DIRECTORY | os.O_NOFOLLOW, parent)


def is_directory(handle: int) -> bool:
    """Return whether a descriptor is that of a directory."""
    return stat.S_ISDIR(os.fstat(handle).st_mode)


def names_in(handle: int) -> list[str]:
    """Return the names of a directory's entries."""
    return [entry.name for entry in inodes.path_of(handle).iterdir()]


def exists(name: str, parent: int) -> bool:
    """Return whether a directory has an entry of any type."""
    try:
        os.lstat(name, dir_fd=parent)
    except FileNotFoundError:
        return False
    return True


def sync(handle: int) -> None:
    """Flush a directory or a regular file, with its owner and mode."""
    atomic_files.sync(inodes.path_of(handle))


def rename_new(name: str, source: int, new_name: str, target: int) -> bool:
    """Move an entry between open directories. Return False if the new name is taken."""
    old, new = os.fsencode(name), os.fsencode(new_name)
    if not _LIBC.renameat2(source, old, target, new, _RENAME_NOREPLACE):
        return True
    if exists(new_name, target):
        return False
    os.rename(old, new, src_dir_fd=source, dst_dir_fd=target)  # CephFS and NFS lack the flag.
    return True


@contextlib.contextmanager
def _within_quotas() -> Iterator[None]:
    """Drop CAP_SYS_RESOURCE in this thread, because ext4 lets its holder exceed a size limit."""
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)()

    def check(result: int) -> None:
        if result:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    check(_LIBC.capget(header, sets))
    effective = sets[0]
    sets[0] = effective & ~(1 << _CAP_SYS_RESOURCE)
    check(_LIBC.capset(header, sets))
    try:
        yield
    finally:
        sets[0] = effective
        check(_LIBC.capset(header, sets))
