"""Test that a Service can use only the external IPs that an administrator has allowed."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.external_ips import ANNOTATION
from tests.support.world import World


async def _allow(world: World, ranges: str, namespace: str = "kube-system") -> None:
    """Set the namespace annotation that lists the allowed external IPs."""
    await world.change(
        "namespaces", namespace, lambda ns: ns.metadata.annotations.update({ANNOTATION: ranges})
    )


async def _create(world: World, *addresses: str) -> Any:
    """Create the Service "web" with these external IPs and a finalizer."""
    metadata = {"name": "web", "namespace": "default", "finalizers": ["example.com/keep"]}
    spec = {"ports": [{"port": 80}], "externalIPs": list(addresses)}
    return await world.create("services", {"metadata": metadata, "spec": spec})


async def test_rejection_shows_the_command_that_allows_the_address() -> None:
    world = await World().boot()
    with pytest.raises(ApiError, match=rf"externalIPs\[0\].* {ANNOTATION}=192.0.2.7$"):
        await _create(world, "192.0.2.7")
    await _allow(world, "192.0.2.1 - 192.0.2.6, 198.51.100.0/24")
    with pytest.raises(ApiError, match=r"=192.0.2.1-192.0.2.6,198.51.100.0/24,192.0.2.7$"):
        await _create(world, "192.0.2.7")
    web = await _create(world, "192.0.2.6", "198.51.100.0")
    assert web.spec.externalTrafficPolicy == "Cluster"


@pytest.mark.parametrize(
    ("address", "error"),
    [("10.244.1.5", "pods or Services"), ("10.96.0.10", "pods or Services"), ("127.0.0.1", "loop")],
)
async def test_cluster_and_loopback_addresses_cannot_be_allowed(address: str, error: str) -> None:
    world = await World().boot()
    await _allow(world, "0.0.0.0/0")
    with pytest.raises(ApiError, match=error):
        await _create(world, address)


async def test_service_keeps_its_addresses_but_cannot_add_any_after_a_revocation() -> None:
    world = await World().boot()
    await _allow(world, "192.0.2.0/24")
    await _create(world, "192.0.2.7")
    await _allow(world, "")
    await world.change("services", "web", lambda web: setattr(web.spec.ports[0], "port", 81))
    await world.delete("services", "web")  # Its finalizer keeps it.
    with pytest.raises(ApiError, match="not allowed as an external IP"):
        await world.change("services", "web", lambda web: web.spec.externalIPs.append("192.0.2.8"))
    await world.change("services", "web", lambda web: web.spec.ClearField("externalIPs"))
    assert not world.get("services", "web").spec.externalTrafficPolicy


@pytest.mark.parametrize("text", ["here", "192.0.2.9-192.0.2.1", "192.0.2.1/24", "192.0.2.1-::1"])
async def test_invalid_ranges_are_rejected(text: str) -> None:
    world = await World().boot()
    with pytest.raises(ApiError, match="is not an address or a range like"):
        await _allow(world, text)
    with pytest.raises(ApiError, match="only be set on the namespace kube-system"):
        await _allow(world, "192.0.2.1", "default")


async def test_a_port_of_an_address_belongs_to_one_namespace() -> None:
    world = await World().boot()
    await _allow(world, "192.0.2.0/24, 2001:db8::/64")
    await world.create("namespaces", {"metadata": {"name": "other"}})
    spec = {"ports": [{"port": 80}], "externalIPs": ["192.0.2.7", "2001:db8::7"]}
    await world.create("services", {"metadata": {"name": "a", "namespace": "other"}, "spec": spec})
    for address in ("192.0.2.7", "2001:DB8:0::7"):
        with pytest.raises(ApiError, match=r"externalIPs\[0\].*another namespace uses port 80"):
            await _create(world, address)
    await _create(world, "192.0.2.8")
    await world.change("services", "web", lambda web: setattr(web.spec.ports[0], "port", 81))
    await world.change("services", "web", lambda web: web.spec.externalIPs.append("192.0.2.7"))
    with pytest.raises(ApiError, match="another namespace uses port 80"):
        await world.change("services", "web", lambda web: setattr(web.spec.ports[0], "port", 80))
    await world.create("services", {"metadata": {"name": "b", "namespace": "other"}, "spec": spec})
