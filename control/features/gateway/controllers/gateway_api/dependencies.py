"""Remembers what each result was computed from, so that a change finds the results it outdates.

A change to something that nobody has read costs one dictionary lookup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from collections.abc import Sequence

    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey

Source = tuple[str, ...]
"""Something that can be read: a resource, an object's key, or a value in an index."""


class RecordingView:
    """A `ClusterView` that records what is read through it, whether or not that exists."""

    def __init__(self, view: ClusterView) -> None:
        self.unrecorded = view
        self.sources: set[Source] = set()

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return the object, or None if it does not exist."""
        self.sources.add((resource, namespace, name))
        return self.unrecorded.get(resource, namespace, name)

    def list(self, resource: str, namespace: str = "") -> Sequence[CacheEntry]:
        """Return the objects of one namespace, or of all. The whole resource is the source."""
        self.sources.add((resource,))
        return self.unrecorded.list(resource, namespace)

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """Return the objects with this value in an index."""
        self.sources.add((resource, index, value))
        return self.unrecorded.by_index(resource, index, value)


class DependencyIndex:
    """The sources of each current result, and the reverse."""

    def __init__(self) -> None:
        self._sources: dict[ReconcileKey, set[Source]] = {}
        self._readers: dict[Source, dict[ReconcileKey, None]] = {}

    def is_current(self, reader: ReconcileKey) -> bool:
        """Return whether the reader has a result, none of whose sources has changed."""
        return reader in self._sources

    def is_read(self, source: Source) -> bool:
        """Return whether a current result depends on the source."""
        return source in self._readers

    def record(self, reader: ReconcileKey, sources: set[Source]) -> None:
        """Replace the reader's sources."""
        self.forget(reader)
        self._sources[reader] = sources
        for source in sources:
            self._readers.setdefault(source, {})[reader] = None

    def forget(self, reader: ReconcileKey) -> None:
        """Remove the reader's sources."""
        for source in self._sources.pop(reader, ()):
            multimaps.discard(self._readers, source, reader)

    def outdate(self, source: Source) -> list[ReconcileKey]:
        """Forget the readers of a source that has changed, and return them."""
        readers = list(self._readers.get(source, ()))
        for reader in readers:
            self.forget(reader)
        return readers
