"""The in-memory cache of all current objects, which serves every read on a control node.

The storage engine calls the cache inside each commit, so the cache is up to date when a commit
returns. Subscribers are called inside the same commit. Reads and updates never await.

With `verify=True` the cache keeps a serialized copy of each message, and `verify()` fails if any
code has modified a cached message.

Internal rows are stored objects whose resource name starts with "~". The API never exposes them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import islice
from operator import attrgetter
from typing import Any

from google.protobuf.message import DecodeError, Message

from holdfast.api.errors import ApiError
from holdfast.api.kinds import CUSTOM, is_custom, message_of
from holdfast.control.cache.entries import CacheEntry, CacheEventType, CacheUpdate, LargeEntry
from holdfast.control.cache.indexes import NAME, NODE, ON_NODES, OWNER
from holdfast.control.cache.tables import ResourceTable
from holdfast.control.store.commands import LARGE_VALUE_BYTES, Change, Key, StoreRow, new_tuple
from holdfast.control.store.engine import Engine
from holdfast.control.timeslice import STORE_SLICE_S

_key = attrgetter("key")
_ADDED, _MODIFIED = CacheEventType.ADDED, CacheEventType.MODIFIED
MessageType = Callable[[str], type[Message] | None]
"""Returns the protobuf class of a resource, or None if it has none."""
UpdateCallback = Callable[[list[CacheUpdate]], None]
"""Called inside a commit with the commit's updates to one resource. Must not await or raise."""
CommitListener = Callable[[Sequence[Change], list[CacheUpdate]], None]
"""Called inside every commit with all its changes and one update for each.

Must not await or raise.
"""


_UpdatesByResource = dict[str, list[CacheUpdate]]
"""The updates of one commit, by the resource under which subscribers receive them."""

Decode = Callable[[str, bytes], Any]
"""Takes a resource name and an object's stored bytes, and returns the decoded message."""


def type_of_kind(resource: str) -> type[Message] | None:
    """Return the message class of a resource, or None for internal rows ("~…") and unknown ones."""
    if resource.startswith("~"):
        return None
    try:
        return message_of(resource)
    except ApiError:
        return None  # stored by a release that knows more kinds; the value is kept as bytes


_Fingerprint = tuple[CacheEntry, bytes]
"""An entry, and its message as it was decoded."""


def _fingerprint(entry: CacheEntry) -> _Fingerprint:
    return entry, entry.message.SerializeToString(deterministic=True)


class Cache:
    """All current objects, by resource. Create it before you start the engine, which then fills it.

    `message_type` maps a resource to the protobuf class that decodes it. The attribute `changes`
    counts the objects written or deleted so far. Each loaded object counts once.
    """

    def __init__(
        self, engine: Engine, message_type: MessageType = type_of_kind, *, verify: bool = False
    ) -> None:
        self.engine = engine
        self.changes = 0
        self.lost_listeners: list[Callable[[str, int], None]] = []
        """Called with a node's name and a revision of a lost history that its watch resumed at."""
        self._message_type = message_type
        self._types: dict[str, type[Message] | None] = {}
        self._tables: dict[str, ResourceTable] = {}
        self._callbacks: dict[str, list[UpdateCallback]] = {}
        self._commit_listeners: list[CommitListener] = []
        self._fingerprints: dict[Key, _Fingerprint] | None = {} if verify else None
        self._reset_callbacks: list[Callable[[], None]] = []
        engine.listen(self._on_commit)
        engine.on_reset(self._reset)

    @property
    def revision(self) -> int:
        """The revision up to which the cache has applied all changes."""
        return self.engine.revision

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return an object's entry, or None if the object does not exist."""
        table = self._tables.get(resource)
        return table.get(namespace, name) if table else None

    def list(
        self, resource: str, namespace: str = "", *, after: Key | None = None, limit: int = 0
    ) -> list[CacheEntry]:
        """Return a resource's objects, ordered by namespace and name.

        The namespace "" means all namespaces. `after` and `limit` select one page; a limit of 0
        means no limit. The pseudo-resource `CUSTOM` lists the objects of all custom resources.
        """
        if resource == CUSTOM:
            return [
                entry for name in self.resources() if is_custom(name) for entry in self.list(name)
            ]
        table = self._tables.get(resource)
        if table is None:
            return []
        entries = table.entries(namespace, after)
        return [*islice(entries, limit)] if limit else [*entries]

    def count(self, resource: str, namespace: str = "") -> int:
        """Return the number of objects in a namespace, or in all namespaces for ""."""
        table = self._tables.get(resource)
        return table.count(namespace) if table else 0

    def size_of(self, resource: str, namespace: str, name: str) -> int:
        """Return the stored bytes of an object, or 0 if it does not exist."""
        entry = self.get(resource, namespace, name)
        return entry.size if entry else 0

    def sizes(self, resource: str) -> Mapping[str, int]:
        """Return the stored bytes of a resource's objects, by namespace."""
        table = self._tables.get(resource)
        return table.sizes if table else {}

    def largest_bytes(self, resource: str) -> int:
        """Return the size of the largest object that a resource has had since startup."""
        table = self._tables.get(resource)
        return table.largest_bytes if table else 0

    def for_thread(self) -> ThreadView:
        """Return read access for another thread."""
        return ThreadView(self, self._tables)

    def resources(self) -> Sequence[str]:
        """Return, sorted, every resource that has had objects since startup, even internal ones."""
        return sorted(self._tables)

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """Return the objects that have `value` in an index, in the order of their indexing.

        `index` is a name from `indexes`, or "namespace". Raises KeyError if the resource has no
        such index.
        """
        if index == "namespace":
            return self.list(resource, value)
        table = self._tables.get(resource)
        if index == OWNER:  # Every deletion asks this of every resource.
            return [] if table is None else table.owned_by(value)
        return (table or ResourceTable(resource)).by_index(index, value)

    def candidates(
        self, resource: str, namespace: str, required: Mapping[str, str]
    ) -> Sequence[CacheEntry]:
        """Return a sorted superset of the objects whose fields have the `required` values.

        The candidates are narrowed by name or by node where possible. The caller must still apply
        the selector.
        """
        table = self._tables.get(resource)
        if table is None:
            return []
        if NAME in required:
            return table.named(namespace, required[NAME])
        if resource not in ON_NODES or not required.get(NODE):
            return [*table.entries(namespace)]
        entries = table.by_index(NODE, required[NODE])
        if namespace:
            entries = [entry for entry in entries if entry.key.namespace == namespace]
        return sorted(entries, key=_key)

    def subscribe(self, resource: str, callback: UpdateCallback) -> Callable[[], None]:
        """Call `callback` for each commit that changes a resource. Returns an unsubscribe function.

        Existing objects are not reported, so list them after subscribing. Installing a snapshot is
        reported as one commit with the differences.
        """
        # Copy the list, because a callback may subscribe or unsubscribe during a notification.
        self._callbacks[resource] = [*self._callbacks.get(resource, ()), callback]

        def unsubscribe() -> None:
            callbacks = self._callbacks[resource]
            self._callbacks[resource] = [other for other in callbacks if other is not callback]

        return unsubscribe

    def on_reset(self, callback: Callable[[], None]) -> None:
        """Call `callback` after a snapshot has replaced the whole state.

        It must not await or raise. Listeners of `subscribe_to_commits` need this notification,
        because they do not receive the changes that a snapshot skips.
        """
        self._reset_callbacks.append(callback)

    def subscribe_to_commits(self, listener: CommitListener) -> None:
        """Call `listener` with every commit in full, including changes to internal rows."""
        self._commit_listeners.append(listener)

    def share(self, entries: Iterable[CacheEntry]) -> None:
        """Add the entries of another cache without copying them, and notify subscribers as ADDED.

        This cache's engine must already hold the same objects.
        """
        by_resource: _UpdatesByResource = {}
        for entry in entries:
            resource = entry.key.resource
            table = self._tables.get(resource)
            if table is None:
                table = self._tables[resource] = ResourceTable(resource)
            table.borrow(entry)
            subscription_key = self._subscription_key(resource)
            if subscription_key:
                update = CacheUpdate(CacheEventType.ADDED, None, entry, entry.revision)
                by_resource.setdefault(subscription_key, []).append(update)
        self._notify(by_resource)

    def decode(self, resource: str, data: bytes) -> Message | None:
        """Decode stored bytes. Returns None if the resource has no message class.

        A kind that only another Holdfast release has built in looks like a custom resource to this
        release. Its bytes may not decode, and the result is then None as well.
        """
        try:
            message_type = self._types[resource]
        except KeyError:
            message_type = self._types[resource] = self._message_type(resource)
        try:
            return message_type.FromString(data) if message_type else None
        except DecodeError:
            if is_custom(resource):
                return None
            raise

    def verify(self, after_revision: int = 0) -> None:
        """Raise AssertionError if a cached message has been modified since it was decoded.

        Only the objects that were written after `after_revision` are checked.
        """
        assert self._fingerprints is not None, "make the cache with verify=True"
        for entry, before in self._fingerprints.values():
            if entry.revision <= after_revision:
                continue
            current = entry.message.SerializeToString(deterministic=True)
            assert current == before, (
                f"{entry} was modified: copy a cached message before changing it, "
                "and read its maps with .get"
            )

    def _subscription_key(self, resource: str) -> str:
        """Return the subscription key that covers a resource, or "" if there is none."""
        if resource in self._callbacks:
            return resource
        return CUSTOM if CUSTOM in self._callbacks and is_custom(resource) else ""

    def _notify(self, by_resource: _UpdatesByResource) -> None:
        for resource, updates in by_resource.items():
            for callback in self._callbacks[resource]:
                callback(updates)

    def _on_commit(self, changes: Sequence[Change]) -> None:
        self.changes += len(changes)
        updates = [self._update(change) for change in changes]
        for listener in self._commit_listeners:
            listener(changes, updates)
        by_resource: _UpdatesByResource = {}
        for change, update in zip(changes, updates, strict=True):
            subscription_key = self._subscription_key(change.key.resource)
            if subscription_key:
                by_resource.setdefault(subscription_key, []).append(update)
        self._notify(by_resource)

    async def _reset(self, rows: Sequence[StoreRow]) -> Callable[[], None]:
        """Build new tables from a snapshot, and return the function that switches to them."""
        rebuild = TableRebuild(self._tables, self.decode)
        await rebuild.build(rows, self.revision)

        def switch() -> None:
            self._tables = rebuild.tables
            for resource, updates in rebuild.updates.items():
                self.changes += len(updates)
                self._record_fingerprints(updates)
                for callback in self._callbacks.get(self._subscription_key(resource), ()):
                    callback(updates)
            for reset in self._reset_callbacks:
                reset()

        return switch

    def _record_fingerprints(self, updates: Sequence[CacheUpdate]) -> None:
        if self._fingerprints is None:
            return
        for update in updates:
            if update.old is not None:
                self._fingerprints.pop(update.old.key, None)
            if update.new is not None and update.new.message is not None:
                self._fingerprints[update.new.key] = _fingerprint(update.new)

    def _update(self, change: Change) -> CacheUpdate:
        """Apply one change to its table, and return the update for subscribers."""
        revision, key, value, _, created, _, _ = change
        table = self._tables.get(key.resource)
        if table is None:
            table = self._tables[key.resource] = ResourceTable(key.resource)
        if value is None:
            if self._fingerprints:
                self._fingerprints.pop(key, None)
            return CacheUpdate(CacheEventType.DELETED, table.remove(key), None, revision)
        message = self.decode(key.resource, value)
        entry_type = LargeEntry if len(value) > LARGE_VALUE_BYTES else CacheEntry
        entry = entry_type(key, revision, created, message, value)
        old = table.put(entry)
        if self._fingerprints is not None and message is not None:
            self._fingerprints[key] = _fingerprint(entry)
        update: CacheUpdate = new_tuple(
            CacheUpdate, (_MODIFIED if old else _ADDED, old, entry, revision)
        )
        return update


class ThreadView:
    """The reads of a cache that are safe in another thread. Commits may happen between two."""

    def __init__(self, cache: Cache, tables: Mapping[str, ResourceTable]) -> None:
        self.get, self.count = cache.get, cache.count
        self._cache = cache
        self._tables = tables

    def list(self, resource: str, namespace: str = "") -> list[CacheEntry]:
        """Like `Cache.list`, which sorts the table in place."""
        table = self._tables.get(resource)
        return table.copy_entries(namespace) if table else []

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """See `Cache.by_index`."""
        if index == "namespace":
            return self.list(resource, value)
        return self._cache.by_index(resource, index, value)


class TableRebuild:
    """The tables for a snapshot, and their differences from the old ones by resource.

    They are built in time slices while the old ones keep serving reads. Those do not change
    meanwhile, because no commit is applied between a snapshot's arrival and its installation.
    Unchanged objects keep their entries, so nothing is decoded twice.
    """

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
        # After a rewind in an older data format, two histories can have the same revision.
        if old is not None and old.revision == row.revision and old.data == row.value:
            table.put(old)
            return
        message = self._decode(resource, row.value)
        entry_type = LargeEntry if len(row.value) > LARGE_VALUE_BYTES else CacheEntry
        entry = entry_type(row.key, row.revision, row.created, message, row.value)
        table.put(entry)
        type_ = CacheEventType.MODIFIED if old else CacheEventType.ADDED
        self.updates.setdefault(resource, []).append(CacheUpdate(type_, old, entry, row.revision))
