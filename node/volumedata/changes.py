"""Finds out whether a volume's files change while they are being copied.

A copy shows the files as they were at one moment if none of them changed during it. The kernel sets
a file's ctime on every change, and no program can set it back. All functions block, and raise
OSError.
"""

from __future__ import annotations

import contextlib
import os
import stat
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from holdfast.node.volumedata import directories

_CLOCK_REALTIME_COARSE = 5
"""The clock of file timestamps."""
_TWO_TICKS_S = 0.02


def now_ns() -> int:
    """Return a time that is later than the ctime of past changes, but not that of future ones."""
    time.sleep(_TWO_TICKS_S)
    return time.clock_gettime_ns(_CLOCK_REALTIME_COARSE)


def begin_watching(roots: Iterable[Path]) -> int:
    """Return the time from which `has_changed` sees every change.

    A write to a memory-mapped page sets the ctime only if the page is clean, hence the flush.
    """
    since_ns = now_ns()
    for root in roots:
        directories.flush(root)
    return since_ns


def has_changed(roots: Iterable[Path], since_ns: int) -> bool:
    """Return whether anything in the directories was written, created or removed since then."""
    return any(True for root in roots for _ in _changed(root, since_ns))


def was_replaced(path: Path, since_ns: int) -> bool:
    """Return whether a file is gone, or has changed since then."""
    try:
        return path.lstat().st_ctime_ns >= since_ns
    except (FileNotFoundError, NotADirectoryError):
        return True


def mark_changed_files(roots: Iterable[Path], since_ns: int) -> None:
    """Give the files that changed since then a new ctime. The volumes' pods must be paused.

    A file can change again within the clock tick in which a copy has read it. Without this, an
    incremental copy that compares ctimes would take the file for unchanged.
    """
    for root in roots:
        for path, status in _changed(root, since_ns):
            if stat.S_ISREG(status.st_mode):
                times = (status.st_atime_ns, status.st_mtime_ns)
                with contextlib.suppress(FileNotFoundError, PermissionError):  # It is immutable.
                    os.utime(path, ns=times, follow_symlinks=False)


def _changed(root: Path, since_ns: int) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the changed entries. One that vanishes meanwhile is yielded as the root."""
    root_status = root.stat()
    if root_status.st_ctime_ns >= since_ns:
        yield str(root), root_status
    pending = [str(root)]
    while pending:
        try:
            with os.scandir(pending.pop()) as entries:
                for entry in entries:
                    status = entry.stat(follow_symlinks=False)
                    if status.st_ctime_ns >= since_ns:
                        yield entry.path, status
                    if stat.S_ISDIR(status.st_mode):
                        pending.append(entry.path)
        except (FileNotFoundError, NotADirectoryError):
            yield str(root), root_status
