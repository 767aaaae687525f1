"""A fake of the cache that the authorizers read, backed by a dictionary."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from holdfast.control.cache.indexes import indexes_of, multi_indexes_of


@dataclass(frozen=True)
class FakeEntry:
    """A stand-in for a cache entry."""

    message: Any

    @cached_property
    def data(self) -> bytes:
        """Return the serialized object."""
        return bytes(self.message.SerializeToString(deterministic=True))


@dataclass
class FakeCache:
    """A fake of the control node's object cache that counts the objects it reads."""

    objects: dict[tuple[str, str, str], FakeEntry] = field(default_factory=dict)
    """The objects by (resource, namespace, name)."""
    objects_read: int = 0

    def add(self, resource: str, message: Any) -> None:
        """Add or replace an object."""
        key = (resource, message.metadata.namespace, message.metadata.name)
        self.objects[key] = FakeEntry(message)

    def get(self, resource: str, namespace: str, name: str) -> FakeEntry | None:
        """Return one object, or None if it does not exist."""
        self.objects_read += 1
        return self.objects.get((resource, namespace, name))

    def by_index(self, resource: str, index: str, value: str) -> Sequence[FakeEntry]:
        """Return the objects that have `value` in one of the real cache's indexes."""
        indexer = dict(indexes_of(resource)).get(index)
        multi_indexer = dict(multi_indexes_of(resource)).get(index)
        matching = [
            entry
            for (kind, _, _), entry in self.objects.items()
            if kind == resource
            and (
                (indexer and indexer(entry.message) == value)
                or (multi_indexer and value in multi_indexer(entry.message))
            )
        ]
        self.objects_read += len(matching)
        return matching
