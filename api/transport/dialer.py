"""Open an HTTP/2 connection to whichever address of a host name responds first.

Only the server's SETTINGS count as a response, because the kernel accepts TCP connections even for
a frozen process. SETTINGS show that the server is alive and has accepted our certificate, and they
carry its limits.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
import ssl
from collections.abc import Callable, Coroutine
from functools import partial
from itertools import islice
from typing import Any

from holdfast.api.transport import race, tunnels
from holdfast.api.transport.link import Http2Link
from holdfast.api.transport.routes import DIRECT, ServerRoute
from holdfast.system.process import concurrency

CONNECT_TIMEOUT_S = 3.0
"""The timeout for TCP, TLS and SETTINGS. It must exceed a loaded server's handshake time."""
ADDRESSES_MAX = 16
"""The most addresses that are tried for one host name."""

Connect = Callable[[Callable[[], Http2Link]], Coroutine[Any, Any, Any]]


async def dial(
    address: str,
    tls: ssl.SSLContext | None,
    make_link: Callable[[], Http2Link],
    route: ServerRoute = DIRECT,
) -> Http2Link:
    """Connect and wait for the server's SETTINGS. `make_link` creates an unconnected link.

    Raises OSError (including TLS errors), ValueError, or TimeoutError after CONNECT_TIMEOUT_S.
    """
    loop = asyncio.get_running_loop()
    if address.startswith("unix:"):
        path = address.removeprefix("unix:")
        return await _handshake(make_link(), partial(loop.create_unix_connection, path=path))
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    server_hostname = route.tls_name(host) if tls is not None else None
    if route.proxy_url:
        async with concurrency.timeout(CONNECT_TIMEOUT_S):
            sock = await tunnels.connect(route.proxy_url, host, int(port))
        return await _handshake(
            make_link(),
            partial(loop.create_connection, sock=sock, ssl=tls, server_hostname=server_hostname),
        )
    ips = await _resolve(host, int(port))

    def attempt(ip: str) -> Coroutine[Any, Any, Http2Link]:
        connect = partial(
            loop.create_connection,
            host=ip,
            port=int(port),
            ssl=tls,
            server_hostname=server_hostname,
        )
        return _handshake(make_link(), connect)

    attempts = (partial(attempt, ip) for ip in islice(ips, ADDRESSES_MAX))
    return await race.first_successful(
        attempts, lambda link: link.abort("another address was faster")
    )


async def _resolve(host: str, port: int) -> list[str]:
    """Return a host's IP addresses. Only a name needs the resolver, which runs in a thread."""
    with contextlib.suppress(ValueError):
        return [str(ipaddress.IPv4Address(host))]
    async with concurrency.timeout(CONNECT_TIMEOUT_S):
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(_ip_address(sockaddr) for *_, sockaddr in found))


async def _handshake(link: Http2Link, connect: Connect) -> Http2Link:
    try:
        async with concurrency.timeout(CONNECT_TIMEOUT_S):
            await connect(lambda: link)
            session = link.transport_info("ssl_object")
            if session is not None and session.selected_alpn_protocol() != "h2":
                raise ConnectionAbortedError("it does not speak HTTP/2")
            failure = await link.handshake
        if failure:
            raise ConnectionAbortedError(failure)
    except BaseException:
        link.abort("the connection attempt was abandoned")
        raise
    return link


def _ip_address(sockaddr: tuple[Any, ...]) -> str:
    """Return the IP address without its port, with the scope ID of a link-local address."""
    host, scope = str(sockaddr[0]), sockaddr[3] if len(sockaddr) == 4 else 0
    return f"{host}%{scope}" if scope and "%" not in host else host
