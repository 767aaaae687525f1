"""Open HTTP connections to webhooks, extension API servers and pods.

A connection goes either directly to an address or through a tunnel to a pod's port. This module
adds the tunnel, the TLS settings and Kubernetes-style error messages to the client in
`system.http`.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from functools import lru_cache
from typing import NamedTuple, Protocol

import h11

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport import failures, tls_contexts
from holdfast.control.registry.admission.transport import WebhookCallError
from holdfast.control.sessions.streams import FRAME_BYTES_MAX
from holdfast.control.webhooks.resolver import BackendEndpoint
from holdfast.system.http.connection import HttpConnection

REPLY_BYTES_MAX = 16 << 20
TLS_CONTEXTS_MAX = 256
"""How many TLS contexts are cached."""


class TunnelStream(Protocol):
    """The part of a port-forward stream that a tunnel needs. A frame is one message on it."""

    async def read(self) -> wire.Frame | None: ...

    async def write(self, frame: wire.Frame) -> None: ...

    def finish(self) -> None:
        """Release the stream."""


class BrokenConnectionError(Exception):
    """The tunnel broke, or the connection closed before the response began."""


FAILURES = (
    OSError,
    WebhookCallError,
    ApiError,
    ValueError,
    BrokenConnectionError,
    h11.ProtocolError,
)
"""Every exception that a request can raise. `describe_error` turns them into messages."""


class BackendTls(NamedTuple):
    """The TLS settings for a server. All values are PEM."""

    ca_pem: bytes | None
    """The CA of the server's certificate.

    With b"", the system's CAs are used. With None, the certificate is not verified.
    """
    client_certificate: tuple[bytes, bytes] | None = None
    """The client certificate and its key."""


def describe_error(error: Exception) -> str:
    """Describe one of FAILURES, in the words of Go's HTTP client where it has them."""
    if isinstance(error, TimeoutError):
        return "context deadline exceeded"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: {error.verify_message}"
    if isinstance(error, ConnectionRefusedError):
        return "connect: connection refused"
    if isinstance(error, h11.RemoteProtocolError):
        return f"the response is not valid HTTP: {str(error)[:200]}"
    return failures.describe_connect_error(error) if isinstance(error, OSError) else str(error)


@lru_cache(maxsize=TLS_CONTEXTS_MAX)
def tls_context(trust: BackendTls) -> ssl.SSLContext:
    """Return a client TLS context. Raises ValueError for invalid PEM.

    As in Go, any given certificate is a trust anchor, even an intermediate one or one without the
    extensions that OpenSSL's strict mode requires.
    """
    try:
        if trust.ca_pem is None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        else:
            pem = trust.ca_pem.decode("ascii", errors="replace")
            context = ssl.create_default_context(cadata=pem or None)
    except ssl.SSLError as error:
        text = "unable to load root certificates: unable to parse bytes as PEM block"
        raise ValueError(text) from error
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.hostname_checks_common_name = False
    context.set_alpn_protocols(["http/1.1"])
    if trust.client_certificate is not None:
        tls_contexts.load(context, *trust.client_certificate)
    return context


async def connect_through(
    tunnel_stream: TunnelStream, tls: ssl.SSLContext | None, name: str
) -> BackendConnection:
    """Open a connection over a port-forward stream to a pod, with TLS unless `tls` is None.

    `tunnel_stream` is the open stream, and `name` the TLS server name. The stream is released when
    the connection ends or cannot be opened.
    """
    with contextlib.ExitStack() as on_failure:
        on_failure.callback(tunnel_stream.finish)
        await tunnel_stream.read()  # the first frame confirms that the pod accepted the connection
        local_sock, tunnel_sock = socket.socketpair()
        on_failure.callback(local_sock.close)
        reader, writer = await asyncio.open_connection(sock=tunnel_sock)
        on_failure.pop_all()
    tunnel_task = asyncio.create_task(_run_tunnel(tunnel_stream, reader, writer))
    try:
        streams = await asyncio.open_connection(
            sock=local_sock, ssl=tls, server_hostname=name if tls else None
        )
    except BaseException:
        tunnel_task.cancel()
        raise
    return BackendConnection(*streams, tunnel_task)


async def connect(place: BackendEndpoint, tls: ssl.SSLContext) -> BackendConnection:
    """Open a TLS connection directly to the endpoint `place`."""
    streams = await asyncio.open_connection(
        place.host, place.port, ssl=tls, server_hostname=place.name
    )
    return BackendConnection(*streams)


async def _run_tunnel(
    tunnel: TunnelStream, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> Exception | None:
    """Copy bytes until either side closes, and return the error that broke the tunnel, if any."""

    async def copy_to_pod() -> None:
        """Copy the request bytes to the pod."""
        while data := await reader.read(FRAME_BYTES_MAX):
            await tunnel.write(wire.Frame(channel=wire.STDIN, data=data))

    copy_task = asyncio.create_task(copy_to_pod())
    try:
        while (frame := await tunnel.read()) is not None and not frame.end:
            writer.write(frame.data)
            await writer.drain()
    except (ApiError, OSError) as error:
        return error
    finally:
        copy_task.cancel()
        try:
            await asyncio.gather(copy_task, return_exceptions=True)
        finally:
            writer.close()
            tunnel.finish()
    return None


class BackendConnection(HttpConnection):
    """A connection to a webhook, an aggregated API server or a pod. Its methods raise FAILURES."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        tunnel: asyncio.Task[Exception | None] | None = None,
    ) -> None:
        """`tunnel` is the task that copies bytes to and from a pod, if the connection uses one."""
        super().__init__(reader, writer)
        self._tunnel = tunnel

    async def read_all(self) -> bytes:
        """Return the response body. Raises ValueError if it exceeds REPLY_BYTES_MAX."""
        body = await self.read_up_to(REPLY_BYTES_MAX + 1)
        if len(body) > REPLY_BYTES_MAX:
            raise ValueError(f"the response is longer than {REPLY_BYTES_MAX >> 20} MiB")
        return body

    def close(self) -> None:
        """Close the connection and its tunnel."""
        super().close()
        if self._tunnel is not None:
            self._tunnel.cancel()

    async def _receive(self) -> bytes:
        if data := await super()._receive():
            return data
        tunnel = self._tunnel
        if tunnel and tunnel.done() and not tunnel.cancelled() and (error := tunnel.result()):
            raise BrokenConnectionError(str(error))
        if self.awaits_head:
            raise BrokenConnectionError("EOF")
        return b""
