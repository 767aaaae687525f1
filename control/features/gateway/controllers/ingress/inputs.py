"""What the translation of one Ingress reads besides that Ingress.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.kinds.indexes import SERVICE
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES

if TYPE_CHECKING:
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.control.controllers.reconcile import ClusterView

ObjectKey = tuple[str, str, str]
"""A resource, a namespace and a name."""


class IngressInputs:
    """Reads objects and claims, and remembers which objects were asked for."""

    def __init__(self, view: ClusterView, lookup: claims.ClaimantLookup) -> None:
        self._view = view
        self.lookup = lookup
        self.objects_read: set[ObjectKey] = set()
        self._owners: dict[str, claims.Claimant | None] = {}

    def get(self, resource: str, namespace: str, name: str) -> Any | None:
        """Return an object, or None if it does not exist."""
        self.objects_read.add((resource, namespace, name))
        entry = self._view.get(resource, namespace, name)
        return entry.message if entry else None

    def list(self, resource: str, namespace: str) -> Sequence[Any]:
        """Return all objects of a namespace. The read is recorded under an empty name."""
        self.objects_read.add((resource, namespace, ""))
        return [entry.message for entry in self._view.list(resource, namespace)]

    def endpoint_slices(self, namespace: str, service: str) -> Sequence[EndpointSlice]:
        """Return a Service's slices. The read is recorded under the Service's name."""
        self.objects_read.add((SLICES, namespace, service))
        entries = self._view.by_index(SLICES, SERVICE, f"{namespace}/{service}")
        return [entry.message for entry in entries]

    def ingress_of(self, claimant: claims.Claimant) -> Ingress:
        """Return a claimant's Ingress."""
        ingress = self.get(INGRESSES, claimant.namespace, claimant.name)
        assert ingress is not None
        return ingress

    def may_use(self, namespace: str, host: str) -> bool:
        """Return whether a namespace may use a host."""
        if host not in self._owners:
            self._owners[host] = claims.host_owner(self.lookup, host)
        owner = self._owners[host]
        return owner is None or owner.admits(namespace)

    def winner(self, claim: claims.IngressClaim) -> claims.Claimant | None:
        """Return the oldest Ingress that makes a claim and may use its host."""
        for claimant in self.lookup(claim):
            if self.may_use(claimant.namespace, claim.host):
                return claimant
        return None
