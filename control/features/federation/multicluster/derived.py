"""Builds the Service and the EndpointSlices through which netproxy serves a ServiceImport.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.features.federation import multicluster
from holdfast.api.kinds.indexes import SERVICE_LABEL
from holdfast.api.objects import owners, topology
from holdfast.api.objects.rules import services as service_rules
from holdfast.api.objects.service_proxy import HEADLESS_LABEL
from holdfast.control.controllers.endpointslice.controller import MANAGED_BY
from holdfast.control.features.federation.multicluster.exports import is_ready

if TYPE_CHECKING:
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.federation.multicluster.conflicts import MergedService

MANAGER = "multicluster.holdfast.dev"
"""The value of the managed-by label on imported EndpointSlices."""


def is_managed(service: core.Service) -> bool:
    """Return whether Holdfast derived a Service from a ServiceImport."""
    is_marked = topology.LOCAL_CLUSTER_ANNOTATION in service.metadata.annotations
    return is_marked and bool(multicluster.import_name(service))


def can_update(service: core.Service, merged: MergedService, families: Sequence[str]) -> bool:
    """Return whether a derived Service can keep its immutable fields."""
    spec = service.spec
    is_headless = spec.clusterIP == service_rules.HEADLESS
    has_family = any(family in families for family in spec.ipFamilies[:1])
    return has_family and is_headless == merged.is_headless


def derived_service(
    service_import: CacheEntry,
    merged: MergedService,
    families: Sequence[str],
    local_cluster: str,
    existing: core.Service | None,
) -> core.Service:
    """Return the derived Service. It keeps the addresses of `existing`, which `can_update`."""
    name, service = service_import.key.name, core.Service(spec=merged.oldest.spec)
    metadata, spec = service.metadata, service.spec
    metadata.namespace = service_import.key.namespace
    metadata.name = multicluster.derived_name(name)
    metadata.labels[multicluster.SERVICE_NAME_LABEL] = name
    metadata.annotations[topology.LOCAL_CLUSTER_ANNOTATION] = local_cluster
    metadata.ownerReferences.add(
        apiVersion=f"{multicluster.GROUP}/{multicluster.VERSION}",
        kind="ServiceImport",
        name=name,
        uid=service_import.message.metadata.uid,
        controller=True,
    )
    del spec.ports[:]
    spec.ports.extend(merged.ports)
    for port in spec.ports:
        if len(spec.ports) > 1 and not port.name:  # A Service must name each of several ports.
            port.name = f"{port.protocol.lower()}-{port.port}"
    spec.ipFamilies[:] = families
    is_dual_stack = len(families) > 1
    spec.ipFamilyPolicy = (
        service_rules.REQUIRE_DUAL_STACK if is_dual_stack else service_rules.SINGLE_STACK
    )
    if existing is not None:
        primary = existing.spec.ipFamilies[0]
        spec.ipFamilies[:] = sorted(families, key=lambda family: family != primary)
        spec.clusterIP = existing.spec.clusterIP
        spec.clusterIPs[:] = existing.spec.clusterIPs[: len(families)]
        if existing.HasField("status"):
            service.status.CopyFrom(existing.status)
    return service


def imported_slices(
    service: core.Service,
    merged: MergedService,
    local_slices: Mapping[str, Sequence[discovery.EndpointSlice]],
    silent: Container[str],
) -> list[discovery.EndpointSlice]:
    """Return the EndpointSlices of a stored derived Service.

    `local_slices` has this cluster's own slices under its name. They are used instead of the
    exported ones, because endpoint draining and traffic policies need their pods and nodes.

    The endpoints of `silent` members are not ready, unless no other member has a ready one for the
    port: silence may be the loss of a control plane whose pods still serve.
    """
    slices = [
        endpoint_slice
        for export in merged.exports
        for endpoint_slice in _slices_of(
            service, export, local_slices.get(export.cluster, export.slices)
        )
    ]
    silent_slices = [item for item in slices if _source(item) in silent]
    if not silent_slices:
        return slices
    served = {
        port
        for item in slices
        if _source(item) not in silent and any(map(is_ready, item.endpoints))
        for port in _port_keys(item)
    }
    for endpoint_slice in silent_slices:
        if not served.isdisjoint(_port_keys(endpoint_slice)):
            for endpoint in endpoint_slice.endpoints:
                endpoint.conditions.ready = endpoint.conditions.serving = False
    return slices


def _source(endpoint_slice: discovery.EndpointSlice) -> str:
    return endpoint_slice.metadata.labels.get(topology.SOURCE_CLUSTER_LABEL, "")


def _port_keys(endpoint_slice: discovery.EndpointSlice) -> list[tuple[str, str]]:
    """Return the IP family and name of each port. A headless Service may have no ports."""
    names = [port.name for port in endpoint_slice.ports] or [""]
    return [(endpoint_slice.addressType, name) for name in names]


def _slices_of(
    service: core.Service, export: ExportedService, sources: Sequence[discovery.EndpointSlice]
) -> Iterator[discovery.EndpointSlice]:
    """Yield one cluster's slices, with the ports whose number and protocol that cluster exports."""
    imported_names = {(port.protocol, port.port): port.name for port in service.spec.ports}
    port_names = {
        (port.protocol, port.name): imported_names[port.protocol, port.port]
        for port in export.spec.ports
        if (port.protocol, port.port) in imported_names
    }
    is_headless = service.spec.clusterIP == service_rules.HEADLESS
    # A peer may send several slices of one name.
    for source in {item.metadata.name: item for item in sources}.values():
        ports = [port for port in source.ports if (port.protocol, port.name) in port_names]
        is_usable = source.endpoints and source.addressType in service.spec.ipFamilies
        if not is_usable or not (ports or is_headless):
            continue
        imported = discovery.EndpointSlice(
            addressType=source.addressType, ports=ports, endpoints=source.endpoints
        )
        for port in imported.ports:
            port.name = port_names[port.protocol, port.name]
        _set_metadata(imported, service, export.cluster, source.metadata.name)
        if is_headless:
            imported.metadata.labels[HEADLESS_LABEL] = ""
        yield imported


def _set_metadata(
    imported: discovery.EndpointSlice, service: core.Service, cluster: str, source_name: str
) -> None:
    name, metadata = multicluster.import_name(service), imported.metadata
    digest = multicluster.short_digest(f"{name}/{cluster}/{imported.addressType}/{source_name}")
    metadata.namespace, metadata.name = service.metadata.namespace, f"{name}-{cluster}-{digest}"
    metadata.labels[SERVICE_LABEL] = service.metadata.name
    metadata.labels[MANAGED_BY] = MANAGER
    metadata.labels[multicluster.SERVICE_NAME_LABEL] = name
    metadata.labels[topology.SOURCE_CLUSTER_LABEL] = cluster
    metadata.ownerReferences.append(
        owners.controller_reference(kinds.by_resource("services"), service)
    )
