"""Acts on what nodes report about their attempts to mount volumes.

An attachment whose key Ceph rejects is replaced, whatever the cause: it may come from an older
backup file, or be older than the pool's keys. Damage becomes a condition of the claim, which keeps
all nodes from mounting the volume until it is repaired. A result counts only for an attachment of
the reporting node (I9).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import faults, keys
from holdfast.api.features.storagepool.faults import VolumeFault
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims, csi
from holdfast.api.rpc.v1.storage_reports_pb2 import MountResult
from holdfast.control.features.storagepool.assignments import find_attachment
from holdfast.control.features.storagepool.status import MESSAGE_BYTES_MAX
from holdfast.control.registry.intents import Intent
from holdfast.system.text.phrases import truncate

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolume, PersistentVolumeClaim
    from holdfast.api.storage.v1.storage_pb2 import VolumeAttachment
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def claim_of(view: ClusterView, volume: PersistentVolume) -> CacheEntry | None:
    """Return the claim that is bound to a volume."""
    reference = volume.spec.claimRef
    entry = view.get(claims.CLAIMS, reference.namespace, reference.name)
    return entry if entry and entry.message.spec.volumeName == volume.metadata.name else None


def attached_claim(view: ClusterView, attachment: VolumeAttachment) -> CacheEntry | None:
    """Return the claim that is bound to an attachment's volume."""
    volume = view.get(claims.VOLUMES, "", attachment.spec.source.persistentVolumeName)
    return claim_of(view, volume.message) if volume else None


def due_repair(view: ClusterView, claim: PersistentVolumeClaim, volume_id: str) -> str:
    """Return the ID of the repair that a claim asks for, or "" unless its snapshot is ready."""
    name = claim.metadata.annotations.get(faults.REPAIR_AFTER, "")
    entry = view.get(snapshots.SNAPSHOTS, claim.metadata.namespace, name) if name else None
    if entry is None or entry.is_deleting:
        return ""
    snapshot = snapshots.read_snapshot(entry.message)
    content = view.get(snapshots.CONTENTS, "", snapshot.content)
    handle = snapshots.read_content(content.message).handle if content else ""
    return snapshot.metadata.uid if snapshot.is_ready and handle.startswith(f"{volume_id}@") else ""


def writes(view: ClusterView, node: str, result: MountResult, now: float) -> Iterator[Intent]:
    """Yield what follows from a result. The node repeats it, so it may be recorded already."""
    attachment = find_attachment(view, result.volume_id, node)
    if attachment is None or attachment.metadata.HasField("deletionTimestamp"):
        return
    if result.user != keys.attachment_user(result.volume_id, attachment.metadata.uid):
        return
    if result.outcome == MountResult.KEY_REJECTED:
        if entry := view.get(csi.ATTACHMENTS, "", attachment.metadata.name):
            yield Intent.deletion_of(entry)._replace(drop_finalizer=csi.ON_NODE)
        return
    if (claim := attached_claim(view, attachment)) is None:
        return
    message = truncate(result.message, MESSAGE_BYTES_MAX)
    is_damaged = result.outcome == MountResult.DAMAGED
    if not result.repair:
        if is_damaged and not faults.fault_of(claim.message):
            yield fault_write(claim, VolumeFault.DAMAGED, message, now)
    elif result.repair == due_repair(view, claim.message, result.volume_id):
        reason = VolumeFault.REPAIR_FAILED if is_damaged else faults.REPAIRED
        write = fault_write(claim, reason, message, now)
        if write.message == claim.message:  # The outcome is recorded, so the request can end.
            del write.message.metadata.annotations[faults.REPAIR_AFTER]
            write = Intent.update_of(claim, write.message)
        yield write


def fault_write(entry: CacheEntry, reason: str, message: str = "", now: float = 0.0) -> Intent:
    """Return the write that sets a claim's condition or, without a reason, removes it."""
    claim: PersistentVolumeClaim = entry.copy_message()
    known, status = claim.status.conditions, str(reason != faults.REPAIRED)
    if reason:
        conditions.set_condition(known, faults.CONDITION, status, now, reason, message)
    else:
        conditions.remove_conditions(known, {faults.CONDITION})
    return Intent.update_of(entry, claim, "status")
