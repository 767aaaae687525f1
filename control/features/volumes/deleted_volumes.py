"""Finds the cluster's deleted volumes, says who may reach them, and plans adoption and erasure.

Both begin with the creation of a PersistentVolume of the same name, so only one of them succeeds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects.storage import claims, deleted, forgotten, matching, replicated
from holdfast.api.objects.storage.deleted import DeletionRecord, DeletionState
from holdfast.control.cache.indexes import NODE
from holdfast.control.controllers.csi.requests import FS_TYPE
from holdfast.control.controllers.persistentvolume import lifecycle, local_provisioner
from holdfast.control.features.volumes import adoption
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.planning.diagnosis.context import Permits


class DeletedVolumeEntry(NamedTuple):
    """A deleted volume, as the cluster knows it."""

    record: DeletionRecord
    node: str
    """The node that has the data, or "" for the storage pool."""
    state: DeletionState = DeletionState.DELETED
    volume: CacheEntry[core.PersistentVolume] | None = None
    """Its object, which it has in the other states."""

    @property
    def place(self) -> str:
        """Where the data is, for a sentence."""
        return f"node {self.node}" if self.node else "the storage pool"


def find_all(view: ClusterView, now: float) -> Iterator[DeletedVolumeEntry | None]:
    """Yield all deleted volumes, and None wherever the caller may let other work run."""
    for entry in view.list(claims.VOLUMES):
        yield _leaving(view, entry, now)
    for holder in (*view.list("nodes"), *view.list(replicated.POOLS)):
        yield from held_by(view, holder)
        yield None


def held_by(view: ClusterView, holder: CacheEntry) -> list[DeletedVolumeEntry]:
    """Return what a Node or the StoragePool lists, without the volumes that have an object."""
    node = holder.key.name if holder.key.resource == "nodes" else ""
    records = deleted.listed_in(holder.message.metadata, is_node=bool(node))
    if not records:
        return []
    volumes = view.by_index(claims.VOLUMES, NODE, node) if node else view.list(claims.VOLUMES)
    has_object = {deleted.handle_of(volume.message) for volume in volumes}
    return [DeletedVolumeEntry(each, node) for each in records if each.handle not in has_object]


def is_listed(view: ClusterView, handle: str) -> bool:
    """Return whether a Node or the StoragePool lists a deleted volume that has no object."""
    holders: list[CacheEntry] = [*view.list("nodes"), *view.list(replicated.POOLS)]
    return any(
        each.record.handle == handle
        for holder in holders
        if handle in holder.message.metadata.annotations.get(deleted.ANNOTATION, "")
        for each in held_by(view, holder)
    )


def _leaving(view: ClusterView, entry: CacheEntry, now: float) -> DeletedVolumeEntry | None:
    volume: core.PersistentVolume = entry.message
    if not lifecycle.is_reclaimed(view, volume) or not deleted.handle_of(volume):
        return None
    if not (deleted.is_kept(volume) or deleted.is_discarded(volume)):
        return None
    state = DeletionState.ERASING if deleted.is_discarded(volume) else DeletionState.DELETING
    record = deleted.record_of(volume, volume.metadata.deletionTimestamp.seconds or now)
    return DeletedVolumeEntry(record, node_of(volume), state, entry)


def has_namespace(view: ClusterView, record: DeletionRecord) -> bool:
    """Return whether the very namespace that had a volume still exists."""
    namespace = view.get("namespaces", "", record.namespace)
    return namespace is not None and namespace.message.metadata.uid == record.namespace_uid


def may_reach(view: ClusterView, permits: Permits, verb: str, record: DeletionRecord) -> bool:
    """Return whether a caller may do to a volume what `verb` does to a claim."""
    return permits(verb, claims.VOLUMES, "", "") or (
        has_namespace(view, record) and permits(verb, claims.CLAIMS, record.namespace, "")
    )


def plan_discard(view: ClusterView, found: DeletedVolumeEntry) -> Intent:
    """Return the write that has a volume erased."""
    if found.volume is not None:
        deleted.discard(changed := found.volume.copy_message())
        return Intent.update_of(found.volume, changed)
    deleted.discard(volume := _build(view, found))
    return _creation(volume)


def plan_adoption(view: ClusterView, found: DeletedVolumeEntry, claim: CacheEntry) -> Intent:
    """Return the write that gives a volume to a claim. Raises ApiError if that is impossible."""
    volume, wanted = _build(view, found), claim.message
    subject = f"volume {found.record.name}"
    if found.state is DeletionState.ERASING:
        raise ApiError(Reason.CONFLICT, f"{subject} was discarded, and is being erased")
    if found.state is DeletionState.DELETING:
        message = f"{subject} can be taken back once {found.place} has recorded its deletion"
        raise ApiError(Reason.CONFLICT, message)
    if problem := _mismatch(volume, wanted) or adoption.obstacle(view, claim):
        target = f"the claim {claim.key.namespace}/{claim.key.name}"
        raise ApiError(Reason.BAD_REQUEST, f"{subject} cannot go to {target}: {problem}")
    volume.metadata.annotations[forgotten.ADOPT_FOR] = f"{claim.key.namespace}/{claim.key.name}"
    volume.spec.accessModes[:] = wanted.spec.accessModes
    volume.spec.claimRef.CopyFrom(local_provisioner.claim_reference(wanted))
    namespace = view.get("namespaces", "", claim.key.namespace)
    volume.metadata.annotations[deleted.NAMESPACE_UID] = (
        namespace.message.metadata.uid if namespace else ""
    )
    return _creation(volume)


def _mismatch(volume: core.PersistentVolume, claim: core.PersistentVolumeClaim) -> str:
    another = "or name a new claim with --claim"
    if claim.metadata.HasField("deletionTimestamp"):
        return f"that is being deleted; wait until it is gone, {another}"
    if not claims.is_bound(claim) and claim.spec.volumeName not in ("", volume.metadata.name):
        return f"that waits for the volume {claim.spec.volumeName}; delete it, {another}"
    if (claim.spec.volumeMode or "Filesystem") != volume.spec.volumeMode:
        return f"the volume has the volumeMode {volume.spec.volumeMode}; delete that, {another}"
    is_for_one_node = replicated.is_replicated(volume) and not replicated.is_shared(volume)
    if is_for_one_node and any(mode.endswith("Many") for mode in claim.spec.accessModes):
        return f"the volume can be used on only one node at a time; delete that, {another}"
    if matching.requested_bytes(claim) < _requested_bytes(volume):  # It would escape the quota.
        size = volume.spec.capacity.get_or_create(matching.STORAGE).string
        return f"the volume has {size}; raise the claim's request to that, {another}"
    return ""


def _requested_bytes(volume: core.PersistentVolume) -> int:
    """Return the least that the volume's claim has requested. The pool rounds up to a MiB."""
    rounding = (1 << 20) - 1 if replicated.is_replicated(volume) else 0
    return int(matching.capacity_bytes(volume)) - rounding


def _build(view: ClusterView, found: DeletedVolumeEntry) -> core.PersistentVolume:
    name = found.record.name
    if found.node and view.get(claims.VOLUMES, "", name):  # The cluster has forgotten a move.
        name = f"{name}.{found.node}"
    volume = deleted.build_volume(found.record, name, found.node)
    storage_class = view.get(claims.CLASSES, "", found.record.storage_class)
    if storage_class is not None and not found.node:
        volume.spec.mountOptions.extend(storage_class.message.mountOptions)
        fs_type = storage_class.message.parameters.get(FS_TYPE)
        if fs_type and volume.spec.volumeMode != "Block":
            volume.spec.persistentVolumeSource.csi.fsType = fs_type
    return volume


def _creation(volume: core.PersistentVolume) -> Intent:
    return Intent(IntentVerb.CREATE, claims.VOLUMES, "", volume.metadata.name, volume)
