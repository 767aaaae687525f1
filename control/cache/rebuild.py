"""Rebuilds the cache's tables from a snapshot that a control node has received.

The new tables are built in time slices while the old ones keep serving reads. The old tables do not
change meanwhile, because no commit is applied between a snapshot's arrival and its installation.
Unchanged objects keep their entries, so nothing is decoded twice.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from holdfast.control.cache.entries import CacheEntry, CacheEventType, CacheUpdate
from holdfast.control.cache.tables import ResourceTable
from holdfast.control.store.commands import StoreRow
from holdfast.control.timeslice import STORE_SLICE_S

Decode = Callable[[str, bytes], Any]
"""Takes a resource name and an object's stored bytes, and returns the decoded message."""


class TableRebuild:
    """The new tables, and their differences from the old ones by resource."""

    def __init__(self, old: Mapping[str, ResourceTable], decode: Decode) -> None:
        self.tables = {resource: ResourceTable(resource) for resource in old}
        self.updates: dict[str, list[CacheUpdate]] = {}
        self._old = old
        self._decode = decode

    async def build(self, rows: Iterable[StoreRow], revision: int) -> None:
        """Build the tables from all `rows` of the snapshot.

        `revision` is that of the state before the snapshot. Objects that the snapshot lacks are
        reported as deleted at that revision.
        """
        clock = asyncio.get_running_loop().time
        slice_end = clock() + STORE_SLICE_S
        for row in rows:
            self._put(row)
            if clock() > slice_end:
                await asyncio.sleep(0)
                slice_end = clock() + STORE_SLICE_S
        for resource, table in self._old.items():
            new = self.tables[resource]
            for entry in table.entries(""):
                if new.get(entry.key.namespace, entry.key.name) is None:
                    deletion = CacheUpdate(CacheEventType.DELETED, entry, None, revision)
                    self.updates.setdefault(resource, []).append(deletion)
                if clock() > slice_end:
                    await asyncio.sleep(0)
                    slice_end = clock() + STORE_SLICE_S

    def _put(self, row: StoreRow) -> None:
        resource, namespace, name = row.key
        table = self.tables.get(resource)
        if table is None:
            table = self.tables[resource] = ResourceTable(resource)
        old_table = self._old.get(resource)
        old = old_table.get(namespace, name) if old_table else None
        if old is not None and old.revision == row.revision:
            table.put(old)
            return
        message = self._decode(resource, row.value)
        entry = CacheEntry(row.key, row.revision, row.created, message, row.value)
        table.put(entry)
        type_ = CacheEventType.MODIFIED if old else CacheEventType.ADDED
        self.updates.setdefault(resource, []).append(CacheUpdate(type_, old, entry, row.revision))
