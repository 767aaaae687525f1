"""Tests for the ServiceCIDR and IPAddress controllers.

Services get their cluster IPs from ServiceCIDRs. An IPAddress object records an allocated address
or reserves a free one.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.rules.addresses import ADDRESSES, CIDRS
from holdfast.control.controllers.ipaddresses import IpAddressController
from holdfast.control.controllers.servicecidr import ServiceCidrController
from tests.api.objects.allocation_kinds import ALLOCATION_OBJECTS
from tests.support.world import World


@pytest.fixture
async def world() -> World:
    cluster = await World().boot()
    cluster.start(ServiceCidrController(), IpAddressController())
    return cluster


async def _service(world: World, name: str, address: str = "") -> str:
    """Create a Service, and return its cluster IP."""
    spec = {"clusterIP": address, "ports": [{"port": 80}]}
    manifest = {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
    return str((await world.create("services", manifest)).spec.clusterIP)


async def _create_cidr(world: World, name: str, text: str) -> None:
    await world.create(CIDRS, {"metadata": {"name": name}, "spec": {"cidrs": [text]}})


async def _parents_by_address(world: World) -> dict[str, str]:
    await world.settle()
    return {
        address.metadata.name: address.spec.parentRef.name for address in world.all(ADDRESSES, "")
    }


async def test_ipaddress_references_the_service_that_holds_the_address(world: World) -> None:
    address = await _service(world, "web")
    await _service(world, "headless", "None")
    assert await _parents_by_address(world) == {"10.96.0.1": "kubernetes", address: "web"}
    await world.delete(ADDRESSES, address)
    with pytest.raises(ApiError, match="already allocated"):
        await _service(world, "next", address)
    assert (await _parents_by_address(world))[address] == "web"
    await world.delete("services", "web")
    await _service(world, "next", address)
    assert (await _parents_by_address(world))[address] == "next"
    await world.delete("services", "next")
    assert address not in await _parents_by_address(world)


async def test_reserved_address_is_not_allocated_to_a_service(world: World) -> None:
    reserved = {"metadata": {"name": "10.96.0.7"}, **ALLOCATION_OBJECTS[ADDRESSES]}
    await world.create(ADDRESSES, reserved)
    await world.settle()
    with pytest.raises(ApiError, match="already exists"):
        await world.create(ADDRESSES, reserved)
    with pytest.raises(ApiError, match="already allocated to an IPAddress"):
        await _service(world, "web", "10.96.0.7")
    await world.delete(ADDRESSES, "10.96.0.7")
    await _service(world, "web", "10.96.0.7")


async def test_cluster_ips_are_allocated_from_existing_service_cidrs(world: World) -> None:
    await _create_cidr(world, "small", "10.96.0.0/28")
    await world.delete(CIDRS, "kubernetes")
    await world.settle()
    await world.boot()  # Bootstrapping again must not recreate the deleted ServiceCIDR.
    assert world.get(CIDRS, "kubernetes") is None
    for number in range(12):  # The API and DNS services have the other two addresses.
        await _service(world, f"a{number}")
    with pytest.raises(ApiError, match="/28 is full"):
        await _service(world, "b")
    await _create_cidr(world, "more", "10.97.7.0/24")
    assert (await _service(world, "b")).startswith("10.97.7.")

    await world.delete(CIDRS, "more")
    await world.settle()
    assert "default/b" in world.get(CIDRS, "more").status.conditions[0].message
    with pytest.raises(ApiError, match="not in the valid range"):
        await _service(world, "c", "10.97.7.3")
    await world.delete("services", "b")
    await world.settle()
    assert world.get(CIDRS, "more") is None
