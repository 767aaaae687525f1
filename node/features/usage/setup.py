"""Connects the usage history to the node agent."""

from __future__ import annotations

import time

from holdfast.api.rpc.v1.sessions_pb2 import Ticket
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.features.usage import history_queries
from holdfast.node.features.usage.history import NodeHistory, simulated
from holdfast.node.hollow import HollowNode
from holdfast.node.streams.dial import TicketStream


def register(hooks: NodeHooks) -> None:
    """Record the history, and answer the leader's queries."""
    hooks.hollow_performers["usage_history"] = _serve_simulated
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    agent.usage_recorder = history = NodeHistory() if agent.settings.usage_history else None

    async def perform(ticket: Ticket, stream: TicketStream) -> None:
        await history_queries.serve(history, ticket.usage_history, time.time(), stream.write)

    agent.performers["usage_history"] = perform


async def _serve_simulated(node: HollowNode, ticket: Ticket, stream: TicketStream) -> None:
    now = node.now()
    history = simulated(node.usage, node.pods.machines, now)
    await history_queries.serve(history, ticket.usage_history, now, stream.write)
