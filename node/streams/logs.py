"""Read a container's log from disk, with support for tail, since and follow.

A log is a chain of files: the rotated ones (`0.log.3` is the oldest), then `0.log`. Each line of a
file is one record in the CRI log format, and a long line of output is split over several records.

A reader that follows the log keeps its file open, so a rename loses nothing. At the end of a
rotated file it continues with the next in the chain, however far behind it is.

The runtime keeps writing to the old file briefly after it creates the new one, and reports an exit
before the last lines are written. A file is therefore complete only once it has been idle for a
while.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from operator import itemgetter
from pathlib import Path
from typing import BinaryIO, NamedTuple

from holdfast.node.streams.logformat import HEAD_BYTES, CriLogLine, parse, parse_timestamp, partial
from holdfast.runtime.interface import ContainerRuntimeError, ContainerState, Runtime

BLOCK_BYTES = 64 << 10
FOLLOW_S = 0.1
"""The polling interval for new lines when following a log."""
IDLE_S = 0.3
"""How long a file must go unwritten before it counts as complete."""
STATUS_POLL_TRIES, STATUS_POLL_S = 500, 0.02
SCANS_MAX = 3
"""The most scans for a log's next file. A rotation during a scan makes another one necessary."""


@dataclass(frozen=True, slots=True)
class LogOptions:
    """The options of a log request."""

    tail: int | None = None
    """The number of lines from the end, or None for all."""
    since: float = 0.0
    """The earliest time in Unix seconds, or 0.0 for all."""
    timestamps: bool = False
    limit_bytes: int | None = None
    follow: bool = False
    separate: bool = False
    """Whether to keep stdout and stderr in separate, labelled chunks."""


class LogChunk(NamedTuple):
    """A chunk of log text. `stream` is b"stdout", b"stderr", or b"" if they are merged."""

    text: bytes
    stream: bytes = b""


async def wait_until_flushed(runtime: Runtime, container_id: str) -> None:
    """Wait until the runtime reports a container as exited, by which time its log is complete.

    This waits ten seconds at most, and not at all if the runtime does not respond.
    """
    with contextlib.suppress(ContainerRuntimeError):
        for _ in range(STATUS_POLL_TRIES):
            status = await runtime.container_status(container_id)
            if status.state is not ContainerState.RUNNING:
                return
            await asyncio.sleep(STATUS_POLL_S)


def list_log_files(path: Path) -> list[Path]:
    """Return the existing files of a log, oldest first."""
    numbered = []
    for rotated in path.parent.glob(f"{path.name}.*"):
        number = rotated.name.removeprefix(path.name + ".")
        if number.isdigit():
            numbered.append((int(number), rotated))
    old = [rotated for _, rotated in sorted(numbered, reverse=True)]
    return [*old, path] if path.exists() else old


def tail_offset(file: BinaryIO, lines: int, *, newest: bool = True) -> tuple[int, int]:
    """Return the offset of a file's last `lines` lines, and how many were found.

    A long line spans several records. `newest` says that this is the log's newest file, where an
    unfinished last line counts as a line. In an older file, an unfinished last line is the start of
    the next file's first line, and is not counted again.
    """
    start, line_count, partial_counts_as_line = file.seek(0, os.SEEK_END), 0, newest
    for begin, head in _record_starts_backwards(file, start):
        if partial_counts_as_line or not partial(head):
            if line_count == lines:
                return start, line_count
            line_count += 1
        start, partial_counts_as_line = begin, False
    return 0, line_count


def _record_starts_backwards(file: BinaryIO, end: int) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and the first bytes of each record, from last to first."""
    position = end
    while position > 0:
        size = min(BLOCK_BYTES, position)
        position -= size
        file.seek(position)
        block = file.read(size + HEAD_BYTES)
        index = block.rfind(b"\n", 0, size)
        while index >= 0:
            # A newline at the end of the file does not start a record.
            if position + index + 1 < end:
                yield position + index + 1, block[index + 1 : index + 1 + HEAD_BYTES]
            index = block.rfind(b"\n", 0, index)
    if end:
        file.seek(0)
        yield 0, file.read(HEAD_BYTES)


def _is_idle(file: BinaryIO) -> bool:
    """Return whether the file has not been written to for IDLE_S."""
    return time.time() - os.fstat(file.fileno()).st_mtime >= IDLE_S


class LogReader:
    """Serves one log request.

    The callback `has_exited` returns whether the container has
    exited, after which following ends.
    """

    def __init__(self, path: Path, options: LogOptions, has_exited: Callable[[], bool]) -> None:
        self._path = path
        self._options = options
        self._has_exited = has_exited
        self._bytes_left = options.limit_bytes
        # The log may grow after the start of its tail was found.
        self._lines_left = None if options.follow else options.tail
        self._incomplete_record = b""
        self._open_lines: set[bytes] = set()  # The streams whose last record was a partial line.

    async def pieces(self) -> AsyncIterator[LogChunk]:
        """Yield the log in chunks of about BLOCK_BYTES.

        Raises FileNotFoundError if the log has no files, and OSError if one cannot be read.
        """
        files = await asyncio.to_thread(self._open)
        try:
            while files:
                last = len(files) == 1
                async for piece in self._read(files[0], follow=last and self._options.follow):
                    yield piece
                    if self._bytes_left == 0:
                        return
                files.pop(0).close()
        finally:
            for file in files:
                file.close()

    def _open(self) -> list[BinaryIO]:
        """Open the files to read, each at its starting offset."""
        paths = list_log_files(self._path)
        if not paths:
            raise FileNotFoundError(self._path)
        files: list[BinaryIO] = []
        lines_needed = self._options.tail
        for path in reversed(paths):
            file = path.open("rb")
            files.insert(0, file)
            if lines_needed is not None:
                offset, line_count = tail_offset(file, lines_needed, newest=len(files) == 1)
                file.seek(offset)
                lines_needed -= line_count
                if offset:  # At offset 0, the first line may start in the previous file.
                    break
        return files

    async def _read(self, file: BinaryIO, *, follow: bool) -> AsyncIterator[LogChunk]:
        current = file
        try:
            while True:
                # Check before reading, so that everything written until now is read first.
                complete = (self._has_exited() or self._is_rotated(current)) and _is_idle(current)
                block = await asyncio.to_thread(current.read, BLOCK_BYTES)
                if block:
                    for piece in self._pieces(block):
                        yield piece
                    if self._bytes_left == 0 or self._lines_left == 0:
                        return
                elif not follow:
                    return
                elif not complete:
                    await asyncio.sleep(FOLLOW_S)
                elif (next_file := self._open_next_file(current)) is None:
                    return
                else:
                    if current is not file:
                        current.close()
                    current = next_file
        finally:
            if current is not file:
                current.close()

    def _is_rotated(self, file: BinaryIO) -> bool:
        """Return whether the file has been rotated."""
        try:
            return os.fstat(file.fileno()).st_ino != self._path.stat().st_ino
        except FileNotFoundError:
            return False

    def _open_next_file(self, file: BinaryIO) -> BinaryIO | None:
        """Open the next file in the chain, or the oldest if this one was deleted.

        Return None at the end.
        """
        own_inode, newer = os.fstat(file.fileno()).st_ino, None
        for _ in range(SCANS_MAX):
            by_inode = {}
            for path in list_log_files(self._path):
                with contextlib.suppress(FileNotFoundError):
                    by_inode[path.stat().st_ino] = path
            inodes = list(by_inode)
            newer = inodes[inodes.index(own_inode) + 1 :] if own_inode in by_inode else inodes
            if own_inode in by_inode:
                break
        return by_inode[newer[0]].open("rb") if newer else None

    def _pieces(self, block: bytes) -> Iterator[LogChunk]:
        lines = self._filter_lines(self._records(block))
        if not self._options.separate:
            lines = ((b"", text) for _, text in lines)
        for stream, texts in itertools.groupby(lines, key=itemgetter(0)):
            if text := self._apply_limit(b"".join(text for _, text in texts)):
                yield LogChunk(text, stream)

    def _records(self, block: bytes) -> Iterator[CriLogLine]:
        *records, self._incomplete_record = (self._incomplete_record + block).split(b"\n")
        for line in filter(None, map(parse, records)):
            if self._lines_left == 0:
                return
            if self._lines_left and line.ended:
                self._lines_left -= 1
            yield line

    def _filter_lines(self, lines: Iterator[CriLogLine]) -> Iterator[tuple[bytes, bytes]]:
        since, stamped = self._options.since, self._options.timestamps
        for line in lines:
            if since and parse_timestamp(line.stamp) < since:
                continue
            starts_line = line.stream not in self._open_lines
            if line.ended:
                self._open_lines.discard(line.stream)
            else:
                self._open_lines.add(line.stream)
            text = line.stamp + b" " + line.text if stamped and starts_line else line.text
            yield line.stream, text

    def _apply_limit(self, text: bytes) -> bytes:
        if self._bytes_left is None:
            return text
        text = text[: self._bytes_left]
        self._bytes_left -= len(text)
        return text
