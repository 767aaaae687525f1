"""Reconciles all objects of one multi-cluster Service.

An import takes three reconciles, because each object needs the UID of its owner: the ServiceImport,
then its derived Service, then the EndpointSlices. A cluster that has never been a member is left
alone, so that another implementation of the API can run in it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.federation import federation, multicluster
from holdfast.api.features.federation.multicluster import EXPORTED_SERVICES, EXPORTS, IMPORTS
from holdfast.api.kinds.indexes import SERVICE, SERVICE_LABEL
from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.control.controllers.custom_status import CustomCondition
from holdfast.control.controllers.endpointslice.controller import MANAGED_BY
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.federation.multicluster import (
    conflicts,
    derived,
    exports,
    imports,
    writes,
)
from holdfast.control.features.federation.multicluster.membership import ClusterSet, cluster_set_of
from holdfast.control.registry.addresses import cidrs
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.control.cache import CacheEntry, CacheUpdate


@dataclass(frozen=True, slots=True)
class _Subject:
    """The inputs of one reconcile."""

    view: ClusterView
    key: ReconcileKey
    now: float
    cluster_set: ClusterSet

    def get(self, resource: str) -> CacheEntry | None:
        """Return the object of a resource that has the Service's name."""
        return self.view.get(resource, self.key.namespace, self.key.name)

    def indexed(self, resource: str, service: str) -> Sequence[CacheEntry]:
        """Return the objects that belong to a Service of the namespace."""
        return self.view.by_index(resource, SERVICE, f"{self.key.namespace}/{service}")

    def source_slices(self) -> list[EndpointSlice]:
        """Return the slices of this cluster's Service, in an order that every leader shares."""
        entries = sorted(self.indexed(SLICES, self.key.name), key=lambda entry: entry.key.name)
        return [entry.message for entry in entries]

    def imported_slices(self) -> list[CacheEntry]:
        """Return the slices that this controller has written."""
        return [
            entry
            for entry in self.indexed(SLICES, multicluster.derived_name(self.key.name))
            if entry.message.metadata.labels.get(MANAGED_BY) == derived.MANAGER
        ]


class MultiClusterServiceController:
    """Exports and imports Services. A key names a Service in any of the clusters."""

    name = "multicluster-service-controller"
    interval_s = 0.02

    def __init__(self) -> None:
        self._cluster_set = ClusterSet()
        # Why the last write of each Service's ExportedService or derived objects was rejected.
        self._rejections: dict[tuple[ReconcileKey, str], str] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            federation.RESOURCE: self._member_changed,
            EXPORTED_SERVICES: _exported_service_changed,
            kinds.CUSTOM: _custom_object_changed,
            CRD_RESOURCE: _definition_changed,
            "services": _service_changed,
            SLICES: _slice_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Publish this cluster's export, and import the exports of all members."""
        subject = _Subject(view, key, now, self._cluster_set)
        actions: list[WriteAction] = []
        shared, stored = [], None
        for entry in subject.indexed(EXPORTED_SERVICES, key.name):
            if entry.key.name == key.name:
                stored = entry
            elif entry.message.cluster in subject.cluster_set.peers:
                shared.append(entry.message)
            else:
                actions += writes.delete(entry)
        # A cluster that has left goes on serving its own exports to itself.
        cluster = subject.cluster_set.name or (stored.message.cluster if stored else "")
        export, service = subject.get(EXPORTS) if cluster else None, subject.get("services")
        problem = exports.problem_of(key.name, service.message if service else None)
        if export is None or problem:
            self._rejections.pop((key, EXPORTS), None)
            actions += writes.delete(stored)
            actions += self._import(subject, conflicts.merge(shared) if shared else None, cluster)
            if export and problem:
                actions += imports.write_invalid_status(export, problem, now)
        else:
            assert service is not None
            slices, pod_ranges = subject.source_slices(), subject.cluster_set.pod_ranges
            local = exports.export_service(export, service.message, slices, cluster, pod_ranges)
            merged = conflicts.merge([local.exported, *shared])
            actions += self._import(subject, merged, cluster)
            actions += self._export(subject, export, local, merged)
        return Decision(actions[:WRITES_MAX], now if len(actions) > WRITES_MAX else None)

    def _export(
        self,
        subject: _Subject,
        export: CacheEntry,
        local: exports.LocalExport,
        merged: conflicts.MergedService,
    ) -> list[WriteAction]:
        """Return the writes of the ExportedService and of the ServiceExport's status."""
        actions = writes.put(subject.view, EXPORTED_SERVICES, local.exported)
        actions, rejection = self._track((subject.key, EXPORTS), actions)
        ready = imports.export_condition(
            local,
            is_member=bool(subject.cluster_set.name),
            is_stored=subject.get(EXPORTED_SERVICES) is not None,
        )
        service_import = subject.get(IMPORTS)
        if service_import is not None and not imports.is_managed(service_import):
            rejection = "A ServiceImport of this name exists, and Holdfast did not create it"
        if rejection:
            ready = CustomCondition("Ready", False, "Failed", rejection)
        return actions + imports.write_export_status(export, merged, ready, subject.now)

    def _import(
        self, subject: _Subject, merged: conflicts.MergedService | None, cluster: str
    ) -> list[WriteAction]:
        """Return the writes of the ServiceImport and of the objects that are derived from it."""
        view, key, entry = subject.view, subject.key, subject.get(IMPORTS)
        service = view.get("services", key.namespace, multicluster.derived_name(key.name))
        is_taken = service is not None and not derived.is_managed(service.message)
        service = None if is_taken else service
        is_foreign = entry is not None and not imports.is_managed(entry)
        if merged is None or is_foreign:
            self._rejections.pop((key, IMPORTS), None)
            return writes.delete(*subject.imported_slices(), service, None if is_foreign else entry)
        if view.get(CRD_RESOURCE, "", IMPORTS) is None:
            return []
        families = merged.families(_supported_families(view))
        actions: list[WriteAction] = []
        ready = CustomCondition("Ready", False, "Pending", "The derived Service is not created yet")
        if service is not None and not derived.can_update(service.message, merged, families):
            actions, service = writes.delete(*subject.imported_slices(), service), None
        elif is_taken:
            message = f'Another Service has the name "{multicluster.derived_name(key.name)}"'
            ready = ready._replace(reason="Failed", message=message)
        elif not families:
            message = "This cluster has none of the service's IP families"
            ready = ready._replace(reason="IPFamilyNotSupported", message=message)
        elif entry is not None:
            existing = service.message if service else None
            desired = derived.derived_service(entry, merged, families, cluster, existing)
            actions = writes.put(view, "services", desired)
            if existing is not None:
                actions += _write_slices(subject, desired, merged, cluster)
                ready = imports.ready_condition(merged, subject.cluster_set.silent)
        actions, rejection = self._track((key, IMPORTS), actions)
        if rejection:
            ready = CustomCondition("Ready", False, "Failed", rejection)
        served_by = service.message if service else None
        desired_import = imports.desired_import(key, merged, served_by, entry)
        own_writes = writes.put(view, IMPORTS, desired_import)
        if entry is not None and not own_writes:
            own_writes = imports.write_import_status(entry, merged, ready, subject.now)
        return actions + own_writes

    def _track(
        self, key: tuple[ReconcileKey, str], actions: list[WriteAction]
    ) -> tuple[list[WriteAction], str]:
        """Make the actions record a rejection, and return them with that of the last attempt."""
        record = partial(self._rejections.__setitem__, key)
        rejection = self._rejections.pop(key, "")
        tracked = [replace(action, on_failure=record) for action in actions]
        return tracked, rejection if actions else ""

    def _member_changed(self, view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
        before, after = self._cluster_set, cluster_set_of(view)
        self._cluster_set = after
        if (before.name, before.pod_ranges) != (after.name, after.pod_ranges):
            return _all_keys(view)
        changed = (before.peers ^ after.peers) | (before.silent ^ after.silent)
        return [
            _key_of(entry)
            for name in sorted(changed)
            for entry in view.by_index(EXPORTED_SERVICES, multicluster.CLUSTER_INDEX, name)
        ]


def _write_slices(
    subject: _Subject, service: Service, merged: conflicts.MergedService, cluster: str
) -> list[WriteAction]:
    local_slices = {cluster: subject.source_slices()}
    slices = derived.imported_slices(service, merged, local_slices, subject.cluster_set.silent)
    names = {endpoint_slice.metadata.name for endpoint_slice in slices}
    return [
        *(action for item in slices for action in writes.put(subject.view, SLICES, item)),
        *writes.delete(*(old for old in subject.imported_slices() if old.key.name not in names)),
    ]


def _supported_families(view: ClusterView) -> list[str]:
    families = [ip_families.family_of(cidr) for cidr in cidrs.active_networks(view.list(CIDRS))]
    return families or [ip_families.IPV4, ip_families.IPV6]


def _key_of(exported: CacheEntry) -> ReconcileKey:
    return ReconcileKey(exported.key.namespace, multicluster.service_name(exported.key.name))


def _all_keys(view: ClusterView) -> list[ReconcileKey]:
    return [
        *map(_key_of, view.list(EXPORTED_SERVICES)),
        *(ReconcileKey(entry.key.namespace, entry.key.name) for entry in view.list(EXPORTS)),
    ]


def _exported_service_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [_key_of(entry) for entry in (update.old, update.new) if entry]


def _custom_object_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    resource, namespace, name = update.entry.key
    return (ReconcileKey(namespace, name),) if resource in (EXPORTS, IMPORTS) else ()


def _definition_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return _all_keys(view) if update.new and update.new.key.name == IMPORTS else ()


def _service_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [
        key
        for entry in (update.old, update.new)
        if entry is not None
        for key in _keys_for(view, entry, entry.key.name)
    ]


def _slice_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if not view.get(CRD_RESOURCE, "", EXPORTS):
        return ()
    return [
        key
        for entry in (update.old, update.new)
        if entry is not None
        for key in _keys_for(view, entry, entry.message.metadata.labels.get(SERVICE_LABEL, ""))
    ]


def _keys_for(view: ClusterView, entry: CacheEntry, service: str) -> Iterable[ReconcileKey]:
    """Yield the export and the import that an object of the Service `service` affects."""
    namespace = entry.key.namespace
    if view.get(EXPORTS, namespace, service):
        yield ReconcileKey(namespace, service)
    if service.endswith(multicluster.DERIVED_SUFFIX):
        # A Service that only occupies the derived name has no label.
        imported = entry.message.metadata.labels.get(multicluster.SERVICE_NAME_LABEL)
        yield ReconcileKey(namespace, imported or service.removesuffix(multicluster.DERIVED_SUFFIX))


REGISTRATION = ControllerRegistration(
    create=lambda _: MultiClusterServiceController(), runs_in_plan=False
)
