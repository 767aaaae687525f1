"""Tests for writing to many TLS connections at once, on asyncio and uvloop."""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket
import ssl
import struct
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import uvloop

from bench.transport import certify
from holdfast.api.transport.bulk_writes import SHARED_WRITES_MIN, BulkWriter
from holdfast.api.transport.handshakes import HandshakeQueue
from holdfast.control.rest.http.connections import CHUNK, ServerConnection
from tests.api.transport.event_loops import run

pytestmark = pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])

Pair = tuple[ServerConnection, asyncio.StreamReader, asyncio.StreamWriter]


@contextlib.asynccontextmanager
async def connected(folder: Path, count: int) -> AsyncIterator[list[Pair]]:
    """Yield both ends of TLS connections. The server's share a writer and have small buffers."""
    certify(folder)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    client_tls = ssl.create_default_context(cafile=folder / "cert.pem")
    accepted, writer = asyncio.Queue[ServerConnection](), BulkWriter()

    async def serve(connection: ServerConnection) -> None:
        own = connection.transport.get_extra_info("socket")
        own.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        accepted.put_nowait(connection)
        await asyncio.Event().wait()

    handshakes = HandshakeQueue(tls, lambda: ServerConnection(serve, float, writer))
    listener = await asyncio.get_running_loop().create_server(handshakes, "127.0.0.1", 0)
    port, pairs = listener.sockets[0].getsockname()[1], []
    for _ in range(count):
        client = await asyncio.open_connection("127.0.0.1", port, ssl=client_tls)
        pairs.append((await accepted.get(), *client))
    yield pairs
    listener.close()
    writer.close()
    for server, _, client_writer in pairs:
        server.abort()
        client_writer.transport.abort()
    await asyncio.sleep(0.01)


def chunk(part: bytes) -> bytes:
    return CHUNK % (len(part), part)


@pytest.mark.parametrize("count", [1, 2 * SHARED_WRITES_MIN])
def test_bulk_and_ordinary_writes_arrive_in_order(tmp_path: Path, loop: Any, count: int) -> None:
    """The sizes exceed a TLS record and the socket's buffer, and no client reads meanwhile."""

    async def main() -> None:
        rng = random.Random(count)
        async with connected(tmp_path, count) as pairs:
            sent = [bytearray() for _ in pairs]
            for _, _, client in pairs:
                client.transport.pause_reading()
            for _ in range(24):
                for (server, _, _), expected in zip(pairs, sent, strict=True):
                    part = rng.randbytes(rng.choice((1, 1500, 1500, 40_000)))
                    if rng.random() < 0.02 or not server.write_chunk_if_ready(part):
                        server.write(chunk(part))
                    expected += chunk(part)
                if rng.random() < 0.7:
                    await asyncio.sleep(0)
            for _, _, client in pairs:
                client.transport.resume_reading()
            for (_, reader, _), expected in zip(pairs, sent, strict=True):
                assert await reader.readexactly(len(expected)) == expected

    run(loop, main())


def test_everything_is_written_if_no_thread_can_start(tmp_path: Path, loop: Any) -> None:
    async def main() -> None:
        async with connected(tmp_path, 2 * SHARED_WRITES_MIN) as pairs:
            stack_bytes = threading.stack_size(1 << 60)
            try:
                assert all(server.write_chunk_if_ready(b"event") for server, _, _ in pairs)
                await asyncio.sleep(0)
            finally:
                threading.stack_size(stack_bytes)
            async with asyncio.timeout(30):
                for _, reader, _ in pairs:
                    assert await reader.readexactly(len(chunk(b"event"))) == chunk(b"event")

    run(loop, main())


def test_a_client_that_does_not_read_is_refused_more(tmp_path: Path, loop: Any) -> None:
    async def main() -> None:
        async with connected(tmp_path, 1) as ((server, _, client),):
            client.transport.pause_reading()
            for _ in range(1000):
                if not server.write_chunk_if_ready(bytes(10_000)):
                    return
                await asyncio.sleep(0)
            pytest.fail("10 MB were accepted")

    run(loop, main())


def test_lost_connections_do_not_affect_the_others(tmp_path: Path, loop: Any) -> None:
    async def main() -> None:
        errors: list[Any] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
        async with connected(tmp_path, 2 * SHARED_WRITES_MIN) as pairs:
            (aborted, _, _), (closed, _, _), (reset, _, resetting), *others = pairs
            own = resetting.get_extra_info("socket")
            own.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            resetting.transport.abort()
            for server, _, _ in pairs:
                assert server.write_chunk_if_ready(b"first")
            aborted.abort()
            closed.transport.close()
            for _, reader, _ in others:
                assert await reader.readexactly(len(chunk(b"first"))) == chunk(b"first")
            await asyncio.sleep(0.02)
            assert not any(lost.write_chunk_if_ready(b"next") for lost in (aborted, closed, reset))
        assert not errors

    run(loop, main())
