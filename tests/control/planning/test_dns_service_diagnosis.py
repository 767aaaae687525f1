"""Test what `holdfast why` says about the Service "kube-dns"."""

from __future__ import annotations

import pytest

from holdfast.api.objects.dns_service import KEY
from holdfast.control.planning.planner import Planner
from holdfast.control.scheduler.placement import PlacementView
from tests.support.cluster_dns import DNS_IP, manifest
from tests.support.plans import dependencies
from tests.support.world import World


@pytest.mark.parametrize(
    ("address", "expected"),
    [(DNS_IP, "needs no endpoints"), ("10.96.0.53", "it has no selector")],
)
async def test_only_the_dns_address_needs_no_endpoints(address: str, expected: str) -> None:
    world = await World().boot()
    await world.create("services", manifest(clusterIP=address))
    planner = Planner(world.cache, dependencies(world))
    planner.lead(PlacementView().table)
    # `bool` is the `readable` callback here: the caller may read the pods of every namespace.
    assert expected in str(await planner.why("services", *KEY, bool))
