"""Reconstruct the state at any revision from the changes that members applied."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from operator import attrgetter

from holdfast.control.store.commands import Change, Key, StoreRow

_revision = attrgetter("revision")


class Versions:
    """An index of changes by key and revision."""

    def __init__(self, changes: Iterable[Change]) -> None:
        self.changes: dict[int, Change] = {change.revision: change for change in changes}
        self._by_key: dict[Key, list[Change]] = {}
        self._revisions = sorted(self.changes)
        for revision in self._revisions:
            change = self.changes[revision]
            self._by_key.setdefault(change.key, []).append(change)
        self.newest = max(self.changes, default=0)

    def at(self, key: Key, revision: int) -> StoreRow | None:
        """Return the row at a key as of a revision, or None."""
        history = self._by_key.get(key, [])
        index = bisect_right(history, revision, key=_revision)
        if not index or history[index - 1].value is None:
            return None
        change = history[index - 1]
        assert change.value is not None
        return StoreRow(key, change.value, change.revision, change.created)

    def all_at(self, resource: str, revision: int) -> list[StoreRow]:
        """Return all rows of a resource as of a revision, sorted by key."""
        rows = [self.at(key, revision) for key in sorted(self._by_key) if key[0] == resource]
        return [row for row in rows if row]

    def between(self, resource: str, after: int, end: int) -> list[Change]:
        """Return the changes of a resource with revisions in (after, end], in order."""
        first, last = bisect_right(self._revisions, after), bisect_right(self._revisions, end)
        changes = (self.changes[revision] for revision in self._revisions[first:last])
        return [change for change in changes if change.key.resource == resource]
