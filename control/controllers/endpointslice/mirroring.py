"""The EndpointSlice mirroring controller: copies user-written Endpoints into EndpointSlices.

It applies to Services without a selector, because the proxies and DNS read only slices. Each subset
becomes one slice for each IP family. This follows Kubernetes' endpointslicemirroring controller.

In this module, `RESOURCE` is the Endpoints resource and `SLICES` is the EndpointSlice resource.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import owners
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.control.controllers.endpointslice.controller import (
    MANAGED_BY,
    NAME_PREFIX_MAX,
    SERVICE_NAME,
    SERVICES,
)
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.endpointslice.legacy_endpoints import (
    MANAGED_BY_LABEL,
    RESOURCE,
    SKIP_MIRROR,
)
from holdfast.control.controllers.reconcile import (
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
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate

MANAGER = "endpointslicemirroring-controller.k8s.io"
"""The value of the `MANAGED_BY` label on the slices that this controller writes."""
ELECTION = "control-plane.alpha.kubernetes.io/leader"
"""The annotation of Endpoints that are used for leader election. These are not mirrored."""
SUBSET_ADDRESSES_MAX = 1000


class EndpointSliceMirroringController:
    """Mirrors Endpoints. A key names a Service and the Endpoints with the same name."""

    name = "endpointslicemirroring-controller"
    interval_s = 0.02
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            SERVICES: own_key,
            RESOURCE: own_key,
            SLICES: _on_slice_change,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Create, update and delete the mirrored slices."""
        entries = view.by_index(SLICES, "service", f"{key.namespace}/{key.name}")
        managed = [
            slice_entry
            for slice_entry in entries
            if slice_entry.message.metadata.labels.get(MANAGED_BY) == MANAGER
        ]
        endpoints = view.get(RESOURCE, key.namespace, key.name)
        service = view.get(SERVICES, key.namespace, key.name)
        wanted: list[discovery.EndpointSlice] = []
        if endpoints and service and _is_mirrored(endpoints.message, service.message):
            wanted = [
                new_slice
                for subset in endpoints.message.subsets
                for family in ip_families.FAMILIES
                if (new_slice := _slice(endpoints.message, subset, family)).endpoints
            ]
        actions: list[WriteAction] = []
        for family in ip_families.FAMILIES:  # A slice's address type is immutable.
            actions += _family_actions(
                view,
                key,
                [entry for entry in managed if entry.message.addressType == family],
                [item for item in wanted if item.addressType == family],
            )
        return Decision(actions)


def _family_actions(
    view: ClusterView,
    key: ReconcileKey,
    managed: list[CacheEntry],
    desired: list[discovery.EndpointSlice],
) -> list[WriteAction]:
    """Return the writes that turn one family's existing slices into the wanted ones."""
    actions: list[WriteAction] = []
    for entry, item in zip(managed, desired, strict=False):
        actions += _update_actions(entry, item)
    for entry in managed[len(desired) :]:
        actions.append(WriteAction(Intent.deletion_of(entry)))
    if accepts_new_objects(view, key.namespace):
        for item in desired[len(managed) :]:
            item.metadata.generateName = key.name[:NAME_PREFIX_MAX] + "-"
            actions.append(WriteAction(Intent(IntentVerb.CREATE, SLICES, key.namespace, "", item)))
    return actions


def _is_mirrored(endpoints: core.Endpoints, service: core.Service) -> bool:
    metadata = endpoints.metadata
    return not (
        service.spec.selector
        or MANAGED_BY_LABEL in metadata.labels
        or metadata.labels.get(SKIP_MIRROR) == "true"
        or ELECTION in metadata.annotations
        or metadata.HasField("deletionTimestamp")
    )


def _slice(
    endpoints: core.Endpoints, subset: core.EndpointSubset, family: str
) -> discovery.EndpointSlice:
    new_slice = discovery.EndpointSlice(addressType=family)
    metadata = new_slice.metadata
    metadata.namespace = endpoints.metadata.namespace
    metadata.labels.update(endpoints.metadata.labels)
    metadata.labels.update({SERVICE_NAME: endpoints.metadata.name, MANAGED_BY: MANAGER})
    source_annotations = endpoints.metadata.annotations.items()
    metadata.annotations.update(
        {key: text for key, text in source_annotations if key != LAST_APPLIED}
    )
    kind = kinds.by_resource(RESOURCE)
    metadata.ownerReferences.append(owners.controller_reference(kind, endpoints))
    for port in subset.ports:
        slice_port = new_slice.ports.add(name=port.name, protocol=port.protocol, port=port.port)
        if port.appProtocol:
            slice_port.appProtocol = port.appProtocol
    addresses = [(address, True) for address in subset.addresses]
    addresses += [(address, False) for address in subset.notReadyAddresses]
    addresses = [pair for pair in addresses if ip_families.family_of(pair[0].ip) == family]
    for address, ready in addresses[:SUBSET_ADDRESSES_MAX]:
        endpoint = new_slice.endpoints.add(addresses=[ip_families.canonical(address.ip)])
        endpoint.conditions.ready = ready
        if address.hostname:
            endpoint.hostname = address.hostname
        if address.nodeName:
            endpoint.nodeName = address.nodeName
        if address.HasField("targetRef"):
            endpoint.targetRef.CopyFrom(address.targetRef)
    return new_slice


def _update_actions(entry: CacheEntry, desired: discovery.EndpointSlice) -> Iterable[WriteAction]:
    old: discovery.EndpointSlice = entry.message
    metadata = old.metadata
    if (
        list(old.endpoints) == list(desired.endpoints)
        and list(old.ports) == list(desired.ports)
        and dict(metadata.labels) == dict(desired.metadata.labels)
        and dict(metadata.annotations) == dict(desired.metadata.annotations)
    ):
        return ()
    return (WriteAction(Intent.update_of(entry, desired)),)


def _on_slice_change(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.entry
    if entry.message.metadata.labels.get(MANAGED_BY) != MANAGER:
        return ()
    return (ReconcileKey(entry.key.namespace, entry.message.metadata.labels.get(SERVICE_NAME, "")),)


REGISTRATION = ControllerRegistration(
    create=lambda _: EndpointSliceMirroringController(), runs_in_plan=True, order=40
)
