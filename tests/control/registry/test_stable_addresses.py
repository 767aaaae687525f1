"""Tests for the allocation of the stable addresses of headless Services."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.stable_addresses import ALLOCATED_ANNOTATION, ANNOTATION, allocated
from holdfast.system.network.ip_families import family_of
from tests.support.registry import DUAL, RegistryLab, registry_lab, service


def headless(name: str = "db", address: str = "", **spec: Any) -> core.Service:
    """Return a Service that asks for a stable address, and prefers `address`."""
    message = service(name, **{"clusterIP": "None", "selector": {"app": name}, **spec})
    message.metadata.annotations[ANNOTATION] = "true"
    if address:
        message.metadata.annotations[ALLOCATED_ANNOTATION] = address
    return message


def owner(env: RegistryLab, address: str) -> bytes | None:
    entry = env.cache.get("~serviceips", "", address)
    return entry.data if entry else None


async def test_an_existing_service_gets_an_address_in_place_and_keeps_it(env: RegistryLab) -> None:
    plain = headless()
    plain.metadata.annotations.clear()
    uid = (await env.create("services", plain)).message.metadata.uid
    stored = await env.update("services", headless())
    (address,) = allocated(stored.message)
    assert (stored.message.metadata.uid, stored.message.spec.clusterIP) == (uid, "None")
    assert owner(env, address) == b"services default/db"
    for again in (headless(), headless(address="10.96.0.77")):
        assert (await env.update("services", again)).revision == stored.revision
    with pytest.raises(ApiError, match="already allocated to services default/db"):
        await env.create("services", service(clusterIP=address))
    assert not (await env.update("services", plain)).message.metadata.annotations
    assert owner(env, address) is None


async def test_a_deleted_service_can_get_its_address_back(env: RegistryLab) -> None:
    (address,) = allocated((await env.create("services", headless())).message)
    await env.delete("services", "db")
    assert owner(env, address) is None
    assert allocated((await env.create("services", headless(address=address))).message) == [address]


@pytest.mark.parametrize("text", ["10.96.0.50", "10.96.0.1", "10.96.0.10", "192.0.2.1", "x,,"])
async def test_an_unavailable_address_is_replaced(env: RegistryLab, text: str) -> None:
    await env.create("services", service(clusterIP="10.96.0.50"))
    (address,) = allocated((await env.create("services", headless(address=text))).message)
    assert address != text
    assert owner(env, address) == b"services default/db"


async def test_a_status_update_cannot_change_the_address(env: RegistryLab) -> None:
    addresses = allocated((await env.create("services", headless())).message)
    changed = env.copy("services", "db")
    changed.metadata.annotations.update({ANNOTATION: "false", ALLOCATED_ANNOTATION: "192.0.2.1"})
    assert allocated((await env.update("services", changed, "status")).message) == addresses


async def test_each_family_has_an_address(tmp_path: Path) -> None:
    async with registry_lab(tmp_path, ranges=DUAL) as env:
        first = allocated((await env.create("services", headless())).message)
        dual = await env.update("services", headless(ipFamilyPolicy="RequireDualStack"))
        both = allocated(dual.message)
        assert (both[:1], family_of(both[1])) == (first, "IPv6")
        single = await env.update("services", headless(ipFamilyPolicy="SingleStack"))
        assert (allocated(single.message), owner(env, both[1])) == (first, None)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"clusterIP": ""}, "stable-address.*a selector and `clusterIP: None`"),
        ({"selector": {}}, "stable-address.*a selector and `clusterIP: None`"),
        ({"sessionAffinity": "ClientIP"}, "spec.sessionAffinity.*stable-address"),
        ({"internalTrafficPolicy": "Local"}, "spec.internalTrafficPolicy.*stable-address"),
    ],
)
async def test_unsupported_requests_are_rejected(
    env: RegistryLab, spec: dict[str, Any], message: str
) -> None:
    with pytest.raises(ApiError, match=message):
        await env.create("services", headless(**spec))
