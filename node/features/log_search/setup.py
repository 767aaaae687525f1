"""Connects log searches to the node agent."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.log_search_pb2 import NodeLogBatch, NodeLogSearch
from holdfast.api.rpc.v1.sessions_pb2 import Frame, Ticket
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.features.log_search.search import NodeSearch
from holdfast.node.logs.archive import LogArchive, describe_pod
from holdfast.node.machine.pod import PodMachine
from holdfast.node.streams.dial import TicketStream

SEARCHES_MAX = 32
POLL_S = 0.25
"""The pause between the passes of a search that follows."""
HEARTBEAT_S = 2.0
FRAME_BYTES_MAX = 64 << 10

WriteFrame = Callable[[Frame], Awaitable[None]]


def register(hooks: NodeHooks) -> None:
    """Serve the leader's searches."""
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    # The server is never closed, because searches may still run while the agent stops.
    server = LogSearchServer(agent.pods.machines)

    async def perform(ticket: Ticket, stream: TicketStream) -> None:
        await server.serve(agent.deps.log_archive, ticket.log_search, stream.write)

    agent.performers["log_search"] = perform


class LogSearchServer:
    """Runs searches. `machines` is a live view of the state machines of the node's pods.

    All searches share one thread, in which they take turns batch by batch. They therefore use at
    most one core, and never run on the event loop. A batch is produced only after the previous one
    was sent.
    """

    def __init__(self, machines: Mapping[str, PodMachine]) -> None:
        self._machines = machines
        self._thread = ThreadPoolExecutor(1, "log-search")
        self._count = 0

    async def serve(self, archive: LogArchive, query: NodeLogSearch, write: WriteFrame) -> None:
        """Send the batches of one search. Raises ApiError."""
        if self._count >= SEARCHES_MAX:
            raise ApiError(Reason.TOO_MANY_REQUESTS, f"{SEARCHES_MAX} searches are running")
        self._count += 1
        try:
            await self._search(archive, query, write)
        finally:
            self._count -= 1

    def close(self) -> None:
        """Let the thread end. No search may be running."""
        self._thread.shutdown(wait=False)

    async def _search(self, archive: LogArchive, query: NodeLogSearch, write: WriteFrame) -> None:
        loop = asyncio.get_running_loop()
        search = await loop.run_in_executor(self._thread, NodeSearch, archive, query)
        sent_at = loop.time()
        while True:
            batches = search.next_pass(
                [
                    describe_pod(machine.pod)
                    for machine in self._machines.values()
                    if machine.pod.metadata.namespace == query.request.namespace
                ]
            )
            try:
                while batch := await loop.run_in_executor(self._thread, next, batches, None):
                    has_update = (
                        batch.lines or batch.progress_ns or batch.caught_up or batch.problem
                    )
                    if has_update or loop.time() >= sent_at + HEARTBEAT_S:
                        await _send(batch, write)
                        sent_at = loop.time()
            finally:
                self._thread.submit(batches.close)  # It may still be running in the thread.
            if not query.request.follow:
                return
            await asyncio.sleep(POLL_S)


async def _send(batch: NodeLogBatch, write: WriteFrame) -> None:
    data = batch.SerializeToString()
    for start in range(0, len(data) or 1, FRAME_BYTES_MAX):
        end = start + FRAME_BYTES_MAX
        await write(Frame(data=data[start:end], end=end >= len(data)))
