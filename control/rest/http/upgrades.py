"""Connections that go on as a WebSocket or with SPDY: they are handed to aiohttp, for good."""

from __future__ import annotations

import asyncio

from aiohttp import WSCloseCode, WSMsgType, hdrs, web

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest import statuses
from holdfast.control.rest.http.connections import Connection
from holdfast.control.rest.http.reading import HEADER_BYTES_MAX, Incoming
from holdfast.control.rest.http.sending import send
from holdfast.control.rest.http.switched import Switched
from holdfast.control.rest.messages import Upgrade
from holdfast.control.verbs.refusals import refusal

MESSAGE_BYTES_MAX = 4 << 20
"""Of a WebSocket."""
CLOSE_BYTES_MAX = 120
"""What the last frame of a WebSocket has room for (RFC 6455, 5.5)."""
_HANDSHAKE = ("connection", "sec-websocket-", "upgrade", "x-stream-")


async def upgrade(connection: Connection, asked: Incoming, answer: Upgrade) -> int:
    """Speak the other protocol until its end; the status that the request got. Raises
    ConnectionError."""
    loop = asyncio.get_running_loop()
    came: asyncio.Future[web.BaseRequest] = loop.create_future()

    async def lend(http: web.BaseRequest) -> web.StreamResponse:
        """Cancelled at the connection's end. The work stays in the connection's own task."""
        if not came.done():
            came.set_result(http)
        return await asyncio.Future[web.StreamResponse]()

    server = web.Server(
        lend, handler_cancellation=True, access_log=None, max_field_size=HEADER_BYTES_MAX
    )
    try:
        connection.hand_over(server(), _head(asked))
        await _speak(await came, answer)
    except ApiError as error:
        await send(connection, asked, statuses.refused(error))
        return error.code
    finally:
        if answer.close is not None:
            answer.close()
    return 101


def _head(asked: Incoming) -> bytes:
    """The request once more, with what the change of protocol needs of it."""
    found = (each for each in asked.headers.items() if each[0].lower().startswith(_HANDSHAKE))
    lines = "".join(f"{name}: {value}\r\n" for name, value in found)
    return f"GET / HTTP/1.1\r\nHost: holdfast\r\n{lines}\r\n".encode()


async def _speak(http: web.BaseRequest, answer: Upgrade) -> None:
    if answer.agreed is not None:
        await _switched(http, answer, Switched(answer.agreed))
    elif http.headers.get(hdrs.UPGRADE, "").lower() == "spdy/3.1":
        offered = ",".join(http.headers.getall("X-Stream-Protocol-Version", ())).replace(" ", "")
        if offered and answer.spdy not in offered.split(","):
            message = f"of the stream protocols, only {answer.spdy} is spoken over SPDY"
            raise ApiError(Reason.FORBIDDEN, message)
        await _switched(http, answer, Switched.to_spdy(answer.spdy))
    else:
        await _websocket(http, answer)


async def _websocket(http: web.BaseRequest, answer: Upgrade) -> None:
    offered = http.headers.get(hdrs.SEC_WEBSOCKET_PROTOCOL, "").replace(" ", "").split(",")
    best = next((name for name in answer.protocols if name in offered), None)
    socket = web.WebSocketResponse(
        protocols=(best,) if best else (),
        max_msg_size=MESSAGE_BYTES_MAX,
        heartbeat=None,
        compress=False,
    )
    try:
        await socket.prepare(http)
    except web.HTTPBadRequest as error:
        why = " ".join(str(error.text).split())
        raise ApiError(Reason.BAD_REQUEST, f"no WebSocket can be opened: {why}") from None
    try:
        await answer.serve(_Socket(socket, is_text=answer.is_text))
    except ConnectionError:
        pass  # the client has gone
    except Exception as error:
        last = refusal("REST", error).message.encode()[:CLOSE_BYTES_MAX]
        await socket.close(code=WSCloseCode.INTERNAL_ERROR, message=last)
    await socket.close()


async def _switched(http: web.BaseRequest, answer: Upgrade, switched: Switched) -> None:
    try:
        await switched.begin(http)
        await answer.serve(switched)
    except ConnectionError:
        pass  # the client has gone
    except Exception as error:
        refusal("REST", error)


class _Socket:
    """messages.Socket on aiohttp's."""

    def __init__(self, socket: web.WebSocketResponse, *, is_text: bool) -> None:
        self._is_text = is_text
        self._socket = socket

    @property
    def protocol(self) -> str:
        return self._socket.ws_protocol or ""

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
