"""The Raft log as one sequence, whether its entries are on the disk or still in the buffer.

Three indexes move through it, and never move back: applied <= dispatched <= committed <= last.
A committed entry is never replaced, and terms never decrease along the log (dissertation 3.5).

Pure module: no I/O, clock or randomness.
"""

from bisect import bisect_right
from collections.abc import Sequence

from holdfast.control.raft.errors import CompactedError, RaftPanic, UnavailableError
from holdfast.control.raft.log.buffer import WriteBuffer
from holdfast.control.raft.messages import (
    NO_LIMIT,
    RaftEntry,
    RaftSnapshot,
    entries_size,
    limit_size,
)
from holdfast.control.raft.storage import LogStorage
from holdfast.control.raft.window import ByteWindow


class RaftLog:
    """The log of one member. Only the core modifies it."""

    __slots__ = (
        "applied",
        "apply_window",
        "committed",
        "dispatched",
        "is_dispatch_blocked",
        "storage",
        "unstable",
    )

    def __init__(self, storage: LogStorage, max_applying_bytes: int = NO_LIMIT) -> None:
        """Open the log. What the storage has compacted counts as committed and applied."""
        self.storage = storage
        self.unstable = WriteBuffer(storage.last_index() + 1)
        self.committed = storage.first_index() - 1
        self.dispatched = self.committed  # given to the state machine
        self.applied = self.committed  # reported as done by the state machine
        self.apply_window = ByteWindow(max_applying_bytes)
        self.is_dispatch_blocked = False  # the next entry waits for room in `apply_window`

    def first_index(self) -> int:
        """Return the index of the first entry that is not compacted, or the one it would have."""
        buffer = self.unstable
        return buffer.start if buffer.snapshot else self.storage.first_index()

    def last_index(self) -> int:
        """Return the index of the last entry."""
        buffer = self.unstable
        return buffer.start + len(buffer.entries) - 1

    def last_id(self) -> tuple[int, int]:
        """Return the index and the term of the last entry."""
        index = self.last_index()
        return index, self.term(index) or 0

    def term(self, index: int) -> int | None:
        """Return the term at an index from `first_index() - 1` to `last_index()`, else None."""
        buffer = self.unstable
        position = index - buffer.start
        if position >= 0:
            return buffer.entries[position].term if position < len(buffer.entries) else None
        if buffer.snapshot:
            return buffer.snapshot.term if position == -1 else None
        try:
            return self.storage.term(index)
        except (CompactedError, UnavailableError):
            return None

    def last_up_to(self, index: int, term: int) -> int:
        """Return the highest index, at most `index`, that is not known to have a later term.

        Another log that has `term` at `index` cannot agree with this one beyond the result.
        """
        known = range(self.first_index() - 1, min(index, self.last_index()) + 1)
        count = bisect_right(known, term, key=lambda each: self.term(each) or 0)
        return min(index, known.start + count - 1)

    def slice(self, lo: int, hi: int, max_bytes: int) -> Sequence[RaftEntry]:
        """Return the entries in [lo, hi), as many as fit into `max_bytes` but at least one.

        Raises:
            CompactedError: `lo` has been compacted.
        """
        buffer = self.unstable
        start = buffer.start
        if not lo <= hi <= start + len(buffer.entries):
            raise RaftPanic(f"[{lo}, {hi}) is no part of a log that ends at {self.last_index()}")
        if lo >= start:
            return limit_size(buffer.entries[lo - start : hi - start], max_bytes)
        if buffer.snapshot:
            raise CompactedError
        try:
            stored = self.storage.entries(lo, min(hi, start), max_bytes)
        except UnavailableError as error:
            raise RaftPanic(f"the storage has lost entry {lo}") from error
        if hi <= start or lo + len(stored) < start:
            return stored
        return limit_size([*stored, *buffer.entries[: hi - start]], max_bytes)

    def merge(self, entries: Sequence[RaftEntry]) -> None:
        """Add a leader's entries, whose predecessor is in the log (dissertation 3.5).

        Entries that the log already has stay untouched, so a late duplicate cuts nothing off.
        """
        for position, entry in enumerate(entries):
            if self.term(entry.index) != entry.term:
                if entry.index <= self.committed:
                    raise RaftPanic(f"entry {entry.index} conflicts with a committed entry")
                self.unstable.put(entries[position:])
                return

    def restore(self, snapshot: RaftSnapshot) -> None:
        """Replace the log with a snapshot that lies beyond the commit index."""
        self.unstable.put_snapshot(snapshot)
        self.committed = snapshot.index

    def commit_to(self, index: int) -> None:
        """Record that the entries up to `index` are committed."""
        if index > self.committed:
            if index > self.last_index():
                raise RaftPanic(
                    f"commit index {index} lies beyond the last entry {self.last_index()}: "
                    "this member has lost entries that it had acknowledged"
                )
            self.committed = index

    def dispatch_limit(self) -> int:
        """Return the index up to which the state machine may be given durable entries now."""
        buffer = self.unstable
        if self.is_dispatch_blocked or buffer.snapshot:
            return self.dispatched
        return min(self.committed, buffer.start - 1)

    def dispatch(self) -> Sequence[RaftEntry]:
        """Return the next committed entries for the state machine, as many as its window takes."""
        if self.dispatched >= self.committed:
            return ()
        limit, window = self.dispatch_limit(), self.apply_window
        if limit <= self.dispatched:
            return ()
        entries = self._read_committed(self.dispatched + 1, limit)
        self.dispatched = entries[-1].index
        window.begin(self.dispatched, entries_size(entries))
        self.is_dispatch_blocked = self.dispatched < limit or not window.has_room
        return entries

    def mark_applied(self, index: int) -> None:
        """Record that the state machine has reached `index`, by entries or by a snapshot."""
        if index > self.applied:
            self.applied, self.dispatched = index, max(self.dispatched, index)
            self.apply_window.finish(index)
            self.is_dispatch_blocked = not self.apply_window.has_room

    def has_unapplied_conf_change(self) -> bool:
        """Return whether a configuration change is committed but not applied."""
        index = self.applied
        while index < self.committed:
            entries = self._read_committed(index + 1, self.committed)
            if any(entry.type for entry in entries):
                return True
            index = entries[-1].index
        return False

    def _read_committed(self, first: int, last: int) -> Sequence[RaftEntry]:
        window = self.apply_window
        try:
            return self.slice(first, last + 1, window.bytes_max - window.used_bytes)
        except CompactedError as error:
            raise RaftPanic(f"entry {first} was compacted before it was applied") from error
