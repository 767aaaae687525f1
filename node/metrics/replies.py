"""Send the reply to a ticket that asks for metrics."""

from __future__ import annotations

import asyncio
import gzip

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.node.streams.dial import TicketStream
from holdfast.system.metrics import kubelet


def requested_path(ticket: wire.Ticket) -> str:
    """Return the ticket's path. Raises ApiError if only a later release serves it."""
    path = ticket.metrics.path
    if path not in kubelet.PATHS:
        raise ApiError(Reason.NOT_FOUND, f"this node does not serve {path[:80]}")
    return path


async def send(stream: TicketStream, text: bytes) -> None:
    """Send the text compressed, which makes it about twenty times smaller for the leader."""
    data = await asyncio.to_thread(gzip.compress, text, 1)
    for start in range(0, len(data), kubelet.CHUNK_BYTES_MAX):
        await stream.write(wire.Frame(data=data[start : start + kubelet.CHUNK_BYTES_MAX]))
    await stream.write(wire.Frame(end=True))
