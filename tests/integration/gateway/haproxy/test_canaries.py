"""A real HAProxy splits a backend's requests among its groups, and reports how they ended."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy.plane import stop
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator
from holdfast.gateway.metrics.receiver import receive_lines
from tests.integration.gateway.haproxy import harness
from tests.integration.gateway.haproxy.harness import backend, connect, frontend, get, route
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = pytest.mark.integration

STREAM_S = 0.3


def split(stable: int, canary: int, percent: int) -> RoutingItem:
    item = backend("echo", stable, canary)
    item.backend.groups.add(name="Deployment/web", weight=100 - percent)
    item.backend.groups.add(name="ReplicaSet/web-2", weight=percent, canary=True)
    item.backend.endpoints[1].group = 1
    return item


async def count_ports(port: int, host: str, requests: int, **options: object) -> Counter[int]:
    async with connect(port) as client:
        return Counter([(await client.get(host, **options)).seen["port"] for _ in range(requests)])


@contextlib.asynccontextmanager
async def scripted_server(end_stream: asyncio.Event) -> AsyncIterator[int]:
    """Serve a stream at "/events", half a body at "/half", and no response elsewhere."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
            if path == b"/half":
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf")
            elif path == b"/events":
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n")
                await end_stream.wait()
            await writer.drain()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        yield server.sockets[0].getsockname()[1]


async def test_a_canary_gets_its_share(tmp_path: Path) -> None:
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(stop, tmp_path)
        old, new = [(await stack.enter_async_context(harness.echo_server())).port for _ in "ab"]
        broken = await stack.enter_async_context(scripted_server(asyncio.Event()))
        port, sticky = free_port(), route("sticky.test", {"affinity": {"name": "pod"}})
        async with harness.agent(tmp_path) as plane:
            await plane.put(*frontend("http", port), route("a.test"), sticky, backend("echo", old))
            assert await count_ports(port, "a.test", 3) == {old: 3}  # This adds a shortcut.
            await plane.put(split(old, new, 10))
            for host in ("a.test", "sticky.test"):
                assert (await count_ports(port, host, 100))[new] == pytest.approx(10, abs=2)
        async with harness.agent(tmp_path) as plane:  # It adopts the worker and the group's slot.
            await plane.put(split(old, new, 100))
            assert await count_ports(port, "a.test", 10) == {new: 10}
            reply = await get(port, "sticky.test")
            cookie = {"cookie": reply.headers["set-cookie"].partition(";")[0]}
            await plane.put(split(old, new, 1))
            assert await count_ports(port, "sticky.test", 10, headers=cookie) == {new: 10}
            await plane.put(split(old, new, 0))
            assert await count_ports(port, "sticky.test", 10, headers=cookie) == {old: 10}
            await plane.put(backend("echo", old, new))
            assert await count_ports(port, "sticky.test", 5, headers=cookie) == {new: 5}
            assert (await count_ports(port, "a.test", 20))[new] == pytest.approx(10, abs=2)
            await plane.put(split(old, broken, 100))
            assert (await get(port, "a.test")).status == 502  # No retry hides the failure.


async def test_streams_are_not_slow_and_broken_responses_fail(tmp_path: Path) -> None:
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(stop, tmp_path)
        end_stream = asyncio.Event()
        server = await stack.enter_async_context(scripted_server(end_stream))
        stack.callback(end_stream.set)
        plane = await stack.enter_async_context(harness.agent(tmp_path))
        lines: list[bytes] = []
        stack.enter_context(receive_lines(tmp_path / LOG_SOCKET, lines.extend))
        port = free_port()
        await plane.put(*frontend("http", port), route("a.test"), backend("echo", server))
        for path in ("/half", "/reset", "/events"):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(f"POST {path} HTTP/1.1\r\nhost: a.test\r\n\r\n".encode())
            with contextlib.suppress(ConnectionError):
                await reader.read(1)
            if path == "/events":
                await asyncio.sleep(STREAM_S)
                end_stream.set()
            await until(lambda path=path: any(path.encode() in line for line in lines))
            writer.transport.abort()
        aggregator = RequestAggregator(plane.target_of, AccessLog(plane.target_of))
        aggregator.add(lines, 1)
        (series,) = aggregator.take_report((), {}).series
        (latency_ms,) = series.succeeded_by_latency_ms
        assert series.failed == 2
        assert latency_ms <= series.duration_sum_ms - STREAM_S * 900
