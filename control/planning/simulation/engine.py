"""The storage of a `holdfast plan` simulation: an in-memory copy of the cluster's objects.

It uses the store's state machine without a Raft log, and is loaded from the real cache. The objects
are shared with that cache, which is safe because they are never modified. Writes in the simulation
affect only the copy.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from holdfast.control.store.commands import StoreRow
from holdfast.control.store.state import StoreState

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.store.commands import Commit, CommitResult, Key
    from holdfast.control.store.engine import Listener

UNCOPIED_RESOURCES = ("events", "leases.coordination.k8s.io", "~changes")
"""The resources that are not copied, because they record history or change constantly."""
TERM = 1
"""The Raft term of every simulated commit. A simulation has no elections."""
OBJECTS_MAX = 150_000
"""The most objects that are copied. More would need too much additional memory."""


def entries_of(cache: Cache, targets: Iterable[tuple[str, str, str]] = ()) -> list[CacheEntry]:
    """Return the objects to copy, all from one revision.

    Objects of `UNCOPIED_RESOURCES` are left out, unless they are among `targets`: the keys
    (resource, namespace, name) of the objects that the simulation is going to write.
    """
    wanted = dict.fromkeys(target for target in targets if target[0] in UNCOPIED_RESOURCES)
    entries = [entry for target in wanted if (entry := cache.get(*target)) is not None]
    for resource in cache.resources():
        if resource not in UNCOPIED_RESOURCES:
            entries += cache.list(resource)
    return entries


class SimulationEngine:
    """The in-memory subset of the store's `Engine` that the cache, registry and verbs need."""

    def __init__(self, revision: int) -> None:
        self._state = StoreState()
        self._state.position.revision = revision
        self._listeners: list[Listener] = []

    def load(self, entries: Iterable[CacheEntry]) -> None:
        """Add objects with their existing revisions."""
        self._state.load(
            StoreRow(entry.key, entry.data, entry.revision, entry.created) for entry in entries
        )

    @property
    def revision(self) -> int:
        """Return the current revision."""
        return self._state.position.revision

    @property
    def term(self) -> int:
        """Return the simulation's only term."""
        return TERM

    def listen(self, listener: Listener) -> None:
        """Register a listener for committed changes."""
        self._listeners.append(listener)

    def on_reset(self, _reset: Any) -> None:
        """Do nothing, because a simulation never receives a snapshot."""

    def row(self, key: Key) -> StoreRow | None:
        """Return the stored row for a key, or None."""
        return self._state.row(key)

    async def commit(self, commit: Commit) -> CommitResult:
        """Apply a commit with the usual preconditions, without persisting it."""
        applied = self._state.apply(TERM, commit)
        if applied.changes:
            for listener in self._listeners:
                listener(applied.changes)
        assert applied.result is not None, "a simulation never repeats a commit"
        return applied.result

    def close(self) -> None:
        """Drop all objects and listeners, to free memory even if the engine is still referenced."""
        self._listeners.clear()
        self._state = StoreState()
