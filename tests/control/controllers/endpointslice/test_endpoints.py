"""Tests for the legacy Endpoints API: deriving it from EndpointSlices, and mirroring it to them.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. The
imported `RESOURCE` is the resource name of EndpointSlices, not of Endpoints.
"""

from __future__ import annotations

from typing import Any

from holdfast.control.controllers.endpointslice import (
    EndpointsController,
    EndpointSliceController,
    EndpointSliceMirroringController,
)
from tests.control.controllers.endpointslice.services import RESOURCE, service
from tests.support.objects import pod
from tests.support.world import World

USER_ENDPOINTS: dict[str, Any] = {
    "metadata": {"name": "web", "namespace": "default"},
    "subsets": [{"addresses": [{"ip": "10.2.3.4"}], "ports": [{"port": 80}]}],
}
"""An Endpoints object as a user would write it."""


def start(world: World) -> None:
    world.start(
        EndpointSliceController(), EndpointsController(), EndpointSliceMirroringController()
    )


async def test_endpoints_match_the_slices(world: World) -> None:
    start(world)
    await world.create("services", service())
    await world.settle()
    assert not world.get("endpoints", "web").subsets
    for name in ("p0", "p1"):
        await world.create("pods", pod(name))
    await world.settle()
    entry = world.cache.get("pods", "default", "p1")
    assert entry is not None
    await world.do(world.running(entry, ready="False"))  # Report p1 as running but not ready.
    await world.settle()
    (subset,) = world.get("endpoints", "web").subsets
    assert [obj.targetRef.name for obj in subset.addresses] == ["p0"]
    assert [obj.targetRef.name for obj in subset.notReadyAddresses] == ["p1"]
    assert [(port.port, port.protocol) for port in subset.ports] == [(8080, "TCP")]
    assert len(world.all(RESOURCE)) == 1, "derived Endpoints must not be mirrored back"
    await world.delete("services", "web")
    await world.settle()
    assert [obj.metadata.name for obj in world.all("endpoints")] == ["kubernetes"]


async def test_endpoints_of_a_service_without_a_selector_are_mirrored(world: World) -> None:
    start(world)
    await world.create("endpoints", USER_ENDPOINTS)
    await world.settle()
    assert not world.all(RESOURCE)
    await world.create("services", service(selector={}))
    await world.settle()
    (slice_,) = world.all(RESOURCE)
    assert slice_.metadata.labels.get("kubernetes.io/service-name") == "web"
    assert [list(endpoint.addresses) for endpoint in slice_.endpoints] == [["10.2.3.4"]]

    def change_address(endpoints: Any) -> None:
        endpoints.subsets[0].addresses[0].ip = "10.2.3.5"

    await world.change("endpoints", "web", change_address)
    await world.settle()
    (changed,) = world.all(RESOURCE)
    assert changed.metadata.uid == slice_.metadata.uid
    assert list(changed.endpoints[0].addresses) == ["10.2.3.5"]
    await world.delete("endpoints", "web")
    await world.settle()
    assert not world.all(RESOURCE)


async def test_kubernetes_service_has_endpoints_even_on_loopback(world: World) -> None:
    start(world)
    labels = {"kubernetes.io/service-name": "kubernetes"}
    await world.create(
        RESOURCE,
        {
            "metadata": {"name": "kubernetes", "namespace": "default", "labels": labels},
            "addressType": "IPv4",
            "ports": [{"name": "https", "port": 6443}],
            "endpoints": [{"addresses": ["127.0.0.1"]}],
        },
    )
    await world.settle()
    (subset,) = world.get("endpoints", "kubernetes").subsets
    assert subset.addresses[0].ip == "127.0.0.1"
    assert len(world.all(RESOURCE)) == 1


async def test_stale_over_capacity_annotation_is_removed(world: World) -> None:
    start(world)
    await world.create("services", service())
    await world.settle()

    def annotate(endpoints: Any) -> None:
        endpoints.metadata.annotations["endpoints.kubernetes.io/over-capacity"] = "truncated"

    await world.change("endpoints", "web", annotate)
    await world.settle()
    assert not world.get("endpoints", "web").metadata.annotations
