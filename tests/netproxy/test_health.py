"""Test the healthCheckNodePort server, which reports local endpoints to load balancers."""

from __future__ import annotations

import asyncio
import copy
import json

import pytest

from holdfast.netproxy import health
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES, ProxyState
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.health import HealthCheckPort, HealthCheckServer, build_response
from tests.netproxy.builders import endpoints, service
from tests.support.ports import free_port


@pytest.fixture
def port(monkeypatch: pytest.MonkeyPatch) -> int:
    monkeypatch.setattr(health, "EVERY_ADDRESS", "127.0.0.1")
    return free_port()


async def _ask(port: int, method: bytes = b"GET") -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(method + b" / HTTP/1.1\r\nHost: x\r\n\r\n")
    response = await reader.read()
    writer.close()
    return response


async def test_health_check_serves_the_latest_count_until_removed(port: int) -> None:
    server = HealthCheckServer()
    assert await server.serve([HealthCheckPort(port, "default", "web", 2)]) == []
    head, _, body = (await _ask(port)).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert json.loads(body) == {
        "service": {"namespace": "default", "name": "web"},
        "localEndpoints": 2,
        "serviceProxyHealthy": True,
    }
    await server.serve([HealthCheckPort(port, "default", "web", 0)])
    assert (await _ask(port)).startswith(b"HTTP/1.1 503 Service Unavailable\r\n")
    (problem,) = await HealthCheckServer().serve([HealthCheckPort(port, "default", "other", 0)])
    assert f"port {port}" in problem
    await server.serve([])
    with pytest.raises(ConnectionRefusedError):
        await _ask(port)


async def test_health_check_fails_while_the_rules_are_stale(port: int) -> None:
    server, now = HealthCheckServer(), asyncio.get_running_loop().time()
    await server.serve([HealthCheckPort(port, "default", "web", 2)])
    server.sync_started(now - health.STALE_RULES_S - 1)
    server.sync_started(now)  # A retry does not restart the wait.
    head, _, body = (await _ask(port)).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 503 ")
    assert json.loads(body)["serviceProxyHealthy"] is False
    server.sync_succeeded()
    head, _, body = (await _ask(port, b"HEAD")).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200 ")
    assert body == b""
    await server.serve([])


def test_only_local_endpoints_are_counted() -> None:
    state = ProxyState(
        DnsZone("cluster.local", ("10.244.0.0/16", "10.96.0.0/16"), "10.96.0.10"), "n1"
    )
    web = service("web", "10.96.1.1")
    web.spec.type, web.spec.externalTrafficPolicy = "LoadBalancer", "Local"
    web.spec.healthCheckNodePort = 30099
    state.put(SERVICES, web)
    assert state.checks == {HealthCheckPort(30099, "default", "web", 0)}
    endpoint_slice = endpoints("web", "10.244.1.5", "10.244.2.5")
    endpoint_slice.endpoints[0].nodeName, endpoint_slice.endpoints[1].nodeName = "n1", "n2"
    assert state.put(ENDPOINT_SLICES, endpoint_slice)
    endpoint_slice = copy.deepcopy(endpoint_slice)
    endpoint_slice.metadata.name = "web-2"
    state.put(ENDPOINT_SLICES, endpoint_slice)  # An endpoint can be in two slices while it moves.
    (check,) = state.checks
    assert check.endpoints == 1
    assert b"Weight: 1\r\n" in build_response(check)
    (port,) = state.ports
    assert port.local_targets is not None
    assert [target.address for target in port.local_targets] == ["10.244.1.5"]
    assert len(port.targets) == 2
