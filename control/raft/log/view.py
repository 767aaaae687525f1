"""Read the stored and the unstable part of the Raft log as one sequence.

If both contain an index, the unstable entry wins, because it is about to overwrite storage.

Pure module: no I/O, clock or randomness.
"""

import bisect
from collections.abc import Sequence

from holdfast.control.raft.errors import CompactedError, RaftPanic, StorageError, UnavailableError
from holdfast.control.raft.log.unstable import Unstable
from holdfast.control.raft.messages import RaftEntry, RaftSnapshot, limit_size
from holdfast.control.raft.storage import LogStorage


class RaftLogView:
    """The entries of one node, durable or not."""

    __slots__ = ("storage", "unstable")

    def __init__(self, storage: LogStorage) -> None:
        self.storage = storage
        self.unstable = Unstable(storage.last_index() + 1)

    def first_index(self) -> int:
        """Return the index of the first readable entry, or the index that it would have."""
        snapshot = self.unstable.snapshot
        return self.storage.first_index() if snapshot is None else snapshot.index + 1

    def last_index(self) -> int:
        """Return the index of the last entry, durable or not."""
        return self.unstable.offset + len(self.unstable.entries) - 1

    def term(self, index: int) -> int | None:
        """Return the term at `index`, or None if the entry is compacted or does not exist yet.

        The term of the entry before the first one is also known, because appends match against it.
        """
        tail, snapshot = self.unstable.entries, self.unstable.snapshot
        if (position := index - self.unstable.offset) >= 0:
            return tail[position].term if position < len(tail) else None
        if snapshot is not None and index <= snapshot.index:
            return snapshot.term if index == snapshot.index else None
        try:
            return self.storage.term(index)
        except StorageError:
            return None

    def last_id(self) -> tuple[int, int]:
        """Return the index and term of the last entry."""
        index = self.last_index()
        term = self.term(index)
        if term is None:
            raise RaftPanic(f"the log does not know the term of its last entry, {index}")
        return index, term

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the best guess at where this log matches one that has `term` at `index`.

        The result is the highest index <= `index` whose term is <= `term` or unknown, and that
        entry's term (0 if unknown). A rejected append is retried there, so a long divergent tail
        costs one round trip per term instead of one per entry.
        """
        if index <= self.last_index():
            # Terms never fall, and the compacted entries at the beginning count as term 0.
            index = bisect.bisect_right(range(1, index + 1), term, key=self._term_or_zero)
        return index, self._term_or_zero(index)

    def _term_or_zero(self, index: int) -> int:
        return self.term(index) or 0

    def snapshot(self) -> RaftSnapshot:
        """Return the latest snapshot. Raise the same errors as `LogStorage.snapshot`."""
        return self.unstable.snapshot or self.storage.snapshot()

    def entries(self, start: int, max_bytes: int) -> Sequence[RaftEntry]:
        """Return the entries from `start` on, limited to `max_bytes`. The result may be empty.

        Raises:
            CompactedError: `start` has been compacted.
        """
        last = self.last_index()
        return () if start > last else self.slice(start, last + 1, max_bytes)

    def slice(self, lo: int, hi: int, max_bytes: int) -> Sequence[RaftEntry]:
        """Return the entries in [lo, hi), limited to `max_bytes` but at least one.

        Raises:
            CompactedError: `lo` has been compacted.
        """
        if lo > hi or hi > self.last_index() + 1:
            raise RaftPanic(f"[{lo}, {hi}) of a log that ends at {self.last_index()}")
        if lo < self.first_index():
            raise CompactedError
        offset = self.unstable.offset
        stored: Sequence[RaftEntry] = ()
        if lo < min(hi, offset):
            try:
                stored = self.storage.entries(lo, min(hi, offset), max_bytes)
            except UnavailableError as error:
                raise RaftPanic(f"storage has lost the entries from {lo}") from error
        resume = lo + len(stored)
        if not offset <= resume < hi:
            return stored
        return limit_size(
            [*stored, *self.unstable.entries[resume - offset : hi - offset]], max_bytes
        )
