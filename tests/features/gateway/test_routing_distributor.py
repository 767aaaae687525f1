"""Tests for the Gateways service, over real gRPC, with an in-memory cluster behind it."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import grpc
import pytest

from holdfast.api.errors import ApiError, not_leader
from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from holdfast.api.features.gateway.routing.keys import STANDBY_KEY
from holdfast.api.identity import Identity, for_gateway, for_node
from holdfast.api.objects.gateway_settings import HSTS, TRUSTED_PROXIES
from holdfast.api.rpc.v1.gateways_pb2 import GatewayReport
from holdfast.api.rpc.v1.gateways_pb2_grpc import GatewaysStub
from holdfast.control.access import RequestCredentials
from holdfast.control.controllers.reconcile import ClusterView, Decision, ReconcileKey, own_key
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.event_budget import EventBudget
from holdfast.control.features.gateway import service as gateways
from holdfast.control.features.gateway.distributor import RoutingDistributor
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from holdfast.control.rpc.interceptors import context_authenticator
from holdfast.control.rpc.server import GrpcListener, serve
from holdfast.control.sessions import node_updates
from holdfast.control.sessions.liveness import NodeLiveness
from tests.features.gateway.objects import (
    SLICES,
    add_gateway_node,
    add_service,
    add_slice,
    annotate,
    endpoint,
    label_node,
    route,
)
from tests.support.async_waiting import until
from tests.support.world import World


class RoutePerConfigMap:
    """Routes to the Service "web" for each ConfigMap, and raises for the one named "poison"."""

    name = "routes"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers = {"configmaps": own_key}

    def reconcile(self, _view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        if key.name == "poison":
            raise ValueError("poison")
        return Decision(routing=[route(key.name, "web")])


async def _identify(credentials: RequestCredentials) -> Identity:
    role, node = (credentials.authorization or "").split()
    return for_gateway(node) if role == "gateway" else for_node(node)


class RoutingLeader:
    """A leader with the gateway node "n1". `applied` holds what endpoint draining is told."""

    def __init__(self, world: World, channel: grpc.aio.Channel) -> None:
        self.world = world
        self.applied: dict[str, int] = {}
        self.channel = channel
        budget = EventBudget(lambda: world.cache.revision, time.monotonic)
        self.recorder = EventRecorder(
            budget, world.registry, time.time, IdGenerator(random.Random(1))
        )
        self.routing = RoutingDistributor(
            world.cache,
            world.registry,
            time.time,
            self.applied.__setitem__,
            lambda: not_leader("the term is over"),
        )
        self.tasks = [asyncio.create_task(self.routing.lead(0, self.recorder))]
        assert self.routing.term is not None
        self.term = self.routing.term

    async def connect(self, caller: str = "gateway n1", **report: Any) -> Any:
        call = GatewaysStub(self.channel).Serve(metadata=[("authorization", caller)])
        await call.write(GatewayReport(**{"serves_path_responses": True} | report))
        return call

    async def stop(self) -> None:
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)


@pytest.fixture
async def leader(tmp_path: Path) -> AsyncIterator[RoutingLeader]:
    world, address = await World().boot(), f"unix:{tmp_path}/s"
    await add_gateway_node(world, "n1", "192.0.2.1")
    await add_service(world)
    await annotate(world, HSTS, "off")
    async with AsyncExitStack() as stack:
        leader = RoutingLeader(
            world, await stack.enter_async_context(grpc.aio.insecure_channel(address))
        )
        stack.push_async_callback(leader.stop)
        service = gateways.GatewaysService(leader.routing, context_authenticator(_identify))
        server = await serve([GrpcListener(address)], [service.handler()], [gateways.NAME])
        stack.push_async_callback(server.stop, 0)
        yield leader


async def _error(call: Any) -> str:
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call.read()
    return raised.value.details() or ""


async def test_the_first_update_has_the_routes_of_all_existing_objects(
    leader: RoutingLeader,
) -> None:
    world = leader.world
    for name in ("poison", *map(str, range(200))):
        await world.create("configmaps", {"metadata": {"name": name, "namespace": "default"}})
    call = await leader.connect()
    await until(lambda: "n1" in leader.term.gateways)
    controllers: Any = [RoutePerConfigMap()]
    runner = ControllerRunner(world.cache, world.registry, controllers, time.time, leader.recorder)
    leader.tasks.append(asyncio.create_task(runner.run(routing=leader.term)))
    update = await call.read()
    assert (update.complete, update.continued, len(update.items)) == (True, False, 201)


async def test_draining_and_waiters_see_a_change_only_once_it_is_applied(
    leader: RoutingLeader,
) -> None:
    world, term = leader.world, leader.term
    await add_slice(world, "a", endpoint("198.51.100.1"))
    term.put("source", [route("a", "web")])
    term.mark_synced()
    call = await leader.connect()
    await call.write(GatewayReport(applied_sequence=(await call.read()).sequence))
    await term.wait_applied()

    await world.delete(SLICES, "a")
    revision, update = world.cache.revision, await call.read()
    assert not update.complete
    assert [list(item.backend.endpoints) for item in update.items] == [[]]
    waiter = asyncio.create_task(term.wait_applied())
    await asyncio.sleep(0)
    assert not waiter.done()
    assert leader.applied["n1"] < revision
    await call.write(GatewayReport(applied_sequence=update.sequence))
    await waiter
    assert leader.applied["n1"] >= revision

    await add_slice(world, "unused", endpoint("198.51.100.2", ready=False))
    await until(lambda: leader.applied["n1"] == world.cache.revision)
    await call.done_writing()
    await until(lambda: leader.applied["n1"] == 0)


async def _listed_gateway(leader: RoutingLeader) -> tuple[Any, set[int]]:
    """Connect the gateway of "n1", and return its call and ports once it gets requests."""
    world = leader.world
    metadata = {"name": "holdfast-ingress", "namespace": "kube-system"}
    service = await world.create(
        "services",
        {
            "metadata": {**metadata, "labels": {"holdfast.dev/gateway-for": "Ingress"}},
            "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]},
        },
    )
    ports = {service.spec.ports[0].nodePort}
    leader.term.mark_synced()
    call = await leader.connect(listening_ports=ports)
    update = await call.read()
    # Until now it serves the table that it had saved, whose pods may be long gone.
    assert not leader.term.gateways["n1"].listens_on(*ports, is_listed=False)
    await call.write(GatewayReport(applied_sequence=update.sequence, listening_ports=ports))
    await until(lambda: bool(world.all(SLICES, "kube-system")))
    return call, ports


def _ready_nodes(world: World) -> list[str]:
    (item,) = world.all(SLICES, "kube-system")
    return [entry.nodeName for entry in item.endpoints if entry.conditions.ready]


async def _catch_up(call: Any, ports: set[int]) -> None:
    update = await call.read()
    await call.write(GatewayReport(applied_sequence=update.sequence, listening_ports=ports))


@pytest.mark.parametrize("left", ["before the change", "during the change", "with the old leader"])
async def test_a_gateway_that_misses_a_change_is_not_ready_until_it_has_caught_up(
    leader: RoutingLeader, left: str
) -> None:
    world = leader.world
    await add_gateway_node(world, "n2", "192.0.2.2")
    first, ports = await _listed_gateway(leader)
    second = await leader.connect("gateway n2")
    await _catch_up(second, ports)
    await until(lambda: _ready_nodes(world) == ["n1", "n2"])
    if left == "before the change":
        await second.done_writing()
        await until(lambda: not leader.term.gateways["n2"].connected)
    elif left == "with the old leader":
        await leader.stop()
        leader.tasks.append(asyncio.create_task(leader.routing.lead(1, leader.recorder)))
        leader.term = leader.routing.term
        await until(lambda: STANDBY_KEY in leader.term.items)
        leader.term.mark_synced()
        first = await leader.connect()
        await _catch_up(first, ports)
        await leader.term.wait_applied()
    assert _ready_nodes(world) == ["n1", "n2"]

    leader.term.put("source", [route("a", "web")])
    if left == "during the change":
        await second.done_writing()
    await until(lambda: _ready_nodes(world) == ["n1"])

    second = await leader.connect("gateway n2", listening_ports=ports)
    await _catch_up(second, ports)
    await until(lambda: _ready_nodes(world) == ["n1", "n2"])


async def test_a_node_that_returns_gets_requests_once_its_gateway_has_caught_up(
    leader: RoutingLeader,
) -> None:
    async def set_ready(status: str) -> None:
        def change(node: Any) -> None:
            next(item for item in node.status.conditions if item.type == "Ready").status = status

        await leader.world.change("nodes", "n1", change, subresource="status")

    call, ports = await _listed_gateway(leader)
    await set_ready("Unknown")
    leader.term.put("source", [route("a", "web")])
    await set_ready("True")
    assert not leader.term.gateways["n1"].listens_on(*ports, is_listed=False)
    update = await call.read()
    await call.write(GatewayReport(applied_sequence=update.sequence, listening_ports=ports))
    await until(lambda: leader.term.gateways["n1"].listens_on(*ports, is_listed=False))


async def test_a_gateway_must_catch_up_even_if_its_node_loses_the_taint_before_it_is_ready(
    leader: RoutingLeader,
) -> None:
    def fall_silent(node: Any) -> None:
        node.CopyFrom(node_updates.desired_status(node, NodeLiveness.LOST, 0))

    async def set_taints(state: NodeLiveness) -> None:
        await leader.world.change(
            "nodes", "n1", lambda node: node.CopyFrom(node_updates.desired_taints(node, state, 0))
        )

    call, ports = await _listed_gateway(leader)
    await leader.world.change("nodes", "n1", fall_silent, subresource="status")
    await set_taints(NodeLiveness.LOST)
    leader.term.put("source", [route("a", "web")])
    await set_taints(NodeLiveness.PRESENT)
    assert not leader.term.gateways["n1"].listens_on(*ports, is_listed=False)
    update = await call.read()
    await call.write(GatewayReport(applied_sequence=update.sequence, listening_ports=ports))
    await until(lambda: leader.term.gateways["n1"].listens_on(*ports, is_listed=False))


async def test_reports_decide_the_endpoints_and_survive_an_agents_restart(
    leader: RoutingLeader,
) -> None:
    world = leader.world
    first, ports = await _listed_gateway(leader)
    second = await leader.connect()
    assert "took over" in await _error(first)
    restarted, (port,) = leader.term.gateways["n1"], ports
    assert restarted.listens_on(port, is_listed=True)
    # After a reboot, the node has left the slices, and the HAProxy that was reported is gone.
    assert not restarted.listens_on(port, is_listed=False)
    await second.write(GatewayReport(problem="HAProxy\nhas exited"))
    await until(lambda: not world.all(SLICES, "kube-system") and leader.recorder.waiting > 0)
    assert leader.term.gateways["n1"].problem == "HAProxy has exited"


@pytest.mark.parametrize(
    ("caller", "error"), [("node n1", "only gateways can"), ("gateway n2", "does not exist")]
)
async def test_only_the_gateway_of_a_labelled_node_is_served(
    leader: RoutingLeader, caller: str, error: str
) -> None:
    leader.term.mark_synced()
    stub = GatewaysStub(leader.channel)
    call = stub.Serve(metadata=[("authorization", caller)])
    if caller.startswith("gateway"):  # Any other caller is rejected before its first report.
        await call.write(GatewayReport(serves_path_responses=True))
    assert error in await _error(call)


async def test_the_stream_ends_with_the_label(leader: RoutingLeader) -> None:
    leader.term.mark_synced()
    call = await leader.connect()
    await call.read()
    await label_node(leader.world, "n1", "false")
    assert "lacks the label" in await _error(call)
    assert not leader.term.gateways


async def test_streams_and_waiters_end_with_the_term(leader: RoutingLeader) -> None:
    call = await leader.connect()
    await until(lambda: "n1" in leader.term.gateways)
    waiter = asyncio.create_task(leader.term.wait_applied())
    await leader.stop()
    assert "the term is over" in await _error(call)
    with pytest.raises(ApiError, match="the term is over"):
        await waiter


async def test_gateways_are_on_standby_while_any_service_has_the_label(
    leader: RoutingLeader,
) -> None:
    world = leader.world
    assert STANDBY_KEY not in leader.term.items
    await add_service(world, "next")
    for name in ("web", "next"):
        await world.change(
            "services", name, lambda copy: copy.metadata.labels.update({SERVICE_LABEL: "Gateway"})
        )
    await leader.stop()
    leader.tasks.append(asyncio.create_task(leader.routing.lead(1, leader.recorder)))
    term = leader.routing.term
    assert term is not None
    await until(lambda: STANDBY_KEY in term.items)
    await world.delete("services", "web")
    assert STANDBY_KEY in term.items
    await world.change("services", "next", lambda copy: copy.metadata.labels.clear())
    assert STANDBY_KEY not in term.items


async def test_settings_follow_the_annotations_and_the_nodes(leader: RoutingLeader) -> None:
    leader.term.mark_synced()
    await annotate(leader.world, TRUSTED_PROXIES, "192.0.2.2/31")
    call = await leader.connect()
    assert (await call.read()).items[0].settings.trusted_sources == ["192.0.2.2/31"]
    await add_gateway_node(leader.world, "n2", "192.0.2.2")
    assert (await call.read()).items[0].settings.trusted_sources == ["192.0.2.3/32"]
    await annotate(leader.world, TRUSTED_PROXIES, "")
    assert (await call.read()).removed == ["settings"]


async def test_a_gateway_that_would_serve_denied_paths_is_refused(leader: RoutingLeader) -> None:
    call = await leader.connect(serves_path_responses=False)
    with pytest.raises(grpc.aio.AioRpcError, match="no longer supported: upgrade it"):
        await call.read()


async def test_a_connected_gateway_is_known_to_be_behind_or_diverged(leader: RoutingLeader) -> None:
    term, connections = leader.term, leader.term.connections
    term.mark_synced()
    call = await leader.connect()
    update = await call.read()
    assert "n1" in connections.behind_since
    await call.write(GatewayReport(applied_sequence=update.sequence))
    await until(lambda: not connections.behind_since, "the gateway has caught up")
    term.put("shop", [route("shop", "web")])
    assert "n1" in connections.behind_since
    report = GatewayReport(applied_sequence=(await call.read()).sequence)
    await call.write(
        GatewayReport(applied_sequence=report.applied_sequence, problem="no", is_diverged=True)
    )
    await until(lambda: connections.diverged, "the report")
    assert connections.diverged["n1"][1] == "no"
    await call.write(report)
    await until(lambda: not connections.diverged, "the repair")
    call.cancel()
