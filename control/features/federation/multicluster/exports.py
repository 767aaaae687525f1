"""Decides what the members of a federation share about an exported Service.

The same filters apply to what this cluster publishes and to what it receives, so a member neither
discloses nor can impose anything else.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import ip_network
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.crd.objects import content_of
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.features.federation import multicluster
from holdfast.api.features.federation.rules import validate_export_metadata
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
from holdfast.api.objects import intorstring, topology
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules.services import HEADLESS
from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

_SHARED_FIELDS = ("sessionAffinity", "internalTrafficPolicy", "trafficDistribution")


class ExportProblem(NamedTuple):
    """Why a Service cannot be exported: the reason and message of the condition Valid."""

    reason: str
    message: str


class LocalExport(NamedTuple):
    """This cluster's export of one Service."""

    exported: ExportedService
    metadata_error: str
    """Why the labels and annotations were left out, or ""."""
    is_partial: bool
    """Whether the other members do not get all endpoints."""


def problem_of(name: str, service: core.Service | None) -> ExportProblem | None:
    """Return why the Service `name`, which may not exist, cannot be exported."""
    if service is None:
        return ExportProblem("NoService", f'There is no Service "{name}" in this namespace')
    if service.spec.type == "ExternalName":
        return ExportProblem("InvalidServiceType", "An ExternalName Service cannot be exported")
    if multicluster.import_name(service):
        return ExportProblem("InvalidServiceType", "An imported Service cannot be exported again")
    return None


def export_service(
    export: CacheEntry,
    service: core.Service,
    slices: Sequence[discovery.EndpointSlice],
    cluster: str,
    pod_ranges: tuple[str, ...],
) -> LocalExport:
    """Return what `cluster` publishes for a ServiceExport. `slices` are the Service's."""
    spec = content_of(export.message).get("spec") or {}
    exported = ExportedService(
        spec=_shared_spec(service.spec),
        cluster=cluster,
        exportTime=export.message.metadata.creationTimestamp,
        exportedLabels=spec.get("exportedLabels"),
        exportedAnnotations=spec.get("exportedAnnotations"),
        slices=_shared_slices(slices, pod_ranges),
    )
    _set_identity(exported, export.key.namespace, export.key.name)
    errors = FieldErrors()
    validate_export_metadata(exported, "spec.", errors)
    if errors:
        exported.exportedLabels.clear()
        exported.exportedAnnotations.clear()
    is_partial = _count(exported.slices) < _count(slices)
    return LocalExport(exported, str(errors[0]) if errors else "", is_partial)


def copy_from_peer(
    published: ExportedService, cluster: str, pod_ranges: tuple[str, ...]
) -> ExportedService:
    """Return the local copy of what the member `cluster` has published, which is untrusted."""
    copy = ExportedService(
        spec=_shared_spec(published.spec),
        cluster=cluster,
        exportTime=published.exportTime,
        exportedLabels=published.exportedLabels,
        exportedAnnotations=published.exportedAnnotations,
        slices=_shared_slices(published.slices, pod_ranges),
    )
    metadata = published.metadata
    _set_identity(copy, metadata.namespace, multicluster.copy_name(metadata.name, cluster))
    return copy


def _set_identity(exported: ExportedService, namespace: str, name: str) -> None:
    exported.metadata.namespace, exported.metadata.name = namespace, name
    exported.metadata.labels[topology.SOURCE_CLUSTER_LABEL] = exported.cluster


def _shared_spec(spec: core.ServiceSpec) -> core.ServiceSpec:
    """Return the shared part of a spec, with the defaults that it gets when it is stored."""
    shared = core.ServiceSpec(type="ClusterIP", ipFamilies=spec.ipFamilies[:2])
    if spec.clusterIP == HEADLESS:
        shared.clusterIP = HEADLESS
        shared.clusterIPs.append(HEADLESS)
    for field in _SHARED_FIELDS:
        if spec.HasField(field):  # type: ignore[arg-type]
            setattr(shared, field, getattr(spec, field))
    if spec.HasField("sessionAffinityConfig"):
        shared.sessionAffinityConfig.CopyFrom(spec.sessionAffinityConfig)
    for port in spec.ports:
        shared_port = shared.ports.add(
            name=port.name or None,
            protocol=port.protocol,
            port=port.port,
            appProtocol=port.appProtocol or None,
        )
        intorstring.set_number(shared_port.targetPort, port.port)
    return shared


def _shared_slices(
    slices: Iterable[discovery.EndpointSlice], pod_ranges: tuple[str, ...]
) -> list[discovery.EndpointSlice]:
    """Return the slices with only their endpoints in the pod ranges, up to the limits."""
    shared: list[discovery.EndpointSlice] = []
    room = multicluster.ENDPOINTS_MAX
    for source in slices:
        endpoints = [
            endpoint
            for endpoint in source.endpoints
            if endpoint.addresses and _is_within(endpoint.addresses[0], pod_ranges)
        ][:room]
        if endpoints and source.addressType != "FQDN":
            room -= len(endpoints)
            shared.append(
                discovery.EndpointSlice(
                    metadata=ObjectMeta(name=source.metadata.name),
                    addressType=source.addressType,
                    ports=source.ports,
                    endpoints=map(_shared_endpoint, endpoints),
                )
            )
        if not room or len(shared) == multicluster.SLICES_MAX:
            break
    return shared


def _shared_endpoint(endpoint: discovery.Endpoint) -> discovery.Endpoint:
    """Return an endpoint without its pod and node, whose names mean nothing in another cluster."""
    shared = discovery.Endpoint(
        addresses=endpoint.addresses[:1],
        conditions=endpoint.conditions,
        hostname=endpoint.hostname or None,
        zone=endpoint.zone or None,
    )
    shared.conditions.ready = is_ready(endpoint)
    if endpoint.hints.forZones:
        shared.hints.forZones.extend(endpoint.hints.forZones)
    return shared


def is_ready(endpoint: discovery.Endpoint) -> bool:
    """Return whether an endpoint is ready, which is the default."""
    return endpoint.conditions.ready or not endpoint.conditions.HasField("ready")


def _count(slices: Iterable[discovery.EndpointSlice]) -> int:
    return sum(len(endpoint_slice.endpoints) for endpoint_slice in slices)


@lru_cache(maxsize=16384)
def _is_within(address: str, ranges: tuple[str, ...]) -> bool:
    if (parsed := parse_address(address)) is None:
        return False
    return any(parsed in ip_network(cidr) for cidr in ranges)
