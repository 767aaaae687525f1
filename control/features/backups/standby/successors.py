"""Replaces the files of a standby's replicated claim, by giving the claim another volume.

The populator fills a successor, which is a claim in kube-system. One commit then binds the
standby's claim to the successor's volume, and records which backup that holds. The claim therefore
always has the complete files of one backup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.backups import restores
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects.storage import claims, deleted, matching
from holdfast.control.features.backups.standby.decisions import DATA, VolumeSource
from holdfast.control.features.volumes import rebinding
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

CREATOR = identity.Identity("holdfast:standby", (identity.ADMINS,))
"""Creates successors, because a controller may restore a claim only within its namespace."""


def prefix(standby_uid: str) -> str:
    """Return the start of the names of a standby's successors."""
    return f"{restores.HELPER_PREFIX}next-{standby_uid}-"


def key_for(standby_uid: str, claim: core.PersistentVolumeClaim, source: VolumeSource) -> BulkKey:
    """Return the key of the successor that gets these files for a claim."""
    name = f"{prefix(standby_uid)}{claim.metadata.uid}-{source.snapshot[:16]}"
    return BulkKey(claims.CLAIMS, restores.HELPER_NAMESPACE, name)


def build(
    key: BulkKey,
    claim: core.PersistentVolumeClaim,
    saved: core.PersistentVolumeClaim,
    source: VolumeSource,
) -> core.PersistentVolumeClaim:
    """Return a claim's successor. `saved` is the claim in the backup, which may have grown."""
    successor = core.PersistentVolumeClaim()
    meta, spec = successor.metadata, successor.spec
    meta.namespace, meta.name = key.namespace, key.name
    meta.annotations[restores.SOURCE_CLAIM] = f"{claim.metadata.namespace}/{claim.metadata.name}"
    meta.annotations[DATA] = source.text
    spec.storageClassName = class_of(claim)
    spec.accessModes.extend(claim.spec.accessModes)
    spec.resources.CopyFrom(max(claim, saved, key=matching.requested_bytes).spec.resources)
    spec.dataSourceRef.apiGroup, spec.dataSourceRef.kind = claims.FROM_BACKUP
    spec.dataSourceRef.name = source.backup
    return successor


def swap(
    claim: CacheEntry, old: CacheEntry, successor: CacheEntry, new: CacheEntry
) -> list[Intent]:
    """Return the writes that give a claim the volume `new` of its filled successor, for `old`."""
    rebound = rebinding.rebound_claim(claim, new.key.name, class_of(claim.message))
    rebound.metadata.annotations[DATA] = successor.message.metadata.annotations.get(DATA, "")
    if matching.requested_bytes(successor.message) > matching.requested_bytes(rebound):
        rebound.spec.resources.CopyFrom(successor.message.spec.resources)
    volume, released = new.copy_message(), rebinding.released_volume(old)
    rebinding.reserve(volume, rebound)
    volume.metadata.annotations[claims.RESTORED_FOR] = rebound.metadata.uid
    volume.spec.persistentVolumeReclaimPolicy = old.message.spec.persistentVolumeReclaimPolicy
    deleted.discard(released)  # Or each backup would leave a volume.
    return [
        Intent.update_of(claim, rebound),
        Intent.update_of(new, volume),
        Intent.update_of(old, released),
        Intent.deletion_of(successor),
    ]
