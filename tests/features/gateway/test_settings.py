"""Tests for the gateway's settings, and for gateways of a release that verifies no certificates."""

from __future__ import annotations

import re
from ipaddress import ip_network

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.gateway_settings import HEADER_SIZE, HSTS, PROXY_PROTOCOL, TRUSTED_PROXIES
from holdfast.control.features.gateway.settings import settings_items
from tests.features.gateway.objects import add_gateway_node, annotate
from tests.support.world import World


@pytest.mark.parametrize(
    ("text", "ranges"),
    [
        ("198.51.100.7,\n2001:db8::/32", ["198.51.100.7/32", "2001:db8::/32"]),
        ("192.0.2.0/29", ["192.0.2.0/32", "192.0.2.2/31", "192.0.2.4/30"]),
        ("10.244.0.0/15", ["10.245.0.0/16"]),
        ("192.0.2.1 10.244.1.0/24", ["192.0.2.1/32", "10.244.1.0/24"]),
    ],
)
async def test_nodes_and_pods_are_proxies_only_if_a_range_means_them(
    text: str, ranges: list[str]
) -> None:
    world = await World().boot()
    await add_gateway_node(world, "n1", "192.0.2.1")
    await annotate(world, TRUSTED_PROXIES, text)
    await annotate(world, PROXY_PROTOCOL, text)
    (item,) = settings_items(world.cache, [ip_network("10.244.0.0/16")])
    assert item.settings.trusted_sources == item.settings.proxy_protocol_sources == ranges


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (TRUSTED_PROXIES, "::/0"),
        (PROXY_PROTOCOL, "true"),
        (HSTS, "max-age=1\nx: y"),
        (HEADER_SIZE, "1m"),
    ],
)
async def test_an_invalid_setting_is_rejected(name: str, text: str) -> None:
    with pytest.raises(ApiError, match=re.escape(name)):
        await annotate(await World().boot(), name, text)


async def test_only_a_new_cluster_gets_hsts() -> None:
    new, upgraded = await World().boot(), World()
    await upgraded.create("namespaces", {"metadata": {"name": "kube-system"}})
    assert settings_items(new.cache, [])[0].settings.hsts == "max-age=31536000"
    assert not settings_items((await upgraded.boot()).cache, [])
