"""Send a request to a URL on a connection of its own."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from urllib.parse import SplitResult, quote, urlsplit

import aiohappyeyeballs

from holdfast.system.http.connection import HttpConnection, HttpRequest, ResponseHead

REDIRECTS = (301, 302, 303, 307, 308)
"""The status codes whose Location header a client may follow."""
HEAD_BYTES_MAX = 256 << 10
NEXT_ADDRESS_S = 0.25
"""How long to wait for one address of a host before also trying the next (RFC 8305)."""
TLS_SHUTDOWN_S = 1.0
_URL_SAFE = "/%:@!$&'()*+,;=~?[]"
_DEFAULT_PORTS = {"http": 80, "https": 443}

Header = tuple[str, str]
Connector = Callable[[str, int], Awaitable[socket.socket]]
"""Returns a socket that is connected to a host and port."""
Exchange = contextlib.AbstractAsyncContextManager[tuple[ResponseHead, HttpConnection]]


def default_headers(url: str) -> list[Header]:
    """Return the headers of a plain download: no compression and no keep-alive."""
    return [
        ("Host", _host_and_port(urlsplit(url))),
        ("User-Agent", "holdfast"),
        ("Accept", "*/*"),
        ("Accept-Encoding", "identity"),
        ("Connection", "close"),
    ]


def get(
    url: str,
    headers: Sequence[Header],
    tls: ssl.SSLContext,
    *,
    race_addresses: bool = True,
    connector: Connector | None = None,
    server_name: str = "",
) -> Exchange:
    """Send a GET request, and yield the response headers and the connection to read the body from.

    `headers` must include Host. `tls` is used for https only. If `race_addresses` is false, the
    addresses of a host are tried one after another. Redirects are not followed and there is no
    time limit. A `connector` opens the connection instead of this module. A `server_name`
    replaces the URL's host in the TLS handshake.

    Raises OSError, ValueError and h11.ProtocolError.
    """
    return _exchange(HttpRequest("GET", url, headers), tls, race_addresses, connector, server_name)


def post(url: str, headers: Sequence[Header], body: bytes, tls: ssl.SSLContext) -> Exchange:
    """Like `get`, for a POST request."""
    return _exchange(HttpRequest("POST", url, headers, body), tls, race_addresses=True)


@contextlib.asynccontextmanager
async def _exchange(
    request: HttpRequest,
    tls: ssl.SSLContext,
    race_addresses: bool,
    connector: Connector | None = None,
    server_name: str = "",
) -> AsyncIterator[tuple[ResponseHead, HttpConnection]]:
    """Send a request whose target is a whole URL."""
    parts = urlsplit(request.target)
    target = quote(parts.path or "/", _URL_SAFE)
    if parts.query:
        target += "?" + quote(parts.query, _URL_SAFE)
    request = request._replace(target=target)
    request.head()  # reject an invalid request before connecting
    tls_if_used = tls if parts.scheme == "https" else None
    host, port = _address(parts)
    reader, writer = await _connect(host, port, tls_if_used, race_addresses, connector, server_name)
    connection = HttpConnection(reader, writer, HEAD_BYTES_MAX)
    try:
        yield await connection.send(request), connection
    finally:
        connection.close()


async def _connect(
    host: str,
    port: int,
    tls: ssl.SSLContext | None,
    race_addresses: bool,
    connector: Connector | None,
    server_name: str,
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    name, shutdown_s = (server_name or host, TLS_SHUTDOWN_S) if tls else (None, None)
    if not race_addresses and connector is None:
        return await asyncio.open_connection(
            host, port, ssl=tls, server_hostname=name, ssl_shutdown_timeout=shutdown_s
        )
    sock = await (connector or _race)(host, port)
    return await asyncio.open_connection(
        sock=sock, ssl=tls, server_hostname=name, ssl_shutdown_timeout=shutdown_s
    )


async def _race(host: str, port: int) -> socket.socket:
    # uvloop does not implement asyncio's `happy_eyeballs_delay`.
    addresses = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return await aiohappyeyeballs.start_connection(addresses, happy_eyeballs_delay=NEXT_ADDRESS_S)


def _address(parts: SplitResult) -> tuple[str, int]:
    if parts.scheme not in _DEFAULT_PORTS:
        raise ValueError(f"unknown url type: {parts.scheme}")
    if not parts.hostname:
        raise ValueError("no host given")
    return parts.hostname, parts.port or _DEFAULT_PORTS[parts.scheme]


def _host_and_port(parts: SplitResult) -> str:
    """Return the host and port of a URL as ASCII, without credentials."""
    host_and_port = parts.netloc.rpartition("@")[2]
    if host_and_port.isascii():
        return host_and_port
    host, colon, port = host_and_port.partition(":")
    return host.encode("idna").decode() + colon + port
