"""Makes one regular file equal to another, and writes as little as possible.

Where the file system has reflinks, the files share their data. Otherwise both are read, and only
the blocks that differ are written, because Linux does not record which parts of a file changed.

Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
from collections.abc import Callable, Iterator, Sequence

CHUNK_BYTES = 16 << 20
"""The most that is written after one call of `require_room`."""
BLOCK_BYTES = 128 << 10
"""How much is compared at once. Two blocks fit into a processor's cache."""
_FICLONE = 0x40049409
_FALLOC_FL_KEEP_SIZE, _FALLOC_FL_PUNCH_HOLE = 1, 2
_LIBC = ctypes.CDLL(None, use_errno=True)

_Range = tuple[int, int]


def update(source: int, copy: int, size_bytes: int, require_room: Callable[[int], None]) -> None:
    """Give `copy`, which must be open for reading and writing, the data and holes of `source`.

    `require_room` gets the bytes that the copy has yet to allocate, and can raise to stop the work.
    If the source changes meanwhile, the copy is wrong until the next call.
    """
    os.ftruncate(copy, size_bytes)
    with contextlib.suppress(OSError):
        fcntl.ioctl(copy, _FICLONE, source)
        return
    wanted, present = list(_data_ranges(source, size_bytes)), list(_data_ranges(copy, size_bytes))
    if not all(punch_hole(copy, *stale) for stale in _without(present, wanted)):
        os.ftruncate(copy, 0)
        os.ftruncate(copy, size_bytes)
        present = []
    missing = list(_without(wanted, present))
    missing_bytes = sum(end - start for start, end in missing)
    for start, end in _pieces(missing, CHUNK_BYTES):
        require_room(missing_bytes)
        position = os.lseek(copy, start, os.SEEK_SET)
        while position < end:  # Nothing is sent if the file has been truncated.
            position += os.sendfile(copy, source, position, end - position) or end
        missing_bytes -= end - start
    for chunk in _pieces(list(_without(wanted, missing)), CHUNK_BYTES):
        require_room(0)
        for start, end in _pieces([chunk], BLOCK_BYTES):
            block = os.pread(source, end - start, start)
            if block != os.pread(copy, end - start, start):
                _write_all(copy, block, start)


def punch_hole(descriptor: int, start: int, end: int) -> bool:
    """Free a range of a file. Return False if its file system cannot."""
    mode = _FALLOC_FL_PUNCH_HOLE | _FALLOC_FL_KEEP_SIZE
    if not _LIBC.fallocate64(descriptor, mode, ctypes.c_int64(start), ctypes.c_int64(end - start)):
        return True
    if (error_number := ctypes.get_errno()) == errno.ENOTSUP:
        return False
    raise OSError(error_number, os.strerror(error_number))


def _write_all(descriptor: int, data: bytes, offset: int) -> None:
    written = 0
    while written < len(data):
        written += os.pwrite(descriptor, data[written:], offset + written)


def _data_ranges(descriptor: int, size_bytes: int) -> Iterator[_Range]:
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
        if start < end:
            yield start, end


def _without(ranges: Sequence[_Range], others: Sequence[_Range]) -> Iterator[_Range]:
    """Yield the parts of `ranges` that are outside `others`. Both are sorted and disjoint."""
    index = 0
    for start, end in ranges:
        position = start
        while index < len(others) and others[index][0] < end:
            other_start, other_end = others[index]
            if position < other_start:
                yield position, other_start
            position = max(position, other_end)
            if other_end > end:  # It also concerns the next range.
                break
            index += 1
        if position < end:
            yield position, end


def _pieces(ranges: Sequence[_Range], bytes_max: int) -> Iterator[_Range]:
    for start, end in ranges:
        for position in range(start, end, bytes_max):
            yield position, min(position + bytes_max, end)
