"""A leader for tests of the gateway's agent: a real gRPC server that sends what a test gives it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1.gateways_pb2 import GatewayReport, RoutingUpdate
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.server import GrpcServer
from holdfast.control.rpc.interceptors import bidirectional_handler


class ScriptedStream:
    """The leader's end of one Gateways.Serve call."""

    def __init__(self, context: Any) -> None:
        self.ended: asyncio.Future[ApiError] = asyncio.get_running_loop().create_future()
        """Set its result to end the stream with that error."""
        self._context = context

    async def send(self, *updates: RoutingUpdate) -> None:
        for update in updates:
            await self._context.write(update)

    async def report(self) -> GatewayReport:
        """Return the gateway's next report."""
        report: GatewayReport = await self._context.read()
        return report

    async def until_applied(self, sequence: int) -> GatewayReport:
        """Return the first report of this sequence number."""
        while (report := await self.report()).applied_sequence != sequence:
            pass
        return report


class ScriptedLeader:
    """Hands each stream that a gateway opens to the test."""

    def __init__(self) -> None:
        self.address = ""
        self.streams: asyncio.Queue[ScriptedStream] = asyncio.Queue()

    async def serve(self, _identity: Identity, context: Any) -> None:
        stream = ScriptedStream(context)
        self.streams.put_nowait(stream)
        raise await stream.ended


@contextlib.asynccontextmanager
async def scripted_leader(tls: Any = None) -> AsyncIterator[ScriptedLeader]:
    """Run a leader on a free loopback port."""

    async def authenticate(_context: Any) -> Identity:
        return Identity("gateway")

    leader, server = ScriptedLeader(), GrpcServer()
    serve = bidirectional_handler("Gateways/Serve", authenticate, GatewayReport, leader.serve)
    service = ServiceHandler("holdfast.api.rpc.v1.Gateways", {"Serve": serve})
    server.add_services([service])
    leader.address = await server.listen("127.0.0.1:0", tls)
    try:
        yield leader
    finally:
        await server.stop(None)


def frontends(sequence: int, *ports: int, **fields: Any) -> RoutingUpdate:
    """Return an update that adds a frontend on each port. Its key is the port."""
    update = RoutingUpdate(sequence=sequence, **fields)
    for port in ports:
        update.items.add(key=str(port)).frontend.port = port
    return update
