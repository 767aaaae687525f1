"""The cached objects of one resource, accessible by name, in sorted order and by index.

Each namespace keeps its names in a sorted list. New names wait unsorted until the order is needed,
so a burst of creates costs one append each, and the next list request pays for one merge (about
1 ms for 50,000 names).

An object has one value in an ordinary index, and any number of values in a multi-index. Its entry
records the former in `indexed` and the latter in `listed`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator

from holdfast.control.cache.entries import CacheEntry
from holdfast.control.cache.indexes import OWNER_AT, indexes_of, multi_indexes_of
from holdfast.control.store.commands import LARGE_VALUE_BYTES, Key

INSERTS_MAX = 16
"""Up to this many new names are inserted one by one. With more, the whole list is sorted."""
NUMEROUS = frozenset(("events", "pods"))
"""The resources whose entries do not all stay decoded (see `entries`)."""


class _Names:
    """The object names of one namespace, sorted on demand."""

    __slots__ = ("_new", "_sorted")

    def __init__(self) -> None:
        self._sorted: list[str] = []
        self._new: list[str] = []

    def add(self, name: str) -> None:
        """Add a name that is not present yet."""
        self._new.append(name)

    def remove(self, name: str) -> None:
        """Remove a name that is present."""
        names = self.ordered()
        del names[bisect_left(names, name)]

    def ordered(self) -> list[str]:
        """Return all names, sorted. The list is not a copy, and later changes modify it."""
        new = self._new
        if len(new) > INSERTS_MAX:
            self._sorted += new
            self._sorted.sort()
        else:
            for name in new:
                insort(self._sorted, name)
        new.clear()
        return self._sorted


_IndexBuckets = dict[str, dict[Key, CacheEntry]]
"""The entries for each value of an index."""


class ResourceTable:
    """The entries of one resource. Only `Cache` modifies it."""

    def __init__(self, resource: str) -> None:
        self.sizes: dict[str, int] = {}
        """The stored bytes of each namespace's objects."""
        self.largest_bytes = 0
        """The size of the largest object that the table has ever had."""
        self._namespaces: dict[str, dict[str, CacheEntry]] = {}
        self._names: dict[str, _Names] = {}  # has the same keys as `_namespaces`
        self._order: list[str] = []  # the namespaces, sorted
        self._indexes = indexes_of(resource)
        self._buckets: list[_IndexBuckets] = [{} for _ in self._indexes]
        self._multi_indexes = [
            (name, values, _IndexBuckets()) for name, values in multi_indexes_of(resource)
        ]
        self._no_values = ((),) * len(self._multi_indexes)  # shared by all entries without values
        self._is_numerous = resource in NUMEROUS
        self._has_borrowed = False  # whether it has got entries that another cache still uses

    def get(self, namespace: str, name: str) -> CacheEntry | None:
        """Return an object's entry, or None if the object does not exist."""
        by_name = self._namespaces.get(namespace)
        return by_name.get(name) if by_name else None

    def named(self, namespace: str, name: str) -> list[CacheEntry]:
        """Return the entries with this name, in order. The namespace "" means all namespaces."""
        if namespace:
            entry = self.get(namespace, name)
            return [entry] if entry else []
        return [
            by_name[name]
            for by_name in map(self._namespaces.__getitem__, self._order)
            if name in by_name
        ]

    def count(self, namespace: str) -> int:
        """Return the number of entries in a namespace, or in all namespaces for ""."""
        if namespace:
            return len(self._namespaces.get(namespace, ()))
        return sum(map(len, self._namespaces.values()))

    def entries(self, namespace: str, after: Key | None = None) -> Iterator[CacheEntry]:
        """Yield the entries after the key `after`, in order. The namespace "" means all of them."""
        if namespace:
            yield from self._namespace_entries(namespace, after)
            return
        start = bisect_left(self._order, after.namespace) if after else 0
        for each_namespace in self._order[start:]:
            yield from self._namespace_entries(each_namespace, after)

    def copy_entries(self, namespace: str) -> list[CacheEntry]:
        """Like `entries`, but slower and in any thread."""
        tables = (
            [self._namespaces.get(namespace, {})] if namespace else [*self._namespaces.values()]
        )
        copied = [entry for by_name in tables for entry in by_name.copy().values()]
        return sorted(copied, key=lambda entry: entry.key)

    def _namespace_entries(self, namespace: str, after: Key | None) -> Iterator[CacheEntry]:
        """Return one namespace's entries after the key `after`, in order."""
        name_index = self._names.get(namespace)
        names = name_index.ordered() if name_index is not None else []
        if after and after.namespace == namespace:
            names = names[bisect_right(names, after.name) :]
        elif after and after.namespace > namespace:
            return iter(())
        return map(self._namespaces.get(namespace, {}).__getitem__, names)

    def by_index(self, index: str, value: str) -> list[CacheEntry]:
        """Return the entries that have `value` in an index, in the order of their indexing.

        Raises KeyError if the resource has no such index.
        """
        for (name, _), buckets in zip(self._indexes, self._buckets, strict=True):
            if name == index:
                return list(buckets.get(value, {}).values())
        for name, _, buckets in self._multi_indexes:
            if name == index:
                return list(buckets.get(value, {}).values())
        raise KeyError(index)

    def owned_by(self, uid: str) -> list[CacheEntry]:
        """Return the entries whose controlling owner has this UID, like `by_index`."""
        bucket = self._buckets[OWNER_AT].get(uid)
        return [*bucket.values()] if bucket else []

    def put(self, entry: CacheEntry) -> CacheEntry | None:
        """Add or replace an entry, and return the previous one, if any.

        An entry that another table has indexed is not decoded again.
        """
        _, namespace, name = entry.key
        by_name = self._namespaces.get(namespace)
        if by_name is None:
            by_name = self._namespaces[namespace] = {}
            self._names[namespace] = _Names()
            self.sizes[namespace] = 0
            insort(self._order, namespace)
        old = by_name.get(name)
        by_name[name] = entry
        size = entry.size
        self.sizes[namespace] += size if old is None else size - old.size
        if size > self.largest_bytes:  # faster than `max`
            self.largest_bytes = size
        if old is None:
            self._names[namespace].add(name)
        elif not self._has_borrowed:
            old.leave_pool()
        if not entry.indexed and not entry.is_opaque:
            self._read_index_values(entry)
            if self._is_numerous or size > LARGE_VALUE_BYTES:
                entry.join_pool()
        self._update_indexes(old, entry)
        return old

    def borrow(self, entry: CacheEntry) -> None:
        """Add an entry of another cache. It stays in its pool if this table replaces it."""
        self._has_borrowed = True
        self.put(entry)

    def _read_index_values(self, entry: CacheEntry) -> None:
        message = entry.message
        entry.indexed = tuple([index(message) for _, index in self._indexes])
        if self._multi_indexes:
            multi_values = tuple([values(message) for _, values, _ in self._multi_indexes])
            entry.listed = multi_values if any(multi_values) else self._no_values

    def remove(self, key: Key) -> CacheEntry | None:
        """Remove an entry and return it, or return None if there was none."""
        _, namespace, name = key
        by_name = self._namespaces.get(namespace)
        old = by_name.pop(name, None) if by_name is not None else None
        if by_name is None or old is None:
            return None
        if not self._has_borrowed:
            old.leave_pool()
        self._names[namespace].remove(name)
        self.sizes[namespace] -= old.size
        if not by_name:
            del self._namespaces[namespace], self._names[namespace], self.sizes[namespace]
            del self._order[bisect_left(self._order, namespace)]
        for buckets, value in zip(self._buckets, old.indexed, strict=False):
            _remove_from_index(buckets, value, key)
        for (_, _, buckets), values in zip(self._multi_indexes, old.listed, strict=False):
            for value in values:
                _remove_from_index(buckets, value, key)
        return old

    def _update_indexes(self, old: CacheEntry | None, new: CacheEntry) -> None:
        before = old.indexed if old else ()
        for position, value in enumerate(new.indexed):
            buckets = self._buckets[position]
            if before and before[position] != value:
                _remove_from_index(buckets, before[position], new.key)
            if value:
                buckets.setdefault(value, {})[new.key] = new
        old_values = old.listed if old else ()
        if not any(old_values) and not any(new.listed):
            return
        for position, values in enumerate(new.listed):
            buckets = self._multi_indexes[position][2]
            if old_values:
                for value in old_values[position]:
                    if value not in values:
                        _remove_from_index(buckets, value, new.key)
            for value in values:
                buckets.setdefault(value, {})[new.key] = new


def _remove_from_index(buckets: _IndexBuckets, value: str, key: Key) -> None:
    bucket = buckets.get(value)
    if bucket is None:
        return
    bucket.pop(key, None)
    if not bucket:
        del buckets[value]
