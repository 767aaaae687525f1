"""Fetches the objects that dependencies can involve, for `holdfast deps` and `holdfast down`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.bulk import calls
from holdfast.api.errors import ApiError
from holdfast.api.features.dependencies.dependency_states import SLICES
from holdfast.api.kinds.indexes import SERVICE_LABEL
from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import PODS, SERVICES, WORKLOADS, DependencyNode

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.api.messages import ApiObject

RESOURCES = (*WORKLOADS.values(), SERVICES, SLICES)


class ListedNamespace:
    """A `DependencyLookup` over the (resource, message) pairs of one namespace."""

    def __init__(self, objects: Sequence[tuple[str, Any]]) -> None:
        self.objects = objects
        self._by_node = {DependencyNode(r, m.metadata.name): m for r, m in objects}
        self._slices: dict[str, list[EndpointSlice]] = {}
        self._pods: dict[DependencyNode, list[Pod]] = {}
        self._selected: dict[str, list[ApiObject]] = {}
        for (resource, message), needs in zip(objects, dependencies.edges(objects), strict=True):
            if resource == SERVICES:
                self._selected[message.metadata.name] = [objects[i][1] for i in needs]
            elif resource == SLICES:
                service = message.metadata.labels.get(SERVICE_LABEL, "")
                self._slices.setdefault(service, []).append(message)
            elif resource == PODS and (workload := dependencies.top_workload(message, self.get)):
                self._pods.setdefault(dependencies.node_of(workload), []).append(message)

    def get(self, resource: str, name: str) -> Any:
        """Return the object, or None."""
        return self._by_node.get(DependencyNode(resource, name))

    def slices(self, service: str) -> Iterable[EndpointSlice]:
        """Return the EndpointSlices of the Service with this name."""
        return self._slices.get(service, ())

    def pods(self, workload: ApiObject) -> Iterable[Pod]:
        """Return a workload's pods. A pod without a workload is its own."""
        return self._pods.get(dependencies.node_of(workload), ())

    def selected(self, service: Service) -> Iterable[ApiObject]:
        """Return the workloads that a Service selects."""
        return self._selected.get(service.metadata.name, ())

    def dependants(self) -> Iterator[ApiObject]:
        """Yield the workloads that have dependencies."""
        for resource, message in self.objects:
            if resource in WORKLOADS.values() and dependencies.of(message):
                yield message


async def fetch(
    client: Client, namespace: str = "", *, stale: bool = False
) -> dict[str, ListedNamespace]:
    """Return the objects of one namespace or of all, by namespace. Raises ApiError."""
    listings = await calls.gather_results(
        client.list(resource, namespace, stale=stale) for resource in RESOURCES
    )
    objects: dict[str, list[tuple[str, Any]]] = {}
    for resource, listing in zip(RESOURCES, listings, strict=True):
        if isinstance(listing, ApiError):
            raise listing
        for message in listing.objects:
            objects.setdefault(message.metadata.namespace, []).append((resource, message))
    return {name: ListedNamespace(objects[name]) for name in sorted(objects)}
