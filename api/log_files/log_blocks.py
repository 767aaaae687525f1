"""The format of compressed logs, which the node agent and the gateway share.

A file is an ordinary zstd file with one frame per block of whole records. A skippable frame before
each block holds its time range and sizes, so a search decompresses only the blocks that it needs.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from typing import BinaryIO, NamedTuple

_BLOCK_BYTES_MAX = 2 << 20
_HEADER = struct.Struct("<IIqqII")
_SKIPPABLE_MAGIC = 0x184D2A50


class LogBlock(NamedTuple):
    """A range of whole records in a segment."""

    offset: int
    size_bytes: int
    first_ns: int
    last_ns: int
    frame: tuple[int, int] | None = None
    """The position and size of the zstd frame, if the segment is compressed."""


def block_header(first_ns: int, last_ns: int, size_bytes: int, frame_bytes: int) -> bytes:
    """Return what precedes the zstd frame of a block."""
    return _HEADER.pack(
        _SKIPPABLE_MAGIC, _HEADER.size - 8, first_ns, last_ns, size_bytes, frame_bytes
    )


def compressed_blocks(file: BinaryIO, start: int, end: int) -> Iterator[LogBlock]:
    """Yield the blocks that overlap a range of offsets. Raises OSError where one is missing."""
    offset = position = 0
    while offset < end:
        header = os.pread(file.fileno(), _HEADER.size, position).ljust(_HEADER.size, b"\0")
        magic, _, first_ns, last_ns, size_bytes, frame_bytes = _HEADER.unpack(header)
        if magic != _SKIPPABLE_MAGIC or max(size_bytes, frame_bytes) > _BLOCK_BYTES_MAX:
            raise OSError("the file is damaged")
        position += _HEADER.size
        if offset + size_bytes > start:
            yield LogBlock(offset, size_bytes, first_ns, last_ns, (position, frame_bytes))
        offset, position = offset + size_bytes, position + frame_bytes


class BlockReader:
    """Reads blocks, with one decompressor for all of them. Use it in one thread at a time."""

    def __init__(self) -> None:
        import zstandard  # An agent that never searches or archives does not load it.

        self._decompress = zstandard.ZstdDecompressor().decompress
        self._zstd_error = zstandard.ZstdError

    def read(self, file: BinaryIO, block: LogBlock) -> bytes:
        """Return a block's records. Raises OSError."""
        if block.frame is None:
            return os.pread(file.fileno(), block.size_bytes, block.offset)
        position, frame_bytes = block.frame
        try:
            return self._decompress(os.pread(file.fileno(), frame_bytes, position))
        except self._zstd_error:
            raise OSError("the file is damaged") from None
