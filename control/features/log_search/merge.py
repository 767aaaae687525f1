"""Ask all nodes for their lines, and merge them by time.

A line of the history is sent once every node has searched past its time. A node that holds up the
others for HOLD_S in total is no longer waited for. New lines are sent as they arrive.
"""

from __future__ import annotations

import asyncio
import bisect
import heapq
import math
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator
from operator import attrgetter
from typing import Protocol

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.control.features.log_search.feeds import NodeFeed
from holdfast.control.sessions.streams import DialBackStream
from holdfast.control.timeslice import Slices
from holdfast.system.process.concurrency import cancel_and_wait, wait_for_event

HOLD_S = 15.0
TICK_S = 1.0
"""The interval at which a search that follows looks for new nodes, and retries failed ones."""
OPENING_MAX = 128
"""How many nodes of one search may have a ticket that they have not redeemed."""
REPLY_BYTES = 64 << 10
LINE_OVERHEAD_BYTES = 96
TAIL_BYTES_MAX = 32 << 20
OVERLAP_S = 10.0
"""How long after a pod's creation its predecessor may seem to log, because clocks differ."""

_time_of = attrgetter("time_ns")


class LogNodes(Protocol):
    """The nodes that may have logs."""

    def names(self) -> Iterable[str]: ...

    def find_pod(self, namespace: str, name: str) -> tuple[str, float] | None:
        """Return the node of a bound pod, and when the pod was created in Unix seconds."""
        ...

    async def open(self, node: str, ticket: sessions_pb2.Ticket) -> DialBackStream:
        """Open a stream. Raises ApiError with a message that names the node."""
        ...


class LogMerge:
    """One search across all nodes."""

    def __init__(
        self, nodes: LogNodes, query: wire.NodeLogSearch, now: float, hold_s: float = HOLD_S
    ) -> None:
        """`now` is in Unix seconds."""
        self._nodes = nodes
        self._query = query
        self._hold_s = hold_s
        self._started_at = now
        self._feeds: dict[str, NodeFeed] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._changed = asyncio.Event()
        self._following = asyncio.Event() if query.request.follow else None
        self._opening = asyncio.Semaphore(OPENING_MAX)
        self._slices = Slices()
        self._suspect_nodes: set[str] = set()
        self._is_tail_cut = False

    @property
    def has_pods(self) -> bool:
        """Whether any node has reported a selected pod."""
        return any(feed.has_pods for feed in self._feeds.values())

    async def replies(self) -> AsyncGenerator[wire.LogSearchReply]:
        """Yield the replies. While nothing happens, an empty one is yielded every TICK_S."""
        request = self._query.request
        try:
            await self._add_nodes()
            history = self._history()
            if request.HasField("tail_lines"):
                history = self._tail(history, request.tail_lines)
            async for reply in history:
                yield reply
            has_gaps = any(feed.has_gaps for feed in self._feeds.values())
            yield wire.LogSearchReply(caught_up=True, incomplete=has_gaps or self._is_tail_cut)
            if self._following is not None:
                self._following.set()
                async for reply in self._new_lines():
                    yield reply
        finally:
            await cancel_and_wait(*self._tasks)

    async def _add_nodes(self) -> None:
        for node in self._nodes.names():
            if node not in self._feeds:
                feed = self._feeds[node] = NodeFeed(node, self._changed.set)
                self._tasks.append(asyncio.create_task(self._ask(feed)))
                if len(self._tasks) % 32 == 0:
                    await asyncio.sleep(0)
            await self._slices.pause()

    async def _ask(self, feed: NodeFeed) -> None:
        """Fill a feed. If the search follows, ask the node again after each failure."""
        query = self._query
        if self._following is not None and self._following.is_set():
            query = feed.resume(query, self._started_at)
        while True:
            is_open = False
            try:
                async with self._opening:
                    ticket = sessions_pb2.Ticket(log_search=query)
                    stream = await self._nodes.open(feed.node, ticket)
                is_open = True
                try:
                    await feed.read(stream, self._following)
                finally:
                    stream.finish()
            except ApiError as error:
                feed.has_gaps = True
                detail = error.message[:512]
                problem = f'node "{feed.node}" did not answer: {detail}' if is_open else detail
                if problem != feed.failure:
                    feed.problems, feed.failure = [problem], problem
            finally:
                feed.end_history()
            if self._following is None:
                return
            await self._following.wait()
            await asyncio.sleep(TICK_S)
            query = feed.resume(self._query, self._started_at)

    async def _history(self) -> AsyncIterator[wire.LogSearchReply]:
        feeds, clock = list(self._feeds.values()), asyncio.get_running_loop().time
        while True:
            self._changed.clear()
            searching = [feed for feed in feeds if feed.progress_ns < math.inf]
            awaited = [feed for feed in searching if feed.held_s < self._hold_s]
            bound_ns = min((feed.progress_ns for feed in awaited), default=math.inf)
            is_last = not (searching if self._following is None else awaited)
            async for reply in self._release(bound_ns):
                yield reply
            if is_last:
                return
            # The lines of a node that has finished may be waiting too, if the search follows.
            oldest_ns = min((feed.lines[0].time_ns for feed in feeds if feed.lines), default=None)
            is_blocking = self._following is not None and len(searching) < len(feeds)
            waiting_ns = math.inf if is_blocking else oldest_ns or 0
            laggards = [feed for feed in awaited if feed.progress_ns < waiting_ns]
            began_at = clock()
            await self._wait()
            for feed in laggards:
                feed.held_s += clock() - began_at
                if feed.held_s >= self._hold_s and feed.progress_ns < math.inf:
                    feed.problems.append(
                        f'node "{feed.node}" is slow, so its lines may be out of order'
                    )

    async def _new_lines(self) -> AsyncIterator[wire.LogSearchReply]:
        clock = asyncio.get_running_loop().time
        listed_at = clock()
        while True:
            self._changed.clear()
            async for reply in self._release(math.inf):
                yield reply
            await self._wait()
            if clock() >= listed_at + TICK_S:
                await self._add_nodes()
                listed_at = clock()

    async def _wait(self) -> None:
        await wait_for_event(self._changed, TICK_S)
        await self._slices.pause()

    async def _release(self, bound_ns: float) -> AsyncIterator[wire.LogSearchReply]:
        """Yield the new warnings, and the buffered lines up to a time."""
        runs, warnings = [], []
        for feed in self._feeds.values():
            if feed.problems:
                warnings += feed.problems
                feed.problems = []
            if feed.lines:
                runs.append(feed.take(bisect.bisect_right(feed.lines, bound_ns, key=_time_of)))
                warnings += self._check_origin(feed.node, runs[-1])
        yield wire.LogSearchReply(warnings=warnings)
        for reply in _pack(heapq.merge(*runs, key=_time_of)):
            yield reply
            await self._slices.pause()

    def _check_origin(self, node: str, lines: Iterable[wire.LogLine]) -> list[str]:
        """Return a warning the first time that a node speaks for a pod of another node.

        The lines are kept, because they may be those of a predecessor that has not stopped.
        """
        if node in self._suspect_nodes:
            return []
        for name, time_ns in {line.pod: line.time_ns for line in lines}.items():
            owner, created_at = self._nodes.find_pod(self._query.request.namespace, name) or ("", 0)
            if owner not in ("", node) and time_ns > (created_at + OVERLAP_S) * 1e9:
                self._suspect_nodes.add(node)
                return [f'node "{node}" sent lines of pod "{name}", which runs on node "{owner}"']
        return []

    async def _tail(
        self, replies: AsyncIterator[wire.LogSearchReply], count: int
    ) -> AsyncIterator[wire.LogSearchReply]:
        """Pass on the warnings, and at the end the last `count` lines."""
        kept: deque[wire.LogLine] = deque()
        kept_bytes, is_cut = 0, False
        async for reply in replies:
            yield wire.LogSearchReply(warnings=reply.warnings)
            for line in reply.lines:
                kept.append(line)
                kept_bytes += _cost(line)
                while len(kept) > count or kept_bytes > TAIL_BYTES_MAX:
                    is_cut = len(kept) <= count
                    kept_bytes -= _cost(kept.popleft())
        if is_cut and len(kept) < count:
            self._is_tail_cut = True
            warning = f"only the last {len(kept)} lines fit into {TAIL_BYTES_MAX >> 20} MiB"
            yield wire.LogSearchReply(warnings=[warning])
        for reply in _pack(kept):
            yield reply
            await self._slices.pause()


def _cost(line: wire.LogLine) -> int:
    return len(line.text) + LINE_OVERHEAD_BYTES


def _pack(lines: Iterable[wire.LogLine]) -> Iterator[wire.LogSearchReply]:
    pending, pending_bytes = [], 0
    for line in lines:
        pending.append(line)
        pending_bytes += _cost(line)
        if pending_bytes >= REPLY_BYTES:
            yield wire.LogSearchReply(lines=pending)
            pending, pending_bytes = [], 0
    if pending:
        yield wire.LogSearchReply(lines=pending)
