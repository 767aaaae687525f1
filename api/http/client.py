"""Send a request to a URL on a connection of its own, directly or through an HTTP proxy."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from urllib.parse import SplitResult, quote, unquote, urlsplit

import aiohappyeyeballs

from holdfast.api.http.connection import HttpConnection, HttpRequest, ResponseHead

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


def proxy_from_environment(url: str) -> str:
    """Return the proxy that `http_proxy`, `https_proxy` and `no_proxy` choose for a URL, or ""."""
    # Imported here because it is slow to load and most programs never use a proxy.
    from urllib.request import getproxies, proxy_bypass

    parts = urlsplit(url)
    proxy = getproxies().get(parts.scheme, "")
    return "" if not proxy or proxy_bypass(_host_and_port(parts)) else proxy


def get(
    url: str,
    headers: Sequence[Header],
    tls: ssl.SSLContext,
    *,
    proxy: str = "",
    race_addresses: bool = True,
    connector: Connector | None = None,
) -> Exchange:
    """Send a GET request, and yield the response headers and the connection to read the body from.

    `headers` must include Host. `tls` is used for https only. If `race_addresses` is false, the
    addresses of a host are tried one after another. Redirects are not followed and there is no
    time limit. A `connector` opens the connection instead of this module.

    Raises OSError, ValueError and h11.ProtocolError.
    """
    return _exchange(HttpRequest("GET", url, headers), tls, proxy, race_addresses, connector)


def post(url: str, headers: Sequence[Header], body: bytes, tls: ssl.SSLContext) -> Exchange:
    """Like `get`, for a POST request that uses no proxy."""
    return _exchange(HttpRequest("POST", url, headers, body), tls, "", race_addresses=True)


@contextlib.asynccontextmanager
async def _exchange(
    request: HttpRequest,
    tls: ssl.SSLContext,
    proxy: str,
    race_addresses: bool,
    connector: Connector | None = None,
) -> AsyncIterator[tuple[ResponseHead, HttpConnection]]:
    """Send a request whose target is a whole URL."""
    parts, headers = urlsplit(request.target), request.headers
    target = quote(parts.path or "/", _URL_SAFE)
    if parts.query:
        target += "?" + quote(parts.query, _URL_SAFE)
    peer = urlsplit(proxy if "://" in proxy else f"http://{proxy}") if proxy else parts
    uses_tunnel = bool(proxy) and parts.scheme == "https"
    if proxy and not uses_tunnel:
        target = f"http://{_host_and_port(parts)}{target}"
        headers = [*headers, *_proxy_credentials(peer)]
    request = request._replace(target=target, headers=headers)
    request.head()  # reject an invalid request before connecting
    peer_tls = tls if peer.scheme == "https" and not uses_tunnel else None
    reader, writer = await _connect(*_address(peer), peer_tls, race_addresses, connector)
    connection = HttpConnection(reader, writer, HEAD_BYTES_MAX)
    try:
        if uses_tunnel:
            await _open_tunnel(HttpConnection(reader, writer), peer, parts)
            await writer.start_tls(tls, server_hostname=parts.hostname)
        yield await connection.send(request), connection
    finally:
        connection.close()


async def _connect(
    host: str,
    port: int,
    tls: ssl.SSLContext | None,
    race_addresses: bool,
    connector: Connector | None,
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    shutdown_s = TLS_SHUTDOWN_S if tls else None
    if not race_addresses and connector is None:
        return await asyncio.open_connection(host, port, ssl=tls, ssl_shutdown_timeout=shutdown_s)
    sock = await (connector or _race)(host, port)
    return await asyncio.open_connection(
        sock=sock, ssl=tls, server_hostname=host if tls else None, ssl_shutdown_timeout=shutdown_s
    )


async def _race(host: str, port: int) -> socket.socket:
    # uvloop does not implement asyncio's `happy_eyeballs_delay`.
    addresses = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return await aiohappyeyeballs.start_connection(addresses, happy_eyeballs_delay=NEXT_ADDRESS_S)


async def _open_tunnel(connection: HttpConnection, proxy: SplitResult, server: SplitResult) -> None:
    host, port = _address(server)
    target = f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode()}:{port}"
    headers = [("Host", target), *_proxy_credentials(proxy)]
    head = await connection.send(HttpRequest("CONNECT", target, headers))
    if head.status_code != 200:
        reason = head.reason.decode(errors="replace")
        raise OSError(f"Tunnel connection failed: {head.status_code} {reason}")


def _proxy_credentials(proxy: SplitResult) -> list[Header]:
    if not proxy.username or not proxy.password:
        return []
    secret = f"{unquote(proxy.username)}:{unquote(proxy.password)}".encode()
    return [("Proxy-Authorization", f"Basic {base64.b64encode(secret).decode()}")]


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
