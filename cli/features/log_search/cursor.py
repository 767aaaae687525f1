"""Remember how far a log search has got, so that it can continue on another control node.

The repeated search starts a little before the newest line, because nodes deliver their lines with
different delays. The cursor then drops the lines that were printed already.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.api.messages import copy_of
from holdfast.api.rpc.v1 import log_search_pb2 as wire

OVERLAP_NS = 300 * 10**9
"""How far a node's lines may lag behind the newest line, and still be found after a break."""
POSITIONS_MAX = 20_000

_Source = tuple[str, str, bool]
"""A pod, its container, and whether the stream is stderr. Each one's lines are in order."""


class LogCursor:
    """The position of one search, across the calls that it needs."""

    def __init__(self, request: wire.LogSearchRequest, now_ns: int) -> None:
        self._request = request
        self._positions: dict[_Source, int] = {}  # the time of each source's last line
        self._start_ns = 0  # a repeated search returns nothing older
        self._is_tail_pending = request.HasField("tail_lines")
        if self._is_tail_pending and request.tail_lines == 0:
            self._start_ns, self._is_tail_pending = now_ns, False
        # The same two, as they were when the current call began.
        self._printed: dict[_Source, int] = {}
        self._call_start_ns = 0

    def advance(self, lines: Iterable[wire.LogLine], *, caught_up: bool) -> list[wire.LogLine]:
        """Return the lines of a reply that no earlier call has delivered."""
        new_lines = []
        for line in lines:
            source, time_ns = (line.pod, line.container, line.stderr), line.time_ns
            if time_ns >= self._call_start_ns and time_ns > self._printed.get(source, -1):
                self._positions[source] = time_ns
                new_lines.append(line)
        if self._is_tail_pending and (new_lines or caught_up):
            self._is_tail_pending = False
            self._start_ns = new_lines[0].time_ns if new_lines else 0
        if len(self._positions) > POSITIONS_MAX:
            self._forget_before(sorted(self._positions.values())[-POSITIONS_MAX // 2] + 1)
        return new_lines

    def resume(self, now_ns: int) -> wire.LogSearchRequest:
        """Return the request with which to continue after a call has failed."""
        newest_ns = min(max(self._positions.values(), default=0), now_ns)
        self._forget_before(newest_ns - OVERLAP_NS)
        self._printed, self._call_start_ns = dict(self._positions), self._start_ns
        request = copy_of(self._request)
        if not self._is_tail_pending:
            request.ClearField("tail_lines")
            # A millisecond earlier, because a float cannot hold the nanoseconds.
            request.since_time = max(request.since_time, self._start_ns / 1e9 - 0.001)
        return request

    def _forget_before(self, time_ns: int) -> None:
        self._start_ns = max(self._start_ns, time_ns)
        self._positions = {
            source: last_ns
            for source, last_ns in self._positions.items()
            if last_ns >= self._start_ns
        }
