"""Read one node's answer to a log search.

A feed holds one batch and reads at most one more, so a slow client slows down the node.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.control.sessions.streams import DialBackStream
from holdfast.system.process import concurrency

SILENCE_S = 30.0
"""How long a node may send nothing. It sends a heartbeat every two seconds."""
BATCH_BYTES_MAX = 3 << 20
BATCH_LINES_MAX = 1024
POSITIONS_MAX = 512


class NodeFeed:
    """The lines that one node has sent and the merge has not taken yet.

    `notify` is called after each change.
    """

    def __init__(self, node: str, notify: Callable[[], None]) -> None:
        self.node = node
        self.lines: list[wire.LogLine] = []
        self.progress_ns: float = 0
        """No line from the node's history that is still to come is older. Infinite at its end."""
        self.held_s = 0.0
        """For how long the lines of other nodes have waited for this one."""
        self.has_pods = False
        self.failure = ""
        """Why the node does not answer, or "" if it does."""
        self.has_gaps = False
        """Whether the node has failed to deliver some of its lines."""
        self.problems: list[str] = []
        """What went wrong on the node, until the merge reports it."""
        self._notify = notify
        self._is_empty = asyncio.Event()
        self._is_empty.set()
        # By POD/CONTAINER, the time of the last line received, least recently changed first.
        self._positions: dict[str, int] = {}
        self._forgotten_ns = 0

    def take(self, count: int) -> list[wire.LogLine]:
        """Remove and return the first lines."""
        taken, self.lines = self.lines[:count], self.lines[count:]
        if not self.lines:
            self._is_empty.set()
        return taken

    def end_history(self) -> None:
        """Stop the merge from waiting for this node."""
        self.progress_ns = math.inf
        self._notify()

    def resume(self, query: wire.NodeLogSearch, started_at: float) -> wire.NodeLogSearch:
        """Return a query for the lines that this feed has not received.

        `started_at` is when the search began, which is where a search with a tail continues.
        """
        resumed = wire.NodeLogSearch(resume_after_ns=self._positions)
        resumed.MergeFrom(query)
        request = resumed.request
        tail_start = started_at if request.HasField("tail_lines") else 0
        request.since_time = max(request.since_time, tail_start, self._forgotten_ns / 1e9)
        request.ClearField("tail_lines")
        return resumed

    async def read(self, stream: DialBackStream, following: asyncio.Event | None) -> None:
        """Receive batches until the history ends. Raises ApiError.

        With `following`, continue with new lines once that event is set.
        """
        while True:
            batch = await _read_batch(stream)
            self.has_pods |= batch.has_pods
            self.failure = ""
            if batch.lines:
                await self._is_empty.wait()
                self._is_empty.clear()
                self.lines = list(batch.lines)
                if following is not None:
                    self._record_positions()
            times = (line.time_ns for line in self.lines)
            self.progress_ns = max(self.progress_ns, batch.progress_ns, *times)
            if batch.problem:
                self.problems = [f'node "{self.node}": {batch.problem[:512]}']
                self.has_gaps = True
            self._notify()
            if batch.caught_up:
                self.end_history()
                if following is None:
                    return
                await following.wait()

    def _record_positions(self) -> None:
        for line in self.lines:
            key = f"{line.pod}/{line.container}"[:320]
            self._positions[key] = max(line.time_ns, self._positions.pop(key, 0))
        while len(self._positions) > POSITIONS_MAX:
            oldest_ns = self._positions.pop(next(iter(self._positions)))
            # A microsecond later, because `since_time` is a float.
            self._forgotten_ns = max(self._forgotten_ns, oldest_ns + 1000)


async def _read_batch(stream: DialBackStream) -> wire.NodeLogBatch:
    data = bytearray()
    try:
        async with concurrency.timeout(SILENCE_S):
            while len(data) <= BATCH_BYTES_MAX:
                if (frame := await stream.read()) is None:
                    raise ApiError(Reason.UNAVAILABLE, "its stream ended early")
                data += frame.data
                if frame.end:
                    batch = wire.NodeLogBatch.FromString(bytes(data))
                    if len(batch.lines) <= BATCH_LINES_MAX:
                        return batch
                    break
    except TimeoutError:
        raise ApiError(Reason.TIMEOUT, f"it sent nothing for {SILENCE_S:g} s") from None
    except DecodeError:
        raise ApiError(Reason.INTERNAL, "it sent a malformed batch") from None
    raise ApiError(Reason.INTERNAL, "it sent a batch that is too large")
