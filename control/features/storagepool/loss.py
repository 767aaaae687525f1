"""Gives up the volumes of a pool that was declared lost, and gives their claims restored ones.

The claims stay, in the phase Lost, so that no controller replaces one with an empty claim (I12).
`holdfast storage restore` has the populator fill a successor, whose volume the claim then gets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.backups import restores
from holdfast.api.features.storagepool import faults, pools
from holdfast.api.features.storagepool.faults import VolumeFault
from holdfast.api.features.volumes import snapshots
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import owners, readiness
from holdfast.api.objects.storage import claims, replicated
from holdfast.control.cache.indexes import CLAIM
from holdfast.control.features.storagepool import mounts
from holdfast.control.features.volumes import rebinding
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

STOP_S = 180.0
"""How long the driver stays for the pods that have yet to release their volumes."""
_ATOMIC_WRITES_MAX = 100
_SCHEDULING_S = 30.0
"""A pod that is created later than this after the declaration never gets a lost volume."""


def abandonment(view: ClusterView, now: float) -> Iterator[Intent]:
    """Yield the next writes that mark the pool's claims, and delete its volumes and snapshots."""
    for volume in view.list(claims.VOLUMES):
        if replicated.is_replicated(volume.message):
            claim = mounts.claim_of(view, volume.message)
            if claim and faults.fault_of(claim.message) != VolumeFault.LOST:
                text = "its volume was lost with the storage pool"
                yield mounts.fault_write(claim, VolumeFault.LOST, text, now)
            else:
                yield _forced_deletion(volume)
    for entry in view.list(snapshots.CONTENTS):
        content = snapshots.read_content(entry.message)
        if content.driver == replicated.DRIVER:
            bound = view.get(snapshots.SNAPSHOTS, content.snapshot_namespace, content.snapshot_name)
            if bound and not bound.is_deleting and content.is_bound_to(bound.message.metadata):
                yield Intent.deletion_of(bound)
            else:
                yield _forced_deletion(entry)


def _forced_deletion(entry: CacheEntry) -> Intent:
    """Return the next step in deleting an object without its driver."""
    if not entry.is_deleting:
        return Intent.deletion_of(entry)
    copy = entry.copy_message()
    del copy.metadata.finalizers[:]
    return Intent.update_of(entry, copy)


def stranded_pods(view: ClusterView, pool: StoragePool) -> Iterator[CacheEntry]:
    """Yield the pods that may have a volume of the lost pool mounted."""
    latest = pool.metadata.deletionTimestamp.seconds + _SCHEDULING_S
    for claim in view.list(claims.CLAIMS):
        if faults.fault_of(claim.message) == VolumeFault.LOST:
            pods = _scheduled_pods(view, claim)
            yield from (p for p in pods if p.message.metadata.creationTimestamp.seconds <= latest)


def absent_node_writes(
    view: ClusterView, pool: StoragePool, reporting: Collection[str]
) -> Iterator[Intent]:
    """Yield the annotations that make absent nodes erase their part of the pool on return."""
    for entry in view.list("nodes"):
        marked = entry.message.metadata.annotations.get(pools.DECLARED_LOST)
        if entry.key.name not in reporting and marked != pool.metadata.uid:
            node = entry.copy_message()
            node.metadata.annotations[pools.DECLARED_LOST] = pool.metadata.uid
            yield Intent.update_of(entry, node)


def handovers(view: ClusterView) -> Iterator[list[Intent]]:
    """Yield the next writes for each successor. Commit each list atomically."""
    for successor in view.list(claims.CLAIMS, restores.HELPER_NAMESPACE):
        if successor.key.name.startswith(faults.SUCCESSOR_PREFIX) and not successor.is_deleting:
            yield _handover(view, successor)


def _handover(view: ClusterView, successor: CacheEntry) -> list[Intent]:
    claim = view.get(claims.CLAIMS, *restores.source_claim(successor.message))
    if (
        claim is None
        or faults.successor_name(claim.message) != successor.key.name
        or faults.fault_of(claim.message) not in faults.NEED_BACKUP
        or faults.fault_of(successor.message)
    ):
        return [Intent.deletion_of(successor)]
    new = view.get(claims.VOLUMES, "", successor.message.spec.volumeName)
    if new is None or restores.state(successor.message) != restores.RestoreReason.RESTORED:
        return []
    if claim.message.spec.volumeName == new.key.name:
        return [mounts.fault_write(claim, ""), Intent.deletion_of(successor)]
    rebound = rebinding.rebound_claim(claim, new.key.name, class_of(claim.message))
    volume = new.copy_message()
    rebinding.reserve(volume, rebound)
    volume.metadata.annotations[claims.RESTORED_FOR] = rebound.metadata.uid
    writes = [Intent.update_of(claim, rebound), Intent.update_of(new, volume)]
    if old := view.get(claims.VOLUMES, "", claim.message.spec.volumeName):
        volume.spec.persistentVolumeReclaimPolicy = old.message.spec.persistentVolumeReclaimPolicy
        # Whatever is left of its data stays in the pool, as an unknown volume.
        writes.append(Intent.deletion_of(old)._replace(drop_finalizer=claims.PROVISIONER_FINALIZER))
    waiting = (p for p in _scheduled_pods(view, claim) if owners.controller_of(p.message.metadata))
    return [*writes, *map(Intent.deletion_of, waiting)][:_ATOMIC_WRITES_MAX]


def _scheduled_pods(view: ClusterView, claim: CacheEntry) -> Iterator[CacheEntry]:
    for pod in view.by_index("pods", CLAIM, f"{claim.key.namespace}/{claim.key.name}"):
        if pod.message.spec.nodeName and not readiness.pod_finished(pod.message):
            yield pod
