"""A connection that was HTTP and speaks another protocol from an answer on."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from holdfast.control.rest.http import heads
from holdfast.control.rest.http.connections import Connection

READ_BYTES = 64 << 10
WAITING_BYTES_MAX = 1 << 20
"""Of a client that sends faster than the pod reads; then its connection waits."""


class Switched(asyncio.Protocol):
    """messages.Socket on a connection that is not HTTP any more."""

    def __init__(self, connection: Connection, protocol: str = "") -> None:
        self.protocol = protocol
        self._connection = connection
        self._bytes = asyncio.StreamReader(WAITING_BYTES_MAX)
        self._bytes.set_transport(connection.transport)

    def begin(self, headers: Mapping[str, str]) -> None:
        """Answer the request, and take all that comes after it. Raises ConnectionError."""
        self._connection.write(heads.switching(headers))
        self._connection.hand_over(self, b"")

    def data_received(self, data: bytes) -> None:
        self._bytes.feed_data(data)

    def connection_lost(self, _exc: Exception | None) -> None:
        self._bytes.feed_eof()

    async def receive(self) -> bytes | None:
        return await self._bytes.read(READ_BYTES) or None

    async def send(self, data: bytes) -> None:
        self._connection.write(data)
        await self._connection.drain()
