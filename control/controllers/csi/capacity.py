"""The CSI capacity controller: publishes the free space of drivers for the scheduler.

For each driver whose CSIDriver sets `storageCapacity`, it keeps one CSIStorageCapacity per topology
and WaitForFirstConsumer StorageClass. It polls the driver every minute, and whenever a volume of
the class is created or deleted. While the driver does not respond, the last value stays published.
CSIStorageCapacities that this controller did not create are left alone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects.storage import claims, csi, csi_migration
from holdfast.api.objects.storage.sidecars import Sidecar
from holdfast.api.storage.v1 import storage_pb2 as storage
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, services, sidecars
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

POLL_S = 60.0
NAMESPACE = "kube-system"


class CsiCapacityController:
    """Maintains CSIStorageCapacities.

    A key's `name` is that of a StorageClass, and its `uid` field holds a topology's segments as
    JSON.
    """

    name = "csi-capacity"
    interval_s = 1.0
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        # The names of the nodes, by driver and then by topology as JSON.
        self._nodes: dict[str, dict[str, dict[str, None]]] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            csi.NODES: self._node_changed,
            csi.DRIVERS: self._all_keys,
            claims.CLASSES: self._all_keys,
            claims.VOLUMES: self._volume_changed,
            csi.CAPACITIES: _added_or_deleted,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Call GetCapacity, or delete the object if its class or topology is gone."""
        entry = view.get(claims.CLASSES, "", key.name)
        driver = _driver(view, entry)
        nodes = self._nodes.get(driver, {}).get(key.uid)
        existing = view.get(csi.CAPACITIES, NAMESPACE, _capacity_name(key))
        delete_existing = (
            NOTHING
            if existing is None
            else Decision([WriteAction(Intent(IntentVerb.DELETE, *existing.key))])
        )
        if entry is None or not nodes:
            return delete_existing
        if sidecars.find(view, driver, Sidecar.PROVISIONER):
            return sidecars.defer_to_sidecar(now, delete_existing)
        service = services.find(view, driver, near=min(nodes))
        if service is None or csi.GET_CAPACITY not in service.capabilities:
            failure = _report_failure(
                entry, f'no controller service of "{driver}" reports its capacity'
            )
            return replace(failure, requeue_at=now + POLL_S)
        request = wire.GetCapacityRequest(
            parameters=requests.parameters(csi_migration.storage_class(entry.message))
        )
        if segments := json.loads(key.uid):
            request.accessible_topology.segments.update(segments)
        csi_call = CsiCall(
            service.node,
            driver,
            "GetCapacity",
            request,
            partial(_on_capacity, key),
            lambda _view, error, _now: _report_failure(entry, str(error)),
        )
        return Decision(csi_call=csi_call)

    def _node_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        before, after = _topologies(update.old), _topologies(update.new)
        for driver, segments, node in before:
            topologies = self._nodes[driver]
            multimaps.discard(topologies, segments, node)
        for driver, segments, node in after:
            self._nodes.setdefault(driver, {}).setdefault(segments, {})[node] = None
        return [
            ReconcileKey("", entry.key.name, segments)
            for driver, segments, _ in (*before, *after)
            for entry in view.list(claims.CLASSES)
            if _driver(view, entry) == driver
        ]

    def _all_keys(self, view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return all keys, because a changed CSIDriver or StorageClass can affect any of them."""
        yield from map(_key_of, view.list(csi.CAPACITIES, NAMESPACE))
        for entry in view.list(claims.CLASSES):
            yield from self._keys_of_class(view, entry.key.name)

    def _volume_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.old and update.new:
            return ()
        return self._keys_of_class(view, update.entry.message.spec.storageClassName)

    def _keys_of_class(self, view: ClusterView, name: str) -> list[ReconcileKey]:
        driver = _driver(view, view.get(claims.CLASSES, "", name))
        return [ReconcileKey("", name, segments) for segments in self._nodes.get(driver, ())]


def _driver(view: ClusterView, entry: CacheEntry | None) -> str:
    """Return the driver that reports the capacity of a class, or "" if there is none."""
    if entry is None or entry.message.volumeBindingMode != claims.WAIT:
        return ""
    csi_driver = view.get(csi.DRIVERS, "", csi_migration.storage_class(entry.message).provisioner)
    return (
        csi_driver.key.name
        if csi_driver is not None and csi_driver.message.spec.storageCapacity
        else ""
    )


def _topologies(entry: CacheEntry | None) -> list[tuple[str, str, str]]:
    """Return (driver, topology as JSON, node name) for each driver of a CSINode."""
    if entry is None:
        return []
    return [
        (driver.name, _segments_json(capabilities.topology), entry.key.name)
        for driver in entry.message.spec.drivers
        if (capabilities := csi.node_capabilities(entry.message, driver.name)) is not None
    ]


def _segments_json(segments: Mapping[str, str]) -> str:
    return json.dumps(dict(segments), sort_keys=True)


def _capacity_name(key: ReconcileKey) -> str:
    return "csisc-" + hashlib.sha256(f"{key.name} {key.uid}".encode()).hexdigest()[:20]


def _key_of(entry: CacheEntry) -> ReconcileKey:
    return ReconcileKey(
        "", entry.message.storageClassName, _segments_json(entry.message.nodeTopology.matchLabels)
    )


def _added_or_deleted(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the key of a CSIStorageCapacity that was added or deleted.

    Modifications are ignored, or a driver whose capacity keeps changing would be called endlessly.
    """
    return () if (update.old and update.new) else (_key_of(update.entry),)


def _on_capacity(
    key: ReconcileKey, view: ClusterView, reply: wire.GetCapacityResponse, now: float
) -> Decision:
    def fill(item: Any) -> None:
        item.capacity.string = requests.format_size(max(0, reply.available_capacity))
        item.ClearField("maximumVolumeSize")
        if reply.HasField("maximum_volume_size"):
            item.maximumVolumeSize.string = requests.format_size(
                max(0, reply.maximum_volume_size.value)
            )

    entry = view.get(csi.CAPACITIES, NAMESPACE, _capacity_name(key))
    if entry is not None:
        return Decision(updates.update_object(entry, fill).actions, now + POLL_S)
    capacity = storage.CSIStorageCapacity(storageClassName=key.name)
    capacity.nodeTopology.SetInParent()  # an empty selector matches every node, a missing one none
    capacity.nodeTopology.matchLabels.update(json.loads(key.uid))
    fill(capacity)
    intent = Intent(IntentVerb.CREATE, csi.CAPACITIES, NAMESPACE, _capacity_name(key), capacity)
    return Decision([WriteAction(intent)], now + POLL_S)


def _report_failure(entry: CacheEntry, reason: str) -> Decision:
    return updates.event_decision(entry, "CapacityUnknown", reason, warning=True)


REGISTRATION = ControllerRegistration(
    create=lambda _: CsiCapacityController(), runs_in_plan=False, order=330
)
"""This controller is not part of the `holdfast plan` dry run. Lower `order` values run first."""
