"""The volume lifecycle controller: sets each PersistentVolume's phase and reclaims released ones.

With the Retain policy, the object and its data are kept. With Delete, the volume's provisioner
removes both once it is Released. That is a CSI driver (through `csi.deleter` or its sidecar), an
external provisioner or the built-in one. For a built-in volume this controller deletes the object,
and the node agent removes the finalizer NODE_DATA_FINALIZER once it has recorded the data as a
deleted volume, or erased it. If the node no longer exists, this controller removes that finalizer.
The data of statically provisioned volumes is never deleted. A deleted PersistentVolume remains
while it is bound to a claim or attached to a node.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, csi, deleted, directories, forgotten
from holdfast.control.cache.indexes import CLAIM, CLAIMS_AT
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.storage.v1.storage_pb2 import VolumeAttachment
    from holdfast.control.cache import CacheEntry, CacheUpdate

CLAIMS, VOLUMES = claims.CLAIMS, claims.VOLUMES
KEPT = (
    "the data stays where it is: only dynamically provisioned volumes are deleted with their claim"
)
"""The status message of a statically provisioned volume with the Delete policy."""
SHARED = (
    "the data stays where it is: the volume's handle contains an unexpanded template, so other"
    " volumes may share its directory"
)
"""The status message of a volume whose data is not deleted because others may share it."""
UPGRADE_RECHECK_S = 10.0


class VolumeLifecycleController:
    """Maintains and reclaims volumes. A key names a PersistentVolume."""

    name = "persistent-volume-lifecycle"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            VOLUMES: own_key,
            CLAIMS: _claim_changed,
            "nodes": _node_gone,
            "pods": _pod_ready,
            csi.ATTACHMENTS: detached_volume,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in the volume's lifecycle."""
        entry = view.get(VOLUMES, "", key.name)
        if entry is None:
            return NOTHING
        volume: core.PersistentVolume = entry.message
        claim = _claim_of(view, volume)
        if volume.metadata.HasField("deletionTimestamp"):
            return _finalize(view, entry, claim, now)
        if (annotation_update := _annotate(view, entry, claim)).actions:
            return annotation_update
        if not volume.spec.claimRef.uid:
            return _set_phase(entry, "Available", now)
        if claim is None:
            return _reclaim(entry, now)
        claimed_volume = claim.spec.volumeName
        if not claimed_volume:
            return NOTHING  # the binder acts next
        if claimed_volume == key.name:
            return _set_phase(entry, "Bound", now)
        deletes = volume.spec.persistentVolumeReclaimPolicy == "Delete"
        if deletes and forgotten.ADOPT_FOR in volume.metadata.annotations:
            return NOTHING  # it is about to replace the claim's volume
        if deletes and claims.is_provisioned(volume):
            return _reclaim(entry, now)
        return _unbind(entry)


def is_reclaimed(view: ClusterView, volume: core.PersistentVolume) -> bool:
    """Return whether a volume has the reclaim policy Delete, and no claim keeps it any more."""
    is_over = volume.spec.claimRef.uid or volume.metadata.HasField("deletionTimestamp")
    deletes = volume.spec.persistentVolumeReclaimPolicy == "Delete"
    return bool(deletes and is_over and _claim_of(view, volume) is None)


def _annotate(
    view: ClusterView, entry: CacheEntry, claim: core.PersistentVolumeClaim | None
) -> Decision:
    """Record what a built-in volume's node or pool must know, also once the claim is gone."""
    wanted: dict[str, str] = {}
    if claims.is_builtin(entry.message):
        wanted[directories.ANNOTATION] = _directory_state(view, entry)
    if claim is not None and deleted.handle_of(entry.message):
        namespace = view.get("namespaces", "", claim.metadata.namespace)
        wanted[deleted.NAMESPACE_UID] = namespace.message.metadata.uid if namespace else ""
        wanted[deleted.CLAIM_LABELS] = deleted.labels_text(claim)
        wanted[deleted.ERASE] = "true" if deleted.is_temporary(claim) else ""

    def record(copy: core.PersistentVolume) -> None:
        for key, value in wanted.items():
            if value:
                copy.metadata.annotations[key] = value
            else:
                copy.metadata.annotations.pop(key, None)

    return updates.update_object(entry, record) if wanted else NOTHING


def _directory_state(view: ClusterView, entry: CacheEntry) -> directories.DirectoryState:
    """Return whether the directory of a built-in volume exists yet.

    Earlier releases of Holdfast do not write the annotation. This function covers the volumes that
    they provisioned, and the nodes that still run them.
    """
    volume, reference = entry.message, entry.message.spec.claimRef
    pod_entries = view.by_index("pods", CLAIM, f"{reference.namespace}/{reference.name}")
    pods = [pod_entry.message for pod_entry in pod_entries]
    state = directories.state(volume, pods)
    if state is directories.DirectoryState.PENDING and any(map(readiness.pod_ready, pods)):
        return directories.DirectoryState.CREATED
    return state


def _finalize(
    view: ClusterView, entry: CacheEntry, claim: core.PersistentVolumeClaim | None, now: float
) -> Decision:
    volume = entry.message
    finalizers = volume.metadata.finalizers
    if claim is None and volume.status.phase == "Bound":
        return _reclaim(entry, now)  # a provisioner deletes the data of Released volumes only
    if claims.VOLUME_PROTECTION in finalizers:
        if claim is not None and claim.spec.volumeName == entry.key.name:
            return _set_phase(entry, "Bound", now)
        if is_attached(view, entry.key.name):
            return NOTHING
        if awaits_upgrade(view, volume):
            return Decision(requeue_at=now + UPGRADE_RECHECK_S)
        return updates.remove_finalizer(entry, claims.VOLUME_PROTECTION)
    if claims.NODE_DATA_FINALIZER in finalizers:
        is_retained = volume.spec.persistentVolumeReclaimPolicy != "Delete"
        if is_retained or view.get("nodes", "", node_of(volume)) is None:
            return updates.remove_finalizer(entry, claims.NODE_DATA_FINALIZER)
    return NOTHING


def awaits_upgrade(view: ClusterView, volume: core.PersistentVolume) -> bool:
    """Return whether the volume's node still has an agent that would erase data that is to stay."""
    if not (claims.is_builtin(volume) and is_reclaimed(view, volume) and deleted.is_kept(volume)):
        return False
    node = view.get("nodes", "", node_of(volume))
    features = node.message.status.declaredFeatures if node else ()
    return claims.CLAIMS_FEATURE in features and deleted.FEATURE not in features


def is_attached(view: ClusterView, name: str) -> bool:
    """Return whether a PersistentVolume has a VolumeAttachment."""
    return any(attached_volume(entry.message) == name for entry in view.list(csi.ATTACHMENTS))


def attached_volume(attachment: VolumeAttachment) -> str:
    """Return the name of the PersistentVolume that an attachment is for."""
    return attachment.spec.source.persistentVolumeName


def _reclaim(entry: CacheEntry, now: float) -> Decision:
    """Apply the reclaim policy to a volume whose claim is gone."""
    volume = entry.message
    if volume.spec.persistentVolumeReclaimPolicy != "Delete":
        return _set_phase(entry, "Released", now)
    if not claims.is_provisioned(volume):
        return _set_phase(entry, "Failed", now, KEPT)
    if claims.may_share_data(volume):
        return _set_phase(entry, "Failed", now, SHARED)
    if volume.status.phase != "Released" or not claims.is_builtin(volume):
        return _set_phase(entry, "Released", now)
    return Decision([WriteAction(Intent(IntentVerb.DELETE, *entry.key, uid=volume.metadata.uid))])


def _unbind(entry: CacheEntry) -> Decision:
    """Unbind a volume whose claim is bound to another volume. A user's pre-binding is kept."""

    def clear_binding(copy: Any) -> None:
        if claims.BOUND_BY_CONTROLLER in copy.metadata.annotations:
            del copy.metadata.annotations[claims.BOUND_BY_CONTROLLER]
            copy.spec.ClearField("claimRef")
        else:
            copy.spec.claimRef.ClearField("uid")

    return updates.update_object(entry, clear_binding)


def _set_phase(entry: CacheEntry, phase: str, now: float, message: str = "") -> Decision:
    if entry.message.status.phase == phase:
        return NOTHING

    def set_phase(copy: Any) -> None:
        copy.status.Clear()
        copy.status.phase = phase
        copy.status.lastPhaseTransitionTime.seconds = int(now)
        if message:
            copy.status.message = message

    decision = updates.update_object(entry, set_phase, "status")
    if not message:
        return decision
    event = updates.volume_event(entry, "VolumeFailedDelete", message, warning=True)
    return Decision(decision.actions, events=[event])


def _claim_of(
    view: ClusterView, volume: core.PersistentVolume
) -> core.PersistentVolumeClaim | None:
    """Return the claim with the name and uid in the volume's `claimRef`, or None if it is gone."""
    reference = volume.spec.claimRef
    entry = view.get(CLAIMS, reference.namespace, reference.name) if reference.uid else None
    if entry is None or entry.message.metadata.uid != reference.uid:
        return None
    claim: core.PersistentVolumeClaim = entry.message
    return claim


def _claim_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the volumes that a claim names, before and after the update.

    If the claim was deleted or its `volumeName` changed, add the volumes that reference the claim.
    """
    entries = [entry for entry in (update.old, update.new) if entry is not None]
    volume_names = {entry.message.spec.volumeName: None for entry in entries}
    if update.new is None or len(volume_names) > 1:
        claim, key = entries[0].message, entries[0].key
        for volume in view.by_index(VOLUMES, CLAIM, f"{key.namespace}/{key.name}"):
            if claims.refers_to(volume.message, claim):
                volume_names[volume.key.name] = None
    return [ReconcileKey("", name) for name in volume_names if name]


def _pod_ready(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the volumes of a pod that has become ready."""
    entry = update.new
    if entry is None or not entry.listed[CLAIMS_AT] or not readiness.pod_ready(entry.message):
        return
    if update.old is None or not readiness.pod_ready(update.old.message):
        for name in claims.used_by(entry.message):
            claim = view.get(CLAIMS, entry.key.namespace, name)
            if claim is not None and claim.message.spec.volumeName:
                yield ReconcileKey("", claim.message.spec.volumeName)


def detached_volume(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the key of the volume whose VolumeAttachment was deleted, if one was."""
    if update.new is not None or update.old is None:
        return ()
    return (ReconcileKey("", attached_volume(update.old.message)),)


def _node_gone(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the volumes of a deleted node, which has no agent left to finalize them."""
    if update.new is not None or update.old is None:
        return ()
    return map(updates.key_of, view.by_index(VOLUMES, "spec.nodeName", update.old.key.name))


REGISTRATION = ControllerRegistration(
    create=lambda _: VolumeLifecycleController(), runs_in_plan=True, order=260
)
