"""What the translation of one Ingress reads besides that Ingress, such as its backends' ports.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.kinds.indexes import SERVICE
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES

if TYPE_CHECKING:
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.api.networking.v1.networking_pb2 import Ingress, IngressBackend
    from holdfast.control.controllers.reconcile import ClusterView

ObjectKey = tuple[str, str, str]
"""A resource, a namespace and a name."""
_H2C = "kubernetes.io/h2c"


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


class IngressBackendError(ValueError):
    """A backend cannot get requests. The message is the start of a sentence."""

    def __init__(self, reason: IngressReason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


def resolve_backend(
    inputs: IngressInputs,
    namespace: str,
    backend: IngressBackend,
    protocol: BackendReference.Protocol.ValueType | None,
) -> BackendReference:
    """Return the reference for a backend. Raises IngressBackendError.

    Without a `protocol`, the port's `appProtocol` selects HTTP/1.1 or HTTP/2.
    """
    if backend.HasField("resource"):
        resource = f'{backend.resource.kind} "{backend.resource.name}"'
        message = f"The backend {resource} is not supported, because it is not a Service"
        raise IngressBackendError(IngressReason.UNSUPPORTED_BACKEND, message)
    name, wanted = backend.service.name, backend.service.port
    service = inputs.get("services", namespace, name)
    if service is None:
        message = f'The Service "{name}" does not exist'
        raise IngressBackendError(IngressReason.BACKEND_NOT_FOUND, message)
    if service.spec.type == "ExternalName":
        message = f'The Service "{name}" has the type ExternalName, which is not supported'
        raise IngressBackendError(IngressReason.UNSUPPORTED_BACKEND, message)
    for port in service.spec.ports:
        is_wanted = port.name == wanted.name if wanted.name else port.port == wanted.number
        if is_wanted and port.protocol == "TCP":
            if protocol is None:
                is_h2c = port.appProtocol == _H2C
                protocol = BackendReference.H2C if is_h2c else BackendReference.HTTP1
            return BackendReference(
                namespace=namespace, service=name, port=port.port, protocol=protocol
            )
    message = f'The Service "{name}" has no TCP port {wanted.name or wanted.number}'
    raise IngressBackendError(IngressReason.BACKEND_NOT_FOUND, message)
