"""Tests for UDPRoutes, from the objects to the endpoints that netproxy computes."""

from __future__ import annotations

from collections import Counter

import pytest

from holdfast.api import codec
from holdfast.api.features.gateway.gateway import REFERENCE_GRANTS, UDP_ROUTES
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.features.gateway.controllers.gateway_api.objects import Tree
from holdfast.netproxy.forwarding import endpoints_per_node, ports_of, service_of
from tests.features.gateway.controllers.gateway_api.cluster import GatewayWorld, listener, summary
from tests.netproxy.builders import endpoints

SERVICE = "main-holdfast"
UDP = listener("udp", 53, "UDP")
OWN, OTHER = {"name": "dns", "port": 53}, {"name": "dns", "port": 53, "namespace": "other"}
A, B, C = "10.244.1.1", "10.244.1.2", "10.244.2.1"


@pytest.fixture(autouse=True)
async def _backends(cluster: GatewayWorld) -> None:
    for namespace, addresses in (("default", (A, B)), ("other", (C,))):
        await cluster.put(
            "services", f"{namespace}/dns", {"ports": [{"port": 53, "protocol": "UDP"}]}
        )
        message = endpoints("dns", *addresses, protocol="UDP", namespace=namespace)
        for endpoint in message.endpoints:
            endpoint.nodeName = "n2"
        await cluster.create(SLICES, codec.to_json(message))
    await cluster.gateway(UDP, listener())


async def route(cluster: GatewayWorld, name: str, *backends: Tree) -> None:
    await cluster.wait(1)
    await cluster.route(name, {"backendRefs": [*backends]}, resource=UDP_ROUTES)


async def shares(cluster: GatewayWorld) -> dict[str, int]:
    """Return where a node without pods sends the packets of outside clients."""
    await cluster.idle()
    service = cluster.get("services", SERVICE)
    slices = [item for item in cluster.all(SLICES) if service_of(item)[1] == SERVICE]
    [port] = [port for port in ports_of(service, slices, "n1") if port.protocol == "udp"]
    assert port.local_targets is None or not port.targets
    assert "n2" not in endpoints_per_node(service, slices), "it runs no gateway"
    return Counter(address.replace(port.address, "rejected") for address, _ in port.targets)


async def test_weights_hold_for_any_number_of_endpoints(cluster: GatewayWorld) -> None:
    await route(cluster, "dns", OWN | {"weight": 60}, OTHER | {"weight": 40})
    assert await shares(cluster) == {A: 3, B: 3, "rejected": 4}
    assert cluster.parent("dns", UDP_ROUTES)["ResolvedRefs"] == "False/RefNotPermitted"
    await cluster.grant("UDPRoute", "Service")
    assert await shares(cluster) == {A: 3, B: 3, C: 4}
    await cluster.change(SLICES, "dns-1", lambda copy: copy.endpoints.pop())
    assert await shares(cluster) == {A: 3, C: 2}
    revision = cluster.engine.revision
    cluster.restart()
    await cluster.idle()
    assert cluster.engine.revision == revision, "a new leader changes nothing"
    await route(cluster, "dns", OWN | {"weight": 0}, OTHER)
    assert await shares(cluster) == {C: 1}
    await cluster.remove(REFERENCE_GRANTS, "other/grant")
    assert await shares(cluster) == {}


async def test_the_oldest_route_of_an_accepted_gateway_serves(cluster: GatewayWorld) -> None:
    await cluster.grant("UDPRoute", "Service")
    await route(cluster, "other/not-allowed", OTHER)
    await route(cluster, "older", OWN)
    await route(cluster, "newer", OTHER, {"name": SERVICE, "port": 53})
    assert await shares(cluster) == {A: 1, B: 1}
    await cluster.remove(UDP_ROUTES, "older")
    assert await shares(cluster) == {C: 1, "rejected": 1}, "a loop leads nowhere"
    await cluster.gateway(UDP, addresses=[{"type": "Hostname", "value": "a.example"}])
    assert await shares(cluster) == {}


async def test_udp_listeners_need_no_gateway_node(cluster: GatewayWorld) -> None:
    await cluster.idle()
    await cluster.assign_address()
    await cluster.gateway(UDP)
    await cluster.idle()
    assert summary(cluster.status())["Programmed"] == "True/Programmed"
    assert not cluster.get("services", SERVICE).spec.healthCheckNodePort
    await cluster.gateway(UDP, listener(port=53))
    await cluster.idle()
    spec = cluster.get("services", SERVICE).spec
    assert spec.externalTrafficPolicy == "Local"
    assert [(port.port, port.protocol) for port in spec.ports] == [(53, "TCP"), (53, "UDP")]
