"""Keeps the list of the pool's deleted volumes, and decides which one is erased next.

The monitors have the records. The leader learns them from an inventory, and adds what it has done
since it asked for that. Until then it trusts the pool's annotation enough to list volumes, but not
to erase one: the annotation may come from a backup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.api.objects.storage.replicated import PoolSpace
from holdfast.control.controllers.persistentvolume import lifecycle
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolume
    from holdfast.api.objects.storage.deleted import DeletionRecord
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

SETTLE_S = 15.0
"""How long a nearly full pool gets to report the space that an erasure has freed."""


class PoolDeletionList:
    """The deleted volumes during one term."""

    def __init__(self) -> None:
        self._found: list[DeletionRecord] | None = None
        """The result of the last inventory."""
        self._changes: dict[str, DeletionRecord | None] = {}
        """By handle, what was recorded or erased since that inventory was requested."""
        self._changes_before_request: dict[str, DeletionRecord | None] = {}
        self._is_asked = False
        self._erasing_at = -math.inf

    def note(self, handle: str, record: DeletionRecord | None) -> None:
        """Take in that the driver has recorded a volume as deleted or, for None, has erased it."""
        self._changes[handle] = record
        if self._found is not None and not self._is_asked:
            self._found, self._changes = self.records(), {}

    def begin_inventory(self) -> None:
        """Take in that an inventory is requested, whose result will include all changes so far."""
        self._changes_before_request |= self._changes
        self._changes, self._is_asked = {}, True

    def end_inventory(self, text: str) -> None:
        """Take the records that an inventory has found."""
        self._found = [record for record in deleted.decode(text) if not record.is_local]
        self._changes_before_request, self._is_asked = {}, False

    def records(self, pool: StoragePool | None = None) -> list[DeletionRecord]:
        """Return all records, oldest first. Until an inventory, they begin with `pool`'s."""
        base = self._found
        if base is None:
            base = deleted.listed_in(pool.metadata, is_node=False) if pool else []
        merged = {each.handle: each for each in base} | self._changes_before_request | self._changes
        return deleted.oldest_first(filter(None, merged.values()))

    def adopted(self, view: ClusterView) -> list[DeletionRecord]:
        """Return the records of volumes that were taken back, which the monitors must forget."""
        if not (records := self.records()):
            return []
        live = {handle for handle, pv in _volumes(view) if not lifecycle.is_reclaimed(view, pv)}
        return [record for record in records if record.handle in live]

    def annotation_write(self, entry: CacheEntry[StoragePool]) -> Intent | None:
        """Return the write that lists the volumes on the pool, unless it does so already."""
        text = deleted.encode(deleted.within_limits(self.records(entry.message)))
        if text == entry.message.metadata.annotations.get(deleted.ANNOTATION, ""):
            return None
        pool: StoragePool = entry.copy_message()
        if text:
            pool.metadata.annotations[deleted.ANNOTATION] = text
        else:
            del pool.metadata.annotations[deleted.ANNOTATION]
        return Intent.update_of(entry, pool)

    def next_erasure(self, view: ClusterView, space: str, now: float) -> Intent | None:
        """Return the write that erases a volume, if one is due. `now` is in Unix seconds."""
        records = self.records() if self._found is not None else []
        is_short = space in (PoolSpace.NEARLY_FULL, PoolSpace.FULL)
        if not records or not (is_short or deleted.due(records, now)):
            return None
        volumes = dict(_volumes(view))
        if any(map(deleted.is_discarded, volumes.values())):
            self._erasing_at = now
            return None
        records = [record for record in records if record.handle not in volumes]
        has_settled = space == PoolSpace.FULL or abs(now - self._erasing_at) >= SETTLE_S
        candidates = deleted.due(records, now) or (records if is_short and has_settled else [])
        if not candidates:
            return None
        self._erasing_at, name = now, candidates[0].name
        deleted.discard(volume := deleted.build_volume(candidates[0], name, ""))
        return Intent(IntentVerb.CREATE, claims.VOLUMES, "", name, volume)


def record_to_keep(view: ClusterView, handle: str, now: float) -> DeletionRecord | None:
    """Return the record that replaces DeleteVolume for this volume, or None to erase it."""
    volume = dict(_volumes(view)).get(handle)
    return deleted.record_of(volume, now) if volume and deleted.is_kept(volume) else None


def _volumes(view: ClusterView) -> Iterator[tuple[str, PersistentVolume]]:
    for entry in view.list(claims.VOLUMES):
        if replicated.is_replicated(volume := entry.message):
            yield volume.spec.persistentVolumeSource.csi.volumeHandle, volume
