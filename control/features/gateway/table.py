"""The routing table: the items of all sources, and a backend for each Service port that they use.

A backend enters the table in the same step as the first item that refers to it, and leaves with the
last one. A gateway therefore never receives a route without its backends.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.routing.keys import backend_key, backend_references
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RoutingItem

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Mapping

    from holdfast.control.features.gateway.backends import BackendResolver


class RoutingTable:
    """The items that the gateways should serve. An item must not be modified once it is put."""

    def __init__(self, resolver: BackendResolver) -> None:
        self._resolver = resolver
        self._items: dict[str, RoutingItem] = {}
        self._keys_by_source: dict[Hashable, set[str]] = {}
        # Two sources have the same key while an item moves between them. The later one wins.
        self._claims: dict[str, dict[Hashable, RoutingItem]] = {}
        self._reference_counts: Counter[str] = Counter()  # by backend key

    @property
    def items(self) -> Mapping[str, RoutingItem]:
        """The items by key, including the backends."""
        return self._items

    def put(self, source: Hashable, items: Iterable[RoutingItem]) -> list[str]:
        """Replace the items of a source, and return the keys that have changed in the table."""
        by_key = {item.key: item for item in items}
        changed: list[str] = []
        for key, item in by_key.items():
            self._claims.setdefault(key, {})[source] = item
            changed += self._apply_claims(key)
        for key in self._keys_by_source.pop(source, set()) - by_key.keys():
            del self._claims[key][source]
            changed += self._apply_claims(key)
        if by_key:
            self._keys_by_source[source] = set(by_key)
        return changed

    def refresh(self, key: str) -> list[str]:
        """Resolve a backend again if it is in the table, and return its key if it has changed."""
        if key not in self._reference_counts:
            return []
        item = self._backend_item(self._items[key].backend.reference)
        if item == self._items[key]:
            return []
        self._items[key] = item
        return [key]

    def _apply_claims(self, key: str) -> list[str]:
        old, new = self._items.get(key), next(reversed(self._claims[key].values()), None)
        if new is None:
            del self._claims[key], self._items[key]
        else:
            self._items[key] = new
        if old is new or old == new:
            return []
        changed = [key]
        if new is not None:
            for reference in backend_references(new):
                changed += self._acquire(reference)
        if old is not None:
            for reference in backend_references(old):
                changed += self._release(reference)
        return changed

    def _acquire(self, reference: BackendReference) -> list[str]:
        key = backend_key(reference)
        self._reference_counts[key] += 1
        if self._reference_counts[key] > 1:
            return []
        self._resolver.track(reference)
        self._items[key] = self._backend_item(reference)
        return [key]

    def _release(self, reference: BackendReference) -> list[str]:
        key = backend_key(reference)
        self._reference_counts[key] -= 1
        if self._reference_counts[key]:
            return []
        del self._reference_counts[key], self._items[key]
        self._resolver.untrack(reference)
        return [key]

    def _backend_item(self, reference: BackendReference) -> RoutingItem:
        return RoutingItem(key=backend_key(reference), backend=self._resolver.resolve(reference))
