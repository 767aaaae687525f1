"""Keeps track of how the pool's contents differ from the cluster's objects.

A node compares the two at the start of each term, and again when an object has gone without its
data. Its answer describes the past, so what the cluster has created or deleted since is left out.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import faults, keys, pools
from holdfast.api.features.storagepool.adoption import is_snapshot, object_name
from holdfast.api.features.storagepool.faults import VolumeFault
from holdfast.api.messages import remove_where
from holdfast.api.objects.storage import claims, csi, deleted, replicated
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolInventory, PoolInventoryRequest
from holdfast.control.features.storagepool import mounts
from holdfast.control.features.storagepool.deleted_volumes import PoolDeletionList
from holdfast.control.features.storagepool.status import MESSAGE_BYTES_MAX
from holdfast.control.features.storagepool.usage import pool_contents
from holdfast.system.text.phrases import truncate

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolume
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePoolStatus
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.storagepool.reports import StorageReports
    from holdfast.control.registry.intents import Intent

PENDING = "the pool is being searched for volumes that the cluster does not know"
SYNC_S = 2.0
FOLLOW_UP_S = 120.0
"""How long the pods of forgotten attachments get to stop, and when a full list is read again."""


class InventoryTracker:
    """The inventories of one term. `last_id` must exceed earlier terms'. Times are monotonic."""

    def __init__(self, last_id: int) -> None:
        self.deleted = PoolDeletionList()
        self._request = PoolInventoryRequest(id=last_id)
        self._node = ""
        """The node that has yet to answer the request, or ""."""
        self._result: PoolInventory | None = None
        self._message: str | None = None
        """The status's `inventoryMessage`, or None to keep that of an earlier term."""
        self._handles: set[str] = set()
        self._erased: set[str] = set()
        self._is_cut_short = False
        self._due_at = self._synced_at = -math.inf

    def note_erased(self, handle: str, record: deleted.DeletionRecord | None = None) -> None:
        """Record that the driver has erased a volume or a snapshot, or keeps it with `record`."""
        self._erased.add(handle)
        if record or not is_snapshot(handle):
            self.deleted.note(handle, record)

    def request_for(self, node: str, reported: PoolInventory) -> PoolInventoryRequest | None:
        """Return the request to put into a node's assignment."""
        if node != self._node:
            return None
        has_it = reported.id == self._request.id
        return PoolInventoryRequest(id=reported.id) if has_it else self._request

    def sync(self, view: ClusterView, reports: StorageReports, now: float) -> None:
        """Take a node's answer, follow the cluster's objects, and ask again if that is due."""
        if now < self._synced_at + SYNC_S:
            return
        handles = {*_volumes(view), *(content.handle for content in pool_contents(view))} - {""}
        self._take_answer(view, reports, now)
        if self._handles - handles - self._erased:
            self._due_at, self._message = now, PENDING
        self._handles, self._synced_at = handles, now
        if self._result is not None and self._result.unknown:
            names = {*map(object_name, handles | self._erased), *_names_in_creation(view)}
            remove_where(self._result.unknown, lambda item: object_name(item.handle) in names)
            if self._is_cut_short and not self._result.unknown:
                self._due_at, self._message = now, PENDING
        if not self._node:
            self._erased &= handles
        adopted = [] if self._node else self.deleted.adopted(view)
        observers = reports.observed_at.keys() & reports.by_node.keys()
        if observers and (adopted or now >= self._due_at or self._node not in ("", *observers)):
            self._node, self._due_at = max(observers), math.inf
            self._request = PoolInventoryRequest(
                id=self._request.id + 1,
                handles=handles,
                users=_users(view),
                revoked_users=self._result.unknown_users if self._result else (),
                adopted=deleted.encode(deleted.within_limits(adopted)),
            )
            self.deleted.begin_inventory()

    def _take_answer(self, view: ClusterView, reports: StorageReports, now: float) -> None:
        report = reports.by_node.get(self._node)
        if report is None or (answer := report.inventory).id != self._request.id:
            return
        if not answer.complete:
            if answer.error and self._message:
                self._message = truncate(f"{PENDING}: {answer.error}", MESSAGE_BYTES_MAX)
            return
        self._result, self._node, self._message = answer, "", ""
        self.deleted.end_inventory(answer.deleted)
        self._is_cut_short = len(answer.unknown) >= pools.UNKNOWN_MAX
        # An attachment keeps its user even if its PersistentVolume was removed by force.
        uids = (entry.message.metadata.uid for entry in view.list(csi.ATTACHMENTS))
        endings = tuple(keys.attachment_user("", uid) for uid in uids)
        remove_where(answer.unknown_users, lambda user: user.endswith(endings))
        if answer.unknown_users or len(answer.missing) >= pools.UNKNOWN_MAX:
            self._due_at = min(self._due_at, now + FOLLOW_UP_S)

    def distrust(self) -> None:
        """Record that the status comes from a backup file."""
        self._message = PENDING

    def describe(self, status: StoragePoolStatus) -> None:
        """Update the pool's status in place."""
        if self._message not in (None, status.inventoryMessage):
            status.inventoryMessage = self._message or ""
        if self._result is not None:
            del status.unknownVolumes[:]
            status.unknownVolumes.extend(self._result.unknown[: pools.UNKNOWN_MAX])

    def claim_writes(self, view: ClusterView, unix_s: float) -> Iterator[Intent]:
        """Yield the conditions of the claims whose volumes the pool lacks."""
        if self._result is None or not self._result.missing:
            return
        volumes = _volumes(view)
        remove_where(self._result.missing, lambda handle: handle not in volumes)
        for handle in self._result.missing:
            claim = mounts.claim_of(view, volumes[handle])
            if claim and faults.fault_of(claim.message) != VolumeFault.MISSING:
                text = "the storage pool no longer has its volume"
                yield mounts.fault_write(claim, VolumeFault.MISSING, text, unix_s)


def _volumes(view: ClusterView) -> dict[str, PersistentVolume]:
    ours = filter(replicated.is_replicated, (entry.message for entry in view.list(claims.VOLUMES)))
    return {volume.spec.persistentVolumeSource.csi.volumeHandle: volume for volume in ours}


def _names_in_creation(view: ClusterView) -> Iterator[str]:
    """Yield the names of what the driver may have made before an object records its handle."""
    for entry in view.list(claims.CLAIMS):
        if not claims.is_bound(entry.message):
            yield claims.volume_name_for(entry.message)
    for content in pool_contents(view):
        yield f"snapshot-{content.snapshot_uid or content.metadata.uid}"


def _users(view: ClusterView) -> Iterator[str]:
    for entry in view.list(csi.ATTACHMENTS):
        volume = view.get(claims.VOLUMES, "", entry.message.spec.source.persistentVolumeName)
        if volume and replicated.is_replicated(volume.message):
            handle = volume.message.spec.persistentVolumeSource.csi.volumeHandle
            yield keys.attachment_user(handle, entry.message.metadata.uid)
