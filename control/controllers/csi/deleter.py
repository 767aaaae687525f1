"""The CSI deleter: deletes Released volumes whose reclaim policy is Delete.

Once the volume is not attached to any node, the deleter marks the PersistentVolume for deletion,
calls the driver's DeleteVolume, and then removes the provisioner finalizer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects.storage import claims, csi
from holdfast.api.objects.storage.sidecars import Sidecar, sanitize_driver_name
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, services, sidecars
from holdfast.control.controllers.csi.attacher import ATTACHER_FINALIZER_PREFIX
from holdfast.control.controllers.csi.provisioner import DELETION_SECRET
from holdfast.control.controllers.persistentvolume.lifecycle import detached_volume, is_attached
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate


class CsiDeleter:
    """Deletes CSI volumes. A key names a PersistentVolume."""

    name = "csi-volume-removal"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            claims.VOLUMES: own_key,
            csi.ATTACHMENTS: detached_volume,
            csi.NODES: _drivers_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in deleting the volume."""
        entry = view.get(claims.VOLUMES, "", key.name)
        if entry is None:
            return NOTHING
        volume: core.PersistentVolume = entry.message
        if not _is_due(volume):
            return _drop_attacher_finalizer(view, entry, now)
        if not _should_delete_data(volume):
            return updates.remove_finalizer(entry, claims.PROVISIONER_FINALIZER)
        source, annotations = volume.spec.persistentVolumeSource.csi, volume.metadata.annotations
        released = volume.status.phase == "Released"  # the sidecar deletes only Released volumes
        if released and sidecars.find(view, source.driver, Sidecar.PROVISIONER):
            return sidecars.defer_to_sidecar(now)
        if is_attached(view, key.name):
            return NOTHING
        service = services.find(view, source.driver, volume=volume)
        if service is None:
            text = f'waiting for the controller service of the driver "{source.driver}" on a node'
            return updates.event_decision(entry, "VolumeFailedDelete", text, warning=True)
        if not volume.metadata.HasField("deletionTimestamp"):
            return _delete_object(entry)
        secret_reference = [
            annotations.get(f"{DELETION_SECRET}{part}", "") for part in ("namespace", "name")
        ]
        try:
            secrets = requests.secret_data(view, *secret_reference)
        except requests.MissingReferenceError as missing:
            return updates.event_decision(entry, "VolumeFailedDelete", str(missing), warning=True)
        request = wire.DeleteVolumeRequest(volume_id=source.volumeHandle, secrets=secrets)
        csi_call = CsiCall(
            service.node,
            source.driver,
            "DeleteVolume",
            request,
            partial(_on_deleted, entry.key),
            partial(updates.report_csi_error, "VolumeFailedDelete", entry.key),
        )
        return Decision(csi_call=csi_call)


def _is_due(volume: core.PersistentVolume) -> bool:
    """Return whether the deleter must act: delete the data, or remove the provisioner finalizer."""
    meta = volume.metadata
    if not meta.HasField("deletionTimestamp"):
        return volume.status.phase == "Released" and _should_delete_data(volume)
    return (
        claims.PROVISIONER_FINALIZER in meta.finalizers
        and claims.VOLUME_PROTECTION not in meta.finalizers
        # Other provisioners use the same finalizer, and remove it themselves.
        and (
            volume.spec.persistentVolumeSource.HasField("csi") or not claims.is_provisioned(volume)
        )
    )


def _should_delete_data(volume: core.PersistentVolume) -> bool:
    """Return whether the volume's driver should delete its data."""
    return (
        volume.spec.persistentVolumeReclaimPolicy == "Delete"
        and claims.is_deletable(volume)
        and not claims.is_builtin(volume)
        and not claims.may_share_data(volume)
    )


def _drop_attacher_finalizer(view: ClusterView, entry: CacheEntry, now: float) -> Decision:
    """Remove the finalizer that an uninstalled external-attacher left on a deleted volume.

    The finalizer is removed only when no other one remains, which shows that the volume is not
    attached to any node.
    """
    meta, driver = entry.message.metadata, entry.message.spec.persistentVolumeSource.csi.driver
    finalizer = ATTACHER_FINALIZER_PREFIX + sanitize_driver_name(driver)
    if not meta.HasField("deletionTimestamp") or [*meta.finalizers] != [finalizer]:
        return NOTHING
    if sidecars.find(view, driver, Sidecar.ATTACHER):
        return sidecars.defer_to_sidecar(now)
    return updates.remove_finalizer(entry, finalizer)


def _delete_object(entry: CacheEntry) -> Decision:
    """Delete the PersistentVolume, after adding the finalizer if a sidecar did not add it."""
    if claims.PROVISIONER_FINALIZER not in entry.message.metadata.finalizers:
        return updates.add_finalizer(entry, claims.PROVISIONER_FINALIZER)
    return Decision([WriteAction(Intent.deletion_of(entry))])


def _on_deleted(key: Any, view: ClusterView, _reply: Any, _now: float) -> Decision:
    entry = view.get(*key)
    return (
        NOTHING if entry is None else updates.remove_finalizer(entry, claims.PROVISIONER_FINALIZER)
    )


def _drivers_changed(view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [
        updates.key_of(volume) for volume in view.list(claims.VOLUMES) if _is_due(volume.message)
    ]


REGISTRATION = ControllerRegistration(create=lambda _: CsiDeleter(), runs_in_plan=False, order=280)
