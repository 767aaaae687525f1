"""Tests for Services, nodes and ServiceCIDRs in dual-stack and IPv6-only clusters.

"~serviceips" and "~podcidrs" are internal resources with one record for each allocated Service
address and each allocated pod range.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.control.registry import AddressRanges
from holdfast.control.registry.bootstrap import bootstrap
from holdfast.system.network.ip_families import family_of
from tests.support.registry import DUAL, RegistryLab, node, registry_lab, service

IPV6 = AddressRanges(ip_network("fd00:96::/112"), ip_network("fd00:244::/64"), dns_ip="fd00:96::a")
BOTH = ["IPv4", "IPv6"]
PREFER = {"ipFamilyPolicy": "PreferDualStack"}
REQUIRE = {"ipFamilyPolicy": "RequireDualStack"}
HEADLESS = {"clusterIP": "None"}


@pytest.fixture
async def dual(tmp_path: Path) -> AsyncIterator[RegistryLab]:
    """Yield a dual-stack cluster whose primary family is IPv4."""
    async with registry_lab(tmp_path, ranges=DUAL) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("ranges", "spec", "policy", "families"),
    [
        (DUAL, {}, "SingleStack", ["IPv4"]),
        (DUAL, {"ipFamilies": ["IPv6"]}, "SingleStack", ["IPv6"]),
        (DUAL, {"clusterIP": "fd00:96::99"}, "SingleStack", ["IPv6"]),
        (DUAL, PREFER, "PreferDualStack", BOTH),
        (DUAL, {**REQUIRE, "ipFamilies": ["IPv6"]}, "RequireDualStack", BOTH[::-1]),
        (DUAL, HEADLESS, "RequireDualStack", BOTH),
        (DUAL, {**HEADLESS, "selector": {"a": "b"}}, "SingleStack", ["IPv4"]),
        (IPV6, PREFER, "PreferDualStack", ["IPv6"]),
        (AddressRanges(), PREFER, "PreferDualStack", ["IPv4"]),
        (AddressRanges(), HEADLESS, "SingleStack", ["IPv4"]),
    ],
)
async def test_families(
    tmp_path: Path, ranges: AddressRanges, spec: Any, policy: str, families: list[str]
) -> None:
    async with registry_lab(tmp_path, ranges=ranges) as cluster:
        stored = (await cluster.create("services", service(**spec))).message.spec
    assert (stored.ipFamilyPolicy, stored.ipFamilies) == (policy, families)
    assert stored.clusterIP == stored.clusterIPs[0]
    assert stored.clusterIPs == ["None"] or list(map(family_of, stored.clusterIPs)) == families


@pytest.mark.parametrize(
    ("ranges", "spec", "message"),
    [
        (IPV6, REQUIRE, "not configured for dual-stack services"),
        (IPV6, {"ipFamilies": ["IPv4"]}, "not configured on this cluster"),
        (IPV6, {"clusterIP": "10.96.0.7"}, "IPv4 is not configured on this cluster"),
        (DUAL, {"ipFamilies": BOTH}, "when multiple IP families are specified"),
        (DUAL, {**PREFER, "ipFamilies": ["IPv6", "IPv6"]}, "Duplicate value"),
        (DUAL, {"ipFamilies": ["IPv5"]}, "Unsupported value"),
        (DUAL, {"ipFamilies": ["IPv6"], "clusterIP": "10.96.0.7"}, "expected an IPv6 value"),
        (DUAL, {"clusterIP": "fd00:97::1"}, "not in the valid range"),
        (DUAL, {"clusterIP": "::ffff:10.96.0.7"}, "IPv4-mapped"),
        (DUAL, {"clusterIPs": ["10.96.0.7"]}, "must be empty when"),
    ],
)
async def test_rejections(tmp_path: Path, ranges: AddressRanges, spec: Any, message: str) -> None:
    async with registry_lab(tmp_path, ranges=ranges) as cluster:
        with pytest.raises(ApiError, match=message):
            await cluster.create("services", service(**spec))


async def test_policy_adds_and_releases_the_second_address(dual: RegistryLab) -> None:
    first = (await dual.create("services", service())).message.spec.clusterIP
    addresses = (await dual.update("services", service(**PREFER))).message.spec.clusterIPs
    assert addresses[0] == first
    assert dual.cache.get("~serviceips", "", addresses[1]) is not None
    updated = await dual.update("services", service(port=81, clusterIP=first))
    assert updated.message.spec.clusterIPs == addresses
    with pytest.raises(ApiError, match="must be 'SingleStack' to release"):
        await dual.update("services", service(clusterIP=first, clusterIPs=[first]))
    with pytest.raises(ApiError, match="may not change once set"):
        await dual.update("services", service(clusterIPs=[first, "fd00:96::77"]))
    single = dual.copy("services", "web")
    single.spec.ipFamilyPolicy = "SingleStack"
    spec = (await dual.update("services", single)).message.spec
    assert (spec.clusterIPs, spec.ipFamilies) == ([first], ["IPv4"])
    assert dual.cache.get("~serviceips", "", addresses[1]) is None


async def test_external_name_releases_both_addresses(dual: RegistryLab) -> None:
    before = dual.cache.count("~serviceips")
    await dual.create("services", service(**REQUIRE))
    changed = dual.copy("services", "web")
    changed.spec.type, changed.spec.externalName = "ExternalName", "example.com"
    assert not (await dual.update("services", changed)).message.spec.ipFamilies
    assert dual.cache.count("~serviceips") == before


async def test_another_spelling_is_the_same_address(dual: RegistryLab) -> None:
    await dual.create("services", service(clusterIP="fd00:96::ab"))
    with pytest.raises(ApiError, match="already allocated"):
        await dual.create("services", service("other", clusterIP="FD00:96:0::00AB"))


async def test_nodes_get_a_block_of_each_family(dual: RegistryLab) -> None:
    await dual.create("nodes", node("n1"))
    second = (await dual.create("nodes", node("n2"))).message.spec
    assert second.podCIDRs == ["10.244.1.0/24", "fd00:244:0:1::/64"]
    await dual.delete("nodes", "n2", "")
    assert dual.cache.count("~podcidrs") == 2


async def test_ipv6_cluster_with_a_small_pod_range(tmp_path: Path) -> None:
    async with registry_lab(tmp_path, ranges=IPV6) as cluster:
        assert (await cluster.create("nodes", node())).message.spec.podCIDRs == ["fd00:244::/72"]
        assert cluster.get("services", "kubernetes").spec.clusterIPs == ["fd00:96::1"]


async def test_families_of_an_existing_cluster_cannot_change(tmp_path: Path) -> None:
    async with registry_lab(tmp_path) as cluster:
        cluster.registry.ranges = DUAL
        with pytest.raises(ApiError, match="IPv4, which cannot change to IPv4,IPv6"):
            await bootstrap(cluster.registry)


async def test_next_leader_accepts_the_same_families(dual: RegistryLab) -> None:
    await bootstrap(dual.registry)
    cidr = dual.get("servicecidrs.networking.k8s.io", "kubernetes", "")
    assert cidr.spec.cidrs == ["10.96.0.0/16", "fd00:96::/64"]
