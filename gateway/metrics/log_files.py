"""The files of the access logs. Everything here blocks, so call it in a thread.

    NAMESPACE/KIND/NAME/FIRST_US.zst

`api.log_files.log_blocks` describes the format. A block begins with a line of JSON, which has the
`destinations` and the time and length of each of the `runs`. The proxy's lines follow unchanged.

Nothing is appended to the file of an earlier agent, or after a failed write. Only the last block of
a file can therefore be torn, and readers need no lock.
"""

from __future__ import annotations

import contextlib
import os
import re
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

import orjson

from holdfast.api.log_files import log_blocks, log_retention
from holdfast.api.log_files.log_retention import ArchiveBudget, ArchivedFile
from holdfast.gateway.metrics.access_log import RouteLines

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path

    from holdfast.gateway.metrics.access_log import LoggedRoute

BUDGET = ArchiveBudget(size_bytes=512 << 20)
_FILE_BYTES = 2 << 20
_FILE_US = 24 * 3600 * 10**6
"""A file that has reached this size or age gets a successor."""
_BLOCK_LINES_MAX = 500
_SWEEPS_PER_BUDGET = 32
"""The files can exceed the budget by this part of it."""
_SWEEP_EVERY_S = 600.0
_NO_END = 1 << 63
_NAME = re.compile(r"\w[\w.-]*")
_FILE_NAME = re.compile(r"(\d+)\.zst")


class _CurrentFile(NamedTuple):
    path: Path
    first_us: int
    last_us: int
    size_bytes: int


class AccessLogFiles:
    """The logs in one directory. One thread at a time may write, while others read."""

    def __init__(self, directory: Path, budget: ArchiveBudget = BUDGET) -> None:
        self._directory = directory
        self._budget = budget
        self._current: dict[LoggedRoute, _CurrentFile] = {}
        self._unswept_bytes = 0
        self._sweep_at = 0.0

    def append(self, by_route: Mapping[LoggedRoute, RouteLines]) -> str:
        """Store lines. Return why some of them are lost, or ""."""
        import zstandard  # A gateway without requests does not load it.

        compress, problem = zstandard.ZstdCompressor(level=1, write_checksum=True).compress, ""
        for route, pending in by_route.items():
            try:
                for block in _cut_into_blocks(pending):
                    first_us, (last_run_us, lines) = block.runs[0][0], block.runs[-1]
                    last_us, records = last_run_us + len(lines) - 1, _encode(block)
                    frame = compress(records)
                    header = log_blocks.block_header(
                        first_us * 1000, last_us * 1000, len(records), len(frame)
                    )
                    self._write(route, header + frame, first_us, last_us)
            except OSError as error:
                problem = error.strerror or str(error)
        return problem

    def needs_sweep(self, now: float) -> bool:
        """Return whether `sweep` may have work to do. This does not block."""
        has_grown = self._unswept_bytes * _SWEEPS_PER_BUDGET >= self._budget.size_bytes
        return has_grown or now >= self._sweep_at

    def sweep(self, now: float) -> None:
        """Delete the files that exceed the budget. `now` is in Unix seconds."""
        self._unswept_bytes, self._sweep_at, files = 0, now + _SWEEP_EVERY_S, []
        with contextlib.suppress(OSError):
            for path in self._directory.glob("*/*/*/*.zst"):
                status, group = path.stat(), (path.parts[-4], str(path.parent))
                files.append(ArchivedFile(status.st_mtime, path, status.st_size, *group))
        excess = set(log_retention.select_excess(files, self._budget, now))
        self._current = {
            key: file for key, file in self._current.items() if file.path not in excess
        }
        for path in excess:
            with contextlib.suppress(OSError):  # It ends at the first directory that is not empty.
                path.unlink()
                for directory in path.parents[:3]:
                    directory.rmdir()

    def read(
        self, route: LoggedRoute, after_us: int, until_us: int, *, newest_first: bool
    ) -> Iterator[RouteLines]:
        """Yield the blocks that overlap a period, without the damaged ones."""
        if (current := self._current.get(route)) and current.last_us <= after_us:
            return
        reader, step = log_blocks.BlockReader(), -1 if newest_first else 1
        for path in self._paths(route, after_us, until_us)[::step]:
            with contextlib.suppress(OSError), path.open("rb", buffering=0) as file:
                blocks: list[log_blocks.LogBlock] = []
                with contextlib.suppress(OSError):  # The end of the file raises it too.
                    blocks.extend(log_blocks.compressed_blocks(file, 0, _NO_END))
                for block in blocks[::step]:
                    if block.last_ns > after_us * 1000 and block.first_ns <= until_us * 1000:
                        with contextlib.suppress(OSError, ValueError):
                            yield _decode(reader.read(file, block))

    def _paths(self, route: LoggedRoute, after_us: int, until_us: int) -> list[Path]:
        try:
            directory = self._directory_of(route)
            names = [_FILE_NAME.fullmatch(path.name) for path in directory.iterdir()]
        except OSError:
            return []
        starts_us = sorted(int(name[1]) for name in names if name)
        first_us = max((start for start in starts_us if start <= after_us), default=0)
        return [directory / f"{start}.zst" for start in starts_us if first_us <= start <= until_us]

    def _directory_of(self, route: LoggedRoute) -> Path:
        if not all(map(_NAME.fullmatch, route)):
            raise OSError("a route has an invalid name")
        return self._directory.joinpath(*route)

    def _write(self, route: LoggedRoute, data: bytes, first_us: int, last_us: int) -> None:
        file = self._current.pop(route, None)
        if file is None or file.size_bytes >= _FILE_BYTES or first_us >= file.first_us + _FILE_US:
            file = _CurrentFile(self._directory_of(route) / f"{first_us}.zst", first_us, 0, 0)
            for directory in reversed(file.path.parents[:4]):
                directory.mkdir(mode=0o700, exist_ok=True)
        descriptor = os.open(file.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        try:
            written = 0
            while written < len(data):
                written += os.write(descriptor, data[written:])
        except OSError:
            if not file.size_bytes:  # Such files would displace the ones with lines.
                file.path.unlink()
            raise
        finally:
            os.close(descriptor)
        self._unswept_bytes += written if file.size_bytes else log_retention.FILE_BYTES_MIN
        self._current[route] = file._replace(last_us=last_us, size_bytes=file.size_bytes + written)


def _cut_into_blocks(pending: RouteLines) -> Iterator[RouteLines]:
    block, room = RouteLines(pending.destinations), _BLOCK_LINES_MAX
    for time_us, lines in pending.runs:
        start = 0
        while part := lines[start : start + room]:
            block.runs.append((time_us + start, part))
            start, room = start + len(part), room - len(part)
            if not room:
                yield block
                block, room = RouteLines(pending.destinations), _BLOCK_LINES_MAX
    if block.runs:
        yield block


def _encode(block: RouteLines) -> bytes:
    destinations = block.destinations
    if len(destinations) > _BLOCK_LINES_MAX:  # Picking fewer would cost more than it saves.
        used = {line.partition(b" ")[0].decode("latin-1") for _, run in block.runs for line in run}
        destinations = {token: destinations[token] for token in used}
    runs = [(time_us, len(lines)) for time_us, lines in block.runs]
    records = [orjson.dumps({"destinations": destinations, "runs": runs})]
    for _, lines in block.runs:
        records += lines
    return b"\n".join([*records, b""])


def _decode(records: bytes) -> RouteLines:
    lines = iter(records.split(b"\n"))
    head = orjson.loads(next(lines))
    runs = [(time_us, list(islice(lines, count))) for time_us, count in head["runs"]]
    return RouteLines(head["destinations"], runs)
