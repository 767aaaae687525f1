"""Serve one handler with the REST server, on loopback."""

from __future__ import annotations

import dataclasses
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

from holdfast.api.errors import ApiError
from holdfast.control.rest import statuses
from holdfast.control.rest.handler import BodyReader
from holdfast.control.rest.messages import RestRequest, RestResponse, UpgradeResponse
from holdfast.control.rest.server import RestServer

Handle = Callable[[RestRequest], Awaitable[RestResponse | UpgradeResponse]]


class Gateway:
    """A fake API handler that reads the body only if there is an Authorization header."""

    def __init__(self, handle: Handle) -> None:
        self._handle = handle
        self.clock = lambda: 86400.0

    async def handle(
        self, request: RestRequest, read: BodyReader
    ) -> RestResponse | UpgradeResponse:
        try:
            if request.credentials.authorization is not None:
                request = dataclasses.replace(request, body=await read())
            return await self._handle(request)
        except ApiError as error:
            return statuses.error_response(error)


@asynccontextmanager
async def served(handle: Handle) -> AsyncIterator[tuple[RestServer, str]]:
    """Serve `handle` on loopback, and yield the server and its base URL."""
    gateway: Any = Gateway(handle)
    server = RestServer(gateway)
    await server.listen([("127.0.0.1", 0)], None)
    try:
        yield server, f"http://127.0.0.1:{server.ports[0]}"
    finally:
        await server.stop()
