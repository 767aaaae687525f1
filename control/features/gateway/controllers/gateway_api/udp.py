"""Keeps the EndpointSlices that lead from the UDP ports of a Gateway's Service to the backends.

HAProxy does not forward UDP, so the nodes' packet rules do. Each slice is a copy of one of a
backend's, with that backend's weight. The copies name their pods, so endpoint draining waits for
them. They name no nodes, so the Gateway's address stays on a node that runs HAProxy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
from holdfast.api.kinds.indexes import SERVICE
from holdfast.api.objects import backend_weights, owners
from holdfast.control.controllers.endpointslice.controller import (
    MANAGED_BY,
    SERVICE_NAME,
    ip_families_of,
)
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.reconcile import WRITES_MAX, WriteAction, accepts_new_objects
from holdfast.control.features.gateway.controllers.endpoints import slice_writes
from holdfast.control.features.gateway.controllers.gateway_api.gateways import service_name
from holdfast.control.features.gateway.controllers.gateway_api.objects import seniority, spec_of
from holdfast.control.features.gateway.controllers.gateway_api.routes import translate_route

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, WeightedBackend
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
    from holdfast.control.features.gateway.controllers.gateway_api.merging import MergedGateway
    from holdfast.control.features.gateway.controllers.gateway_api.state import GatewayApiState

MANAGER = "udproute.holdfast.dev"
SLICES_MAX = 20
"""The most slices of one backend that are copied."""


def udp_slice_writes(
    view: RecordingView, state: GatewayApiState, merged: MergedGateway
) -> list[WriteAction]:
    """Return the next writes of a Gateway's slices. Each write causes another reconcile."""
    gateway = merged.gateway
    entry = view.get("services", gateway.key.namespace, service_name(gateway.key.name))
    if entry is None or entry.owner != gateway.uid:
        return []
    service: core.Service = entry.message
    backends = _backends_by_port(view, state, merged)
    desired = [
        message
        for port in service.spec.ports
        if port.protocol == "UDP"
        for position, backend in enumerate(backends.get(port.port, ()))
        if backend.weight
        for message in _slices(view, service, port.name, position, backend)
    ]
    owned = view.by_index(SLICES, "owner", service.metadata.uid)
    return slice_writes(
        desired,
        filter(_is_copy, owned),
        lambda message: message.metadata.name,
        may_create=bool(desired) and accepts_new_objects(view, gateway.key.namespace),
    )[:WRITES_MAX]


def _backends_by_port(
    view: RecordingView, state: GatewayApiState, merged: MergedGateway
) -> dict[int, Sequence[WeightedBackend]]:
    """Return the backends of each UDP listener's oldest route."""
    unclaimed = {listener.key: port for port, listener in merged.udp_ports.items()}
    if not unclaimed:
        return {}
    routes = [
        route for parent in merged.listeners for route in state.routes.udp_routes(view, parent)
    ]
    backends = {}
    for entry in sorted(routes, key=seniority):
        route = translate_route(view, state, entry, spec_of(entry))
        for key in route.udp_backends.keys() & unclaimed.keys():
            backends[unclaimed.pop(key)] = route.udp_backends[key]
        if not unclaimed:
            break
    return backends


def _slices(
    view: RecordingView,
    service: core.Service,
    port_name: str,
    position: int,
    backend: WeightedBackend,
) -> Iterator[EndpointSlice]:
    """Yield a backend's slices. Without any, an empty one keeps its share from the others."""
    families, name = ip_families_of(service), service.metadata.name
    sources = list(islice(_sources(view, backend.reference, families), SLICES_MAX))
    weight = backend_weights.BackendWeight(position, backend.weight)
    owner = owners.controller_reference(kinds.by_resource("services"), service)
    for source, number in sources or [(EndpointSlice(addressType=families[0]), None)]:
        message = EndpointSlice(addressType=source.addressType)
        identity = (owner.uid, port_name, str(position), source.metadata.uid)
        digest = hashlib.sha256("/".join(identity).encode()).hexdigest()[:12]
        metadata = message.metadata
        metadata.namespace, metadata.name = service.metadata.namespace, f"{name}-{digest}"
        metadata.labels.update({SERVICE_NAME: name, MANAGED_BY: MANAGER})
        metadata.annotations[backend_weights.ANNOTATION] = str(weight)
        metadata.ownerReferences.append(owner)
        message.ports.add(name=port_name, protocol="UDP", port=number)
        for endpoint in source.endpoints:
            copy = message.endpoints.add()
            copy.CopyFrom(endpoint)
            for field in ("nodeName", "hostname", "hints", "deprecatedTopology"):
                copy.ClearField(field)
        yield message


def _sources(
    view: RecordingView, reference: BackendReference, families: Sequence[str]
) -> Iterator[tuple[EndpointSlice, int | None]]:
    """Yield the slices of a backend, each with the port of its endpoints."""
    service = view.get("services", reference.namespace, reference.service)
    if service is None:
        return
    wanted = [
        (port.name, port.protocol)
        for port in service.message.spec.ports
        if (port.port, port.protocol) == (reference.port, "UDP")
    ]
    entries = view.by_index(SLICES, SERVICE, f"{reference.namespace}/{reference.service}")
    for entry in sorted(entries, key=seniority):
        # Copies are not copied, because a route that leads to its own Gateway would never settle.
        if entry.message.addressType in families and not _is_copy(entry):
            for port in entry.message.ports:
                if port.port and (port.name, port.protocol) in wanted:
                    yield entry.message, port.port


def _is_copy(entry: CacheEntry) -> bool:
    return bool(entry.message.metadata.labels.get(MANAGED_BY) == MANAGER)
