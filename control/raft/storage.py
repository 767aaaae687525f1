"""The interface through which the Raft core reads its log, and an in-memory implementation.

The core only reads, and does so synchronously. It reads only entries that were reported as durable,
and holds the rest itself while they are being written. Whoever performs its effects does the
writing. A control node keeps only the tail of its log in memory, in a subclass of `MemoryStorage`.
Tests and the simulation keep the whole log in a `MemoryStorage`.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence
from typing import Protocol

from holdfast.control.raft.errors import (
    CompactedError,
    RaftPanic,
    SnapshotOutOfDateError,
    SnapshotUnavailableError,
    StorageError,
    UnavailableError,
)
from holdfast.control.raft.messages import ConfState, HardState, RaftEntry, RaftSnapshot, limit_size

__all__ = [
    "CompactedError",
    "LogStorage",
    "MemoryStorage",
    "SnapshotOutOfDateError",
    "SnapshotUnavailableError",
    "StorageError",
    "UnavailableError",
]


class LogStorage(Protocol):
    """Read access to the durable log. The core never modifies the returned values."""

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the hard state, and the configuration at the applied index, to start from."""
        ...

    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[RaftEntry]:
        """Return the entries in [lo, hi), limited to `max_bytes` encoded but at least one.

        Raises:
            CompactedError: `lo` has been compacted.
            UnavailableError: An entry in the range does not exist yet.
        """
        ...

    def term(self, index: int) -> int:
        """Return the term at `index`, which must be in [first_index() - 1, last_index()].

        Raises:
            CompactedError: `index` is before that range.
            UnavailableError: `index` is after that range.
        """
        ...

    def last_index(self) -> int:
        """Return the index of the last entry, or of the snapshot if no entry follows it."""
        ...

    def first_index(self) -> int:
        """Return the index of the first retained entry, or the index that it would have."""
        ...

    def snapshot(self) -> RaftSnapshot:
        """Return a snapshot for a peer whose log ends before `first_index()`.

        Raises:
            SnapshotUnavailableError: The snapshot is not ready. The core retries later.
        """
        ...


class MemoryStorage:
    """An in-memory `LogStorage`: a range of indexes, and the entry of each index in that range.

    Every change first narrows the range to what it keeps. The entry before the range, which is
    called the anchor, is remembered only by its term.
    """

    __slots__ = ("_anchor_term", "_at", "_hard_state", "_indexes", "_snapshot")

    def __init__(self) -> None:
        self._indexes = range(1, 1)
        self._at: dict[int, RaftEntry] = {}
        self._anchor_term = 0
        self._hard_state = HardState()
        self._snapshot = RaftSnapshot()

    def first_index(self) -> int:
        """See LogStorage."""
        return self._indexes.start

    def last_index(self) -> int:
        """See LogStorage."""
        return self._indexes.stop - 1

    def term(self, index: int) -> int:
        """See LogStorage."""
        if index in self._at:
            return self._at[index].term
        if index == self._indexes.start - 1:
            return self._anchor_term
        raise CompactedError if index < self._indexes.start else UnavailableError

    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[RaftEntry]:
        """See LogStorage. The entries are not copied, and only those that fit are looked at."""
        if lo < self._indexes.start:
            raise CompactedError
        self._require_reached(hi - 1)
        if not self._indexes:
            raise UnavailableError
        return limit_size(map(self._at.__getitem__, range(lo, hi)), max_bytes)

    def append(self, entries: Sequence[RaftEntry]) -> None:
        """Make the log end with these consecutive entries, apart from any that were compacted."""
        start = self._indexes.start
        added = {entry.index: entry for entry in entries if entry.index >= start}
        if added:
            first = next(iter(added))
            self._require_reached(first - 1)
            self._keep(range(start, first))
            self._at.update(added)
            self._indexes = range(start, start + len(self._at))

    def compact(self, index: int) -> None:
        """Make `index`, which the caller must have applied, the anchor.

        Raises:
            CompactedError: The anchor is already there or beyond.
        """
        self._require_reached(index)
        if index not in self._at:
            raise CompactedError
        self._anchor_term = self._at[index].term
        self._keep(range(index + 1, self._indexes.stop))

    def snapshot(self) -> RaftSnapshot:
        """Return the latest applied snapshot, or an empty one if there is none."""
        return self._snapshot

    def apply_snapshot(self, snapshot: RaftSnapshot) -> None:
        """Empty the log, and make the position of `snapshot` the anchor.

        Raises:
            SnapshotOutOfDateError: The current snapshot is at least as new.
        """
        if self._snapshot.index >= max(snapshot.index, 1):
            raise SnapshotOutOfDateError
        self._keep(range(snapshot.index + 1, snapshot.index + 1))
        self._snapshot, self._anchor_term = snapshot, snapshot.term

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the hard state and the configuration of the latest snapshot."""
        return self._hard_state, self._snapshot.conf_state

    def set_hard_state(self, state: HardState) -> None:
        """Store the hard state."""
        self._hard_state = state

    def _keep(self, kept: range) -> None:
        """Drop the entries on both sides of a range, which has no index without an entry."""
        start, stop = self._indexes.start, self._indexes.stop
        for index in (*range(start, min(kept.start, stop)), *range(max(kept.stop, start), stop)):
            del self._at[index]
        self._indexes = kept

    def _require_reached(self, index: int) -> None:
        if index >= self._indexes.stop:
            raise RaftPanic(f"the log ends at {self.last_index()}, before entry {index}")
