"""Tests for writes of LoadBalancer Services, whose address is pending until a provider sets it.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. The
internal resource "~nodeports" has one entry for each allocated node port.
"""

from __future__ import annotations

import pytest

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from tests.support.registry import RegistryLab, service


async def test_address_is_pending_until_a_provider_writes_it(env: RegistryLab) -> None:
    created = (await env.create("services", service(type="LoadBalancer"))).message
    assert created.spec.clusterIP
    assert created.spec.ports[0].nodePort
    column = next(c for c in kinds.by_resource("services").columns if c.name == "External-IP")
    assert column.getter(created, 0.0) == "<pending>"
    updated = env.copy("services", "web")
    updated.status.loadBalancer.ingress.add(ip="192.0.2.7")
    with_status = (await env.update("services", updated, "status")).message
    assert column.getter(with_status, 0.0) == "192.0.2.7"
    assert with_status.status.loadBalancer.ingress[0].ipMode == "VIP"
    after_update = (await env.update("services", service(port=81, type="LoadBalancer"))).message
    assert after_update.status == with_status.status


async def test_changing_the_type_clears_load_balancer_fields(
    env: RegistryLab,
) -> None:
    await env.create("services", service(type="LoadBalancer", loadBalancerClass="a.example/b"))
    updated = env.copy("services", "web")
    updated.status.loadBalancer.ingress.add(ip="192.0.2.7")
    await env.update("services", updated, "status")
    retyped_service = env.copy("services", "web")
    retyped_service.spec.type = "ClusterIP"
    after = (await env.update("services", retyped_service)).message
    assert not after.status.loadBalancer.ingress
    assert not after.spec.HasField("loadBalancerClass")
    assert after.spec.ports[0].nodePort == 0
    after = env.copy("services", "web")
    after.status.loadBalancer.ingress.add(ip="192.0.2.7")
    with pytest.raises(ApiError, match=r"may only be used when `spec\.type` is 'LoadBalancer'"):
        await env.update("services", after, "status")


async def test_node_port_allocation_can_be_disabled(env: RegistryLab) -> None:
    without_node_ports = service(type="LoadBalancer", allocateLoadBalancerNodePorts=False)
    assert (await env.create("services", without_node_ports)).message.spec.ports[0].nodePort == 0
    updated = env.copy("services", "web")
    updated.spec.ports[0].nodePort = 30080
    assert (await env.update("services", updated)).message.spec.ports[0].nodePort == 30080
    assert (await env.update("services", without_node_ports)).message.spec.ports[0].nodePort == 0
    assert env.cache.count("~nodeports") == 0


@pytest.mark.parametrize(
    ("ingress", "field"),
    [
        ({"ip": "here"}, "ip"),
        ({"ip": "192.0.2.7", "ipMode": "Magic"}, "ipMode"),
        ({"hostname": "a b"}, "hostname"),
        ({"hostname": "a.example", "ipMode": "VIP"}, "ipMode"),
    ],
)
async def test_invalid_ingress_status_is_rejected(
    env: RegistryLab, ingress: dict[str, str], field: str
) -> None:
    await env.create("services", service(type="LoadBalancer"))
    updated = env.copy("services", "web")
    updated.status.loadBalancer.ingress.add(**ingress)
    with pytest.raises(ApiError) as refused:
        await env.update("services", updated, "status")
    assert [cause.field for cause in refused.value.causes] == [
        f"status.loadBalancer.ingress[0].{field}"
    ]


async def test_health_check_node_port(env: RegistryLab) -> None:
    """As in Kubernetes, the port is allocated and released with `externalTrafficPolicy: Local`."""
    local = service(type="LoadBalancer", externalTrafficPolicy="Local")
    port = (await env.create("services", local)).message.spec.healthCheckNodePort
    assert 30000 <= port <= 32767
    assert env.cache.count("~nodeports") == 2
    assert (await env.update("services", local)).message.spec.healthCheckNodePort == port
    moved = env.copy("services", "web")
    moved.spec.healthCheckNodePort = port - 1
    with pytest.raises(ApiError, match=r"spec\.healthCheckNodePort: .*immutable"):
        await env.update("services", moved)
    conflicting = service("other", type="LoadBalancer", externalTrafficPolicy="Local")
    conflicting.spec.healthCheckNodePort = port
    with pytest.raises(ApiError, match="already allocated to services default/web") as refused:
        await env.create("services", conflicting)
    assert refused.value.causes[0].field == "spec.healthCheckNodePort"
    retyped_service = env.copy("services", "web")
    retyped_service.spec.type = "ClusterIP"
    after = (await env.update("services", retyped_service)).message.spec
    assert (after.healthCheckNodePort, after.externalTrafficPolicy) == (0, "")
    assert env.cache.count("~nodeports") == 0
    await env.create("services", conflicting)
    await env.delete("services", "other")
    assert env.cache.count("~nodeports") == 0


async def test_health_check_node_port_may_not_be_a_node_port_of_the_service(
    env: RegistryLab,
) -> None:
    local = service(type="LoadBalancer", externalTrafficPolicy="Local", healthCheckNodePort=30080)
    local.spec.ports[0].nodePort = 30080
    with pytest.raises(ApiError, match=r"spec\.healthCheckNodePort: .*already allocated"):
        await env.create("services", local)
    local.spec.ports[0].nodePort = 30081
    await env.create("services", local)
    updated = env.copy("services", "web")
    updated.spec.ports[0].nodePort = 30080
    with pytest.raises(ApiError, match=r"spec\.ports\[0\]\.nodePort: .*already allocated"):
        await env.update("services", updated)
