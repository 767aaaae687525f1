"""The KubeletRelay service, with which the leader serves HTTPS on each node's kubelet port.

The node's agent relays the bytes of each connection. The leader terminates TLS, authenticates and
authorizes each request as the API server does, and fetches the metrics from that node. Nothing but
the metrics and /healthz is served. The node's identity only chooses the certificate and whose
metrics are served, and gives the client no permission (promise I9 in docs/ARCHITECTURE.md).
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import NamedTuple

import h11

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1.node_metrics_pb2 import RelayedBytes
from holdfast.api.rpc.v1.sessions_pb2 import NodeMetricsRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.access.kubelet_certificates import KubeletCertificates, KubeletEndpoint
from holdfast.control.access.request_credentials import RequestCredentials, canonical_authorization
from holdfast.control.audit import recording
from holdfast.control.audit.auditor import Auditor
from holdfast.control.rpc.interceptors import Authenticate, bidirectional_handler
from holdfast.control.sessions.session import DuplexStream
from holdfast.control.verbs import node_metrics
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.verbs import RequireLeader
from holdfast.system.metrics import exposition, kubelet
from holdfast.system.metrics.kubelet import CHUNK_BYTES_MAX
from holdfast.system.process import concurrency

NAME = "holdfast.api.rpc.v1.KubeletRelay"
FIRST_REQUEST_S = 15.0
"""The time limit for the handshake and the first request together."""
IDLE_S = 120.0
"""The time limit for each later request, including the wait for it."""
SEND_S = 30.0
"""How long a client may take to read a response."""
_HEALTH = "/healthz"

REQUEST_BYTES_MAX = 64 << 10
"""The most that a client may send for the handshake, and then for each request."""


class KubeletAccess(NamedTuple):
    """What secures the kubelet ports."""

    certificates: KubeletCertificates
    authenticate: Callable[[RequestCredentials], Awaitable[Identity]]
    """Identifies a scraper, or raises ApiError."""
    auditor: Auditor | None


class _KubeletClient(NamedTuple):
    """A client of a node's kubelet port."""

    node: str
    endpoint: KubeletEndpoint
    credentials: RequestCredentials
    """The connection's client certificate and address."""


class _KubeletResponse(NamedTuple):
    status: int
    body: bytes
    is_gzipped: bool = False


class KubeletRelayService:
    """Implements holdfast.api.rpc.v1.KubeletRelay. `authenticate` identifies the relaying node."""

    def __init__(
        self,
        streams: PodStreams,
        access: KubeletAccess,
        authenticate: Authenticate,
        require: RequireLeader,
    ) -> None:
        self._streams = streams
        self._access = access
        self._authenticate = authenticate
        self._require = require
        self._open_by_node: Counter[str] = Counter()
        self._pacing = asyncio.Lock()  # Held for work that takes milliseconds of CPU.

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        connect = bidirectional_handler(
            "KubeletRelay/Connect", self._authenticate, RelayedBytes, self._connect
        )
        return ServiceHandler(NAME, {"Connect": connect})

    async def _connect(self, identity: Identity, context: ServerCall) -> None:
        if not (node := identity.node):
            raise ApiError(Reason.FORBIDDEN, "only nodes may relay connections")
        await self._require()
        if self._open_by_node[node] >= kubelet.CONNECTIONS_MAX:
            message = f'node "{node}" already relays {kubelet.CONNECTIONS_MAX} connections'
            raise ApiError(Reason.TOO_MANY_REQUESTS, message)
        self._open_by_node[node] += 1
        try:
            # A client that breaks the protocol or a limit is disconnected.
            with contextlib.suppress(OSError, h11.RemoteProtocolError):
                await self._serve(node, context)
        finally:
            self._open_by_node[node] -= 1
            if not self._open_by_node[node]:
                del self._open_by_node[node]

    async def _serve(self, node: str, context: ServerCall) -> None:
        http, certificates = h11.Connection(h11.SERVER), self._access.certificates
        async with concurrency.timeout(FIRST_REQUEST_S):
            if not isinstance(first := await context.read(), RelayedBytes):
                return
            async with self._pacing:
                await asyncio.sleep(0)
                endpoint = await certificates.endpoint(node)
                connection = RelayedTlsConnection(
                    context, certificates.context(endpoint), first.data
                )
            certificate = await connection.handshake(self._pacing)
            request = await _read_request(connection, http)
        credentials = RequestCredentials(certificate, address=first.client_address[:64])
        client = _KubeletClient(node, endpoint, credentials)
        while request is not None:
            response = await self._respond(request, client)
            # Only a client that has shown its permission may keep the connection.
            keep_alive = response.status == HTTPStatus.OK
            async with concurrency.timeout(SEND_S):
                await connection.write(_encode(http, request, response, keep_alive=keep_alive))
                if http.our_state is not h11.DONE:
                    await connection.close()
                    return
            http.start_next_cycle()
            async with concurrency.timeout(IDLE_S):
                request = await _read_request(connection, http)

    async def _respond(self, request: h11.Request, client: _KubeletClient) -> _KubeletResponse:
        """Return the response to a request, and audit it. Errors become responses."""
        audit_call = None
        if (auditor := self._access.auditor) is not None:
            audit_call = auditor.open(
                _path(request),
                method=request.method.decode().lower(),
                address=client.credentials.address,
                agent=_header(request, b"user-agent"),
            )
        try:
            response = await self._handle(request, client)
        except Exception as error:
            api_error = to_api_error("KubeletRelay/Connect", error)
            recording.record_error(api_error)
            response = _KubeletResponse(api_error.code, f"{api_error.message}\n".encode())
        if audit_call is not None:
            audit_call.code = response.status
            audit_call.end()
        return response

    async def _handle(self, request: h11.Request, client: _KubeletClient) -> _KubeletResponse:
        path = _path(request)
        if _is_for_another_port(_header(request, b"host"), client.endpoint):
            message = f"this is the kubelet port of node {client.node}\n"
            return _KubeletResponse(HTTPStatus.MISDIRECTED_REQUEST, message.encode())
        header = canonical_authorization(_header(request, b"authorization")) or None
        identity = await self._access.authenticate(
            client.credentials._replace(authorization=header)
        )
        if request.method not in (b"GET", b"HEAD"):
            message = "the kubelet port serves only GET and HEAD requests"
            raise ApiError(Reason.METHOD_NOT_ALLOWED, message)
        if path == _HEALTH:
            await self._streams.authorize_node_read(client.node, "healthz", identity)
            return _KubeletResponse(HTTPStatus.OK, b"ok")
        if path not in kubelet.PATHS:
            # Not NotFound, which a misdirected client of the API would take for a deleted object.
            message = f"the kubelet port serves only {', '.join(kubelet.PATHS)} and {_HEALTH}"
            raise ApiError(Reason.FORBIDDEN, message)
        metrics_request = NodeMetricsRequest(node=client.node, path=path)
        gzipped = await node_metrics.fetch(self._streams, metrics_request, identity)
        if "gzip" in _header(request, b"accept-encoding"):
            return _KubeletResponse(HTTPStatus.OK, gzipped, is_gzipped=True)
        return _KubeletResponse(HTTPStatus.OK, await node_metrics.decompress(gzipped))


async def _read_request(
    connection: RelayedTlsConnection, http: h11.Connection
) -> h11.Request | None:
    """Return the next request and discard its body, or return None if the client has left."""
    connection.begin_request()
    request = None
    while not isinstance(event := http.next_event(), h11.EndOfMessage):
        if event is h11.NEED_DATA:
            http.receive_data(await connection.read())
        elif isinstance(event, h11.Request):
            request = event
        elif not isinstance(event, h11.Data):
            return None
    return request


def _encode(
    http: h11.Connection, request: h11.Request, response: _KubeletResponse, *, keep_alive: bool
) -> bytes:
    headers = [
        ("Content-Type", exposition.CONTENT_TYPE),
        ("Content-Length", str(len(response.body))),
    ]
    if response.is_gzipped:
        headers.append(("Content-Encoding", "gzip"))
    if not keep_alive:
        headers.append(("Connection", "close"))
    reason = HTTPStatus(response.status).phrase
    events = (
        h11.Response(status_code=response.status, headers=headers, reason=reason),
        h11.Data(b"" if request.method == b"HEAD" else response.body),
        h11.EndOfMessage(),
    )
    return b"".join(http.send(event) or b"" for event in events)


def _path(request: h11.Request) -> str:
    return request.target.partition(b"?")[0].decode("latin-1")


def _header(request: h11.Request, name: bytes) -> str:
    return next((value for key, value in request.headers if key == name), b"").decode("latin-1")


def _is_for_another_port(host_header: str, endpoint: KubeletEndpoint) -> bool:
    """Return whether the client dialed another port of an address that the certificate names.

    Only a node that has intercepted the connection can deliver such a request.
    """
    host, colon, port = host_header.rpartition(":")
    if not colon or host_header.endswith("]"):
        host, port = host_header, "443"
    try:
        address = str(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        return False
    return address in endpoint.addresses and port != str(endpoint.port)


class RelayedTlsConnection:
    """The server's end of a relayed connection. It raises OSError once that has failed or ended."""

    def __init__(self, stream: DuplexStream, context: ssl.SSLContext, first_data: bytes) -> None:
        self._stream = stream
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._allowed_bytes = REQUEST_BYTES_MAX
        self._feed(first_data)

    async def handshake(self, pacing: asyncio.Lock) -> bytes | None:
        """Complete the handshake, and return the client's verified certificate as PEM, if any.

        Connections that share `pacing` take one step of their handshakes per loop iteration.
        """
        while True:
            try:
                async with pacing:
                    await asyncio.sleep(0)
                    self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._receive()
                continue
            except ssl.SSLError:
                await self._flush()  # The alert tells the client what was wrong.
                raise
            der = self._tls.getpeercert(binary_form=True)
            return ssl.DER_cert_to_PEM_cert(der).encode() if der else None

    def begin_request(self) -> None:
        """Allow the client to send another request."""
        self._allowed_bytes = REQUEST_BYTES_MAX

    async def read(self) -> bytes:
        """Return the client's next bytes, or b"" if it has closed the connection."""
        while True:
            try:
                return self._tls.read(CHUNK_BYTES_MAX)
            except ssl.SSLWantReadError:
                await self._receive()

    async def write(self, data: bytes) -> None:
        """Send bytes, waiting while the client is not reading."""
        for start in range(0, len(data), CHUNK_BYTES_MAX):
            self._tls.write(data[start : start + CHUNK_BYTES_MAX])
            await self._flush()

    async def close(self) -> None:
        """Send TLS' closing alert, without waiting for the client's."""
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        await self._flush()

    async def _flush(self) -> None:
        while data := self._outgoing.read(CHUNK_BYTES_MAX):
            await self._stream.write(RelayedBytes(data=data))

    async def _receive(self) -> None:
        await self._flush()
        message = await self._stream.read()
        self._feed(message.data if isinstance(message, RelayedBytes) else b"")

    def _feed(self, data: bytes) -> None:
        self._allowed_bytes -= len(data)
        if not data or self._allowed_bytes < 0:
            raise ConnectionResetError
        self._incoming.write(data)
