"""Tests for the allocation of LoadBalancer addresses from the built-in pool.

Each Service gets one address and keeps it. No address is assigned to two Services.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import load_balancer_pool
from holdfast.api.objects.conditions import condition
from holdfast.control.controllers.loadbalancer import LoadBalancerController
from holdfast.control.registry import Intent, IntentVerb
from tests.support.world import World


async def _set_pool(world: World, text: str, namespace: str = "kube-system") -> None:
    changed = world.copy("namespaces", namespace)
    changed.metadata.annotations[load_balancer_pool.ANNOTATION] = text
    await world.do(Intent(IntentVerb.UPDATE, "namespaces", "", namespace, changed))


async def _create_service(world: World, name: str, **spec: Any) -> None:
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}], **spec}
    metadata = {"name": name, "namespace": "default"}
    await world.create("services", {"metadata": metadata, "spec": spec})


async def _change_spec(world: World, name: str, **spec: Any) -> None:
    changed = world.copy("services", name)
    for field, value in spec.items():
        setattr(changed.spec, field, value)
    await world.do(Intent(IntentVerb.UPDATE, "services", "default", name, changed))


def _assigned_address(world: World, name: str) -> str:
    return load_balancer_pool.assigned_address(world.get("services", name))


def _condition_reason(world: World, name: str) -> str:
    current = condition(world.get("services", name).status.conditions, load_balancer_pool.FROM_POOL)
    return "" if current is None else str(current.reason)


@pytest.mark.parametrize("seed", range(5))
async def test_each_service_gets_one_address_and_keeps_it(seed: int) -> None:
    world = await World(seed).boot()
    world.start(LoadBalancerController())
    for number in range(3):
        await _create_service(world, f"s{number}")
    await world.settle()
    assert [_assigned_address(world, f"s{number}") for number in range(3)] == [""] * 3, (
        "there is no pool"
    )
    await _set_pool(world, "192.0.2.0/30")
    await world.settle()
    assert [_assigned_address(world, f"s{n}") for n in range(3)] == ["192.0.2.1", "192.0.2.2", ""]
    assert _condition_reason(world, "s2") == "PoolUsedUp"
    await _set_pool(world, "198.51.100.7-198.51.100.9")
    await _change_spec(world, "s0", publishNotReadyAddresses=True)
    await world.settle()
    assert [_assigned_address(world, f"s{n}") for n in range(3)] == [
        "192.0.2.1",
        "192.0.2.2",
        "198.51.100.7",
    ]
    await _change_spec(world, "s0", type="ClusterIP")
    await world.do(Intent(IntentVerb.DELETE, "services", "default", "s2"))
    await _create_service(world, "s3", loadBalancerIP="198.51.100.9")
    await _create_service(world, "s4")
    await world.settle()
    assert [_assigned_address(world, name) for name in ("s0", "s3", "s4")] == [
        *("", "198.51.100.9", "198.51.100.7")
    ]
    assert _condition_reason(world, "s0") == ""


async def test_requested_address_is_assigned_if_it_is_free_and_in_the_pool() -> None:
    world = await World().boot()
    world.start(LoadBalancerController())
    await _set_pool(world, "192.0.2.1-192.0.2.9")
    await _create_service(world, "web")
    await world.settle()
    await _create_service(world, "clash", loadBalancerIP="192.0.2.1")
    await _create_service(world, "foreign", loadBalancerIP="203.0.113.1")
    await _change_spec(world, "web", loadBalancerIP="203.0.113.1")
    await world.settle()
    assert (_condition_reason(world, "clash"), _condition_reason(world, "foreign")) == (
        "AddressTaken",
        "NotInPool",
    )
    assert _assigned_address(world, "web") == "192.0.2.1", "the Service keeps its old address"
    await _change_spec(world, "web", loadBalancerIP="192.0.2.5")
    await world.settle()
    assert (_assigned_address(world, "web"), _assigned_address(world, "clash")) == (
        "192.0.2.5",
        "192.0.2.1",
    )


async def test_load_balancers_of_other_providers_are_left_alone() -> None:
    world = await World().boot()
    world.start(LoadBalancerController())
    await _create_service(world, "classed", loadBalancerClass="example.com/metal")
    await _create_service(world, "provided")
    updated = world.copy("services", "provided")
    updated.status.loadBalancer.ingress.add(ip="192.0.2.1")
    await world.do(Intent(IntentVerb.UPDATE, "services", "default", "provided", updated, "status"))
    await _set_pool(world, "192.0.2.1-192.0.2.2")
    await _create_service(world, "ours")
    await world.settle()
    assert [_assigned_address(world, name) for name in ("classed", "provided", "ours")] == [
        *("", "", "192.0.2.2")
    ]


@pytest.mark.parametrize(
    "text", ["here", "192.0.2.9-192.0.2.1", "127.0.0.1-127.0.0.9", "2001:db8::/64", "192.0.2.1/24"]
)
async def test_invalid_pool_is_rejected(text: str) -> None:
    world = await World().boot()
    with pytest.raises(ApiError, match="is not an IPv4 address range like"):
        await _set_pool(world, text)
    with pytest.raises(ApiError, match="only be set on the namespace kube-system"):
        await _set_pool(world, "192.0.2.1/32", "default")


async def test_pending_service_says_how_to_get_an_address_until_it_has_one() -> None:
    world = await World().boot()
    world.start(LoadBalancerController())
    await _create_service(world, "web")
    await world.settle()
    await _change_spec(world, "web", publishNotReadyAddresses=True)
    await world.settle()
    ((reason, message),) = world.events
    assert reason == _condition_reason(world, "web") == "NoPool"
    assert message.endswith(load_balancer_pool.SET_POOL_COMMAND)
    await world.change(
        "services", "web", lambda web: web.status.loadBalancer.ingress.add(ip="192.0.2.1"), "status"
    )
    await world.settle()
    assert _condition_reason(world, "web") == "", "another provider gave it an address"
