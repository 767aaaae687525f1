"""Test the HTTP client and the downloads against servers and proxies on the loopback interface."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from holdfast.system.http import client
from holdfast.system.network import downloads

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello"


@contextlib.asynccontextmanager
async def _server(
    response: bytes, then_tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[str, list[bytes]]]:
    """Yield the address of a server that sends `response`, and the requests that it receives.

    With `then_tls` it acts as a proxy's tunnel: it then starts TLS and answers one more request.
    """
    requests: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            requests.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(response)
            if then_tls is not None:
                await writer.start_tls(then_tls)
                requests.append(await reader.readuntil(b"\r\n\r\n"))
                writer.write(OK)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}", requests
        await asyncio.sleep(0.05)  # let both sides finish closing


async def _get(url: str) -> bytes:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    async with client.get(url, client.default_headers(url), tls) as (_, connection):
        return await connection.read_up_to(4)


async def _download(url: str) -> bytes:
    file = io.BytesIO()
    await asyncio.to_thread(downloads.download, url, file, 4, silence_s=30, attempts_max=1)
    return file.getvalue()


@pytest.fixture(autouse=True)
def _no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


async def test_the_target_is_encoded_and_the_body_is_limited() -> None:
    async with _server(b"HTTP/1.1 100 Continue\r\n\r\n" + OK) as (address, requests):
        assert await _get(f"http://{address}/a b?c=%20#d") == b"hell"
    assert requests[0].startswith(f"GET /a%20b?c=%20 HTTP/1.1\r\nHost: {address}\r\n".encode())


async def test_a_proxy_receives_the_whole_url_and_its_credentials(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with _server(OK) as (address, requests):
        monkeypatch.setenv("http_proxy", f"http://me:p%40ss@{address}")
        assert await _download("http://files.test/a") == b"hell"
    assert requests[0].startswith(b"GET http://files.test/a HTTP/1.1\r\n")
    assert b"Proxy-Authorization: Basic bWU6cEBzcw==\r\n" in requests[0]


async def test_https_is_tunnelled_through_a_proxy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    argv = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    argv += ["-nodes", "-subj", "/CN=files", "-addext", "subjectAltName=DNS:files.test"]
    argv += ["-keyout", "key.pem", "-out", "cert.pem"]
    await asyncio.to_thread(subprocess.run, argv, cwd=tmp_path, check=True, capture_output=True)
    server_context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server_context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))
    async with _server(b"HTTP/1.1 200 OK\r\n\r\n", server_context) as (address, requests):
        monkeypatch.setenv("https_proxy", f"me:pass@{address}")
        assert await _download("https://files.test/a") == b"hell"
    assert requests[0].startswith(b"CONNECT files.test:443 HTTP/1.")
    assert requests[1].startswith(b"GET /a HTTP/1.1\r\n")
    assert [b"Proxy-Authorization" in request for request in requests] == [True, False]


async def test_a_rejected_tunnel_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    async with _server(b"HTTP/1.1 407 Who\r\nContent-Length: 0\r\n\r\n") as (address, _):
        monkeypatch.setenv("https_proxy", address)
        with pytest.raises(downloads.DownloadError, match="Tunnel connection failed: 407 Who"):
            await _download("https://files.test/a")


async def test_no_proxy_exempts_a_host(monkeypatch: pytest.MonkeyPatch) -> None:
    async with _server(OK) as (address, requests):
        monkeypatch.setenv("http_proxy", f"http://{address}")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        assert await _download(f"http://{address}/a") == b"hell"
    assert requests[0].startswith(b"GET /a HTTP/1.1\r\n")


async def test_a_download_uses_a_given_connection() -> None:
    async with _server(OK) as (address, requests):
        file, port = io.BytesIO(), int(address.rpartition(":")[2])
        connect = partial(socket.create_connection, ("127.0.0.1", port))
        url = "https://files.test:6443/version"
        await asyncio.to_thread(downloads.download, url, file, 9, silence_s=30, connect=connect)
    assert file.getvalue() == b"hello"
    assert b"Host: files.test:6443\r\n" in requests[0]
