"""Tests for the EndpointSlice controller, in an in-memory cluster.

`World` is that cluster, and its `settle` runs the controllers until they are idle. `settle` also
starts and terminates pods, as node agents would, unless you pass `agents=False`.
`world.running(entry)` builds a pod's status update, and `world.do` commits it.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.controllers.endpointslice import EndpointSliceController
from holdfast.control.controllers.endpointslice.controller import desired_endpoints
from holdfast.control.controllers.endpointslice.members import ServiceMember
from tests.control.controllers.endpointslice.services import RESOURCE, service, state
from tests.support.objects import pod
from tests.support.world import World


async def create_service_and_pods(world: World, pod_count: int = 3, **spec: Any) -> None:
    world.start(EndpointSliceController())
    await world.create("services", service(**spec))
    for index in range(pod_count):
        await world.create("pods", pod(f"p{index}"))
    await world.settle()


async def test_lists_the_pods_behind_a_service(world: World) -> None:
    await create_service_and_pods(world)
    (slice_,) = world.all(RESOURCE)
    assert slice_.metadata.name.startswith("web-")
    assert dict(slice_.metadata.labels) == {
        "team": "a",
        "kubernetes.io/service-name": "web",
        "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
    }
    assert slice_.metadata.ownerReferences[0].kind == "Service"
    assert [(p.port, p.protocol) for p in slice_.ports] == [(8080, "TCP")]
    assert slice_.addressType == "IPv4"
    assert state(world) == dict.fromkeys(("p0", "p1", "p2"), (True, True, False))
    first = slice_.endpoints[0]
    assert first.nodeName == "n1"
    assert first.addresses[0] == world.get("pods", first.targetRef.name).status.podIP


async def test_tracks_pod_readiness_and_termination(world: World) -> None:
    await create_service_and_pods(world)
    entry = world.cache.get("pods", "default", "p0")
    assert entry is not None
    await world.do(world.running(entry, ready="False"))
    await world.delete("pods", "p1")
    await world.settle(agents=False)
    assert state(world) == {
        "p0": (False, False, False),
        "p1": (False, True, True),
        "p2": (True, True, False),
    }
    await world.settle()
    assert list(state(world)) == ["p0", "p2"]


async def test_selector_and_label_changes_update_the_endpoints(world: World) -> None:
    await create_service_and_pods(world)
    await world.change("pods", "p0", lambda p: p.metadata.labels.update({"app": "other"}))
    await world.settle()
    assert sorted(state(world)) == ["p1", "p2"]
    await world.change("services", "web", lambda s: s.spec.selector.update({"app": "other"}))
    await world.settle()
    assert sorted(state(world)) == ["p0"]


async def test_named_ports_are_resolved_per_pod(world: World) -> None:
    world.start(EndpointSliceController())
    ports = [{"port": 80, "targetPort": "http"}]
    await world.create("services", service(ports=ports))
    for name, container_port in (("p0", 8080), ("p1", 9090)):
        manifest = pod(name)
        manifest["spec"]["containers"][0]["ports"] = [
            {"name": "http", "containerPort": container_port}
        ]
        await world.create("pods", manifest)
    await world.settle()
    port_by_pod = {e.endpoints[0].targetRef.name: e.ports[0].port for e in world.all(RESOURCE)}
    assert port_by_pod == {"p0": 8080, "p1": 9090}


async def test_not_ready_addresses_can_be_published(world: World) -> None:
    await create_service_and_pods(world, 1, publishNotReadyAddresses=True, clusterIP="None")
    entry = world.cache.get("pods", "default", "p0")
    assert entry is not None
    await world.do(world.running(entry, ready="False"))
    await world.settle()
    assert state(world) == {"p0": (True, False, False)}
    (slice_,) = world.all(RESOURCE)
    assert slice_.metadata.labels.get("service.kubernetes.io/headless") == ""


async def test_a_service_without_selector_is_left_alone(world: World) -> None:
    await create_service_and_pods(world, 2, selector={})
    assert not world.all(RESOURCE)


async def test_a_deleted_slice_or_service_is_noticed(world: World) -> None:
    await create_service_and_pods(world)
    await world.delete(RESOURCE, world.all(RESOURCE)[0].metadata.name)
    await world.settle()
    assert len(state(world)) == 3
    await world.delete("services", "web")
    await world.settle()
    assert not world.all(RESOURCE)


async def test_an_unrelated_change_of_a_pod_writes_nothing(world: World) -> None:
    await create_service_and_pods(world)
    before = [entry.revision for entry in world.cache.list(RESOURCE)]
    await world.change("pods", "p0", lambda p: p.metadata.annotations.update({"a": "b"}))
    await world.settle()
    assert [entry.revision for entry in world.cache.list(RESOURCE)] == before


async def test_a_service_that_selects_no_pods_has_an_empty_slice(world: World) -> None:
    await create_service_and_pods(world, 0)
    (slice_,) = world.all(RESOURCE)
    assert not slice_.endpoints
    await world.create("pods", pod("p0"))
    await world.settle()
    (slice_,) = world.all(RESOURCE)
    assert len(slice_.endpoints) == 1
    await world.delete("pods", "p0")
    await world.settle()
    (slice_,) = world.all(RESOURCE)
    assert not slice_.endpoints


def test_a_terminating_pod_does_not_displace_a_pod_on_an_unreachable_node() -> None:
    terminating = ServiceMember("a", "uid-a", {"IPv4": "10.0.0.1"}, "n1", True, True, "", "", ())
    silent = terminating._replace(name="b", serving=False, terminating=False, silent=True)
    web = core.Service(spec=core.ServiceSpec(ipFamilies=["IPv4"]))
    (rows,) = desired_endpoints(web, [terminating, silent]).values()
    conditions = {name: (row.ready, row.serving) for name, row in rows.items()}
    assert conditions == {"a": (False, True), "b": (True, True)}
