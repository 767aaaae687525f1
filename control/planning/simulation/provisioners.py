"""Simulates CSI drivers and external provisioners for `holdfast plan`.

The simulation runs on a copy of the cluster's state, where a new claim gets its volume at once.
Every node can use such a volume. A claim that was already waiting for its provisioner when the copy
was made keeps waiting, and so does one whose CSI driver is not installed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects.storage import claims, csi
from holdfast.control.controllers.persistentvolume import local_provisioner
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate


class SimulatedProvisioner:
    """The controller that creates simulated volumes. A key names a claim."""

    name = "assumed-provisioner"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {claims.CLAIMS: _on_provisioner_assigned}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Create the volume that the claim's provisioner would create."""
        entry = view.get(claims.CLAIMS, key.namespace, key.name)
        if entry is None or view.get(claims.VOLUMES, "", claims.volume_name_for(entry.message)):
            return NOTHING
        claim: core.PersistentVolumeClaim = entry.message
        if not _could_be_running(view, _provisioner_of(view, claim)):
            return NOTHING
        volume = core.PersistentVolume()
        volume.metadata.name = claims.volume_name_for(claim)
        if claims.backup_of(claim):
            volume.metadata.annotations[claims.RESTORED_FOR] = claim.metadata.uid
        spec = volume.spec
        spec.capacity.MergeFrom(claim.spec.resources.requests)
        spec.accessModes.extend(claim.spec.accessModes)
        spec.storageClassName, spec.volumeMode = class_of(claim), claim.spec.volumeMode
        spec.claimRef.CopyFrom(local_provisioner.claim_reference(claim))
        spec.persistentVolumeSource.hostPath.path = f"/{volume.metadata.name}"
        intent = Intent(IntentVerb.CREATE, claims.VOLUMES, "", volume.metadata.name, volume)
        return Decision([WriteAction(intent)])


def _provisioner_of(view: ClusterView, claim: core.PersistentVolumeClaim) -> str:
    """Return the claim's provisioner. One from a backup is not annotated, but its helper is."""
    if not claims.backup_of(claim):
        return claim.metadata.annotations.get(claims.PROVISIONER, "")
    storage_class = view.get(claims.CLASSES, "", class_of(claim))
    name: str = storage_class.message.provisioner if storage_class else ""
    return name if claims.is_driver(name) else ""


def _on_provisioner_assigned(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the key of a claim that just got its provisioner."""
    if update.old is None or update.new is None:
        return ()
    before, after = (entry.message.metadata.annotations for entry in (update.old, update.new))
    new = claims.PROVISIONER in after and claims.PROVISIONER not in before
    return (ReconcileKey(update.new.key.namespace, update.new.key.name),) if new else ()


def _could_be_running(view: ClusterView, provisioner: str) -> bool:
    """Return whether the provisioner could be running in the cluster.

    A CSI driver must be registered on some node. Other provisioners, whose names contain a slash,
    leave no trace until they create a volume, so they are assumed to be running.
    """
    registered = (csi.find_node_driver(each.message, provisioner) for each in view.list(csi.NODES))
    return "/" in provisioner or any(each is not None for each in registered)
