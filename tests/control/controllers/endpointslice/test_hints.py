"""Test the zones and topology hints that the EndpointSlice controller writes."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects import topology
from holdfast.control.controllers.endpointslice import EndpointSliceController, hints
from tests.control.controllers.endpointslice.services import RESOURCE, service
from tests.support.objects import pod
from tests.support.world import World


async def _set_zone(world: World, name: str, zone: str) -> None:
    """Give a node a zone, and the allocatable CPU that the Auto topology mode requires."""

    def set_cpu(node: core.Node) -> None:
        node.status.allocatable["cpu"].string = "4"

    await world.change("nodes", name, set_cpu, "status")
    await world.change(
        "nodes", name, lambda node: node.metadata.labels.update({topology.ZONE_LABEL: zone})
    )


def _hints(world: World) -> list[tuple[str, ...]]:
    """Return each endpoint's zone, followed by the zones and nodes that it is hinted for."""
    return sorted(
        (e.zone, *(hint.name for hint in (*e.hints.forZones, *e.hints.forNodes)))
        for endpoint_slice in world.all(RESOURCE)
        for e in endpoint_slice.endpoints
    )


@pytest.mark.parametrize(
    ("distribution", "without_zone", "with_zone"),
    [
        ("PreferClose", ("",), ("a", "a")),
        ("PreferSameZone", ("",), ("a", "a")),
        ("PreferSameNode", ("", "n1"), ("a", "a", "n1")),
    ],
)
async def test_traffic_distribution(
    world: World, distribution: str, without_zone: tuple[str, ...], with_zone: tuple[str, ...]
) -> None:
    world.start(EndpointSliceController())
    await world.create("services", service(trafficDistribution=distribution))
    await world.create("pods", pod("p"))
    await world.settle()
    assert _hints(world) == [without_zone]
    await _set_zone(world, "n1", "a")
    await world.settle()
    assert _hints(world) == [with_zone]
    await world.change("services", "web", lambda web: web.spec.ClearField("trafficDistribution"))
    await world.settle()
    assert _hints(world) == [("a",)]


async def test_auto_mode_follows_the_nodes(world: World) -> None:
    world.start(EndpointSliceController())
    web = service(trafficDistribution="PreferSameNode")
    web["metadata"]["annotations"] = {topology.MODE_ANNOTATION: "Auto"}
    await _set_zone(world, "n1", "a")
    await world.create("services", web)
    for name in ("p0", "p1"):
        await world.create("pods", pod(name, nodeName="n1"))
    await world.settle()
    assert _hints(world) == [("a",), ("a",)]
    await world.node("n2")
    await _set_zone(world, "n2", "b")
    await world.settle()
    assert _hints(world) == [("a", "a"), ("a", "b")]
    await world.ready("n2", "False")
    await world.settle()
    assert _hints(world) == [("a",), ("a",)]
    assert [reason.removeprefix("TopologyAwareHints") for reason, _ in world.events] == [
        *("Disabled", "Enabled", "Disabled")
    ]


@pytest.mark.parametrize(
    ("zones", "millicores", "obstacle"),
    [
        ("ab", {"a": 1, "b": 1, "": 1}, "a node lacks"),
        ("aa", {"a": 1}, "fewer than two zones"),
        ("a", {"a": 1, "b": 1}, "fewer ready endpoints than zones"),
        ("aab", {"a": 1, "b": 1}, "without overload"),
        (["a", ""], {"a": 1, "b": 1}, "without a zone"),
    ],
)
def test_reasons_why_hints_are_not_allocated(
    zones: str | list[str], millicores: dict[str, int], obstacle: str
) -> None:
    allocation = hints.allocate({f"p{i}": zone for i, zone in enumerate(zones)}, millicores)
    assert not allocation.zones
    assert obstacle in allocation.obstacle


def test_endpoints_are_divided_in_proportion_to_cpu() -> None:
    zones = {f"p{index}": zone for index, zone in enumerate("aaaabbbb")}
    hinted = hints.allocate(zones, {"a": 3000, "b": 1000}).zones
    assert Counter(hinted.values()) == {"a": 6, "b": 2}
    assert sum(hinted[name] != zone for name, zone in zones.items()) == 2


@given(
    st.lists(st.sampled_from("abcd"), max_size=40),
    st.dictionaries(st.sampled_from("abc"), st.integers(1, 64000)),
)
def test_either_all_endpoints_are_hinted_or_none(
    zones: list[str], millicores: dict[str, int]
) -> None:
    allocation = hints.allocate({f"p{i}": zone for i, zone in enumerate(zones)}, millicores)
    assert len(allocation.zones) == (0 if allocation.obstacle else len(zones))


@pytest.mark.parametrize(
    ("names", "error"),
    [("aa", "Duplicate value"), ("?", "Invalid value"), ("abcdefghi", "at most 8")],
)
async def test_invalid_hints_are_rejected(world: World, names: str, error: str) -> None:
    endpoint = {"addresses": ["192.0.2.1"], "hints": {"forZones": [{"name": n} for n in names]}}
    metadata = {"name": "manual", "namespace": "default"}
    with pytest.raises(ApiError, match=error):
        await world.create(
            RESOURCE, {"metadata": metadata, "addressType": "IPv4", "endpoints": [endpoint]}
        )
