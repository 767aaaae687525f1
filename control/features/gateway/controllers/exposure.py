"""The Service through which clients reach a Gateway, or all Ingresses.

It has type LoadBalancer and no selector. Its endpoints are the gateway nodes, and HAProxy listens
there on the Service's node ports. The node ports are therefore the frontends' ports: the registry
keeps them unique, and they survive a leader change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.gateway.gateway import SERVICE_LABEL, SETTINGS_NAMESPACE
from holdfast.api.messages import copy_of
from holdfast.api.objects import host_ports, load_balancer_pool
from holdfast.api.objects.conditions import condition
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.reconcile import ClusterView, WriteAction, accepts_new_objects
from holdfast.control.features.gateway.controllers.endpoints import SERVED
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.meta.v1.meta_pb2 import OwnerReference
    from holdfast.control.cache import CacheEntry

REQUESTED_LABELS = "holdfast.dev/gateway-labels"
REQUESTED_ANNOTATIONS = "holdfast.dev/gateway-annotations"
"""These annotations of a Service list the keys that came from its request, and not from others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExposureRequest:
    """The Service that a controller wants."""

    namespace: str
    name: str
    kind: str
    """The value of `SERVICE_LABEL`: "Ingress" or "Gateway"."""
    ports: Sequence[int]
    """The TCP ports to which clients connect. With none, the Service is deleted."""
    owner: OwnerReference | None = None
    address: str = ""
    """The address to ask the pool for, or "" for any."""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Exposure:
    """The state of such a Service, and the writes that bring it closer to the request."""

    actions: Sequence[WriteAction] = ()
    node_ports: Mapping[int, int] = field(default_factory=dict)
    """The frontends' ports by public port, for those that are allocated already."""
    addresses: Sequence[str] = ()
    """The external IP addresses or host names."""
    serving_ports: frozenset[int] = frozenset()
    """The public ports on which at least one gateway accepts connections."""
    problem: str = ""
    """Why there is no address, no gateway that serves, or a port is withheld, for a status."""


def expose(view: ClusterView, request: ExposureRequest) -> Exposure:
    """Return the state of the requested Service.

    Call it again when that Service or one of its EndpointSlices changes. Both have `SERVICE_LABEL`.
    """
    entry = view.get("services", request.namespace, request.name)
    if entry is None:
        if not request.ports or not accepts_new_objects(view, request.namespace):
            return Exposure()
        service = _desired(core.Service(), request)
        create = Intent(IntentVerb.CREATE, "services", request.namespace, request.name, service)
        return Exposure(actions=[WriteAction(create)], problem="The Service is being created")
    if entry.message.metadata.labels.get(SERVICE_LABEL) != request.kind:
        return Exposure(problem=f'Another Service already has the name "{request.name}"')
    if not request.ports:
        delete = Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)
        return Exposure(actions=[WriteAction(delete)])
    return _existing(view, entry, request)


def _existing(view: ClusterView, entry: CacheEntry, request: ExposureRequest) -> Exposure:
    service: core.Service = entry.message
    withheld = _withheld_ports(view, service, request.ports)
    request = replace(request, ports=[port for port in request.ports if port not in withheld])
    if not request.ports:
        # None of its ports remains, so nothing is lost. A new Service has no host ports.
        delete = Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)
        return Exposure(actions=[WriteAction(delete)], problem="The Service is being replaced")
    actions = []
    if (desired := _desired(service, request)) != service:
        actions.append(WriteAction(Intent.update_of(entry, desired)))
    node_ports = {port.port: port.nodePort for port in service.spec.ports if port.nodePort}
    listening = _listening_ports(view, service)
    addresses = [item.ip or item.hostname for item in service.status.loadBalancer.ingress]
    problems = [f"Port {port} is not served, because {text}" for port, text in withheld.items()]
    if not addresses:
        problems.append(address_problem(service) or "The Service has no address yet")
    if not listening:
        problems += _messages(service, SERVED) or ["No gateway accepts connections yet"]
    return Exposure(
        actions=actions,
        node_ports={port: node_ports[port] for port in request.ports if port in node_ports},
        addresses=addresses,
        serving_ports=frozenset(port for port in node_ports if node_ports[port] in listening),
        problem=". ".join(problems),
    )


def address_problem(service: core.Service) -> str:
    """Return why a Service without an address has got none, and how to get one, or ""."""
    return ". ".join(_messages(service, load_balancer_pool.FROM_POOL, host_ports.FROM_HOST_PORTS))


def _messages(service: core.Service, *types: str) -> list[str]:
    """Return the messages of the Service's conditions of these types."""
    conditions = (condition(service.status.conditions, type_) for type_ in types)
    return [item.message for item in conditions if item is not None and item.message]


def _withheld_ports(
    view: ClusterView, service: core.Service, ports: Sequence[int]
) -> dict[int, str]:
    """Return the new ports that a Service with host ports cannot take, each with the reason.

    They are left out of the Service, so that its other ports keep their addresses.
    """
    added = set(ports) - {port.port for port in service.spec.ports}
    if not added or not host_ports.uses_host_ports(service):
        return {}
    settings = view.get("namespaces", "", SETTINGS_NAMESPACE)
    allowed = host_ports.allowed(settings.message if settings else None)
    taken = {port for port in added if view.by_index("services", host_ports.INDEX, str(port))}
    obstacles = {
        port: host_ports.obstacle([core.ServicePort(port=port, protocol="TCP")], allowed, taken)
        for port in sorted(added)
    }
    return {port: text for port, text in obstacles.items() if text}


def _listening_ports(view: ClusterView, service: core.Service) -> set[int]:
    """Return the node ports for which the Service has a ready endpoint."""
    slices = view.by_index(SLICES, "owner", service.metadata.uid)
    return {
        port.port
        for entry in slices
        if any(endpoint.conditions.ready for endpoint in entry.message.endpoints)
        for port in entry.message.ports
    }


def _desired(current: core.Service, request: ExposureRequest) -> core.Service:
    """Return a copy of the Service as requested. What others have added to it is kept."""
    service = copy_of(current)
    metadata, spec = service.metadata, service.spec
    metadata.namespace, metadata.name = request.namespace, request.name
    _replace_requested(service, metadata.annotations, request.annotations, REQUESTED_ANNOTATIONS)
    _replace_requested(service, metadata.labels, request.labels, REQUESTED_LABELS)
    metadata.labels[SERVICE_LABEL] = request.kind
    if request.owner is not None and request.owner not in metadata.ownerReferences:
        del metadata.ownerReferences[:]
        metadata.ownerReferences.append(request.owner)
    spec.type, spec.externalTrafficPolicy = "LoadBalancer", "Local"
    spec.ipFamilyPolicy = spec.ipFamilyPolicy or "PreferDualStack"
    if request.address:
        spec.loadBalancerIP = request.address
    elif request.owner is not None:
        spec.ClearField("loadBalancerIP")
    existing = {port.port: port for port in current.spec.ports}
    del spec.ports[:]
    spec.ports.extend(
        existing.get(port) or core.ServicePort(name=f"port-{port}", port=port, protocol="TCP")
        for port in sorted(set(request.ports))
    )
    return service


def _replace_requested(
    service: core.Service,
    values: MutableMapping[str, str],
    requested: Mapping[str, str],
    record: str,
) -> None:
    """Replace the labels or annotations that the annotation `record` lists, and update that."""
    annotations = service.metadata.annotations
    keys = sorted(requested.keys() - {REQUESTED_LABELS, REQUESTED_ANNOTATIONS})
    for key in (annotations.pop(record) if record in annotations else "").split(","):
        if key in values:
            del values[key]
    values.update({key: requested[key] for key in keys})
    if keys:
        annotations[record] = ",".join(keys)
