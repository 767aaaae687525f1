"""Tests for the routing table, its backends, and the updates that a gateway gets from it."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge, RoutingItem
from holdfast.control.controllers.endpointslice.controller import MANAGER
from holdfast.control.features.gateway import destinations, feed
from holdfast.control.features.gateway.backends import AUTOSCALERS
from holdfast.control.features.gateway.feed import RoutingFeed, TablePosition
from tests.features.gateway.objects import (
    SLICES,
    add_gateway_node,
    add_pod,
    add_service,
    add_slice,
    endpoint,
    route,
)
from tests.features.gateway.tables import WEB, TableUnderTest
from tests.support.objects import deployment
from tests.support.world import World


async def _routed(**spec: Any) -> tuple[World, TableUnderTest]:
    world = await World().boot()
    subject = TableUnderTest(world)
    subject.table.put("source", [route("a", "web")])
    await add_service(world, **spec)
    return world, subject


async def test_a_backend_comes_with_its_first_reference_and_goes_with_its_last() -> None:
    world = await World().boot()
    subject = TableUnderTest(world)
    table = subject.table
    assert table.put(1, [route("a", "web", "web")]) == ["route/a", WEB]
    assert table.put(1, [route("a", "web", "web")]) == []
    assert table.put(1, [route("a", "web")]) == ["route/a"]
    assert table.put(2, [route("b", "web")]) == ["route/b"]
    assert table.put(1, []) == ["route/a"]
    assert table.put(2, []) == ["route/b", WEB]
    await add_service(world)
    assert not table.items
    assert not subject.resolver.has_stale


async def test_an_item_that_moves_to_another_source_stays() -> None:
    table = TableUnderTest(await World().boot()).table
    table.put(1, [route("a", "web")])
    assert table.put(2, [route("a", "web")]) == []
    assert table.put(1, []) == []
    assert set(table.items) == {"route/a", WEB}


async def test_terminating_endpoints_are_used_only_if_none_is_ready() -> None:
    world, subject = await _routed(clusterIP="None")
    for number in (1, 2, 3):
        await add_pod(world, f"p{number}", f"10.244.0.{number}")
    await add_slice(world, "ready", endpoint("10.244.0.1", "p1"), manager=MANAGER)
    leaving = endpoint("10.244.0.2", "p2", ready=False, serving=True, terminating=True)
    await add_slice(world, "other", leaving, endpoint("10.244.0.3", "p3", ready=False))
    (only,) = subject.backend().endpoints
    assert (only.address, only.port) == ("10.244.0.1", 8080)
    assert (only.pod, only.controller) == ("p1", "ReplicaSet/web-1")
    await world.delete(SLICES, "ready")
    assert subject.addresses() == ["10.244.0.2"]


async def test_a_dual_stack_pod_counts_once() -> None:
    world, subject = await _routed()
    await add_pod(world, "both", "10.244.0.1", "fd00::1")
    await add_pod(world, "six", "fd00::2")
    await add_slice(world, "a", endpoint("fd00::1", "both"), endpoint("fd00::2", "six"))
    await add_slice(world, "b", endpoint("10.244.0.1", "both"))
    assert subject.addresses() == ["10.244.0.1", "fd00::2"]


async def test_an_external_name_service_has_no_endpoints() -> None:
    world, subject = await _routed(type="ExternalName", externalName="example.com")
    await add_slice(world, "a", endpoint("198.51.100.1"))
    assert subject.addresses() == []


@pytest.mark.parametrize("manager", ["someone", MANAGER])
async def test_a_slice_cannot_lead_to_other_namespaces_services_or_nodes(manager: str) -> None:
    world, subject = await _routed()
    await add_pod(world, "mine", "10.244.0.1")
    await add_pod(world, "theirs", "10.244.0.2", namespace="kube-system")
    await add_gateway_node(world, "n1", "192.0.2.1")
    forged = [endpoint(address, "mine") for address in ("10.244.0.2", "10.96.0.1", "192.0.2.1")]
    await add_slice(world, "a", endpoint("10.244.0.1", "mine"), *forged, manager=manager)
    assert subject.addresses() == ["10.244.0.1"]


async def test_a_hand_written_endpoint_is_dropped_when_its_address_changes_hands() -> None:
    world, subject = await _routed()
    await add_pod(world, "mine", "10.244.0.1")
    await add_slice(world, "a", endpoint("10.244.0.1"), endpoint("192.0.2.1"))
    assert subject.addresses() == ["10.244.0.1", "192.0.2.1"]
    assert not subject.events
    await world.delete("pods", "mine", grace_period_s=0)
    assert subject.addresses() == ["192.0.2.1"]
    assert "10.244.0.1" in subject.events[0].info.message
    await add_gateway_node(world, "n1", "192.0.2.1")
    assert subject.addresses() == []


@pytest.mark.parametrize("manager", ["someone", MANAGER])
async def test_an_unchanged_slice_follows_the_address_of_its_pod(manager: str) -> None:
    world, subject = await _routed()
    await add_slice(world, "a", endpoint("10.244.0.1", "mine"), manager=manager)
    assert subject.addresses() == []
    await add_pod(world, "mine", "10.244.0.1")
    assert subject.addresses() == ["10.244.0.1"]
    await world.delete("pods", "mine", grace_period_s=0)
    await add_pod(world, "mine", "10.244.0.1", namespace="kube-system")
    assert subject.addresses() == []
    subject.table.put("source", [route("a", "next")])
    await add_pod(world, "mine", "10.244.0.2")
    assert not list(subject.resolver.take_stale())


@pytest.mark.parametrize(
    "text",
    [
        *("127.0.0.1", "::1", "0.1.2.3", "::", "169.254.0.9", "fe80::1", "224.0.0.1"),
        *("::ffff:127.0.0.1", "fd00::1%lo", "example.com", ""),
    ],
)
def test_special_addresses_are_not_routable(text: str) -> None:
    assert destinations.routable_address(text) is None


async def test_requests_are_held_while_an_autoscaler_can_start_a_selected_pod() -> None:
    world, subject = await _routed(selector={"app": "web"})
    metric = {"metric": {"name": "requests-per-second"}, "target": {"type": "Value", "value": "1"}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": 0,
        "maxReplicas": 2,
        "metrics": [{"type": "External", "external": metric}],
    }
    await world.create(
        AUTOSCALERS, {"metadata": {"name": "hpa", "namespace": "default"}, "spec": spec}
    )
    assert not subject.backend().holds_requests
    await world.create("deployments.apps", deployment())
    assert subject.backend().holds_requests
    await add_pod(world, "p", "10.244.0.1")
    await add_slice(world, "a", endpoint("10.244.0.1", ready=False, serving=True, terminating=True))
    assert subject.addresses() == [], "a request waits rather than go to a pod that is stopping"
    await world.change(AUTOSCALERS, "hpa", lambda hpa: setattr(hpa.spec, "minReplicas", 1))
    assert not subject.backend().holds_requests
    assert subject.addresses() == ["10.244.0.1"]


def _item(key: str, value: str = "") -> RoutingItem:
    return RoutingItem(key=key, challenge=AcmeChallenge(token=value))


@given(st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from(["x", "y", "remove", "send"]))))
def test_the_updates_reproduce_the_table(steps: list[tuple[str, str]]) -> None:
    items: dict[str, RoutingItem] = {}
    served = {"stale": _item("stale")}
    subject = RoutingFeed(items)
    for version, (key, step) in enumerate([*steps, ("", "send")]):
        position = TablePosition(version, version)
        if step == "send":
            (update,) = subject.take_update(position)
            served = {} if update.complete else served
            served = {key: item for key, item in served.items() if key not in update.removed}
            served.update((item.key, item) for item in update.items)
            assert subject.applied != position
            subject.acknowledge(update.sequence)
            assert (served, subject.applied) == (items, position)
            continue
        items[key] = _item(key, step)
        if step == "remove":
            del items[key]
        subject.advance(position, [key])


def test_a_large_update_is_split_and_a_long_backlog_becomes_a_complete_update() -> None:
    items = {key: _item(key, "x" * feed.MESSAGE_BYTES) for key in "ab"}
    subject, position = RoutingFeed(items), TablePosition(1, 1)
    assert [part.continued for part in subject.take_update(position)] == [True, False]
    subject.acknowledge(2)
    assert subject.applied is None, "that update was never sent"
    subject.advance(position, map(str, range(2 * feed.EXTRA_PENDING_MAX)))
    assert [part.complete for part in subject.take_update(position)] == [True, True]
