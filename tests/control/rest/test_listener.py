"""Connections that come in, over real TLS."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from bench.transport import certify
from holdfast.control.rest.http import listener as module
from holdfast.control.rest.http.listener import HANDSHAKES_MAX, Listener, sockets


class _Greeter(asyncio.Protocol):
    def connection_made(self, transport: Any) -> None:
        transport.write(b"hello")


@contextlib.asynccontextmanager
async def listening(folder: Path) -> AsyncIterator[tuple[int, ssl.SSLContext]]:
    certify(folder)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    (one,) = await sockets("127.0.0.1", 0)
    listener = Listener(one, _Greeter, tls)
    try:
        yield listener.port, ssl.create_default_context(cafile=folder / "cert.pem")
    finally:
        await listener.close()


async def greeting(port: int, tls: ssl.SSLContext) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
    found = await reader.readexactly(5)
    writer.close()
    await writer.wait_closed()
    return found


async def test_all_of_a_burst_come_in(tmp_path: Path) -> None:
    async with listening(tmp_path) as server:
        assert await asyncio.gather(*(greeting(*server) for _ in range(30))) == [b"hello"] * 30


@pytest.mark.parametrize("said", [b"", b"\x16\x03", b"GET / HTTP/1.1\r\n\r\n"])
async def test_handshakes_that_stall_or_fail_keep_nobody_out(tmp_path: Path, said: bytes) -> None:
    others = []
    async with listening(tmp_path) as (port, tls):
        for _ in range(2 * HANDSHAKES_MAX):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(said)
            others.append((reader, writer))
        assert await greeting(port, tls) == b"hello"
    for reader, writer in others:  # they end with the listener
        with contextlib.suppress(ConnectionResetError):
            await reader.read()
        writer.close()


async def test_a_connection_that_says_nothing_is_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "HANDSHAKE_S", 0.01)
    async with listening(tmp_path) as (port, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await reader.read() == b""
        writer.close()
