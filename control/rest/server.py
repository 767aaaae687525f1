"""The HTTP server of the REST API: listeners, the request loop and connection credentials.

It makes no decisions about the API. The `http` package limits the size and duration of headers and
bodies, and the request handler limits concurrency.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import errno
import socket
import ssl
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import cast
from urllib.parse import parse_qs, unquote

from multidict import CIMultiDict, CIMultiDictProxy

from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport.acceptor import Acceptor, ProtocolFactory, close_all, serve_socket
from holdfast.api.transport.bulk_writes import BulkWriter
from holdfast.api.transport.handshakes import HandshakeQueue
from holdfast.api.values import traceparent
from holdfast.control.access.impersonation import PREFIX
from holdfast.control.access.long_running import AccessMonitor, MonitoredRequest
from holdfast.control.access.request_credentials import RequestCredentials, canonical_authorization
from holdfast.control.audit.auditor import Auditor
from holdfast.control.rest import statuses
from holdfast.control.rest.handler import ApiServerHandler, empty_body
from holdfast.control.rest.http.connections import ServerConnection
from holdfast.control.rest.http.parser import IncomingRequest
from holdfast.control.rest.http.sender import send
from holdfast.control.rest.http.upgrades import upgrade
from holdfast.control.rest.messages import RestRequest, RestResponse, UpgradeResponse
from holdfast.control.rest.request_meter import RestRequestMeter
from holdfast.control.trace_context import continue_trace
from holdfast.control.verbs.errors import to_api_error
from holdfast.system.process.concurrency import TaskSet

BACKLOG = 4096
"""The listen backlog. The kernel drops or resets connections beyond it."""
STOP_S = 2.0
"""How long requests in progress may continue when the server stops."""
_IP_FREEBIND = 15
"""From <linux/in.h>; Python 3.11 does not define it."""
TOKEN_PROTOCOL = "base64url.bearer.authorization.k8s.io."  # noqa: S105
"""The prefix of a WebSocket subprotocol that carries a token, since browsers cannot set headers."""
_PROTOCOLS = "Sec-WebSocket-Protocol"
_NO_HEADERS = CIMultiDictProxy(CIMultiDict[str]())
_UNREADABLE = IncomingRequest(
    "GET", "", _NO_HEADERS, keep_alive=False, is_http_1_0=False, body=[], is_complete=True
)
"""The stand-in request for responding to bytes that cannot be parsed."""


Divert = Callable[[ServerConnection, IncomingRequest, RequestCredentials], Awaitable[bool]]
"""Gets each request before the handler does, and returns True if it has answered the request."""


class RestServer:
    """Serves a request handler over HTTP/1.1 between `listen` and `stop`."""

    def __init__(
        self,
        handler: ApiServerHandler,
        auditor: Auditor | None = None,
        meter: RestRequestMeter | None = None,
        access: AccessMonitor | None = None,
    ) -> None:
        """`auditor` is None if there is no audit log. `meter` counts the requests.

        `access` ends the watches and streams of callers whose access is revoked.
        """
        self._access = access
        self._monitored: dict[ServerConnection, MonitoredRequest] = {}
        self._meter = meter
        self._handler = handler
        self._auditor = auditor
        self._serving: dict[ServerConnection, asyncio.Task[None]] = {}
        # The credentials of the callers of watches and streams.
        self._long_running: dict[ServerConnection, RequestCredentials] = {}
        self._listeners: list[Acceptor] = []
        self._handshakes: HandshakeQueue | None = None
        self._stopped = False
        self._adopting = TaskSet()
        self._bulk_writer = BulkWriter()
        self.divert: Divert | None = None

    async def listen(
        self,
        addresses: Sequence[tuple[str, int]],
        tls: ssl.SSLContext | None,
        floating: tuple[str, int] | None = None,
        dispatch: Callable[[ProtocolFactory], asyncio.Protocol] | None = None,
    ) -> None:
        """Listen on (host, port) addresses. `tls` is None only in tests.

        `floating` is the control plane's virtual IPv4 address and port. It is bound even while
        another machine holds the address. If listening fails on any address, this method closes all
        listeners and raises an OSError that names the address.

        `dispatch` creates the protocol of each accepted connection, given the server's own factory.
        """
        self._stopped = False
        protocol_factory = partial(
            ServerConnection, self._serve, self._handler.clock, self._bulk_writer
        )
        self._handshakes = None if tls is None else HandshakeQueue(tls, protocol_factory)
        accept: ProtocolFactory = self._handshakes or protocol_factory
        if dispatch is not None:
            accept = partial(dispatch, accept)
        bind = partial(asyncio.get_running_loop().create_server, accept, start_serving=False)
        try:
            for host, port in addresses:
                self._listeners.append(Acceptor(await bind(host, port), accept, BACKLOG))
            if floating is not None:
                host, port = floating
                server = await bind(sock=_bind_nonlocal(floating))
                self._listeners.append(Acceptor(server, accept, BACKLOG))
        except OSError as error:
            await self.stop()
            reason = "the port is taken" if error.errno == errno.EADDRINUSE else error.strerror
            raise OSError(error.errno, f"cannot listen on {host}:{port}: {reason}") from None

    def adopt(self, client: socket.socket, credentials: RequestCredentials | None) -> None:
        """Serve a connection that another process has opened. Call `listen` first.

        With `credentials`, that process has terminated TLS and verified the client's certificate.
        """
        serve = partial(self._serve, credentials=credentials)
        plain = partial(ServerConnection, serve, self._handler.clock)
        factory = plain if credentials or self._handshakes is None else self._handshakes
        self._adopting.spawn(serve_socket(factory, client))

    @property
    def ports(self) -> list[int]:
        """The ports that the listeners are bound to."""
        return [sock.getsockname()[1] for listener in self._listeners for sock in listener.sockets]

    def expel(self, rejection: Callable[[RequestCredentials], ApiError | None]) -> None:
        """End the watches and streams of callers who have lost access.

        `rejection` returns the error for such a caller's credentials, and None for others.
        """
        for connection, credentials in self._long_running.items():
            if rejection(credentials) is not None:
                self._serving[connection].cancel()

    def _cancel(self, connection: ServerConnection, _error: ApiError) -> None:
        self._serving[connection].cancel()

    async def stop(self) -> None:
        """Stop the server, giving requests in progress STOP_S to finish."""
        self._stopped = True
        listeners, self._listeners = self._listeners, []
        await close_all(listeners)
        if self._handshakes is not None:
            self._handshakes.close()
        serving = dict(self._serving)
        for connection, task in serving.items():
            if connection.is_idle:
                task.cancel()
        finished = asyncio.gather(*serving.values(), return_exceptions=True)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(finished, STOP_S)
        for connection in serving:
            connection.abort()
        self._bulk_writer.close()

    async def _serve(
        self, connection: ServerConnection, credentials: RequestCredentials | None = None
    ) -> None:
        # Do not keep the task in a local variable: a cancelled task refers to its frames, which
        # would form a reference cycle.
        self._serving[connection] = cast(asyncio.Task[None], asyncio.current_task())
        try:
            credentials = credentials or _connection_credentials(connection.transport)
            builder = _RequestBuilder(credentials)
            while not self._stopped:
                try:
                    incoming = await connection.next()
                except ApiError as error:
                    await send(connection, _UNREADABLE, statuses.error_response(error))
                    return
                if self.divert is None or not await self.divert(connection, incoming, credentials):
                    await self._respond(connection, incoming, builder)
                if not incoming.keep_alive:
                    await connection.linger(incoming)
                    return
        except ConnectionError:
            return  # the client has disconnected
        except Exception as error:  # too late for a Status; the client sees a truncated response
            to_api_error("REST", error)  # called only to log an unexpected error
        finally:
            del self._serving[connection]

    async def _respond(
        self, connection: ServerConnection, incoming: IncomingRequest, builder: _RequestBuilder
    ) -> None:
        """Handle one request and send its response."""
        audit_call, status = None, 0
        if self._auditor is not None:
            agent, method = incoming.headers.get("User-Agent", ""), incoming.method.lower()
            audit_call = self._auditor.open(
                incoming.target, method=method, address=builder.address, agent=agent
            )
        metered = self._meter.begin(incoming) if self._meter else None
        try:
            response = await self._handle(connection, incoming, builder)
            if isinstance(response, UpgradeResponse):
                incoming.keep_alive, status = False, 101  # also if the client disconnects first
                status = await upgrade(connection, incoming, response)
                return
            if incoming.body or not incoming.is_complete:  # the handler did not read the whole body
                incoming.keep_alive = False
            status = response.status
            if audit_call is not None and isinstance(response.body, bytes):
                audit_call.code = status
                audit_call.end()  # before the response, in case this process is killed after it
            await send(connection, incoming, response)
        finally:
            if self._long_running.pop(connection, None) and self._access is not None:
                self._access.close(self._monitored.pop(connection))
            if self._meter and metered:
                self._meter.end(metered, status)
            if audit_call is not None:
                audit_call.code = status
                audit_call.end()

    async def _handle(
        self, connection: ServerConnection, incoming: IncomingRequest, builder: _RequestBuilder
    ) -> RestResponse | UpgradeResponse:
        try:
            request = builder.build(incoming)
        except ApiError as error:
            return statuses.error_response(error)
        if _may_run_long(request):
            self._long_running[connection] = request.credentials
            if self._access is not None:
                self._monitored[connection] = self._access.open(partial(self._cancel, connection))
        has_body = incoming.body or not incoming.is_complete
        read_body = partial(connection.body, incoming) if has_body else empty_body
        if not incoming.is_complete:
            request.stream = partial(connection.stream, incoming)
        if traceparent.HEADER in request.headers:
            with continue_trace(request.headers[traceparent.HEADER]):
                return await self._handler.handle(request, read_body)
        return await self._handler.handle(request, read_body)


def _may_run_long(request: RestRequest) -> bool:
    """Return whether a request may be a watch, a followed log, an upgrade or for a proxy."""
    path, query = request.path, request.query
    is_watch = "watch" in query or "/watch/" in path
    return is_watch or "follow" in query or "/proxy" in path or "Upgrade" in request.headers


def _bind_nonlocal(address: tuple[str, int]) -> socket.socket:
    """Return a socket bound to an address that this machine need not have yet."""
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        listener.bind(address)
    except OSError:
        listener.close()
        raise
    return listener


def _connection_credentials(transport: asyncio.Transport) -> RequestCredentials:
    """Return the credentials of a connection.

    They never change, because TLS is not renegotiated. The handler checks on every request that
    they are still valid.
    """
    tls, peer = transport.get_extra_info("ssl_object"), transport.get_extra_info("peername")
    peer_der = None if tls is None else tls.getpeercert(binary_form=True)
    certificate = ssl.DER_cert_to_PEM_cert(peer_der).encode() if peer_der else None
    return RequestCredentials(certificate, address=peer[0] if peer else "")


class _RequestBuilder:
    """Builds the requests of one connection, given the connection's own credentials.

    A client tends to repeat its headers and its query, so consecutive requests may share them.
    """

    def __init__(self, credentials: RequestCredentials) -> None:
        self.address = credentials.address
        self._connection_credentials = credentials
        # The latest request's headers as they were sent, and what `_read_credentials` made of them.
        self._sent_headers = self._headers = _NO_HEADERS
        self._credentials = credentials
        self._query_string, self._query = "", dict[str, list[str]]()  # of the latest request

    def build(self, incoming: IncomingRequest) -> RestRequest:
        """Return a request without its body. Raises ApiError Unauthorized.

        A token among the WebSocket subprotocols is also removed from `incoming`, because aiohttp
        performs the handshake with those headers, and logs the subprotocols that it declines.
        """
        if incoming.headers is not self._sent_headers:
            self._credentials, self._headers = _read_credentials(
                incoming.headers, self._connection_credentials
            )
            self._sent_headers = incoming.headers
        incoming.headers = self._headers
        path, _, query_string = incoming.target.partition("?")
        if query_string != self._query_string:
            self._query = parse_qs(query_string, keep_blank_values=True) if query_string else {}
            self._query_string = query_string
        if path[:1] != "/":  # absolute form, as sent to proxies (RFC 9112, 3.2.2)
            path = "/" + path.partition("://")[2].partition("/")[2]
        if "%" in path:
            path = unquote(path)
        return RestRequest(incoming.method, path, self._query, self._headers, self._credentials)


def _read_credentials(
    headers: CIMultiDictProxy[str], credentials: RequestCredentials
) -> tuple[RequestCredentials, CIMultiDictProxy[str]]:
    """Return a connection's credentials with those in a request added, and the headers to pass on.

    Raises ApiError Unauthorized.
    """
    token = ""
    if _PROTOCOLS in headers:
        without_token = headers.copy()
        token, headers = _take_protocol_token(without_token), CIMultiDictProxy(without_token)
    if "Authorization" in headers:
        header = canonical_authorization(headers["Authorization"])
        credentials = RequestCredentials(credentials.certificate, header, credentials.address)
    elif token:
        credentials = RequestCredentials(
            credentials.certificate, f"Bearer {token}", credentials.address
        )
    if PREFIX in " ".join(headers).lower():
        lowered = ((name.lower(), value) for name, value in headers.items())
        credentials = credentials._replace(
            impersonation=tuple(pair for pair in lowered if pair[0].startswith(PREFIX))
        )
    return credentials, headers


def _take_protocol_token(headers: CIMultiDict[str]) -> str:
    """Return the token among a WebSocket's subprotocols, or "". Raises ApiError Unauthorized.

    The token is removed from the headers, so that it is neither echoed nor forwarded to a pod.
    """
    offered = [name.strip() for name in ",".join(headers.getall(_PROTOCOLS)).split(",")]
    tokens = [name for name in offered if name.startswith(TOKEN_PROTOCOL)]
    if not tokens or headers.get("Upgrade", "").lower() != "websocket":
        return ""
    others = [name for name in offered if name and not name.startswith(TOKEN_PROTOCOL)]
    if len(tokens) > 1 or not others:
        message = f"{_PROTOCOLS} must hold one token and at least one other subprotocol"
        raise ApiError(Reason.UNAUTHORIZED, message)
    headers[_PROTOCOLS] = ", ".join(others)
    encoded = tokens[0].removeprefix(TOKEN_PROTOCOL)
    try:
        return base64.b64decode(encoded + "=" * (-len(encoded) % 4), b"-_", validate=True).decode()
    except ValueError:
        message = f"the token in {_PROTOCOLS} is not encoded as base64url"
        raise ApiError(Reason.UNAUTHORIZED, message) from None
