"""Connects log searches to the node agent."""

from __future__ import annotations

from holdfast.api.rpc.v1.sessions_pb2 import Ticket
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.features.log_search.server import LogSearchServer
from holdfast.node.streams.dial import TicketStream


def register(hooks: NodeHooks) -> None:
    """Serve the leader's searches."""
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    # The server is never closed, because searches may still run while the agent stops.
    server = LogSearchServer(agent.pods.machines)

    async def perform(ticket: Ticket, stream: TicketStream) -> None:
        await server.serve(agent.deps.log_archive, ticket.log_search, stream.write)

    agent.performers["log_search"] = perform
