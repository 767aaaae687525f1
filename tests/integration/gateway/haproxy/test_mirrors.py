"""Tests that HAProxy copies requests to mirrors, and that no request depends on one."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from tests.integration.gateway.haproxy.harness import backend, echo_server, route, to
from tests.integration.gateway.haproxy.raw_http import lenient_server, send
from tests.integration.gateway.haproxy.routes import mirror
from tests.integration.gateway.haproxy.shared import Site
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]


@pytest.mark.parametrize("size", [0, 100, 900_000])
@pytest.mark.parametrize("is_chunked", [False, True])
async def test_mirrors_get_the_changed_request(site: Site, size: int, is_chunked: bool) -> None:
    rule = {
        "mirrors": [mirror("one"), mirror("two")],
        "rewrite": {"hostname": "b.test", "path": {"full_path": "/new"}},
        "request_headers": {"set": [{"name": "x-rule", "value": "1"}]},
        "backends": [to("echo", request_headers={"set": [{"name": "x-key", "value": "1"}]})],
    }
    body = random.Random(size).randbytes(size)
    framing = {"transfer-encoding": "chunked"} if is_chunked else {"content-length": str(size)}
    async with echo_server() as one, echo_server() as two:
        await site.plane.put(
            route("a.test", rule), backend("one", one.port), backend("two", two.port)
        )
        seen = (await site.get("a.test", "/?q", framing, "POST", body)).seen
        assert (seen["bytes"], seen["target"], seen["host"]) == (size, "/new?q", "b.test")
        await until(lambda: one.requests and two.requests)
    for (copy,) in (one.requests, two.requests):
        assert all(copy[name] == seen[name] for name in ("target", "host", "x-rule", "x-real-ip"))
        assert copy["body"] == body
        assert "x-key" not in copy


async def test_a_mirror_does_not_change_the_request_line(site: Site) -> None:
    rule, line = {"mirrors": [mirror("dead")], "backends": [to("raw")]}, "GET /?q=café HTTP/1.1"
    async with lenient_server() as port:
        await site.plane.put(
            route("shop.example", rule), backend("raw", port), backend("dead", free_port())
        )
        assert line.encode() in await send(site, line.encode())


async def test_a_share_is_copied(site: Site) -> None:
    rule = {"mirrors": [mirror("none", 0), mirror("some", 0.2), mirror("all")]}
    async with echo_server() as some, echo_server() as every:
        backends = (
            backend("none", some.port),
            backend("some", some.port),
            backend("all", every.port),
        )
        await site.plane.put(route("share.test", rule), *backends)
        for _ in range(50):
            await site.get("share.test")
        await until(lambda: len(every.requests) == 50 and len(some.requests) >= 9)
        assert len(some.requests) <= 11


async def test_stuck_and_dead_mirrors_affect_nothing_else(site: Site) -> None:
    rule = {"mirrors": [mirror(name) for name in ("stuck", "dead", "missing", "good")]}
    async with echo_server() as stuck, echo_server() as good:
        good.release.set()
        ports = {"stuck": stuck.port, "dead": free_port(), "good": good.port}
        rule["backends"] = [to("good")]
        await site.plane.put(route("b.test", rule), *map(backend, ports, ports.values()))
        assert {(await site.get("b.test", "/wait")).status for _ in range(60)} == {200}
        await until(lambda: len(good.requests) == 120 and stuck.waiting >= 32)
        assert (stuck.waiting, list(await site.plane.in_flight())) == (32, [])


async def test_a_large_body_is_forwarded_but_not_copied(site: Site) -> None:
    async def count(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            data = await reader.readuntil(b"\r\n0\r\n\r\n")
            sizes.append(data.count(0))
            writer.write(b"HTTP/1.1 204 OK\r\nconnection: close\r\n\r\n")

    sizes: list[int] = []
    primary = await asyncio.start_server(count, "127.0.0.1", limit=4 << 20)
    async with primary, echo_server() as copies:
        await site.plane.put(
            route("c.test", {"mirrors": [mirror("copies")], "backends": [to("count")]}),
            backend("count", primary.sockets[0].getsockname()[1]),
            backend("copies", copies.port),
        )
        for size in (2 << 20, 50_000):
            await site.get("c.test", "/", {"transfer-encoding": "chunked"}, "POST", bytes(size))
        await until(lambda: copies.requests)
    assert (sizes, [copy["bytes"] for copy in copies.requests]) == ([2 << 20, 50_000], [50_000])


async def test_a_grpc_stream_is_not_delayed_and_is_copied_at_its_end(site: Site) -> None:
    received = []

    async def talk(messages: AsyncIterator[bytes], _context: Any) -> AsyncIterator[bytes]:
        async for message in messages:
            received.append(message)
            yield message.upper()
            await asyncio.sleep(0.3)  # The copy must outlast the start of its response.

    server, handlers = grpc.aio.server(), {"Talk": grpc.stream_stream_rpc_method_handler(talk)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("shop", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    rule = {"backends": [to("grpc", "H2C")], "mirrors": [mirror("grpc", 1, "H2C")]}
    await site.plane.put(route("grpc.test", rule), backend("grpc", port, protocol="H2C"))
    options = [("grpc.default_authority", "grpc.test"), ("grpc.enable_http_proxy", 0)]
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{site.ports['http']}", options) as channel:
            call = channel.stream_stream("/shop/Talk")()
            for message in (b"a", b"b"):
                await call.write(message)
                assert await call.read() == message.upper()
            await call.done_writing()
            assert await call.code() == grpc.StatusCode.OK
        await until(lambda: received == [b"a", b"b"] * 2)
    finally:
        await server.stop(None)


async def test_stalled_uploads_do_not_stop_other_mirrors(site: Site) -> None:
    async def swallow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        stack.callback(writer.close)
        arrived.append(len(await reader.readexactly(1_000_000)))

    arrived: list[int] = []
    primary = await asyncio.start_server(swallow, "127.0.0.1")
    async with primary, echo_server() as copies, contextlib.AsyncExitStack() as stack:
        await site.plane.put(
            route(
                "stalled.test",
                {
                    "mirrors": [mirror("echo")],
                    "backends": [to("swallow")],
                    "streams_requests": True,
                },
            ),
            route("d.test", {"mirrors": [mirror("copies")]}),
            backend("swallow", primary.sockets[0].getsockname()[1]),
            backend("copies", copies.port),
        )
        for _ in range(34):
            _, writer = await asyncio.open_connection("127.0.0.1", site.ports["http"])
            # Keep the writer too, because Python 3.13 closes one that nothing refers to.
            stack.callback(lambda kept: kept.transport.abort(), writer)
            writer.write(
                b"POST / HTTP/1.1\r\nhost: stalled.test\r\ncontent-length: 1000001\r\n\r\n"
            )
            writer.write(bytes(1_000_000))
        await until(lambda: len(arrived) == 34)
        await site.get("d.test", "/", {"content-length": "900000"}, "POST", bytes(900_000))
        await until(lambda: copies.requests)
