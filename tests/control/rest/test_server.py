"""Tests for the HTTP server, with a fake API handler that returns what each test needs."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Any

import pytest
from aiohttp import ClientSession

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest.http import connections
from holdfast.control.rest.messages import (
    RestRequest,
    RestResponse,
    UpgradedSocket,
    UpgradeResponse,
)
from holdfast.control.rest.server import TOKEN_PROTOCOL, RestServer
from tests.control.rest.served import Gateway, served


async def _hello(_request: RestRequest) -> RestResponse:
    return RestResponse(b"hello", warnings=["two\nlines"])


async def test_port_in_use_is_named_in_the_error() -> None:
    async with served(_hello) as (server, _):
        gateway: Any = Gateway(_hello)
        with pytest.raises(OSError, match=rf"127\.0\.0\.1:{server.ports[0]}: the port is taken"):
            await RestServer(gateway).listen([("127.0.0.1", server.ports[0])], None)


async def _raise_unauthorized(_request: RestRequest) -> RestResponse:
    raise ApiError(Reason.UNAUTHORIZED, "who are you?")


async def test_unread_body_closes_the_connection() -> None:
    async with (
        served(_raise_unauthorized) as (_, url),
        ClientSession() as session,
        session.post(url, data=b"x") as response,
    ):
        assert (response.status, response.headers["Connection"]) == (401, "close")


async def test_a_warning_is_one_line() -> None:
    async with served(_hello) as (_, url), ClientSession() as session, session.get(url) as response:
        assert response.headers["Warning"] == '299 - "two lines"'


async def test_silent_connection_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "FIRST_REQUEST_S", 0.01)
    async with served(_hello) as (server, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", server.ports[0])
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        writer.close()


async def test_streams_of_a_revoked_caller_are_closed() -> None:
    finished = asyncio.Event()

    async def wait(socket: UpgradedSocket) -> None:
        try:
            await socket.send(b"begun")
            await socket.receive()
        finally:
            finished.set()

    async def upgrade(_request: RestRequest) -> UpgradeResponse:
        return UpgradeResponse(("v4.channel.k8s.io",), wait)

    async with (
        served(upgrade) as (server, url),
        ClientSession() as session,
        session.ws_connect(url, protocols=("v5.channel.k8s.io", "v4.channel.k8s.io")) as socket,
    ):
        assert socket.protocol == "v4.channel.k8s.io"
        assert await socket.receive_bytes() == b"begun"
        # `expel` closes the connections of the callers for which its argument returns an error.
        server.expel(lambda _: None)
        assert not finished.is_set()
        server.expel(lambda _: ApiError(Reason.UNAUTHORIZED, "revoked"))
        await finished.wait()


async def test_server_preference_selects_the_stream_protocol() -> None:
    async def upgrade(_request: RestRequest) -> UpgradeResponse:
        async def end(_socket: UpgradedSocket) -> None:
            """Send nothing."""

        return UpgradeResponse(("v5.channel.k8s.io", "v4.channel.k8s.io"), end)

    protocols = ("v4.channel.k8s.io", "v5.channel.k8s.io")
    async with (
        served(upgrade) as (_, url),
        ClientSession() as session,
        session.ws_connect(url, protocols=protocols) as socket,
    ):
        assert socket.protocol == "v5.channel.k8s.io"


@pytest.mark.parametrize("separator", [", ", "\r\nSec-WebSocket-Protocol: "])
@pytest.mark.parametrize("protocol", ["supported", "other"])
async def test_websocket_handshake_ignores_the_token_among_the_subprotocols(
    protocol: str, separator: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def upgrade(request: RestRequest) -> UpgradeResponse:
        async def end(_socket: UpgradedSocket) -> None:
            """Send nothing."""

        assert request.credentials.authorization == "Bearer secret"
        return UpgradeResponse(("supported",), end)

    encoded = "c2VjcmV0"
    offered = f"{TOKEN_PROTOCOL}{encoded}{separator}{protocol}"
    async with served(upgrade) as (server, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", server.ports[0])
        writer.write(
            "GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n"
            f"Sec-WebSocket-Protocol: {offered}\r\n\r\n".encode()
        )
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        writer.close()
    assert head.startswith("HTTP/1.1 101")
    assert ("supported" in head) is (protocol == "supported")
    assert encoded not in head + caplog.text


@pytest.mark.parametrize("accept_encoding", ["identity", "gzip"])
@pytest.mark.parametrize("sizes", [[5], [700_000], [3, 0, 300_000, *[1000] * 200]])
async def test_responses_of_any_size_share_a_connection(
    sizes: list[int], accept_encoding: str
) -> None:
    pieces = [bytes([number]) * size for number, size in enumerate(sizes)]

    async def respond(_request: RestRequest) -> RestResponse:
        return RestResponse(pieces if len(pieces) > 1 else pieces[0])

    async with (
        served(respond) as (_, url),
        ClientSession(headers={"Accept-Encoding": accept_encoding}) as session,
    ):
        for method in ("GET", "HEAD", "GET"):
            async with session.request(method, url) as response:
                assert response.content_type == "application/json"
                assert "Date" in response.headers
                assert await response.read() == (b"".join(pieces) if method == "GET" else b"")


@pytest.mark.parametrize("head", [b"HTTP/1.0", b"HTTP/1.1\r\nHost: x\r\nConnection: close"])
async def test_connection_is_closed_without_keep_alive(head: bytes) -> None:
    async def empty(_request: RestRequest) -> RestResponse:
        return RestResponse(b"{}")

    async with served(empty) as (server, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", server.ports[0])
        writer.write(b"GET / %s\r\n\r\n" % head)
        assert (await reader.read()).endswith(b"\r\n\r\n{}")
        writer.close()


async def test_credentials_do_not_carry_over_to_the_next_request() -> None:
    async def echo_request(request: RestRequest) -> RestResponse:
        return RestResponse(
            f"{request.credentials.authorization} {request.credentials.impersonation}".encode()
        )

    async with served(echo_request) as (_, url), ClientSession() as session:
        async with session.get(
            url, headers={"Authorization": "a", "IMPERSONATE-User": "b"}
        ) as response:
            assert await response.text() == "a (('impersonate-user', 'b'),)"
        async with session.get(url) as response:
            assert await response.text() == "None ()"
        for token in "aab":
            async with session.get(url, headers={"Authorization": token}) as response:
                assert await response.text() == f"{token} ()"


@pytest.mark.parametrize("size", [1, 16 << 20])
async def test_timed_out_stream_is_delivered_whole_to_a_slow_reader(size: int) -> None:
    finished = asyncio.Event()

    async def parts() -> AsyncGenerator[bytes, None]:
        yield bytes(size)
        await asyncio.Event().wait()

    async def stream(_request: RestRequest) -> RestResponse:
        return RestResponse(parts(), duration_s=0.01, close=finished.set)

    async with served(stream) as (_, url), ClientSession() as session, session.get(url) as response:
        await finished.wait()
        assert len(await response.read()) == size
