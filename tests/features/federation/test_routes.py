"""Test which PeerNodes the leader derives from other members' Nodes, and when it changes them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import pytest

from holdfast.api.client import Event, EventType
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.features.federation.peer_nodes import RESOURCE
from holdfast.api.identity import for_controller
from holdfast.api.objects.node_network import NAT_ADDRESS, REPORT, STAGE, NetworkReport
from holdfast.api.objects.topology import TUNNEL_LABEL
from holdfast.control.event_budget import EventBudget
from holdfast.control.features.federation.members import FederationView, MemberCluster
from holdfast.control.features.federation.peers import FederationContext, Peers
from holdfast.control.features.federation.routes import desired, mirror
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry.ids import IdGenerator
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.async_waiting import until
from tests.support.overview import OverviewLab
from tests.support.world import World

EAST = MemberCluster("east", pod_ranges=("10.241.0.0/16",), service_ranges=("10.101.0.0/16",))
WEST = MemberCluster("west", pod_ranges=("10.242.0.0/16",), service_ranges=("10.102.0.0/16",))
EXTERNAL = {desired.ROUTING_LABEL: "external"}


def view(*members: MemberCluster) -> FederationView:
    return FederationView("east", "east", 1, {member.name: member for member in members})


def node(name: str = "n1", pods: str = "10.242.1.0/24", address: str = "192.0.2.1") -> core.Node:
    message = core.Node()
    message.metadata.name = message.metadata.uid = name
    message.spec.podCIDR = pods
    message.status.addresses.add(type="InternalIP", address=address)
    return message


def peer_node(message: core.Node, east: MemberCluster = EAST, west: MemberCluster = WEST) -> Any:
    routing = desired.member_routings(view(east, west))["west"]
    return desired.peer_node(routing, desired.remote_node(message), desired.remote_network(message))


@pytest.mark.parametrize("address", ["5.6.7.8", "10.241.0.9", "127.0.0.1", "nonsense"])
def test_encryption_is_mirrored_with_only_valid_addresses(address: str) -> None:
    message, report = node(), NetworkReport(public_key="B" * 42 + "A=", endpoint=f"{address}:1")
    message.status.addresses.add(type="ExternalIP", address=address)
    sent = replace(report, pool_problem="text").encode()
    message.metadata.annotations.update(
        {STAGE: "Newer", NAT_ADDRESS: address, REPORT: sent, "a": "b"}
    )
    spec, is_valid = peer_node(message).spec, address == "5.6.7.8"
    expected = {STAGE: "Enforced", REPORT: replace(report, endpoint="").encode()}
    if is_valid:
        expected |= {NAT_ADDRESS: address, REPORT: report.encode()}
    assert dict(spec.networkAnnotations) == expected
    assert spec.externalAddresses == [address] * is_valid


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (node(pods="10.241.1.0/24"), "pod range 10.241.1.0/24 is outside"),
        (node(pods="10.240.0.0/12"), "pod range 10.240.0.0/12 is outside"),
        (node(pods="fd00::/64"), "pod range fd00::/64 is outside"),
        (node(address="127.0.0.1"), "no InternalIP"),
        (node(address="nonsense"), "no InternalIP"),
        (node(address="10.241.0.7"), "is in 10.241.0.0/16"),
        (node(address="10.102.0.1"), "is in 10.102.0.0/16"),
    ],
)
def test_a_node_outside_its_members_ranges_is_not_routed(message: core.Node, reason: str) -> None:
    spec = peer_node(message).spec
    assert spec.routing == "None"
    assert reason in spec.message


@pytest.mark.parametrize("pods", ["", "0.0.0.0/0", "10.242.1.1/24"])
def test_a_node_without_a_valid_range_has_no_peer_node(pods: str) -> None:
    assert peer_node(node(pods=pods)) is None


def test_labels_choose_the_routing() -> None:
    forced = node()
    forced.metadata.labels[TUNNEL_LABEL] = "always"
    assert peer_node(node()).spec.routing == "Auto"
    assert peer_node(forced).spec.routing == "Tunnel"
    assert peer_node(forced, east=replace(EAST, labels=EXTERNAL)).spec.routing == "External"
    assert peer_node(forced, west=replace(WEST, labels=EXTERNAL)).spec.routing == "External"


def test_a_long_node_name_is_hashed() -> None:
    assert len(desired.object_name("west", "a" * 253)) == len("west.") + 32


class FakeNodeWatch:
    """Stands for another member's client. A watch gets the batches that the test sends."""

    def __init__(self) -> None:
        self._batches: asyncio.Queue[list[Event]] = asyncio.Queue()

    def send(self, *nodes: core.Node, kind: EventType = EventType.ADDED) -> None:
        events = [Event(kind, 1, message) for message in nodes]
        self._batches.put_nowait([*events, Event(EventType.BOOKMARK, 1, None)])

    async def watch(self, _resource: str, **_selection: object) -> AsyncIterator[list[Event]]:
        while True:
            yield await self._batches.get()


@asynccontextmanager
async def leading(world: World, client: Any, *members: MemberCluster) -> AsyncIterator[Any]:
    """Run the mirror for one term, and yield its context."""
    budget = EventBudget(lambda: 0, lambda: world.now)
    recorder = EventRecorder(budget, world.registry, lambda: world.now, IdGenerator(world.rng))
    peers = Peers(view(*members), lambda _: client)
    context = FederationContext(world.cache, world.registry, recorder, lambda: world.now, 0, peers)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(mirror.FEATURE.run(context))
        yield context
        task.cancel()


def routings(world: World) -> dict[str, str]:
    return {entry.key.name: entry.message.spec.routing for entry in world.cache.list(RESOURCE)}


async def test_peer_nodes_follow_the_nodes_and_the_members() -> None:
    world, west = await World().boot(), FakeNodeWatch()
    async with leading(world, west, EAST, WEST) as context:
        west.send(node("n1"), node("n2", "10.241.2.0/24"))
        await until(lambda: routings(world) == {"west.n1": "Auto", "west.n2": "None"})
        west.send(node("n2"), kind=EventType.DELETED)
        await until(lambda: routings(world) == {"west.n1": "Auto"})

        deletion = Intent(IntentVerb.DELETE, RESOURCE, "", "west.n1")
        await world.registry.commit([deletion], for_controller("test"))
        await until(lambda: routings(world) == {"west.n1": "Auto"})

        context.peers.publish(view(EAST, replace(WEST, labels=EXTERNAL)))
        await until(lambda: routings(world) == {"west.n1": "External"})
        context.peers.publish(view(EAST))
        await until(lambda: not routings(world))


async def test_a_new_leader_keeps_the_routes_of_a_silent_member() -> None:
    world, west = await World().boot(), FakeNodeWatch()
    async with leading(world, west, EAST, WEST):
        west.send(node("n1"), node("n2", "10.242.2.0/24"))
        await until(lambda: len(routings(world)) == 2)
    stray = {"metadata": {"name": "gone.n1"}, "spec": {"member": "gone", "nodeName": "n1"}}
    await world.create(RESOURCE, stray)
    async with leading(world, west, EAST, WEST) as context:
        await until(lambda: "gone.n1" not in routings(world))
        assert set(routings(world)) == {"west.n1", "west.n2"}
        west.send(node("n2", "10.242.2.0/24"))
        await until(lambda: set(routings(world)) == {"west.n2"})
    await mirror.FEATURE.clean_up(context)
    assert not routings(world)


async def test_an_unrouted_node_is_listed_as_a_problem() -> None:
    world = await World().boot()
    for name, routing in (("n1", "Auto"), ("n2", "None")):
        spec = {"member": "west", "nodeName": name, "routing": routing, "message": "of this"}
        await world.create(RESOURCE, {"metadata": {"name": f"west.{name}"}, "spec": spec})
    overview = OverviewLab(world)
    assert await overview.causes() == {
        "PeerNode/west.n2": "its pods are not routed, because of this"
    }


async def test_an_invalid_peer_node_is_refused() -> None:
    world = await World().boot()
    spec = {"member": "west", "nodeName": "n1", "podCIDRs": ["0.0.0.0/0"]}
    with pytest.raises(ApiError, match=r"spec\.podCIDRs\[0\]"):
        await world.create(RESOURCE, {"metadata": {"name": "west.n1"}, "spec": spec})
