"""HTTP around the gateway: listeners, connections, bodies, compression, WebSockets. No decision
about the API stands here.

Everything that a client can make large or slow has a bound: headers and bodies, and the time for
each. How much one may ask for at a time is the gateway's to say.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import ssl
import zlib
from collections.abc import AsyncGenerator, Callable, Sequence
from functools import lru_cache
from typing import Any

from aiohttp import WSCloseCode, WSMsgType, hdrs, web
from aiohttp.web_protocol import RequestHandler

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.impersonation import PREFIX
from holdfast.control.access.proof import Proof
from holdfast.control.audit.auditor import Auditor
from holdfast.control.rest import statuses
from holdfast.control.rest.gateway import Gateway
from holdfast.control.rest.messages import Request, Response, Upgrade
from holdfast.control.rest.streams.switched import Switched
from holdfast.control.verbs.refusals import refusal

BODY_BYTES_MAX = 3 << 20
"""As Kubernetes' own; an object is at most 1.5 MiB."""
BODY_S = 60.0
ANSWER_S = 60.0
"""Who has not taken a large answer by then is cut off."""
FIRST_REQUEST_S = 20.0
"""A connection that has not asked for anything by then is closed."""
IDLE_S = 120.0
"""A connection that was used is kept so long for the next request."""
HEADER_BYTES_MAX = 64 << 10
GZIP_FROM_BYTES = 128 << 10
"""Compressing less costs more than it saves, on the networks where clusters are."""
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
        self._auditor = auditor
        self._lasting: dict[asyncio.Task[Any], Proof] = {}  # watches, streams: who asked
        self._http = _Http(
            self._serve,
            handler_cancellation=True,  # who has gone is not worked for
            access_log=None,
            keepalive_timeout=IDLE_S,
            max_line_size=HEADER_BYTES_MAX,
            max_field_size=HEADER_BYTES_MAX,
            auto_decompress=False,
        )
        self._runner = web.ServerRunner(self._http, shutdown_timeout=STOP_S)

    async def listen(
        self, addresses: Sequence[tuple[str, int]], tls: ssl.SSLContext | None
    ) -> None:
        """Open the listeners, (host, port). tls: None = none, for tests. Raises OSError that names
        the address; then none is open."""
        await self._runner.setup()
        try:
            for host, port in addresses:
                await web.TCPSite(self._runner, host, port, ssl_context=tls).start()
        except OSError as error:
            await self._runner.cleanup()
            why = "the port is taken" if error.errno == errno.EADDRINUSE else error.strerror
            raise OSError(error.errno, f"cannot listen on {host}:{port}: {why}") from None

    @property
    def ports(self) -> list[int]:
        """As listened on."""
        return [address[1] for address in self._runner.addresses]

    def expel(self, refused: Callable[[Proof], ApiError | None]) -> None:
        """End the watches and streams of callers who are not welcome any more. refused: why, None =
        they may go on."""
        for task, shown in self._lasting.items():
            if refused(shown) is not None:
                task.cancel()

    async def stop(self) -> None:
        """End: answers under way may finish for a moment."""
        await self._runner.cleanup()

    async def _serve(self, http: web.BaseRequest) -> web.StreamResponse:
        self._http.asked(http.protocol)
        if self._auditor is None:
            return await self._admit(http)
        agent, address = http.headers.get(hdrs.USER_AGENT, ""), http.remote or ""
        call = self._auditor.open(
            http.path_qs, method=http.method.lower(), address=address, agent=agent
        )
        try:
            response = await self._admit(http)
            call.code = response.status
            return response
        finally:
            call.end()

    async def _admit(self, http: web.BaseRequest) -> web.StreamResponse:
        if "watch" in http.query or "follow" in http.query or hdrs.UPGRADE in http.headers:
            task = asyncio.current_task()
            assert task is not None
            self._lasting[task] = _proof(http)
            try:
                return await self._answer(http)
            finally:
                del self._lasting[task]
        return await self._answer(http)

    async def _answer(self, http: web.BaseRequest) -> web.StreamResponse:
        answer = await self._gateway.handle(_request(http), lambda: _body(http))
        if isinstance(answer, Upgrade):
            return await _upgrade(http, answer)
        response = await _send(http, answer)
        if http.can_read_body:  # a body that nobody wanted, or not to its end
            response.force_close()
        return response


class _Http(web.Server):
    """aiohttp's server, but for connections that are opened and say nothing."""

    def __init__(self, handler: Callable[..., Any], **options: Any) -> None:
        super().__init__(handler, **options)
        self._silent: dict[RequestHandler, asyncio.TimerHandle] = {}

    def connection_made(self, handler: RequestHandler, transport: asyncio.Transport) -> None:
        super().connection_made(handler, transport)
        loop = asyncio.get_running_loop()
        self._silent[handler] = loop.call_later(FIRST_REQUEST_S, transport.abort)

    def asked(self, handler: RequestHandler) -> None:
        """A request came."""
        if (timer := self._silent.pop(handler, None)) is not None:
            timer.cancel()

    def connection_lost(self, handler: RequestHandler, exc: BaseException | None = None) -> None:
        self.asked(handler)
        super().connection_lost(handler, exc)


def _request(http: web.BaseRequest) -> Request:
    """All but the body."""
    query: dict[str, list[str]] = {}
    for name, value in http.query.items():
        query.setdefault(name, []).append(value)
    return Request(http.method, http.path, query, http.headers, _proof(http))


async def _body(http: web.BaseRequest) -> bytes:
    """Raises ApiError for a body that is too large, too slow or packed."""
    if not http.can_read_body:
        return b""
    if http.headers.get(hdrs.CONTENT_ENCODING, "identity") != "identity":
        raise ApiError(Reason.UNSUPPORTED_MEDIA_TYPE, "send the body without Content-Encoding")
    if (http.content_length or 0) > BODY_BYTES_MAX:
        raise _too_large()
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


@lru_cache(maxsize=1024)  # asked for with every request of a connection
def _pem(certificate: bytes) -> bytes:
    return ssl.DER_cert_to_PEM_cert(certificate).encode()


def _proof(http: web.BaseRequest) -> Proof:
    transport = http.transport
    tls = None if transport is None else transport.get_extra_info("ssl_object")
    shown = None if tls is None else tls.getpeercert(binary_form=True)
    certificate = _pem(shown) if shown else None
    acting_as = tuple(
        (name.lower(), value)
        for name, value in http.headers.items()
        if name.lower().startswith(PREFIX)
    )
    return Proof(certificate, http.headers.get(hdrs.AUTHORIZATION), http.remote or "", acting_as)


async def _send(http: web.BaseRequest, answer: Response) -> web.StreamResponse:
    headers: list[tuple[str, str]] = [
        *answer.headers.items(),
        ("Content-Type", answer.content_type),
    ]
    headers += [("Warning", f'299 - "{_quoted(text)}"') for text in answer.warnings]
    if not isinstance(answer.body, bytes):
        return await _stream(http, answer, answer.body, headers)
    body = answer.body
    if len(body) >= GZIP_FROM_BYTES and "gzip" in http.headers.get(hdrs.ACCEPT_ENCODING, ""):
        body = await asyncio.to_thread(zlib.compress, body, 1, zlib.MAX_WBITS | 16)
        headers.append((hdrs.CONTENT_ENCODING, "gzip"))
    response = web.Response(body=body, status=answer.status, headers=_pairs(headers))
    if answer.close is not None:
        await _taken(http, response, answer.close)
    return response


async def _taken(http: web.BaseRequest, response: web.Response, close: Callable[[], None]) -> None:
    """Wait until the client has a large answer."""
    try:
        async with asyncio.timeout(ANSWER_S):
            await response.prepare(http)
            await response.write_eof()
    except ConnectionError:
        pass  # the client has gone
    except TimeoutError:
        if http.transport is not None:
            http.transport.abort()
    finally:
        close()


async def _stream(
    http: web.BaseRequest, answer: Response, parts: AsyncGenerator[bytes, None],
    headers: list[tuple[str, str]],
) -> web.StreamResponse:  # fmt: skip
    response = web.StreamResponse(status=answer.status, headers=_pairs(headers))
    response.enable_chunked_encoding()
    try:
        async with contextlib.aclosing(parts):
            await response.prepare(http)
            async for part in parts:
                await response.write(part)
            await response.write_eof()
    except ConnectionError:
        pass  # the client has gone
    except Exception as error:  # too late for a status: the client sees an answer cut short
        refusal("REST", error)
        http.protocol.force_close()
    finally:
        if answer.close is not None:
            answer.close()
    return response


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
        await answer.serve(_Socket(socket))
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
        return await _send(http, statuses.refused(ApiError(Reason.FORBIDDEN, message)))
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

    def __init__(self, socket: web.WebSocketResponse) -> None:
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
        await self._socket.send_bytes(data)


def _pairs(headers: list[tuple[str, str]]) -> Any:
    from multidict import CIMultiDict

    return CIMultiDict(headers)


def _quoted(text: str) -> str:
    """For a Warning header (RFC 7234 5.5): no end of line, quotes escaped."""
    plain = " ".join(text.split()).encode("ascii", "replace").decode()
    return plain.replace("\\", "\\\\").replace('"', '\\"')
