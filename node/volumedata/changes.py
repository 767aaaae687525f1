"""Finds out whether a volume's files change while they are being copied.

A copy shows the files as they were at one moment if none of them changed during it. The kernel sets
a file's ctime on every change, and no program can set it back. All functions block, follow no
symlinks, and raise OSError.
"""

from __future__ import annotations

import ctypes
import errno
import os
import stat
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from holdfast.node.volumedata import directories, inodes

_CLOCK_REALTIME_COARSE = 5
"""The clock of file timestamps."""
_TWO_TICKS_S = 0.02
_NS_PER_S = 10**9
_UTIME_OMIT, _AT_SYMLINK_NOFOLLOW = (1 << 30) - 2, 0x100
_LIBC = ctypes.CDLL(None, use_errno=True)


class TreeEntry(NamedTuple):
    """A file or directory that `walk` has found."""

    parent: int
    """The descriptor of its directory, which is valid until the walk continues."""
    name: str
    path: str
    """Relative to the root, which is "."."""
    status: os.stat_result


class TreeSurvey(NamedTuple):
    """The state of a tree, to compare with a later one."""

    digest: int
    """Of all entries' paths, inodes and ctimes. It is valid only within this process."""
    newest_ns: int
    """The latest ctime."""
    directories: dict[str, int]
    """The inode of each directory, by its path as in `TreeEntry`."""


def now_ns() -> int:
    """Return a time that is later than the ctime of past changes, but not that of future ones."""
    time.sleep(_TWO_TICKS_S)
    return time.clock_gettime_ns(_CLOCK_REALTIME_COARSE)


def begin_watching(roots: Sequence[Path]) -> int:
    """Return a time from which every change of the directories shows in a ctime at least as late.

    A write to a memory-mapped page sets the ctime only if the page is clean, hence the flush.
    """
    since_ns = now_ns()
    if any(root.stat().st_ctime_ns % _NS_PER_S == 0 for root in roots):  # It has whole seconds.
        remainder_ns = -since_ns % _NS_PER_S
        time.sleep(remainder_ns / _NS_PER_S + _TWO_TICKS_S)
        since_ns += remainder_ns
    for root in roots:
        directories.flush(root)
    return since_ns


def survey(root: Path) -> TreeSurvey:
    """Return the state of a tree. Unlike a ctime, its digest does not depend on a right clock."""
    digest, newest_ns, found = 0, 0, {}
    for _, _, path, status in walk(root):
        digest ^= hash((path, status.st_ino, status.st_ctime_ns))
        newest_ns = max(newest_ns, status.st_ctime_ns)
        if stat.S_ISDIR(status.st_mode):
            found[path] = status.st_ino
    return TreeSurvey(digest, newest_ns, found)


def was_replaced(path: Path, since_ns: int) -> bool:
    """Return whether a file is gone, or has changed since then."""
    try:
        return path.lstat().st_ctime_ns >= since_ns
    except (FileNotFoundError, NotADirectoryError):
        return True


def mark_changed_files(root: Path, since_ns: int) -> None:
    """Give the files that changed since then a new ctime, and leave their other times alone.

    A file can change again after a copy has read it, within the same clock tick or through a dirty
    page. Without this, an incremental copy that compares ctimes would take it for unchanged.
    """
    for parent, name, _, status in walk(root):
        if stat.S_ISREG(status.st_mode) and status.st_ctime_ns >= since_ns:
            times = (ctypes.c_long * 4)(*divmod(status.st_atime_ns, _NS_PER_S), 0, _UTIME_OMIT)
            # It fails for a file that is gone or immutable, and on a read-only mount.
            _LIBC.utimensat(parent, os.fsencode(name), times, _AT_SYMLINK_NOFOLLOW)


def walk(root: Path) -> Iterator[TreeEntry]:
    """Yield the entries of a tree that pods may be changing, without those that vanish."""
    with inodes.opened(root, os.O_DIRECTORY) as top:
        yield TreeEntry(top, ".", ".", os.fstat(top))
        try:
            for directory, folders, files, parent in os.fwalk(".", dir_fd=top):
                for name in folders + files:
                    try:
                        status = os.lstat(name, dir_fd=parent)
                    except FileNotFoundError:
                        continue
                    yield TreeEntry(parent, name, f"{directory}/{name}".removeprefix("./"), status)
        except RecursionError:
            raise OSError(errno.ELOOP, "the directories are nested too deeply") from None
