"""Disk space that is set aside, so that the store keeps writing when others fill its disk.

The reserve is a file of allocated blocks. When SQLite finds the disk full, `Database` releases one
slice and repeats the call at once. Releasing all of it would only feed the program that fills the
disk. The methods block, and run on the writing connection's thread.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path

from holdfast.system.files import atomic_files

FILE = "reserve"
BYTES = 32 << 20
"""The size of a control node's reserve. The write-ahead log is reused, so this lasts for long."""
SLICE_BYTES = 128 << 10
"""What is released first for one call. A transaction usually needs a quarter of it."""
REFILL_EVERY_S = 10.0
FREE_FACTOR = 4
"""The reserve is filled only while the disk has this many times its size free."""


class DiskReserve:
    """The reserve in one data directory. It never raises, since the store works without it."""

    def __init__(self, directory: Path, size_bytes: int) -> None:
        self._path = directory / FILE
        self._size_bytes = size_bytes
        self._refill_at = 0.0

    def release(self, size_bytes: int) -> bool:
        """Give up to this much back to the file system. Return False if nothing was left."""
        with contextlib.suppress(OSError):
            if held_bytes := self._path.stat().st_size:
                os.truncate(self._path, max(0, held_bytes - size_bytes))
                atomic_files.sync(self._path)  # A journal frees the blocks at its next commit.
                return True
        return False

    def refill(self, now: float) -> None:
        """Restore the full size if the disk has room. Most calls return at once."""
        if now < self._refill_at:
            return
        self._refill_at = now + REFILL_EVERY_S
        with contextlib.suppress(OSError):
            if self._path.exists() and self._path.stat().st_size >= self._size_bytes:
                return
            if shutil.disk_usage(self._path.parent).free >= FREE_FACTOR * self._size_bytes:
                self._path.touch(mode=0o600)
                with self._path.open("r+b") as file:
                    os.posix_fallocate(file.fileno(), 0, self._size_bytes)
