"""HTTP around the gateway: listeners, connections, bodies, WebSockets. No decision about the API
stands here.

Everything that a client can make large or slow has a bound: headers and bodies, and the time for
each. How much one may ask for at a time is the gateway's to say.
"""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from aiohttp import WSCloseCode, WSMsgType, hdrs, web
from aiohttp.web_protocol import RequestHandler

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.impersonation import PREFIX
from holdfast.control.access.proof import Proof
from holdfast.control.audit.auditor import Auditor
from holdfast.control.rest import statuses
from holdfast.control.rest.gateway import Gateway, nothing
from holdfast.control.rest.http.handshakes import Handshakes
from holdfast.control.rest.http.sending import send
from holdfast.control.rest.messages import Request, Upgrade
from holdfast.control.rest.streams.switched import Switched
from holdfast.control.verbs.refusals import refusal

BODY_BYTES_MAX = 3 << 20
"""As Kubernetes' own; an object is at most 1.5 MiB."""
BODY_S = 60.0
FIRST_REQUEST_S = 20.0
"""A connection that has not asked for anything by then is closed."""
IDLE_S = 120.0
"""A connection that was used is kept so long for the next request."""
HEADER_BYTES_MAX = 64 << 10
BACKLOG = 4096
"""Connections that wait to be accepted; the kernel drops or resets those beyond."""
MESSAGE_BYTES_MAX = 4 << 20
"""Of a WebSocket."""
CLOSE_BYTES_MAX = 120
"""What the last frame of a WebSocket has room for (RFC 6455, 5.5)."""
STOP_S = 2.0


class Server:
    """Serves a gateway. `listen`, then `stop`."""

    def __init__(self, gateway: Gateway, auditor: Auditor | None = None) -> None:
        """auditor: None = there is no audit log."""
        self._gateway = gateway
        self._lasting: dict[asyncio.Task[Any], Proof] = {}  # watches, streams: who asked
        self._http = _Http(
            self._serve if auditor is None else partial(self._audited, auditor),
            handler_cancellation=True,  # who has gone is not worked for
            access_log=None,
            keepalive_timeout=IDLE_S,
            max_line_size=HEADER_BYTES_MAX,
            max_field_size=HEADER_BYTES_MAX,
            auto_decompress=False,
        )
        self._runner = web.ServerRunner(self._http, shutdown_timeout=STOP_S)
        self._listeners: list[asyncio.Server] = []
        self._handshakes: Handshakes | None = None

    async def listen(
        self, addresses: Sequence[tuple[str, int]], tls: ssl.SSLContext | None
    ) -> None:
        """Open the listeners, (host, port). tls: None = none, for tests. Raises OSError that names
        the address; then none is open."""
        await self._runner.setup()
        self._handshakes = None if tls is None else Handshakes(tls, self._http)
        opened = partial(asyncio.get_running_loop().create_server, self._handshakes or self._http)
        try:
            for host, port in addresses:
                self._listeners.append(await opened(host, port, backlog=BACKLOG))
        except OSError as error:
            await self.stop()
            why = "the port is taken" if error.errno == errno.EADDRINUSE else error.strerror
            raise OSError(error.errno, f"cannot listen on {host}:{port}: {why}") from None

    @property
    def ports(self) -> list[int]:
        """As listened on."""
        return [one.getsockname()[1] for listener in self._listeners for one in listener.sockets]

    def expel(self, refused: Callable[[Proof], ApiError | None]) -> None:
        """End the watches and streams of callers who are not welcome any more. refused: why, None =
        they may go on."""
        for task, shown in self._lasting.items():
            if refused(shown) is not None:
                task.cancel()

    async def stop(self) -> None:
        """End: answers under way may finish for a moment."""
        while self._listeners:
            self._listeners.pop().close()
        if self._handshakes is not None:
            self._handshakes.close()
        await self._runner.cleanup()

    async def _audited(self, auditor: Auditor, http: web.BaseRequest) -> web.StreamResponse:
        agent, address = http.headers.get(hdrs.USER_AGENT, ""), http.remote or ""
        call = auditor.open(http.path_qs, method=http.method.lower(), address=address, agent=agent)
        try:
            response = await self._serve(http)
            call.code = response.status
            return response
        finally:
            call.end()

    async def _serve(self, http: web.BaseRequest) -> web.StreamResponse:
        request, task = _request(http, self._http.asked(http)), None
        watches = "watch" in request.query or "/watch/" in request.path
        if watches or "follow" in request.query or hdrs.UPGRADE in request.headers:
            task = asyncio.current_task()
            assert task is not None
            self._lasting[task] = request.proof
        try:
            read = partial(_body, http) if http.body_exists else nothing
            answer = await self._gateway.handle(request, read)
            if isinstance(answer, Upgrade):
                return await _upgrade(http, answer)
            return await send(http, answer)
        finally:
            if task is not None:
                del self._lasting[task]


class _Http(web.Server):
    """aiohttp's server, which also knows what each connection shows, and ends those that are opened
    and say nothing."""

    def __init__(self, handler: Callable[..., Any], **options: Any) -> None:
        super().__init__(handler, **options)
        self._silent: dict[RequestHandler, asyncio.TimerHandle] = {}
        self._shown: dict[RequestHandler, Proof] = {}

    def connection_made(self, handler: RequestHandler, transport: asyncio.Transport) -> None:
        super().connection_made(handler, transport)
        loop = asyncio.get_running_loop()
        self._silent[handler] = loop.call_later(FIRST_REQUEST_S, transport.abort)

    def asked(self, http: web.BaseRequest) -> Proof:
        """A request came: what its connection shows. That never changes, as TLS is not negotiated
        again; whether it is still good is the gateway's question at each request."""
        handler = http.protocol
        shown = self._shown.get(handler)
        if shown is None:
            shown = Proof(_certificate(http), address=http.remote or "")
            if (timer := self._silent.pop(handler, None)) is not None:  # else it is lost
                timer.cancel()
                self._shown[handler] = shown
        return shown

    def connection_lost(self, handler: RequestHandler, exc: BaseException | None = None) -> None:
        self._shown.pop(handler, None)
        if (timer := self._silent.pop(handler, None)) is not None:
            timer.cancel()
        super().connection_lost(handler, exc)


def _request(http: web.BaseRequest, shown: Proof) -> Request:
    """All but the body. shown: by its connection."""
    url, headers = http.rel_url, http.headers
    query: dict[str, list[str]] = {}
    if url.raw_query_string:
        for name, value in url.query.items():
            query.setdefault(name, []).append(value)
    if hdrs.AUTHORIZATION in headers:
        shown = Proof(shown.certificate, headers[hdrs.AUTHORIZATION], shown.address)
    if PREFIX in " ".join(headers).lower():
        named = ((name.lower(), value) for name, value in headers.items())
        shown = shown._replace(acting_as=tuple(one for one in named if one[0].startswith(PREFIX)))
    return Request(http.method, url.path, query, headers, shown)


async def _body(http: web.BaseRequest) -> bytes:
    """Raises ApiError for a body that is too large, too slow or packed."""
    if not http.can_read_body:
        return b""
    if http.headers.get(hdrs.CONTENT_ENCODING, "identity") != "identity":
        raise ApiError(Reason.UNSUPPORTED_MEDIA_TYPE, "send the body without Content-Encoding")
    if (http.content_length or 0) > BODY_BYTES_MAX:
        raise _too_large()
    if http.content_length and http.content.is_eof():  # it came with its head: no timer is needed
        return http.content.read_nowait()
    parts, size = [], 0
    try:
        async with asyncio.timeout(BODY_S):
            async for part in http.content.iter_any():
                size += len(part)
                if size > BODY_BYTES_MAX:
                    raise _too_large()
                parts.append(part)
    except TimeoutError:
        raise ApiError(Reason.TIMEOUT, f"the body took longer than {BODY_S:g} s") from None
    return b"".join(parts)


def _too_large() -> ApiError:
    return ApiError(Reason.TOO_LARGE, f"the body is larger than {BODY_BYTES_MAX} bytes")


def _certificate(http: web.BaseRequest) -> bytes | None:
    tls = http.get_extra_info("ssl_object")
    shown = None if tls is None else tls.getpeercert(binary_form=True)
    return ssl.DER_cert_to_PEM_cert(shown).encode() if shown else None


async def _upgrade(http: web.BaseRequest, answer: Upgrade) -> web.StreamResponse:
    if answer.agreed is not None:
        return await _switched(http, answer, Switched(answer.agreed))
    if http.headers.get(hdrs.UPGRADE, "").lower() == "spdy/3.1":
        return await _switch(http, answer)
    offered = http.headers.get(hdrs.SEC_WEBSOCKET_PROTOCOL, "").replace(" ", "").split(",")
    best = next((name for name in answer.protocols if name in offered), None)
    socket = web.WebSocketResponse(
        protocols=(best,) if best else (),
        max_msg_size=MESSAGE_BYTES_MAX,
        heartbeat=None,
        compress=False,
    )
    await socket.prepare(http)
    try:
        await answer.serve(_Socket(socket, is_text=answer.is_text))
    except ConnectionError:
        pass  # the client has gone
    except Exception as error:
        why = refusal("REST", error).message.encode()[:CLOSE_BYTES_MAX]
        await socket.close(code=WSCloseCode.INTERNAL_ERROR, message=why)
    await socket.close()
    return socket


async def _switch(http: web.BaseRequest, answer: Upgrade) -> web.StreamResponse:
    """Speak SPDY from here on."""
    offered = ",".join(http.headers.getall("X-Stream-Protocol-Version", ())).replace(" ", "")
    if offered and answer.spdy not in offered.split(","):
        message = f"of the stream protocols, only {answer.spdy} is spoken over SPDY"
        return await send(http, statuses.refused(ApiError(Reason.FORBIDDEN, message)))
    return await _switched(http, answer, Switched.to_spdy(answer.spdy))


async def _switched(http: web.BaseRequest, answer: Upgrade, switched: Switched) -> Switched:
    try:
        await switched.begin(http)
        await answer.serve(switched)
    except ConnectionError:
        pass  # the client has gone
    except Exception as error:
        refusal("REST", error)
    finally:
        if answer.close is not None:
            answer.close()
    return switched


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
