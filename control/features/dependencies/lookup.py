"""Finds the objects that dependencies refer to in the cache, through its indexes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from holdfast.api.features.dependencies.dependency_states import SLICES
from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import INDEX, WORKLOADS, DependencyNode
from holdfast.control.cache.indexes import OWNER, SERVICE

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.api.messages import ApiObject
    from holdfast.control.controllers.reconcile import ClusterView


class CachedNamespace:
    """A `DependencyLookup` over the cache. The objects in `drafted` replace the cached ones."""

    def __init__(
        self,
        view: ClusterView,
        namespace: str,
        drafted: Mapping[DependencyNode, Any] = MappingProxyType({}),
    ) -> None:
        self._view = view
        self._namespace = namespace
        self._drafted = drafted

    def get(self, resource: str, name: str) -> Any:
        """Return the object, or None."""
        if (drafted := self._drafted.get(DependencyNode(resource, name))) is not None:
            return drafted
        entry = self._view.get(resource, self._namespace, name)
        return None if entry is None else entry.message

    def slices(self, service: str) -> Iterator[EndpointSlice]:
        """Yield the EndpointSlices of the Service with this name."""
        for entry in self._view.by_index(SLICES, SERVICE, f"{self._namespace}/{service}"):
            yield entry.message

    def pods(self, workload: ApiObject) -> Iterator[Pod]:
        """Yield a workload's pods, including those of its ReplicaSets."""
        uid = workload.metadata.uid
        replica_sets = self._view.by_index(dependencies.REPLICA_SETS, OWNER, uid)
        for owner in (uid, *(entry.message.metadata.uid for entry in replica_sets)):
            for entry in self._view.by_index(dependencies.PODS, OWNER, owner):
                if entry.key.namespace == self._namespace:
                    yield entry.message

    def selected(self, service: Service) -> Iterator[Any]:
        """Yield the workloads with dependencies that a Service selects."""
        values = [
            dependencies.label_index_value(self._namespace, *label)
            for label in service.spec.selector.items()
        ]
        candidates = [
            message for node, message in self._drafted.items() if node.resource != "services"
        ]
        if values:
            for resource in WORKLOADS.values():
                entries = min((self._view.by_index(resource, INDEX, v) for v in values), key=len)
                candidates += [
                    entry.message
                    for entry in entries
                    if DependencyNode(resource, entry.key.name) not in self._drafted
                ]
        return (workload for workload in candidates if dependencies.selects(service, workload))
