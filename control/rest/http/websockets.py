"""Serve WebSockets with aiohttp. `upgrades` imports this module for the first WebSocket."""

from __future__ import annotations

import asyncio

from aiohttp import WSCloseCode, WSMsgType, hdrs, web

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest.http.connections import ServerConnection
from holdfast.control.rest.http.parser import HEADER_BYTES_MAX, IncomingRequest
from holdfast.control.rest.messages import UpgradeResponse
from holdfast.control.verbs.errors import to_api_error

MESSAGE_BYTES_MAX = 4 << 20
"""The largest WebSocket message."""
CLOSE_BYTES_MAX = 120
"""The longest reason that fits into a WebSocket close frame (RFC 6455, 5.5)."""
_HANDSHAKE_HEADER_PREFIXES = ("connection", "sec-websocket-", "upgrade")


async def accept(
    connection: ServerConnection, incoming: IncomingRequest, response: UpgradeResponse
) -> AiohttpWebSocket:
    """Complete the WebSocket handshake. Raises ApiError if it is invalid."""
    aiohttp_request = await _hand_over_to_aiohttp(connection, incoming)
    header = aiohttp_request.headers.get(hdrs.SEC_WEBSOCKET_PROTOCOL, "")
    offered = header.replace(" ", "").split(",")
    best = next((name for name in response.protocols if name in offered), None)
    socket = web.WebSocketResponse(
        protocols=(best,) if best else (),
        max_msg_size=MESSAGE_BYTES_MAX,
        heartbeat=None,
        compress=False,
    )
    try:
        await socket.prepare(aiohttp_request)
    except web.HTTPBadRequest as error:
        message = " ".join(str(error.text).split())
        raise ApiError(Reason.BAD_REQUEST, f"WebSocket handshake failed: {message}") from None
    return AiohttpWebSocket(socket, is_text=response.is_text)


async def _hand_over_to_aiohttp(
    connection: ServerConnection, incoming: IncomingRequest
) -> web.BaseRequest:
    """Pass the connection to aiohttp, and return the request object that aiohttp creates.

    aiohttp is given a synthetic GET request with only the client's WebSocket handshake headers.
    """
    requests: asyncio.Queue[web.BaseRequest] = asyncio.Queue(1)

    async def capture_request(aiohttp_request: web.BaseRequest) -> web.StreamResponse:
        """Pass aiohttp's request to the waiting caller, and block until the connection ends."""
        requests.put_nowait(aiohttp_request)
        return await asyncio.Future[web.StreamResponse]()

    server = web.Server(
        capture_request, handler_cancellation=True, access_log=None, max_field_size=HEADER_BYTES_MAX
    )
    lines = "".join(
        f"{name}: {value}\r\n"
        for name, value in incoming.headers.items()
        if name.lower().startswith(_HANDSHAKE_HEADER_PREFIXES)
    )
    connection.hand_over(server(), f"GET / HTTP/1.1\r\nHost: holdfast\r\n{lines}\r\n".encode())
    return await requests.get()


class AiohttpWebSocket:
    """Implements `messages.UpgradedSocket` on an aiohttp WebSocket."""

    def __init__(self, socket: web.WebSocketResponse, *, is_text: bool) -> None:
        self._is_text = is_text
        self._socket = socket

    @property
    def protocol(self) -> str:
        return self._socket.ws_protocol or ""

    async def carry(self, response: UpgradeResponse) -> None:
        """Run `response.serve` on this socket and then close it, with any error in the close frame.

        Raises ConnectionError.
        """
        try:
            await response.serve(self)
        except ConnectionError:
            raise
        except Exception as error:
            api_error, base = to_api_error("REST", error), response.error_code_base
            reason = api_error.message.encode()[:CLOSE_BYTES_MAX]
            reason = reason.decode(errors="ignore").encode()  # drop a character that was cut
            code = base + api_error.code if base else WSCloseCode.INTERNAL_ERROR
            await self._socket.close(code=code, message=reason)
        await self._socket.close()

    async def receive(self) -> bytes | None:
        message = await self._socket.receive()
        if message.type is WSMsgType.BINARY:
            return bytes(message.data)
        return message.data.encode() if message.type is WSMsgType.TEXT else None

    async def send(self, data: bytes) -> None:
        if self._is_text:
            await self._socket.send_str(data.decode())
        else:
            await self._socket.send_bytes(data)
