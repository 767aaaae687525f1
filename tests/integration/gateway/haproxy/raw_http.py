"""Send and serve HTTP as bytes, for what an HTTP library would correct or refuse."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from tests.integration.gateway.haproxy.shared import Site


def chunk(size):
    return b"%x\r\n%b\r\n" % (size, bytes(size))


@contextlib.asynccontextmanager
async def lenient_server(headers: bytes = b"", address: str = "127.0.0.1") -> AsyncIterator[int]:
    """Answer any request with its client's address and its head, and yield the port."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head, client = await reader.readuntil(b"\r\n\r\n"), writer.get_extra_info("peername")[0]
        body = b"%s %s" % (client.encode(), head)
        start = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: %d\r\n" % len(body)
        writer.write(start + headers + b"\r\n" + body)
        writer.close()

    async with await asyncio.start_server(respond, address) as server:
        yield server.sockets[0].getsockname()[1]


async def send(site: Site, head: bytes) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", site.ports["http"])
    with contextlib.closing(writer):
        writer.write(head + b"\r\nhost: shop.example\r\nconnection: close\r\n\r\n")
        return await reader.read()
