"""Relays the leader's path queries to netproxy's measurement socket, and its answers back."""

from __future__ import annotations

import asyncio
from contextlib import closing
from functools import partial
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import network_probes
from holdfast.api.objects.node_network import MEASUREMENT_SOCKET, NODE_FEATURE
from holdfast.api.rpc.v1.sessions_pb2 import Frame, Ticket
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.streams.dial import FRAME_BYTES_MAX, TicketStream


def register(hooks: NodeHooks) -> None:
    """Declare the feature, and answer the leader's queries."""
    hooks.declared_features += NODE_FEATURE, network_probes.FEATURE
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    socket = agent.credentials_dir / MEASUREMENT_SOCKET
    agent.performers["network_paths"] = partial(relay_query, socket)


async def relay_query(socket: Path, ticket: Ticket, stream: TicketStream) -> None:
    """Serve one ticket. The leader ends the stream if the answer is too late or too large."""
    try:
        reader, writer = await asyncio.open_unix_connection(socket)
    except (FileNotFoundError, ConnectionRefusedError):
        raise ApiError(Reason.NOT_FOUND, "netproxy does not listen") from None
    with closing(writer):
        writer.write(ticket.network_paths.SerializeToString())
        writer.write_eof()
        while data := await reader.read(FRAME_BYTES_MAX):
            await stream.write(Frame(data=data))
    await stream.write(Frame(end=True))
