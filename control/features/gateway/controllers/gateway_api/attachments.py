"""Counts the routes that are attached to each listener, at a constant cost for each change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api import multimaps

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from holdfast.control.controllers.reconcile import ReconcileKey


class AttachedRoutes:
    """The counts by parent and listener, and the routes that must be counted again.

    A parent's counts are exact when it has no outdated routes.
    """

    def __init__(self) -> None:
        self._parents: dict[ReconcileKey, Sequence[ReconcileKey]] = {}
        self._listeners: dict[ReconcileKey, Sequence[tuple[ReconcileKey, str]]] = {}
        self._counts: dict[ReconcileKey, Counter[str]] = {}
        self._outdated: dict[ReconcileKey, dict[ReconcileKey, None]] = {}

    def set_parents(self, route: ReconcileKey, parents: Iterable[ReconcileKey]) -> None:
        """Store the parents that a route names. Those that still count it are kept too."""
        self._remove_outdated(route)
        counting = (parent for parent, _ in self._listeners.get(route, ()))
        self._parents[route] = tuple(dict.fromkeys((*parents, *counting)))

    def outdate(self, route: ReconcileKey) -> Sequence[ReconcileKey]:
        """Mark a route as outdated, and return the parents whose counts may change."""
        parents = self._parents.get(route, ())
        for parent in parents:
            self._outdated.setdefault(parent, {})[route] = None
        return parents

    def outdated(self, parent: ReconcileKey, limit: int) -> list[ReconcileKey]:
        """Return at most `limit` of the parent's outdated routes."""
        return list(islice(self._outdated.get(parent, ()), limit))

    def count(self, route: ReconcileKey, listeners: Sequence[tuple[ReconcileKey, str]]) -> None:
        """Replace the listeners to which a route is attached, given as parent and name."""
        self._remove_outdated(route)
        for parent, name in listeners:
            self._counts.setdefault(parent, Counter())[name] += 1
        for parent, name in self._listeners.pop(route, ()):
            counts = self._counts[parent]
            counts[name] -= 1
            if not counts[name]:
                del counts[name]
            if not counts:
                del self._counts[parent]
        if listeners:
            self._listeners[route] = listeners

    def remove(self, route: ReconcileKey) -> None:
        """Forget a route that was deleted."""
        self.count(route, ())
        self._parents.pop(route, None)

    def counts(self, parent: ReconcileKey) -> Mapping[str, int]:
        """Return the number of attached routes by listener name."""
        return self._counts.get(parent, {})

    def _remove_outdated(self, route: ReconcileKey) -> None:
        for parent in self._parents.get(route, ()):
            multimaps.discard(self._outdated, parent, route)
