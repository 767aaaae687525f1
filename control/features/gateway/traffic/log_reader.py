"""Reads a route's access log from all gateways, page by page, and merges the lines by time.

A pass reads each gateway's log up to the moment of its first query, and a log is followed with one
pass after another. Gateways therefore keep nothing for a reader. A tail is read backwards.
"""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.traffic_pb2 import AccessLogChunk, AccessLogLine, AccessLogQuery
from holdfast.control.features.gateway.traffic.monitor import NO_GATEWAY

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.traffic_pb2 import AccessLogRequest
    from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor

CHUNK_LINES_MAX = 500
_TAIL_LINES_MAX = 30_000


@dataclass(slots=True)
class _Cursor:
    """One gateway's part of a pass."""

    after_us: int
    until_us: int = 0
    """With `after_us`, the period that remains. It is 0 before the first page."""
    has_more: bool = True
    lines: deque[AccessLogLine] = field(default_factory=deque)
    """What is left of the last page, in the order of reading."""


class AccessLogReader:
    """One client's position in the logs of all gateways."""

    def __init__(
        self, monitor: TrafficMonitor, request: AccessLogRequest, not_before: float | None = None
    ) -> None:
        """The requests that began before `not_before`, in Unix seconds, are omitted."""
        self._monitor = monitor
        self._request = request
        self._not_before = not_before
        has_tail = request.HasField("tail_lines")
        self._is_paged = bool(has_tail or request.search or request.pattern or request.after_us)
        # How many lines the tail still lacks, and those that it has, the newest first.
        self._tail = min(request.tail_lines, _TAIL_LINES_MAX) if has_tail else None
        self._tail_chunks: list[AccessLogChunk] = []
        self._cursors: dict[str, _Cursor] = {}  # by node, during a pass
        self._positions_us: dict[str, int] = {}  # by node, for the next pass
        self._start_us = request.after_us  # for a gateway that has not answered yet
        self._warnings: list[str] = []  # of this pass
        self._sent_warnings: set[str] = set()

    @property
    def is_caught_up(self) -> bool:
        """Whether the last `read` has completed a pass."""
        return not self._cursors

    async def read(self, now: float) -> list[AccessLogChunk]:
        """Return the next lines, and the warnings that are new."""
        if self.is_caught_up:
            for node in self._monitor.gateways():
                self._cursors[node] = _Cursor(self._positions_us.get(node, self._start_us))
            self._sent_warnings = set(self._warnings)
            self._warnings = [] if self._cursors else [NO_GATEWAY]
        await asyncio.gather(
            *(
                self._fetch(node, cursor, now)
                for node, cursor in self._cursors.items()
                if cursor.has_more and not cursor.lines
            )
        )
        lines, self._is_paged = self._merge(), True
        if not any(cursor.has_more for cursor in self._cursors.values()):
            self._cursors = {}
        chunks = self._chunks(lines) if self._tail is None else self._add_to_tail(lines, now)
        if warnings := [text for text in self._warnings if text not in self._sent_warnings]:
            chunks.append(AccessLogChunk(warnings=warnings))
            self._sent_warnings.update(warnings)
        return chunks

    async def _fetch(self, node: str, cursor: _Cursor, now: float) -> None:
        request, not_before = self._request, self._not_before
        query = AccessLogQuery(
            route=request.route,
            after_us=cursor.after_us,
            until_us=cursor.until_us,
            tail_lines=self._tail,
            is_paged=self._is_paged,
            pattern=request.pattern,
            ignore_case=request.ignore_case,
            namespace_age_us=None if not_before is None else int((now - not_before) * 1e6),
        )
        page, cursor.has_more = await self._monitor.query(node, query), False
        if page is None:
            self._warn(node, "did not answer")
            return
        lines = list(page.lines)
        if page.resume_us:  # A line beyond it would never be merged, and the pass would not end.
            is_forward = self._tail is None
            lines = [line for line in lines if (line.time_us <= page.resume_us) == is_forward]
        if page.problem:
            self._warn(node, page.problem)
        for line in lines:
            line.gateway = node
        cursor.has_more = bool(page.resume_us)
        if self._tail is None:
            cursor.lines.extend(lines)
            cursor.after_us = self._positions_us[node] = page.resume_us or page.until_us
            cursor.until_us = page.until_us
        else:
            cursor.lines.extend(reversed(lines))
            self._positions_us.setdefault(node, page.until_us)
            cursor.until_us = page.resume_us

    def _merge(self) -> list[AccessLogLine]:
        """Take the lines before which no gateway can have another, in the order of reading."""
        sign, cursors = 1 if self._tail is None else -1, self._cursors.values()
        reached_us = min(
            (
                cursor.after_us if self._tail is None else -cursor.until_us
                for cursor in cursors
                if cursor.has_more
            ),
            default=float("inf"),
        )
        lines = []
        for cursor in cursors:
            while cursor.lines and sign * cursor.lines[0].time_us <= reached_us:
                lines.append(cursor.lines.popleft())
        return sorted(lines, key=lambda line: sign * line.time_us)

    def _add_to_tail(self, lines: list[AccessLogLine], now: float) -> list[AccessLogChunk]:
        """Return the tail once it is complete."""
        assert self._tail is not None
        del lines[self._tail :]
        self._tail -= len(lines)
        self._tail_chunks += reversed(self._chunks(lines[::-1]))
        if self._tail and self._cursors:
            return []
        if not self._tail and self._request.tail_lines > _TAIL_LINES_MAX:
            self._warnings.append(f"a tail has at most {_TAIL_LINES_MAX:,} lines")
        chunks, self._tail_chunks, self._cursors = self._tail_chunks[::-1], [], {}
        self._tail, self._start_us = None, max(self._start_us, int(now * 1e6))
        return chunks

    def _chunks(self, lines: list[AccessLogLine]) -> list[AccessLogChunk]:
        is_filtered = bool(self._request.pattern)
        return [
            AccessLogChunk(lines=lines[start : start + CHUNK_LINES_MAX], is_filtered=is_filtered)
            for start in range(0, len(lines), CHUNK_LINES_MAX)
        ]

    def _warn(self, node: str, problem: str) -> None:
        if (warning := f'the gateway of node "{node}" {problem}') not in self._warnings:
            self._warnings.append(warning)
