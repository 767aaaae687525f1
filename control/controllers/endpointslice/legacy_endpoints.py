"""The Endpoints controller: summarizes a Service's EndpointSlices for older clients.

An Endpoints object is written at most once a second and, as in Kubernetes, holds at most 1,000
addresses. Clients that need all addresses without delay must read the slices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.service_proxy import HEADLESS_LABEL
from holdfast.control.controllers.endpointslice.controller import (
    MANAGED_BY,
    MANAGER,
    SERVICE_NAME,
    SERVICES,
    ip_families_of,
)
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.discovery.v1 import discovery_pb2 as discovery
    from holdfast.control.cache import CacheUpdate

RESOURCE = "endpoints"
MANAGED_BY_LABEL = "endpoints.kubernetes.io/managed-by"
CONTROLLER_NAME = "endpoint-controller"
SKIP_MIRROR = "endpointslice.kubernetes.io/skip-mirror"
OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
ADDRESSES_MAX = 1000
API_SERVICE = ("default", "kubernetes")
"""The `kubernetes` Service. It has no selector, and the control plane writes its slices."""


class EndpointsController:
    """Maintains Endpoints. A key names a Service, and has a uid if the Service was deleted."""

    name = CONTROLLER_NAME
    interval_s = 1.0
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            SERVICES: _service_changed,
            SLICES: _slice_changed,
            RESOURCE: own_key,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Create, update or delete the Service's Endpoints."""
        service_entry = view.get(SERVICES, key.namespace, key.name)
        existing = view.get(RESOURCE, key.namespace, key.name)
        if service_entry is None:
            if existing is None or not (key.uid or _is_ours(existing.message)):
                return NOTHING
            return Decision([WriteAction(Intent.deletion_of(existing))])
        service: core.Service = service_entry.message
        if not _needs_endpoints(service):
            return NOTHING
        slices = view.by_index(SLICES, "service", f"{key.namespace}/{key.name}")
        wanted = build_endpoints(service, [endpoint_slice.message for endpoint_slice in slices])
        if existing is None:
            if not accepts_new_objects(view, key.namespace):
                return NOTHING
            return Decision(
                [WriteAction(Intent(IntentVerb.CREATE, RESOURCE, key.namespace, "", wanted))]
            )
        old: core.Endpoints = existing.message
        is_unchanged = list(old.subsets) == list(wanted.subsets) and (
            old.metadata.annotations.get(OVER_CAPACITY)
            == wanted.metadata.annotations.get(OVER_CAPACITY)
        )
        if is_unchanged and dict(old.metadata.labels) == dict(wanted.metadata.labels):
            return NOTHING
        for name, text in old.metadata.annotations.items():
            if name != OVER_CAPACITY:
                wanted.metadata.annotations[name] = text
        return Decision([WriteAction(Intent.update_of(existing, wanted))])


def build_endpoints(
    service: core.Service, slices: Iterable[discovery.EndpointSlice]
) -> core.Endpoints:
    """Return the Endpoints that correspond to a Service's slices of its primary IP family.

    Terminating pods are left out, unless the Service sets `publishNotReadyAddresses`.
    """
    result = core.Endpoints()
    result.metadata.name = service.metadata.name
    result.metadata.namespace = service.metadata.namespace
    labels = {key: text for key, text in service.metadata.labels.items() if key != HEADLESS_LABEL}
    if service.spec.clusterIP == "None":
        labels[HEADLESS_LABEL] = ""
    labels[MANAGED_BY_LABEL] = CONTROLLER_NAME
    has_selector = bool(service.spec.selector)
    if not has_selector:
        labels[SKIP_MIRROR] = "true"
    result.metadata.labels.update(labels)
    subsets: dict[tuple[bytes, ...], core.EndpointSubset] = {}
    budget = ADDRESSES_MAX
    primary = ip_families_of(service)[0]
    for item in slices:
        if item.addressType != primary:
            continue
        if has_selector and item.metadata.labels.get(MANAGED_BY) != MANAGER:
            continue
        key = tuple(port.SerializeToString(deterministic=True) for port in item.ports)
        for endpoint in item.endpoints:
            is_terminating = (
                endpoint.conditions.terminating and not service.spec.publishNotReadyAddresses
            )
            if is_terminating or not endpoint.addresses:
                continue
            if not budget:
                result.metadata.annotations[OVER_CAPACITY] = "truncated"
                break
            budget -= 1
            subset = subsets.get(key)
            if subset is None:
                subset = subsets[key] = _subset(item)
            ready = endpoint.conditions.ready or not endpoint.conditions.HasField("ready")
            _add(subset.addresses if ready else subset.notReadyAddresses, endpoint)
    for subset in subsets.values():
        for address_list in (subset.addresses, subset.notReadyAddresses):
            address_list.sort(key=lambda address: address.ip)
    result.subsets.extend(subset for _, subset in sorted(subsets.items()))
    return result


def _subset(item: discovery.EndpointSlice) -> core.EndpointSubset:
    result = core.EndpointSubset()
    for port in item.ports:
        subset_port = result.ports.add(port=port.port, protocol=port.protocol)
        if port.name:
            subset_port.name = port.name
        if port.appProtocol:
            subset_port.appProtocol = port.appProtocol
    return result


def _add(addresses: Any, endpoint: discovery.Endpoint) -> None:
    address = addresses.add(ip=endpoint.addresses[0])
    if endpoint.hostname:
        address.hostname = endpoint.hostname
    if endpoint.nodeName:
        address.nodeName = endpoint.nodeName
    if endpoint.HasField("targetRef"):
        address.targetRef.CopyFrom(endpoint.targetRef)


def _needs_endpoints(service: core.Service) -> bool:
    metadata = service.metadata
    if service.spec.type == "ExternalName" or metadata.HasField("deletionTimestamp"):
        return False
    return bool(service.spec.selector) or (metadata.namespace, metadata.name) == API_SERVICE


def _is_ours(endpoints: core.Endpoints) -> bool:
    return endpoints.metadata.labels.get(MANAGED_BY_LABEL) == CONTROLLER_NAME


def _service_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.entry
    uid = entry.message.metadata.uid if update.new is None else ""
    return (ReconcileKey(entry.key.namespace, entry.key.name, uid),)


def _slice_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return {
        ReconcileKey(entry.key.namespace, name): None
        for entry in (update.old, update.new)
        if entry is not None and (name := entry.message.metadata.labels.get(SERVICE_NAME, ""))
    }


REGISTRATION = ControllerRegistration(
    create=lambda _: EndpointsController(), runs_in_plan=True, order=30
)
