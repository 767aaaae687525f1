"""Combine on-disk and in-memory history, and decide how much history to retain.

The saved state is the copy of all objects in the SQLite database, which trails memory.
`UnsavedChanges` holds the changes that are applied but not yet in the saved state. Reads consult it
before the saved state, so a change that is flushed in between is seen at least once, and seeing it
twice is harmless.

The history floor is the oldest revision that can still be read, and `RevisionSamples` computes it.
Changes newer than KEPT_S are retained, so that a paginated list or an interrupted watch can resume
minutes later. At most KEPT_MAX changes are retained, so that a burst of writes cannot fill the
disk.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Sequence
from operator import attrgetter

from holdfast.control.store.commands import Change, Key, StoreRow
from holdfast.control.store.epochs import RevisionGap, revision_before

KEPT_S = 300.0
KEPT_MAX = 200_000
SAMPLE_S = 10.0
SAMPLES_MAX = int(KEPT_S / SAMPLE_S) + 2
_revision = attrgetter("revision")


class UnsavedChanges:
    """The changes after `base`, which is the saved state's revision, in order."""

    def __init__(self, base: int) -> None:
        self.base = base
        self._changes: list[Change] = []

    def add(self, changes: Iterable[Change]) -> None:
        """Append newly applied changes."""
        self._changes += changes

    def after(self, revision: int, limit: int) -> list[Change]:
        """Return up to `limit` changes after `revision`, which must not be below `base`."""
        start = bisect_right(self._changes, revision, key=_revision)
        return self._changes[start : start + limit]

    def upto(self, revision: int) -> list[Change]:
        """Return the changes up to `revision`, to be written to the saved state."""
        return self._changes[: bisect_right(self._changes, revision, key=_revision)]

    def saved(self, revision: int) -> None:
        """Record that the database now contains the changes up to `revision`, and drop them."""
        del self._changes[: bisect_right(self._changes, revision, key=_revision)]
        self.base = revision

    def matching(
        self, resource: str, namespace: str, revision: int, after: Key | None
    ) -> dict[Key, Change]:
        """Return the latest change up to `revision` for each key that a page could contain."""
        return {
            change.key: change
            for change in self._changes
            if change.revision <= revision
            and change.key.resource == resource
            and (not namespace or change.key.namespace == namespace)
            and (after is None or change.key > after)
        }


def overlay(rows: Sequence[StoreRow], newer: dict[Key, Change], limit: int) -> list[StoreRow]:
    """Apply newer changes to a page of the saved state, and return the result in key order.

    Read `rows` with a limit of `limit + len(newer)`, so that enough remain after deletions.
    """
    merged = {row.key: row for row in rows if row.key not in newer}
    for key, change in newer.items():
        if change.value is not None:
            merged[key] = StoreRow(key, change.value, change.revision, change.created)
    return [merged[key] for key in sorted(merged)][:limit]


class RevisionSamples:
    """Samples of the revision over time, one per SAMPLE_S.

    There are none after a restart, so all history then counts as recent.
    """

    def __init__(self) -> None:
        self._samples: deque[tuple[float, int]] = deque(maxlen=SAMPLES_MAX)

    def add(self, now: float, revision: int) -> None:
        """Record the revision at time `now`, in seconds on a monotonic clock."""
        self._samples.append((now, revision))

    def discard_above(self, revision: int) -> None:
        """Forget the samples of a history that was replaced by one that ends at `revision`."""
        while self._samples and self._samples[-1][1] > revision:
            self._samples.pop()

    def desired_floor(
        self, now: float, revision: int, floor: int, gaps: Sequence[RevisionGap] = ()
    ) -> int:
        """Return the desired history floor, given the store's present `revision` and `floor`.

        It is the latest sampled revision that is at least KEPT_S old. It is raised if necessary, so
        that it is never below `floor` and at most KEPT_MAX changes below `revision`.
        """
        wanted = max(floor, revision_before(gaps, revision, KEPT_MAX))
        for time, sampled_revision in self._samples:
            if time <= now - KEPT_S:
                wanted = max(wanted, sampled_revision)
        return wanted
