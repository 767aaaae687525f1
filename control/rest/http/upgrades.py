"""Upgrade HTTP connections to WebSocket, SPDY or a proxied protocol."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest import statuses
from holdfast.control.rest.http import heads
from holdfast.control.rest.http.connections import ServerConnection
from holdfast.control.rest.http.parser import IncomingRequest
from holdfast.control.rest.http.sender import send
from holdfast.control.rest.messages import UpgradeResponse
from holdfast.system.process import imports

if TYPE_CHECKING:
    from holdfast.control.rest.http.websockets import AiohttpWebSocket

_SPDY, _VERSION = "SPDY/3.1", "X-Stream-Protocol-Version"

READ_BYTES = 64 << 10
WAITING_BYTES_MAX = 1 << 20
"""The buffer limit for a client that sends faster than the pod reads. Beyond it, reading pauses."""


class RawSocket(asyncio.Protocol):
    """Implements `messages.UpgradedSocket` on an upgraded connection."""

    def __init__(self, connection: ServerConnection, protocol: str = "") -> None:
        self.protocol = protocol
        self._connection = connection
        self._bytes = asyncio.StreamReader(WAITING_BYTES_MAX)
        self._bytes.set_transport(connection.transport)

    def begin(self, headers: Mapping[str, str]) -> None:
        """Send the 101 response and take over the connection. Raises ConnectionError."""
        self._connection.write(heads.serialize_upgrade_head(headers))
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


async def upgrade(
    connection: ServerConnection, incoming: IncomingRequest, response: UpgradeResponse
) -> int:
    """Run the upgraded protocol until it ends, and return the request's HTTP status.

    Raises ConnectionError, or what the upgrade's `serve` raises.
    """
    try:
        try:
            socket = await _open_socket(connection, incoming, response)
        except ApiError as error:
            await send(connection, incoming, statuses.error_response(error))
            return error.code
        await (response.serve(socket) if isinstance(socket, RawSocket) else socket.carry(response))
        return 101
    finally:
        if response.close is not None:
            response.close()


async def _open_socket(
    connection: ServerConnection, incoming: IncomingRequest, response: UpgradeResponse
) -> RawSocket | AiohttpWebSocket:
    """Negotiate the protocol and open the socket. Raises ApiError if negotiation fails.

    For a proxied protocol, `response.agreed` holds the headers of the backend's 101 response, and
    there is nothing to negotiate. `response.spdy` is the subprotocol for clients that ask for SPDY.
    """
    headers, protocol = response.agreed, ""
    if headers is None:
        if incoming.headers.get("Upgrade", "").upper() != _SPDY:
            await imports.preload("holdfast.control.rest.http.websockets")
            from holdfast.control.rest.http import websockets

            return await websockets.accept(connection, incoming, response)
        offered = ",".join(incoming.headers.getall(_VERSION, ())).replace(" ", "")
        if offered and response.spdy not in offered.split(","):
            message = f"only the stream protocol {response.spdy} is supported over SPDY"
            raise ApiError(Reason.FORBIDDEN, message)
        headers = {"Connection": "Upgrade", "Upgrade": _SPDY, _VERSION: response.spdy}
        protocol = f"{_SPDY}+{response.spdy}"
    raw_socket = RawSocket(connection, protocol)
    raw_socket.begin(headers)
    return raw_socket
