"""Answers a query for an access log from the blocks of its files.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.log_files import log_patterns
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogPage
from holdfast.gateway.metrics.access_log import ROUTE_LINES_MAX, format_line

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from holdfast.api.rpc.v1.traffic_pb2 import AccessLogQuery
    from holdfast.gateway.metrics.access_log import RouteLines

_NEEDS_SINGLE_LINES = re.compile(r"\\[Az]|\(\?\w*-")
"""Finds what may mean something else in a text of several lines."""


class AccessLogSearch:
    """One query. Its attributes say which blocks `page` needs."""

    def __init__(self, query: AccessLogQuery, now_us: int) -> None:
        """All lines up to `now_us` must be stored. Raises ApiError for an invalid pattern."""
        self._query = query
        has_namespace = query.HasField("namespace_age_us")
        self._created_us = now_us - query.namespace_age_us if has_namespace else 0
        self.after_us = max(query.after_us, self._created_us)
        self.until_us = query.until_us or now_us
        self.newest_first = query.HasField("tail_lines") or not query.is_paged
        self._pattern = query.pattern and log_patterns.compile_pattern(
            f"(?m){query.pattern}", ignore_case=query.ignore_case
        )
        self._searches_blocks = not _NEEDS_SINGLE_LINES.search(query.pattern)

    def page(self, blocks: Iterable[RouteLines], is_late: Callable[[], bool]) -> AccessLogPage:
        """Return the response. A paged query ends after the block at which `is_late`."""
        query, step = self._query, -1 if self.newest_first else 1
        page = AccessLogPage(id=query.id, until_us=max(query.after_us, self.until_us), resume_us=0)
        wanted = query.tail_lines if query.HasField("tail_lines") else ROUTE_LINES_MAX
        room = min(wanted, ROUTE_LINES_MAX)
        found: list[tuple[int, str]] = []
        if room > 0:
            for block in blocks:
                entries = [
                    entry
                    for time_us, lines in block.runs
                    for entry in enumerate(lines, time_us)
                    if self.after_us < entry[0] <= self.until_us
                ][::step]
                found += self._select(entries, block)[: room - len(found)]
                if len(found) == room or (entries and query.is_paged and is_late()):
                    last_us = found[-1][0] if len(found) == room else entries[-1][0]
                    page.resume_us = last_us - self.newest_first if query.is_paged else 0
                    break
        for time_us, text in found[::step]:
            page.lines.add(time_us=time_us, text=text)
        return page

    def _select(self, entries: list[tuple[int, bytes]], block: RouteLines) -> list[tuple[int, str]]:
        kind, pattern = self._query.route.kind, self._pattern
        texts = [format_line(line, kind, block.destinations) for _, line in entries]
        if pattern and self._searches_blocks and not pattern.search("\n".join(texts).encode()):
            return []
        return [
            (time_us, text)
            for (time_us, line), text in zip(entries, texts, strict=True)
            if (not pattern or pattern.search(text.encode()))
            and (not self._created_us or time_us - _duration_us(line) >= self._created_us)
        ]


def _duration_us(line: bytes) -> int:
    duration_ms = line.split(b" ", 3)[2]
    return int(duration_ms) * 1000 if duration_ms.isdigit() else 0
