"""Tests for the TLS handshake queue, on asyncio and uvloop, whose TLS implementations differ."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import uvloop

from bench.transport import certify
from holdfast.api.transport.handshakes import HANDSHAKE_S, OVERLOADED_S, HandshakeQueue
from tests.api.transport.event_loops import run
from tests.support.async_waiting import until

pytestmark = pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])


class _Echo(asyncio.Protocol):
    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._transport.write(data)


@contextlib.asynccontextmanager
async def listen(
    folder: Path, timeout_s: float = HANDSHAKE_S
) -> AsyncIterator[tuple[int, ssl.SSLContext]]:
    """Run a TLS echo server, and yield its port and a client context that trusts it."""
    certify(folder)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    handshakes = HandshakeQueue(tls, _Echo, timeout_s)
    listener = await asyncio.get_running_loop().create_server(handshakes, "127.0.0.1", 0)
    port = listener.sockets[0].getsockname()[1]
    yield port, ssl.create_default_context(cafile=folder / "cert.pem")
    listener.close()
    handshakes.close()


async def is_served(port: int, tls: ssl.SSLContext, size: int = 5) -> bool:
    """Return whether data that is sent immediately after the handshake is echoed."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
    writer.write(b"x" * size)
    received = await reader.readexactly(size)
    writer.close()
    await writer.wait_closed()
    return received == b"x" * size


async def wait_until_closed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Wait until the server closes the connection."""
    with contextlib.suppress(ConnectionResetError):
        await reader.read()
    writer.close()


def test_burst_of_connections_is_served(tmp_path: Path, loop: Any) -> None:
    async def burst() -> None:
        async with listen(tmp_path) as server:
            assert all(await asyncio.gather(*(is_served(*server, 1 << n) for n in range(22))))

    run(loop, burst())


def test_stalled_or_failed_handshakes_do_not_block_others(
    tmp_path: Path, loop: Any, caplog: pytest.LogCaptureFixture
) -> None:
    async def connect_among_bad_clients() -> None:
        bad_clients = []
        async with listen(tmp_path) as (port, tls):
            for payload in (b"", b"\x16\x03", b"GET / HTTP/1.1\r\n\r\n") * 5:
                bad_clients.append(await asyncio.open_connection("127.0.0.1", port))
                bad_clients[-1][1].write(payload)
            with pytest.raises(ssl.SSLCertVerificationError):
                await is_served(port, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
            assert await is_served(port, tls)
        for other in bad_clients:
            await wait_until_closed(*other)

    run(loop, connect_among_bad_clients())
    assert not caplog.records


def test_silent_connection_is_closed(tmp_path: Path, loop: Any) -> None:
    async def stay_silent() -> None:
        async with listen(tmp_path, timeout_s=0.01) as (port, _):
            await wait_until_closed(*await asyncio.open_connection("127.0.0.1", port))

    run(loop, stay_silent())


def client_hello(name: str) -> bytes:
    """Return the first bytes that a TLS client sends to the server of this name."""
    outgoing = ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
        ssl.MemoryBIO(), outgoing, server_hostname=name
    )
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    return outgoing.read()


def test_overloaded_queue_serves_the_newest_and_skips_clients_that_left(
    tmp_path: Path, loop: Any
) -> None:
    served: list[str] = []

    def record(_socket: Any, name: str | None, _context: Any) -> None:
        time.sleep(0.01 if served else OVERLOADED_S + 0.05)
        served.append(name or "")
        if len(served) == 1:
            clients.pop("c").close()

    async def connect_at_once() -> None:
        running = asyncio.get_running_loop()
        queue = HandshakeQueue(tls, _Echo)
        for name in "abcdef":
            clients[name], accepted = socket.socketpair()
            _, handshake = await running.connect_accepted_socket(queue, accepted)
            handshakes[name] = handshake
        for name, handshake in handshakes.items():
            handshake.data_received(client_hello(name))
        await until(lambda: "b" in served, most_s=10)
        queue.close()
        await asyncio.sleep(0)

    certify(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    tls.sni_callback = record
    clients: dict[str, socket.socket] = {}
    handshakes: dict[str, Any] = {}
    run(loop, connect_at_once())
    for client in clients.values():
        client.close()
    assert served == ["a", "f", "e", "d", "b"]
