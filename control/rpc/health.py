"""The standard gRPC health service, `grpc.health.v1.Health`.

Only the messages come from grpcio-health-checking, because its servicer imports grpcio.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from grpc_health.v1 import health_pb2
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse

from holdfast.api.transport import servicers
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import StatusCode


class HealthService:
    """Reports that the server and its `services` are serving, until `shut_down`."""

    def __init__(self, services: Iterable[str]) -> None:
        self._services = {"", *services}  # The empty name stands for the whole server.
        self._stopping = asyncio.Event()

    def handler(self) -> ServiceHandler:
        """Return the service's gRPC handler."""
        return servicers.service_handler(health_pb2, "Health", self)

    def shut_down(self) -> None:
        """Report NOT_SERVING from now on, also to the calls that are watching."""
        self._stopping.set()

    async def Check(self, request: HealthCheckRequest, call: ServerCall) -> HealthCheckResponse:  # noqa: N802
        """Return a service's status, or fail with NOT_FOUND if the service is unknown."""
        if request.service not in self._services:
            await call.abort(StatusCode.NOT_FOUND)
        return self._status()

    async def Watch(self, request: HealthCheckRequest, call: ServerCall) -> None:  # noqa: N802
        """Send a service's status and its changes, until the call is cancelled."""
        if request.service not in self._services:
            await call.write(HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN))
        else:
            if not self._stopping.is_set():
                await call.write(self._status())
                await self._stopping.wait()
            await call.write(self._status())
        await asyncio.Event().wait()

    def _status(self) -> HealthCheckResponse:
        if self._stopping.is_set():
            return HealthCheckResponse(status=HealthCheckResponse.NOT_SERVING)
        return HealthCheckResponse(status=HealthCheckResponse.SERVING)
