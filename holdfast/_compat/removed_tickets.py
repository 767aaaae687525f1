"""How earlier releases connected the node agent to the features that serve its tickets.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Mapping

from holdfast.api.client import Client
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.extensions import node_hooks
from holdfast.node.features.log_search.setup import LogSearchServer
from holdfast.node.features.usage import history_queries
from holdfast.node.features.usage.history import NodeHistory
from holdfast.node.features.volumes.moves import VolumeMover
from holdfast.node.machine.pod import PodMachine
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.streams.dial import Perform, TicketDialer, TicketStream
from holdfast.node.volumedata.executor import VolumeTaskExecutor


def performers(tasks: VolumeTaskExecutor, objects: NodeObjectCache) -> dict[str, Perform]:
    """Return the function for each request, by its field in the ticket."""
    mover = VolumeMover(tasks, objects)
    return {
        "volume_task": lambda ticket, stream: tasks.serve(
            ticket.volume_task, stream.write, stream.read
        ),
        "volume_move": lambda ticket, stream: mover.serve(ticket.volume_move, stream),
    }


ACTIONS = {name: node_hooks().volume_action(name) for name in node_hooks().volume_actions}


class StreamDialer(TicketDialer):
    """A dialer that itself serves log searches, usage history and Operations."""

    def __init__(
        self,
        client: Client,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        imported: Callable[[], None] = lambda: None,
        operate: Callable[[wire.OperationRequest], Awaitable[wire.OperationReply]] | None = None,
        history: NodeHistory | None = None,
        performers: Mapping[str, Perform] | None = None,
    ) -> None:
        super().__init__(client, deps, machines, imported, performers)
        self._operate, self._history = operate, history
        self._searches = LogSearchServer(machines)

    async def stop(self) -> None:
        """Close all streams."""
        await super().stop()
        self._searches.close()

    async def _dispatch(self, ticket: wire.Ticket, stream: TicketStream) -> None:
        write = stream.write
        if ticket.HasField("log_search"):
            await self._searches.serve(self._deps.log_archive, ticket.log_search, write)
        elif ticket.HasField("usage_history"):
            await history_queries.serve(self._history, ticket.usage_history, time.time(), write)
        elif ticket.HasField("operation") and self._operate:
            reply = await self._operate(ticket.operation)
            await write(wire.Frame(data=reply.SerializeToString()))
        else:
            await super()._dispatch(ticket, stream)
