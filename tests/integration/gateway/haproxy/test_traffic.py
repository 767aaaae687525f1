"""A real HAProxy's requests, on their way through the agent and gRPC to the leader's services."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.identity import Identity, for_gateway
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogRequest, RouteUsageRequest
from holdfast.api.rpc.v1.traffic_pb2_grpc import RoutesStub
from holdfast.api.transport.server import GrpcServer
from holdfast.api.transport.status import RpcError
from holdfast.control.features.gateway.traffic.log_reader import AccessLogReader
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.features.gateway.traffic.service import TrafficServices
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import always_leader
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy.plane import stop
from holdfast.gateway.metrics.reporter import TrafficReporter, find_reachable
from tests.features.gateway.traffic import traffic_leader
from tests.integration.gateway.haproxy import harness
from tests.integration.gateway.haproxy.harness import backend, frontend, get, route
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = pytest.mark.integration


async def _as_gateway(_context: Any) -> Identity:
    return for_gateway("n1")


def _finished(monitor: TrafficMonitor) -> int:
    return sum(series.by_status_class[2] for series in monitor.table.series.values())


async def test_requests_are_reported_while_held_in_flight_and_finished(tmp_path: Path) -> None:
    async with contextlib.AsyncExitStack() as stack:
        leader = await stack.enter_async_context(traffic_leader())
        monitor, world, server = leader.monitor, leader.world, GrpcServer()
        services = TrafficServices(
            monitor, world.cache, _as_gateway, always_leader, FlowController(), lambda: world.now
        )
        server.add_services(services.handlers())
        address = await server.listen("127.0.0.1:0", None)
        stack.push_async_callback(server.stop, None)
        client = await stack.enter_async_context(Client.connect(Endpoint((address,))))
        stack.push_async_callback(stop, tmp_path / "plane")
        echo = await stack.enter_async_context(harness.echo_server())
        plane = await stack.enter_async_context(harness.agent(tmp_path / "plane"))
        reporter = TrafficReporter(plane, tmp_path / "plane" / LOG_SOCKET)
        leader.tasks += map(asyncio.create_task, (reporter.run(), reporter.serve(client)))
        port, item = free_port(), route("shop.test")
        await plane.put(*frontend("http", port), item, backend("echo", holds=True))
        await until(monitor.gateways)

        request = asyncio.create_task(get(port, "shop.test", "/wait?secret=1"))
        await until(lambda: leader.held == ["shop"])
        await plane.put(backend("echo", echo.port, holds=True))
        await until(lambda: any(series.in_flight for series in monitor.table.series.values()))
        echo.release.set()
        assert (await request).status == 200
        await until(lambda: _finished(monitor) == 1 and not monitor.held_services("shop"))
        assert [(item.labels.service, item.total) for item in leader.finished] == [("echo", 1)]

        reader = AccessLogReader(monitor, AccessLogRequest(route=item.route.owner))
        (chunk,) = await reader.read(world.now)
        assert chunk.lines[0].text.startswith("127.0.0.1 GET shop.test/wait 200 ")
        assert f" service=echo pod=pod-{echo.port} trace=" in chunk.lines[0].text

        stub: Any = RoutesStub(client.channel)
        with pytest.raises(RpcError, match='cannot list resource "pods"'):
            await stub.Top(RouteUsageRequest(namespace="shop"))
        with pytest.raises(RpcError, match='cannot get resource "pods/log"'):
            await stub.Logs(AccessLogRequest(route=item.route.owner)).read()


async def test_a_request_without_a_response_waits_but_a_websocket_does_not(tmp_path: Path) -> None:
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(stop, tmp_path / "plane")
        echo = await stack.enter_async_context(harness.echo_server())
        plane = await stack.enter_async_context(harness.agent(tmp_path / "plane"))
        port = free_port()
        await plane.put(*frontend("http", port), route("shop.test"), backend("echo", echo.port))
        session = await stack.enter_async_context(
            aiohttp.ClientSession(headers={"host": "shop.test"})
        )
        await stack.enter_async_context(session.ws_connect(f"http://127.0.0.1:{port}/socket"))
        request = asyncio.create_task(get(port, "shop.test", "/wait"))
        await until(lambda: echo.waiting)
        assert sum(count for _, count in await plane.in_flight()) == 2
        (key,) = plane.waiting()
        await plane.in_flight()
        assert list(plane.waiting()) == [key]
        echo.release.set()
        await request
        await plane.in_flight()
        assert not plane.waiting()


async def test_a_port_that_refuses_is_reachable_but_a_silent_one_is_not() -> None:
    with socket.socket() as closed, socket.create_server(("127.0.0.1", 0), backlog=0) as full:
        closed.bind(("127.0.0.1", 0))
        with socket.create_connection(full.getsockname()):
            reachable = await find_reachable([closed.getsockname(), full.getsockname()])
        assert reachable == {closed.getsockname()}
