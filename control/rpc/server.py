"""The gRPC server of a control node: listeners, health checks, reflection and graceful shutdown.

`control.main` calls `serve` with the handlers of all services. Every listener serves every service;
its TLS credentials decide which callers it accepts.
"""

from __future__ import annotations

import errno
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError
from holdfast.api.transport import server as transport
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.rpc.health import HealthService
from holdfast.control.rpc.reflection import ReflectionService

REQUEST_BYTES_MAX = 4 << 20
"""The largest request. An object is at most 1.5 MiB, and a batch must fit."""
REPLY_BYTES_MAX = 64 << 20
"""The largest reply, which clients also accept. Larger lists must be read in pages."""
STREAMS_MAX = 2048
"""Concurrent calls on one connection. Many hollow (simulated) nodes may share a connection."""
STOP_GRACE_S = 2.0
"""How long calls in progress may continue when the server stops, before they are cancelled."""

BOUNDS = transport.GrpcServerLimits(streams=STREAMS_MAX, request_bytes=REQUEST_BYTES_MAX)
"""The limits with which the gRPC server is created."""


@dataclass(frozen=True, slots=True)
class GrpcListener:
    """An address to listen on, and its TLS settings."""

    address: str
    """Either "host:port", where port 0 picks a free port, or "unix:/path"."""
    credentials: ssl.SSLContext | None = None
    """None disables TLS, which is only for Unix sockets and tests."""


class ListenError(Exception):
    """A listener could not be opened. The message names its address."""


class ControlGrpcServer:
    """A running gRPC server. `addresses` has its listeners with their actual ports."""

    def __init__(self, server: transport.GrpcServer, health: HealthService) -> None:
        self.addresses: list[str] = []
        self._server = server
        self._health = health

    async def stop(self, grace_s: float = STOP_GRACE_S) -> None:
        """Report NOT_SERVING, give running calls `grace_s` seconds to finish, then cancel them."""
        self._health.shut_down()
        await self._server.stop(grace_s)

    def expel(self, rejection: Callable[[ServerCall], ApiError | None]) -> None:
        """End the streams of callers who have lost access.

        `rejection` takes a call's context and returns the error to end it with, or None to keep it.
        """
        for call in self._server.streams():
            error = rejection(call)
            if error is not None:
                call.end(*grpc_status.from_error(error))

    async def wait(self) -> None:
        """Wait until the server has stopped."""
        await self._server.wait_for_termination()


async def serve(
    listeners: Sequence[GrpcListener],
    handlers: Sequence[ServiceHandler],
    services: Sequence[str],
) -> ControlGrpcServer:
    """Start a server. `services` has the full service names, for health checks and reflection.

    Raises ListenError if an address cannot be used, and then leaves nothing open.
    """
    server = transport.GrpcServer(BOUNDS)
    health = HealthService(services)
    health_handler = health.handler()
    reflection = ReflectionService((*services, health_handler.name))
    server.add_services((*handlers, health_handler, reflection.handler()))
    running = ControlGrpcServer(server, health)
    try:
        for listener in listeners:
            running.addresses.append(await _listen(server, listener))
    except BaseException:
        await server.stop()
        raise
    return running


async def _listen(server: transport.GrpcServer, listener: GrpcListener) -> str:
    try:
        return await server.listen(listener.address, listener.credentials)
    except OSError as error:
        reason = "the port is taken" if error.errno == errno.EADDRINUSE else error.strerror
        raise ListenError(f"cannot listen on {listener.address}: {reason}") from None
