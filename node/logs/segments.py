"""Read and compress segments, the files that make up a container's log.

A segment is renamed when it is rotated or archived, and is compressed later. Through all of this it
keeps its key and its offsets, so a reader that remembers both neither skips nor repeats a line.

    RUN.log, RUN.log.N         in the pod's log directory
    RUN.FIRST_NS.log           in the archive, not compressed yet
    RUN.FIRST_NS.SIZE.zst      in the archive; SIZE is the uncompressed size

`api.log_files.log_blocks` describes a compressed segment.
"""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

from holdfast.api.log_files.log_blocks import LogBlock, block_header, compressed_blocks
from holdfast.node.logs.matching import LINE_BYTES_MAX, find_time_ns
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

BLOCK_BYTES = 128 << 10
DISORDER_NS = 10**9
"""How far records may be out of order. Each stream takes its timestamp before it writes."""
END_OF_TIME_NS = (1 << 63) - 1
TEMPORARY_SUFFIX = ".tmp"  # of the unfinished files that earlier releases may have left

_HEAD_BYTES = 256
_LIVE_NAME = re.compile(r"(\d+)\.log(?:\.\d+)?")
_ARCHIVED_NAME = re.compile(r"(\d+)\.(\d+)\.(?:log|(\d+)\.zst)")


class SegmentKey(NamedTuple):
    """Identifies a segment within a container's log, and orders the segments."""

    run: int
    """The container's restart count."""
    first_ns: int
    """The time of the first record."""


class LogSegment(NamedTuple):
    """A segment as it was when its directory was listed."""

    key: SegmentKey
    path: Path
    size_bytes: int
    """The uncompressed size."""
    written_ns: int


def describe(path: Path) -> LogSegment | None:
    """Return the segment in a file, or None if it is empty or not a log. Raises OSError."""
    if archived := _ARCHIVED_NAME.fullmatch(path.name):
        status = path.stat()
        key = SegmentKey(int(archived[1]), int(archived[2]))
        return LogSegment(key, path, int(archived[3] or status.st_size), status.st_mtime_ns)
    if (live := _LIVE_NAME.fullmatch(path.name)) and path.is_file() and not path.is_symlink():
        with path.open("rb") as file:
            first_ns, status = find_time_ns(file.read(_HEAD_BYTES)), os.fstat(file.fileno())
        if first_ns is not None:
            key = SegmentKey(int(live[1]), first_ns)
            return LogSegment(key, path, status.st_size, status.st_mtime_ns)
    return None


def list_blocks(file: BinaryIO, segment: LogSegment, start: int, end: int) -> list[LogBlock]:
    """Return the blocks that overlap a range of offsets. Raises OSError."""
    if segment.path.suffix == ".zst":
        return list(compressed_blocks(file, start, end))
    blocks = []
    file.seek(start)
    first_ns = find_time_ns(file.read(_HEAD_BYTES))
    while start < end:
        file.seek(start + BLOCK_BYTES)
        boundary = min(end, start + BLOCK_BYTES + len(file.readline(LINE_BYTES_MAX)))
        next_ns = find_time_ns(file.read(_HEAD_BYTES)) if boundary < end else None
        blocks.append(LogBlock(start, boundary - start, first_ns or 0, next_ns or END_OF_TIME_NS))
        start, first_ns = boundary, next_ns
    return blocks


def compress(segment: LogSegment, should_stop: Callable[[], bool]) -> None:
    """Durably write a compressed copy beside a segment. Raises OSError, such as InterruptedError.

    The caller removes the original.
    """
    import zstandard

    compressor = zstandard.ZstdCompressor(level=3, write_checksum=True)
    target = segment.path.with_suffix(f".{segment.size_bytes}.zst")
    replacement = atomic_files.replacing(target, Durability.NEW, modified_ns=segment.written_ns)
    with segment.path.open("rb") as source, replacement as output:
        for block in list_blocks(source, segment, 0, segment.size_bytes):
            if should_stop():
                raise InterruptedError
            records = os.pread(source.fileno(), block.size_bytes, block.offset)
            frame = compressor.compress(records)
            last_record = records[records.rfind(b"\n", 0, -1) + 1 :]
            times = block.first_ns, find_time_ns(last_record) or END_OF_TIME_NS
            sizes = len(records), len(frame)
            output.write(block_header(*times, *sizes))
            output.write(frame)
