"""Tests for the gateway's Services: their ports, endpoints and addresses, and for its classes."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESSES, is_default
from holdfast.api.features.gateway.rules import CLASS_ANNOTATION
from holdfast.api.meta.v1.meta_pb2 import OwnerReference
from holdfast.api.objects import host_ports, load_balancer_pool, readiness
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL, GATEWAY_SWITCH_ANNOTATION
from holdfast.control.controllers.crd import CrdController
from holdfast.control.controllers.loadbalancer import LoadBalancerController
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.gateway.controllers.addresses import HostPortsController
from holdfast.control.features.gateway.controllers.classes import (
    INGRESS_CLASSES,
    BuiltInClassesController,
)
from holdfast.control.features.gateway.controllers.endpoints import (
    CATCH_UP_S,
    EVENT_INTERVAL_S,
    GatewayEndpointsController,
    GatewayState,
)
from holdfast.control.features.gateway.controllers.exposure import Exposure, ExposureRequest, expose
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions import node_updates
from holdfast.control.sessions.liveness import NodeLiveness
from holdfast.netproxy.forwarding import ServiceEndpoint, endpoints_per_node, ports_of
from tests.features.gateway.objects import (
    SLICES,
    add_gateway,
    add_gateway_node,
    annotate,
    install_crd,
    label_node,
)
from tests.support.world import World


def _ingress(*ports: int) -> ExposureRequest:
    return ExposureRequest(
        namespace="kube-system", name=gateway.INGRESS_SERVICE, kind="Ingress", ports=ports
    )


def _of_gateway(name: str, uid: str, *ports: int) -> ExposureRequest:
    owner = OwnerReference(apiVersion=f"{gateway.GROUP}/v1", kind="Gateway", name=name, uid=uid)
    return ExposureRequest(namespace="default", name=name, kind="Gateway", ports=ports, owner=owner)


def _lead(world: World, **states: GatewayState) -> None:
    """Start the controllers anew, with these states of the gateways."""
    controllers = CrdController(), LoadBalancerController(), HostPortsController()
    world.start(*controllers, GatewayEndpointsController(states))


async def _cluster() -> World:
    world = await World().boot()
    await add_gateway_node(world, "n1", "192.0.2.1", "203.0.113.1")
    await add_gateway_node(world, "n2", "192.0.2.2")
    _lead(world)
    return world


async def _expose(world: World, request: ExposureRequest) -> Exposure:
    await world.settle(agents=False)
    while (exposure := expose(world.cache, request)).actions:
        await world.do(*(action.intent for action in exposure.actions))
        await world.settle(agents=False)
    return exposure


async def _listed(world: World) -> list[str]:
    await world.settle(agents=False)
    slices = world.all(SLICES, "kube-system")
    return [endpoint.nodeName for item in slices for endpoint in item.endpoints]


def _listening(*ports: int, connected: bool = True) -> GatewayState:
    return GatewayState(connected, frozenset(ports))


async def test_a_node_is_an_endpoint_until_it_is_known_not_to_serve() -> None:
    world = await _cluster()
    port = (await _expose(world, _ingress(80))).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port, connected=False))
    assert await _listed(world) == ["n1"]
    _lead(world, n1=_listening(port, connected=False), n2=_listening(port))
    assert await _listed(world) == ["n1", "n2"]
    _lead(world)
    assert await _listed(world) == ["n1", "n2"], "a new leader removes nothing"
    await world.ready("n1", "False")
    assert await _listed(world) == ["n2"]
    await label_node(world, "n2", "false")
    assert await _listed(world) == []


async def test_a_new_port_leaves_the_others_alone_and_netproxy_prefers_the_local_gateway() -> None:
    world = await _cluster()
    await annotate(world, load_balancer_pool.ANNOTATION, "192.0.2.200-192.0.2.201")
    port = (await _expose(world, _ingress(80))).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port))
    await world.settle(agents=False)
    before = world.all(SLICES, "kube-system")
    exposure = await _expose(world, _ingress(80, 443))
    assert world.all(SLICES, "kube-system") == before
    assert (exposure.node_ports[80], set(exposure.node_ports)) == (port, {80, 443})
    assert (exposure.addresses, exposure.problem) == (["192.0.2.200"], "")
    assert exposure.serving_ports == {80}
    forwarded, _ = ports_of(world.all("services", "kube-system")[0], before, "n2")
    assert forwarded.local_targets == (ServiceEndpoint("192.0.2.2", port),)
    assert len(forwarded.targets) == 2
    await _expose(world, _ingress())
    assert not world.all("services", "kube-system") + world.all(SLICES, "kube-system")


@pytest.mark.parametrize(
    ("behind_s", "other_is_connected", "expected"),
    [(CATCH_UP_S, True, ["n1"]), (0, True, ["n1", "n2"]), (CATCH_UP_S, False, ["n1", "n2"])],
)
async def test_a_gateway_that_stays_behind_gets_only_the_traffic_that_no_other_can_take(
    behind_s: float, other_is_connected: bool, expected: list[str]
) -> None:
    world = await _cluster()
    port = (await _expose(world, _ingress(80))).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port))
    assert await _listed(world) == ["n1", "n2"]
    controller = GatewayEndpointsController({"n1": _listening(port, connected=other_is_connected)})
    controller.missed_change("n2", world.now - behind_s)
    world.start(controller)
    assert await _listed(world) == ["n1", "n2"]
    (service,), slices = world.all("services", "kube-system"), world.all(SLICES, "kube-system")
    assert sorted(endpoints_per_node(service, slices)) == expected
    (forwarded,) = ports_of(service, slices, "n2")
    assert len(forwarded.targets) == len(expected)
    assert forwarded.local_targets == (ServiceEndpoint("192.0.2.2", port),)


async def test_a_gateway_stays_terminating_under_a_new_leader_until_it_has_caught_up() -> None:
    async def terminating() -> list[str]:
        await world.settle(agents=False)
        (item,) = world.all(SLICES, "kube-system")
        return [entry.nodeName for entry in item.endpoints if entry.conditions.terminating]

    world = await _cluster()
    current = _listening((await _expose(world, _ingress(80))).node_ports[80])
    controller = GatewayEndpointsController({"n1": current, "n2": current})
    controller.missed_change("n2", world.now - CATCH_UP_S)
    world.start(controller)
    assert await terminating() == ["n2"]
    for states in ({}, {"n1": current}, {"n1": current, "n2": replace(current, is_stale=True)}):
        _lead(world, **states)
        assert await terminating() == ["n2"]
    _lead(world, n1=current, n2=current)
    assert await terminating() == []


async def test_the_problem_says_what_to_do() -> None:
    world = await World().boot()
    _lead(world)
    problem = (await _expose(world, _ingress(80, 443))).problem
    assert load_balancer_pool.SET_POOL_COMMAND in problem
    assert f"{host_ports.HOST_PORTS_ANNOTATION}=80,443" in problem
    assert f"holdfast label node NAME {GATEWAY_NODE_LABEL}=true" in problem
    await add_gateway_node(world, "n1", "192.0.2.1")
    assert "`holdfast gateway` runs" in (await _expose(world, _ingress(80, 443))).problem
    _lead(world, n1=GatewayState(True, frozenset(), "haproxy is missing"))
    assert "haproxy is missing" in (await _expose(world, _ingress(80, 443))).problem


async def test_a_node_with_only_a_loopback_address_is_explained() -> None:
    world = await World().boot()
    await add_gateway_node(world, "n1", "127.0.0.1")
    _lead(world)
    assert "no default route" in (await _expose(world, _ingress(80, 443))).problem


async def test_the_last_gateway_keeps_its_traffic_while_only_its_node_agent_is_down() -> None:
    world = await _cluster()
    port = (await _expose(world, _ingress(80))).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port))
    await world.ready("n1", "Unknown")
    assert await _listed(world) == ["n2"]
    await world.ready("n2", "Unknown")
    assert await _listed(world) == ["n1", "n2"]
    _lead(world, n1=_listening(port), n2=_listening(port, connected=False))
    assert await _listed(world) == ["n1"]


async def test_the_last_gateways_keep_their_traffic_while_all_programs_restart() -> None:
    world = await _cluster()
    port = (await _expose(world, _ingress(80))).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port))
    assert await _listed(world) == ["n1", "n2"]
    _lead(world, n2=_listening(port, connected=False))
    await world.ready("n1", "Unknown")
    await world.ready("n2", "Unknown")
    assert await _listed(world) == ["n1", "n2"]
    for name, left in (("n1", ["n2"]), ("n2", [])):
        entry = world.cache.get("nodes", "", name)
        lost = node_updates.desired_taints(entry.message, NodeLiveness.LOST, world.now)
        await world.do(Intent.update_of(entry, lost))
        assert await _listed(world) == left


async def test_a_gateways_problem_is_recorded_at_a_limited_rate() -> None:
    world = await _cluster()
    controller = GatewayEndpointsController({"n1": GatewayState(True, None, "broken")})
    key = ReconcileKey("", "n1", resource="nodes")
    times = (0, 1, EVENT_INTERVAL_S)
    assert [len(controller.reconcile(world.cache, key, at).events) for at in times] == [1, 0, 1]


async def test_a_service_that_is_not_the_gateways_is_left_alone() -> None:
    world = await _cluster()
    metadata = {"name": gateway.INGRESS_SERVICE, "namespace": "kube-system"}
    await world.create("services", {"metadata": metadata, "spec": {"ports": [{"port": 1}]}})
    assert "Another Service" in (await _expose(world, _ingress(80))).problem
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "80")
    assert not (await _expose(world, _of_gateway("missing", "1", 80))).addresses


async def test_host_ports_are_taken_only_while_all_are_allowed() -> None:
    world, request = await _cluster(), _ingress(80, 443)
    assert not (await _expose(world, request)).addresses
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "443")
    assert "including 80;" in (await _expose(world, request)).problem
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "80, 443")
    assert (await _expose(world, request)).addresses == ["203.0.113.1", "192.0.2.1", "192.0.2.2"]
    (service,) = world.all("services", "kube-system")
    assert not load_balancer_pool.assigned_address(service), "so no node answers ARP"
    await annotate(world, load_balancer_pool.ANNOTATION, "192.0.2.200-192.0.2.201")
    await world.ready("n1", "False")
    assert (await _expose(world, request)).addresses == ["192.0.2.2"]
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "")
    assert (await _expose(world, request)).addresses == ["192.0.2.200"]


async def test_a_node_keeps_its_host_ports_until_it_is_lost() -> None:
    world, request = await _cluster(), _ingress(80)
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "80")
    port = (await _expose(world, request)).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port))
    entry = world.cache.get("nodes", "", "n2")
    silent = node_updates.desired_status(entry.message, NodeLiveness.ABSENT, world.now)
    await world.do(Intent.update_of(entry, silent, "status"))
    assert await _listed(world) == ["n1", "n2"]
    assert "192.0.2.2" in (await _expose(world, request)).addresses
    entry = world.cache.get("nodes", "", "n2")
    lost = node_updates.desired_taints(entry.message, NodeLiveness.LOST, world.now)
    await world.do(Intent.update_of(entry, lost))
    assert await _listed(world) == ["n1"]
    assert "192.0.2.2" not in (await _expose(world, request)).addresses


@pytest.mark.parametrize(
    ("message", "stays"),
    [("container runtime was not reached yet", True), (readiness.SHUTTING_DOWN, False)],
)
async def test_a_node_keeps_its_host_ports_while_its_agent_waits_for_the_runtime(
    message: str, stays: bool
) -> None:
    world, request = await _cluster(), _ingress(80)
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "80")
    port = (await _expose(world, request)).node_ports[80]
    _lead(world, n1=_listening(port), n2=_listening(port))

    def report(node) -> None:
        (ready,) = node.status.conditions
        ready.status, ready.reason, ready.message = "False", readiness.AGENT_NOT_READY, message

    await world.change("nodes", "n2", report, "status")
    assert ("n2" in await _listed(world)) == stays
    assert ("192.0.2.2" in (await _expose(world, request)).addresses) == stays


async def test_a_udp_host_port_needs_its_own_permission() -> None:
    world, request = await _cluster(), replace(_ingress(53), udp_ports=[53])
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "53")
    assert not (await _expose(world, request)).addresses
    assert (await _expose(world, _ingress(53))).addresses
    exposure = await _expose(world, request)
    assert not exposure.udp_ports
    assert f"{host_ports.HOST_PORTS_ANNOTATION}=53,53/udp" in exposure.problem
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "53,53/udp")
    exposure = await _expose(world, request)
    assert exposure.addresses
    assert exposure.udp_ports == {53}


async def test_a_host_port_belongs_to_one_service() -> None:
    world = await _cluster()
    await install_crd(world, "gateways")
    uid = (await add_gateway(world, "shop")).metadata.uid
    await _expose(world, _ingress(80))
    await _expose(world, _of_gateway("shop", uid, 80))
    await annotate(world, host_ports.HOST_PORTS_ANNOTATION, "80,443")
    assert "uses port 80" in (await _expose(world, _of_gateway("shop", uid, 80))).problem
    assert (await _expose(world, _of_gateway("shop", uid, 443))).addresses

    exposure = await _expose(world, _of_gateway("shop", uid, 22, 80, 443))
    assert exposure.addresses
    assert set(exposure.node_ports) == {443}
    assert "Port 22 is not served" in exposure.problem
    with pytest.raises(ApiError, match="including 22"):
        await world.change(
            "services", "shop", lambda item: item.spec.ports.add(name="ssh", port=22)
        )
    before = world.get("services", "shop")
    await _expose(world, _ingress())
    assert world.get("services", "shop") != before, "to wake its owner"
    assert set((await _expose(world, _of_gateway("shop", uid, 80, 443))).node_ports) == {80, 443}


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        *(
            (host_ports.HOST_PORTS_ANNOTATION, text)
            for text in ("http", "0", "65536", "80-90", "53/sctp", "²")
        ),
        (GATEWAY_SWITCH_ANNOTATION, "false"),
    ],
)
async def test_invalid_settings_are_rejected(annotation: str, value: str) -> None:
    with pytest.raises(ApiError, match=annotation):
        await annotate(await World().boot(), annotation, value)


def _classes(world: World) -> list[Any]:
    return world.all(INGRESS_CLASSES, "") + world.all(gateway.GATEWAY_CLASSES, "")


async def test_the_classes_exist_unless_the_gateway_is_off() -> None:
    world = await World().boot()
    world.start(CrdController(), BuiltInClassesController())
    await world.settle()
    assert [is_default(item) for item in _classes(world)] == [True]
    await world.change(INGRESS_CLASSES, "holdfast", lambda item: item.metadata.annotations.clear())
    await install_crd(world, "gatewayclasses")
    assert [item.metadata.name for item in _classes(world)] == ["holdfast", "holdfast"]
    assert not is_default(_classes(world)[0])
    await world.do(Intent(IntentVerb.DELETE, gateway.GATEWAY_CLASSES, "", "holdfast"))
    await world.settle()
    assert len(_classes(world)) == 2
    await annotate(world, GATEWAY_SWITCH_ANNOTATION, "off")
    await world.settle()
    assert not _classes(world)
    assert not world.rejections


@pytest.mark.parametrize("name", ["nginx", "holdfast"])
async def test_another_controllers_class_is_respected(name: str) -> None:
    world = await World().boot()
    spec = {"controller": "example.com/other"}
    other = await world.create(INGRESS_CLASSES, {"metadata": {"name": name}, "spec": spec})
    world.start(BuiltInClassesController())
    await world.settle()
    assert not any(map(is_default, _classes(world)))
    await annotate(world, GATEWAY_SWITCH_ANNOTATION, "off")
    await world.settle()
    assert _classes(world) == [other]


@pytest.mark.parametrize(
    ("class_name", "address", "becomes_default"),
    [
        ("nginx", "", False),
        ("", "192.0.2.9", False),
        ("", "", True),
        ("holdfast", "192.0.2.9", True),
    ],
)
async def test_a_controller_without_a_class_keeps_its_ingresses(
    class_name: str, address: str, becomes_default: bool
) -> None:
    world = await World().boot()
    annotations = {CLASS_ANNOTATION: class_name} if class_name else {}
    metadata = {"name": "a", "namespace": "default", "annotations": annotations}
    spec = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    await world.create(INGRESSES, {"metadata": metadata, "spec": spec})
    if address:
        await world.change(
            INGRESSES, "a", lambda item: item.status.loadBalancer.ingress.add(ip=address), "status"
        )
    world.start(BuiltInClassesController())
    await world.settle()
    assert [is_default(item) for item in _classes(world)] == [becomes_default]
