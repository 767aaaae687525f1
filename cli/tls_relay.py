"""Forward a loopback port to a control node's REST API over TLS, for `holdfast dashboard --proxy`.

Unlike `kubectl proxy`, it adds no credentials, so other users and web pages gain nothing from it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from functools import partial
from urllib.parse import urlsplit

from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import tunnels
from holdfast.api.transport.routes import DIRECT, ServerRoute
from holdfast.system.process import concurrency

CONNECT_S = 10.0
CONNECTIONS_MAX = 256
READ_BYTES = 64 << 10

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def relay_to(
    server: str, ca_pem: bytes, port: int, route: ServerRoute = DIRECT
) -> asyncio.Server:
    """Listen on a loopback port. Raises ApiError if it is taken, or if `server` does not answer."""
    url = urlsplit(server)
    tls = ssl.create_default_context(cadata=ca_pem.decode(errors="replace"))
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    slots = asyncio.Semaphore(CONNECTIONS_MAX)

    async def connect() -> _Streams:
        host, server_port = url.hostname or "", url.port or 443
        open_tls = partial(asyncio.open_connection, ssl=tls, server_hostname=route.tls_name(host))
        async with concurrency.timeout(CONNECT_S):
            if route.proxy_url:
                return await open_tls(
                    sock=await tunnels.connect(route.proxy_url, host, server_port)
                )
            return await open_tls(host, server_port)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # asyncio logs a traceback for a connection's task that ends by cancellation.
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            if not slots.locked():
                async with slots:
                    remote_reader, remote_writer = await connect()
                    await asyncio.gather(_copy(reader, remote_writer), _copy(remote_reader, writer))

    try:
        (await connect())[1].close()
    except (OSError, ValueError) as error:
        reason = str(error) or "no answer in time"
        raise ApiError(Reason.UNAVAILABLE, f"cannot connect to {server}: {reason}") from None
    try:
        return await asyncio.start_server(serve, "127.0.0.1", port)
    except OSError as error:
        message = f"cannot listen on port {port}: {os.strerror(error.errno or 0)}; set --port"
        raise ApiError(Reason.BAD_REQUEST, message) from None


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
