"""Test how keepalive pings distinguish frozen peers from slow and idle ones."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest

from holdfast.api.transport import link as links
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.status import RpcError, StatusCode
from tests.api.transport.servers import (
    OPTIONS,
    Handlers,
    holdfast_server,
    raw_server,
    timeout_without_stalls,
)
from tests.support import grpcio
from tests.support.async_waiting import until


async def test_fast_failure_detection_abandons_a_frozen_server() -> None:
    async with (
        raw_server(Http2Connection(client=False, streams_max=9)) as (address, _),
        GrpcChannel(address) as channel,
    ):
        async with timeout_without_stalls(4):
            with (
                channel.fast_failure_detection(),
                pytest.raises(RpcError, match="has not answered") as excinfo,
            ):
                await channel.unary_unary("/t.T/Echo")(b"")
        assert excinfo.value.code() is StatusCode.UNAVAILABLE


async def test_a_slow_response_does_not_fail_the_call(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "PROBE_TIMEOUT_S", 0.1)
    monkeypatch.setattr(links, "PROBE_AFTER_S", 0.01)
    monkeypatch.setattr("holdfast.api.transport.channel.PROBE_AFTER_S", 0.01)
    async with holdfast_server() as (handlers, address, server), GrpcChannel(address) as channel:
        with channel.fast_failure_detection():
            call = asyncio.create_task(channel.unary_unary("/t.T/Wait")(b"slow"))
            await handlers.handler_started.wait()
            (link,) = server._links
            received_at = link._received_at
            await until(lambda: link._received_at > received_at + 0.3)  # several pings
            handlers.release.set()
            assert await call == b"slow"


async def test_one_of_several_addresses_behind_a_name_is_frozen(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The frozen address accepts connections, as the kernel does for a stopped process."""
    resolve = socket.getaddrinfo

    def resolve_both(host: Any, *rest: Any, **kwargs: Any) -> Any:
        if host != "several.test":
            return resolve(host, *rest, **kwargs)
        return [info for ip in ("127.0.0.2", "127.0.0.1") for info in resolve(ip, *rest, **kwargs)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve_both)
    async with holdfast_server() as (_, address, _server):
        port = int(address.rpartition(":")[2])
        with socket.create_server(("127.0.0.2", port)):
            async with GrpcChannel(f"several.test:{port}") as channel, timeout_without_stalls(2.5):
                assert await channel.unary_unary("/t.T/Echo")(b"x") == b"x"


@asynccontextmanager
async def ping_limiting_server(interval_ms: int) -> AsyncIterator[tuple[Handlers, str]]:
    """Run a grpcio server that closes a connection after the third ping that comes too soon."""
    handlers = Handlers("grpcio")
    option = ("grpc.http2.min_ping_interval_without_data_ms", interval_ms)
    server = grpc.aio.server(options=[*OPTIONS, option])
    server.add_generic_rpc_handlers((grpcio.generic_handler(handlers.service()),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield handlers, f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


async def test_idle_call_to_a_third_party_server_stays_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The client pings no more often than the server allows. grpcio's default is five minutes."""
    monkeypatch.setattr(links, "PING_TIMEOUT_S", 0.05)
    assert links.PING_THIRD_PARTY_AFTER_S > 300
    async with (
        ping_limiting_server(100) as (handlers, address),
        GrpcChannel(address, ping_after_s=0.15) as channel,
    ):
        call = asyncio.create_task(channel.unary_unary("/t.T/Wait")(b"x"))
        await handlers.handler_started.wait()
        link = channel._link
        assert link is not None
        received_at = link._received_at
        await until(lambda: link._received_at > received_at + 0.8)  # five pings
        handlers.release.set()
        assert await call == b"x"


async def test_a_silent_connection_without_calls_is_closed_not_pinged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(links, "IDLE_S", 0.1)
    async with (
        ping_limiting_server(7_200_000) as (_, address),
        GrpcChannel(address, ping_after_s=0.05) as channel,
    ):
        echo = channel.unary_unary("/t.T/Echo")
        await echo(b"")
        await until(lambda: not channel.is_connected)
        assert await echo(b"again") == b"again"


async def test_keepalive_detects_a_frozen_holdfast_server() -> None:
    """A client that only watches, such as netproxy, has only pings to reveal the failure."""
    frozen = raw_server(Http2Connection(client=False, streams_max=9))
    async with (
        frozen as (address, _),
        GrpcChannel(address, ping_after_s=links.PING_AFTER_S) as channel,
    ):
        async with timeout_without_stalls(5):  # 4 s after the server's last frame
            with pytest.raises(RpcError, match="has not answered") as excinfo:
                await channel.unary_unary("/t.T/Wait")(b"")
        assert excinfo.value.code() is StatusCode.UNAVAILABLE
