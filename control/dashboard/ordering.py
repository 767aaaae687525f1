"""Select and order the rows of a list, and keep that order as objects change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
import re
from bisect import bisect_left, insort
from typing import TYPE_CHECKING, Any

from holdfast.api.kinds.kind import AGE
from holdfast.api.selectors.searches import RowSearch
from holdfast.api.values import times
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from holdfast.api.kinds import Column
    from holdfast.control.cache.entries import CacheEntry
    from holdfast.control.store.commands import Key
    from holdfast.control.verbs.selection import RequestSelection

RUN_ROWS = 1000
"""How many rows are sorted in one step. It takes about a millisecond."""
_NUMBER = re.compile(r"([0-9]{1,18})")
_EMPTY_CELLS = ("<none>", "<unset>")
"""The page shows these as a dash."""
_EVENT_TIMES = ("First Seen", "Last Seen")

SortValue = tuple[Any, ...] | float


class RowOrder:
    """The keys of the objects that match a selection and a search, sorted by a column.

    Without a column, and among equal cells, the order is by namespace and name.
    """

    def __init__(
        self,
        selection: RequestSelection,
        search: str,
        column: Column | None,
        *,
        skips_cells: bool = False,
    ) -> None:
        """The words of `search` are looked for in the name, namespace, labels and cells."""
        kind = selection.kind
        self._selection = selection
        # An Event has no labels, and its message may well contain an equals sign.
        self._search = RowSearch(search, has_labels=kind.kind != "Event")
        # The order is updated only when an object changes, and not as it ages.
        self._searched = [] if skips_cells else [it for it in kind.columns if not _is_time(it)]
        self._column = column
        self._rows: list[tuple[SortValue, Key]] = []
        self._values: dict[Key, SortValue] = {}

    def __len__(self) -> int:
        return len(self._rows)

    def load(self, entries: Iterable[CacheEntry], now: float) -> Iterator[None]:
        """Fill an empty order from entries in the cache's order. It yields after each step."""
        rows = []
        for count, entry in enumerate(entries):
            if self._matches(entry, now):
                value = self._values[entry.key] = self._sort_value(entry.message, now)
                rows.append((value, entry.key))
            if not count % 32:
                yield
        if self._column is None:
            self._rows = rows
            return
        runs = []
        for start in range(0, len(rows), RUN_ROWS):
            runs.append(sorted(rows[start : start + RUN_ROWS]))
            yield
        for count, row in enumerate(heapq.merge(*runs)):
            self._rows.append(row)
            if not count % 128:
                yield

    def update(self, key: Key, entry: CacheEntry | None, now: float) -> None:
        """Record an object's present state. `entry` is None if it was deleted."""
        old = self._values.pop(key, None)
        new = self._sort_value(entry.message, now) if entry and self._matches(entry, now) else None
        if old is not None and old != new:
            del self._rows[bisect_left(self._rows, (old, key))]
        if new is not None:
            self._values[key] = new
            if old != new:
                insort(self._rows, (new, key))

    def keys(self, start: int, stop: int) -> list[Key]:
        """Return the keys at these positions."""
        return [key for _, key in self._rows[start:stop]]

    def _matches(self, entry: CacheEntry, now: float) -> bool:
        if entry.is_opaque or not self._selection.selects(entry):
            return False
        search = self._search
        return search.is_empty or search.matches(self._texts(entry, now), [entry.labels])

    def _texts(self, entry: CacheEntry, now: float) -> Iterator[str]:
        """Yield what a search looks at, the cheapest first."""
        yield f"{entry.key.namespace}/{entry.key.name}"
        labels = entry.labels
        yield " ".join([f"{key}={labels[key]}" for key in labels])
        for column in self._searched:
            if (text := column.getter(entry.message, now)) not in _EMPTY_CELLS:
                yield text

    def _sort_value(self, message: Any, now: float) -> SortValue:
        """Return a value that stays the same while only the time passes, as far as possible."""
        column = self._column
        if column is None:
            return 0
        if column is AGE:
            return -int(message.metadata.creationTimestamp.seconds)
        text = column.getter(message, now)
        if _is_time(column):
            return times.duration_value_ns(text[:64]) / 1e9 - now
        return _natural_order(text[:256])


def _is_time(column: Column) -> bool:
    return column is AGE or column.type == "date" or column.name in _EVENT_TIMES


@sized_cache(1024)
def _natural_order(text: str) -> tuple[Any, ...]:
    """Return a value by which "node-9" comes before "node-10"."""
    parts: list[Any] = _NUMBER.split(text.lower())
    parts[1::2] = map(int, parts[1::2])
    return tuple(parts)
