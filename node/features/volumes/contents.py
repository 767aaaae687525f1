"""Looks through a volume for files that work only among the processes of one machine.

A shared volume would break them: SQLite and LMDB coordinate their writers in shared memory, and a
socket or a pipe leads only to a process of the same kernel.
"""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path
from typing import NamedTuple

from holdfast.node.stats import disks

_SQLITE_HEADER = b"SQLite format 3\0"
_SQLITE_PAGE_BYTES_MIN = 512
_SQLITE_SUFFIXES = (".sqlite", ".sqlite3", "-wal")
"""These also show a database that is still empty, or encrypted."""


class VolumeContents(NamedTuple):
    """The result of `inspect`."""

    files: int
    unshareable: str
    """The kind of such a file, as in "a Unix socket", or "" if there is none."""


def inspect(top: str) -> VolumeContents:
    """Walk a directory tree. It blocks, follows no symlink, and opens few of the files."""
    files, found = 0, ""
    for path, status in disks.walk(top):
        files += 1
        found = found or _unshareable_kind(path, status)
    return VolumeContents(files, found)


def _unshareable_kind(path: str, status: os.stat_result) -> str:
    if stat.S_ISSOCK(status.st_mode):
        return "a Unix socket"
    if stat.S_ISFIFO(status.st_mode):
        return "a named pipe"
    if not stat.S_ISREG(status.st_mode):
        return ""
    if path.endswith("/lock.mdb"):
        return "an LMDB database"
    has_pages = status.st_size > 0 and status.st_size % _SQLITE_PAGE_BYTES_MIN == 0
    is_sqlite = path.endswith(_SQLITE_SUFFIXES) or (has_pages and _has_sqlite_header(path, status))
    return "an SQLite database" if is_sqlite else ""


def _has_sqlite_header(path: str, status: os.stat_result) -> bool:
    """A pod may have swapped the path meanwhile, and opening a device or a pipe has effects."""
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        stack.callback(os.close, handle := os.open(path, os.O_PATH | os.O_NOFOLLOW))
        if stat.S_ISREG((found := os.fstat(handle)).st_mode) and os.path.samestat(found, status):
            with Path(f"/proc/self/fd/{handle}").open("rb", buffering=0) as file:
                return file.read(len(_SQLITE_HEADER)) == _SQLITE_HEADER
    return False
