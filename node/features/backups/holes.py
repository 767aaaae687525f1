"""Gives a sparse file its holes back: each block that holds only zeros becomes one.

The functions block, and raise OSError.
"""

from __future__ import annotations

import ctypes
import errno
import itertools
import os
import threading
from collections.abc import Iterator

BLOCK_BYTES = 4096
CHUNK_BYTES = 1024 * BLOCK_BYTES
"""How much of a file is in memory at once."""
_ZEROS = bytes(BLOCK_BYTES)
_FALLOC_FL_KEEP_SIZE, _FALLOC_FL_PUNCH_HOLE = 1, 2
_LIBC = ctypes.CDLL(None, use_errno=True)


def append(descriptor: int, data: bytes) -> None:
    """Append to a file whose size is a multiple of `BLOCK_BYTES`, without writing zero blocks."""
    offset = os.fstat(descriptor).st_size
    # XFS allocates ahead of a write that extends a file, which would fill the next hole.
    os.ftruncate(descriptor, offset + len(data))
    for start, end in _runs(data, of_zeros=False):
        position = start
        while position < min(end, len(data)):
            position += os.pwrite(descriptor, data[position:end], offset + position)


def punch(descriptor: int, stop: threading.Event) -> None:
    """Free a file's zero blocks if its file system can, until `stop` is set."""
    mode = _FALLOC_FL_PUNCH_HOLE | _FALLOC_FL_KEEP_SIZE
    for offset in range(0, os.fstat(descriptor).st_size, CHUNK_BYTES):
        if stop.is_set():
            return
        for start, end in _runs(os.pread(descriptor, CHUNK_BYTES, offset), of_zeros=True):
            extent = ctypes.c_int64(offset + start), ctypes.c_int64(end - start)
            if _LIBC.fallocate64(descriptor, mode, *extent):
                if (error_number := ctypes.get_errno()) == errno.ENOTSUP:
                    return
                raise OSError(error_number, os.strerror(error_number))


def _runs(data: bytes, *, of_zeros: bool) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each run of zero or other blocks. A short block counts in full."""

    def is_zero(start: int) -> bool:
        return _ZEROS.startswith(data[start : start + BLOCK_BYTES])

    for are_zero, run in itertools.groupby(range(0, len(data), BLOCK_BYTES), is_zero):
        if are_zero == of_zeros:
            starts = list(run)
            yield starts[0], starts[-1] + BLOCK_BYTES
