"""Reads a route's access log from all gateways, and merges it by time.

A log is followed by asking each gateway for the lines after its last page. Gateways therefore keep
nothing for a reader, and a slow reader misses lines instead of slowing anything down.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.traffic_pb2 import AccessLogChunk, AccessLogLine, AccessLogQuery
from holdfast.control.features.gateway.traffic.monitor import NO_GATEWAY

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.traffic_pb2 import AccessLogRequest
    from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor

CHUNK_LINES_MAX = 500


class AccessLogReader:
    """One client's position in the logs of all gateways."""

    def __init__(self, monitor: TrafficMonitor, request: AccessLogRequest) -> None:
        self._monitor = monitor
        self._request = request
        self._tail = request.tail_lines if request.HasField("tail_lines") else None
        self._positions_us: dict[str, int] = {}  # by node
        self._start_us = request.after_us  # for a gateway that has not answered yet
        self._warnings: list[str] = []

    async def read(self, now: float) -> list[AccessLogChunk]:
        """Return the lines since the last call, and the warnings that are new."""
        nodes = self._monitor.gateways()
        pages = await asyncio.gather(
            *(self._monitor.query(node, self._query(node)) for node in nodes)
        )
        lines: list[AccessLogLine] = []
        warnings = [] if nodes else [NO_GATEWAY]
        for node, page in zip(nodes, pages, strict=True):
            if page is None:
                warnings.append(f'the gateway of node "{node}" did not answer')
                continue
            self._positions_us[node] = page.until_us
            for line in page.lines:
                line.gateway = node
            lines += page.lines
        lines.sort(key=lambda line: line.time_us)
        if self._tail is not None:
            del lines[: max(len(lines) - self._tail, 0)]
            self._tail, self._start_us = None, max(self._start_us, int(now * 1e6))
        chunks = [
            AccessLogChunk(lines=lines[start : start + CHUNK_LINES_MAX])
            for start in range(0, len(lines), CHUNK_LINES_MAX)
        ]
        if new_warnings := [warning for warning in warnings if warning not in self._warnings]:
            chunks.append(AccessLogChunk(warnings=new_warnings))
        self._warnings = warnings
        return chunks

    def _query(self, node: str) -> AccessLogQuery:
        after_us = self._positions_us.get(node, self._start_us)
        return AccessLogQuery(route=self._request.route, after_us=after_us, tail_lines=self._tail)
