"""Decides when a node measures the volumes, and attributes the result to namespaces and claims.

Measuring loads the disks, so it happens only when a user asks or the pool is short of space. The
result is kept only in the leader's memory.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, deleted, matching, replicated
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolMeasurement, PoolVolumeUsage

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.storagepool.reports import StorageReports
    from holdfast.control.registry.drafts import RegistryView

ASKED_PAUSE_S, SHORTAGE_PAUSE_S = 10.0, 300.0
"""The least time after a measurement until the next one for a user, and for the pool's problem."""
PAUSE_FACTOR = 5
"""A pause also lasts this many times as long as the measurement before it."""


class PoolUsageMeter:
    """The measurements of one term. `last_id` must exceed earlier terms'. Times are monotonic."""

    def __init__(self, last_id: int) -> None:
        self.result = PoolMeasurement()
        self.ended_at = -math.inf
        self.node = ""
        """The node that is measuring, or ""."""
        self._id = last_id
        self._started_at = self._took_s = 0.0

    def request(self, reports: StorageReports, pause_s: float, now: float) -> bool:
        """Start a measurement if one is due. Return False if no node can make it."""
        if now < self.ended_at + max(pause_s, PAUSE_FACTOR * self._took_s):
            return True
        # A daemon cannot measure before it has found an installed Ceph.
        observers = reports.observed_at.keys() & reports.by_node.keys()
        able = [name for name in observers if reports.by_node[name].installed_version]
        if self.node not in able:
            self.node = max(able, default="")
            self._id += 1
            self._started_at = now
        return bool(able)

    def receive(self, node: str, measurement: PoolMeasurement, now: float) -> int:
        """Take what a node has reported, and return the ID of the measurement that it must make."""
        if (node, measurement.id) == (self.node, self._id):
            self.result = measurement
            self.node = ""
            self.ended_at = now
            self._took_s = now - self._started_at
        return self._id if node == self.node else 0


def pool_contents(view: ClusterView | RegistryView) -> Iterator[snapshots.SnapshotContentInfo]:
    """Yield the VolumeSnapshotContents of the pool."""
    contents = (snapshots.read_content(entry.message) for entry in view.list(snapshots.CONTENTS))
    return (content for content in contents if content.driver == replicated.DRIVER)


def volume_of(content: snapshots.SnapshotContentInfo) -> str:
    """Return the CSI handle of a snapshot's volume."""
    return content.volume_handle or content.handle.partition("@")[0]


def by_volume(view: ClusterView, used_bytes: Mapping[str, int]) -> list[PoolVolumeUsage]:
    """Return all volumes, the largest first, including those of which only snapshots are left."""
    rows = defaultdict[str, PoolVolumeUsage](PoolVolumeUsage)
    for content in pool_contents(view):
        if content.handle:
            row = rows[volume_of(content)]
            row.namespace = content.snapshot_namespace
            row.snapshots += 1
            if snapshot := view.get(snapshots.SNAPSHOTS, row.namespace, content.snapshot_name):
                row.claim = snapshots.read_snapshot(snapshot.message).claim
    for pool in view.list(replicated.POOLS):
        for record in deleted.listed_in(pool.message.metadata, is_node=False):
            if record.handle not in rows:  # It counts for no namespace, unless it has snapshots.
                rows[record.handle].claim = f"{record.name} (deleted)"
    for entry in view.list(claims.VOLUMES):
        if replicated.is_replicated(volume := entry.message):
            row = rows[volume.spec.persistentVolumeSource.csi.volumeHandle]
            row.namespace, row.claim = volume.spec.claimRef.namespace, volume.spec.claimRef.name
            row.size_bytes = int(matching.capacity_bytes(volume))
    for volume_id, count in used_bytes.items():
        if count or volume_id in rows:
            rows[volume_id].used_bytes = count
    for volume_id, row in rows.items():
        row.volume_id = volume_id
    return sorted(rows.values(), key=lambda row: (-row.used_bytes, row.volume_id))
