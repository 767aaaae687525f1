"""The members that the Raft log and its unstable end had up to release 0.3.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`, which makes
each function or property a member of `RaftLog` or `WriteBuffer`.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.log.buffer import WriteBuffer
from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import RaftEntry, RaftSnapshot

# The unstable end


def _terms(buffer: WriteBuffer) -> dict[int, int]:
    held = (buffer.snapshot, *buffer.entries)
    return {each.index: each.term for each in held if each is not None}


def last_index(self: WriteBuffer) -> int | None:
    """Return the highest index that is held here, if any."""
    return max(_terms(self), default=None)


def term(self: WriteBuffer, index: int) -> int | None:
    """Return the term at an index, if it is held here."""
    return _terms(self).get(index)


def unstable_slice(self: WriteBuffer, lo: int, hi: int) -> Sequence[RaftEntry]:
    """Return the entries in [lo, hi)."""
    return self.entries[lo - self.start : hi - self.start]


def next_entries(self: WriteBuffer) -> Sequence[RaftEntry]:
    """Return the entries of the next write."""
    return [*self.unissued_entries]


def has_next_entries(self: WriteBuffer) -> bool:
    """Return whether the next write has entries."""
    return bool(self.unissued_entries)


def next_snapshot(self: WriteBuffer) -> RaftSnapshot | None:
    """Return the snapshot of the next write."""
    return self.unissued_snapshot


def overwrite(self: WriteBuffer, entries: Sequence[RaftEntry]) -> None:
    """Make the log end with these entries, if there are any."""
    if entries:
        self.put(entries)


def take_write(self: WriteBuffer) -> tuple[RaftSnapshot | None, Sequence[RaftEntry]]:
    """Return the next write, whose end the caller reports by index instead of by number."""
    self.issue()
    write = self.writes.pop()
    return write.snapshot, write.entries or ()


def entries_written(self: WriteBuffer, index: int, term: int) -> None:
    """Release the entries up to an index, if it still has this term."""
    if index >= self.start and _terms(self).get(index) == term:
        del self.entries[: index + 1 - self.start]
        self.start = index + 1


def snapshot_written(self: WriteBuffer, index: int) -> None:
    """Release the snapshot, if it still has this index."""
    if self.snapshot and self.snapshot.index == index:
        self.snapshot = None


in_progress = property(
    lambda self: self.start + len(self.entries) - len(self.unissued_entries),
    lambda self, index: setattr(self, "unissued_entries", self.entries[index - self.start :]),
)
snapshot_in_progress = property(
    lambda self: self.snapshot is not self.unissued_snapshot,
    lambda self, is_taken: setattr(self, "unissued_snapshot", None if is_taken else self.snapshot),
)

# Reading the log


def is_up_to_date(self: RaftLog, index: int, term: int) -> bool:
    """Return whether a log that ends with this entry is at least as new."""
    return (term, index) >= self.last_id()[::-1]


def matches(self: RaftLog, index: int, term: int) -> bool:
    """Return whether the log has this entry."""
    return self.term(index) == term


def find_conflict_by_term(self: RaftLog, index: int, term: int) -> tuple[int, int]:
    """Return the index and term at which this log may match one that has `term` at `index`."""
    found = index if index > self.last_index() else self.last_up_to(index, term)
    return found, self.term(found) or 0


def snapshot(self: RaftLog) -> RaftSnapshot:
    """Return the latest snapshot."""
    return self.unstable.snapshot or self.storage.snapshot()


def entries(self: RaftLog, start: int, max_bytes: int) -> Sequence[RaftEntry]:
    """Return the entries from `start` on."""
    return self.slice(start, self.last_index() + 1, max_bytes) if start <= self.last_index() else ()


# Changing the log


def append(self: RaftLog, entries: Sequence[RaftEntry]) -> int:
    """Make the log end with these entries, and return its last index."""
    if entries and entries[0].index <= self.committed:
        raise RaftPanic(f"entry {entries[0].index} would replace a committed entry")
    overwrite(self.unstable, entries)
    return self.last_index()


def maybe_append(
    self: RaftLog, prev_index: int, prev_term: int, entries: Sequence[RaftEntry], commit: int
) -> int | None:
    """Add entries if the log has their predecessor, and return the last one's index."""
    if self.term(prev_index) != prev_term:
        return None
    self.merge(entries)
    self.commit_to(min(commit, prev_index + len(entries)))
    return prev_index + len(entries)


def maybe_commit(self: RaftLog, index: int, term: int) -> bool:
    """Commit up to an entry if the log has it, and return whether the commit index rose."""
    before = self.committed
    if term and self.term(index) == term:
        self.commit_to(index)
    return self.committed > before


# Applying


def max_appliable(self: RaftLog, allow_unstable: bool) -> int:
    """Return the highest index that is committed, and durable if that is required."""
    return self.committed if allow_unstable else min(self.committed, self.unstable.start - 1)


def appliable(self: RaftLog, allow_unstable: bool) -> range:
    """Return the indexes that the state machine may be given now."""
    return range(self.dispatched + 1, self.dispatch_limit(not allow_unstable) + 1)


def has_next_committed(self: RaftLog, allow_unstable: bool) -> bool:
    """Return whether the state machine may be given entries now."""
    return bool(appliable(self, allow_unstable))


def take_committed(self: RaftLog, allow_unstable: bool) -> Sequence[RaftEntry]:
    """Hand out the next entries for the state machine."""
    return self.dispatch(not allow_unstable)


def next_committed(self: RaftLog, allow_unstable: bool) -> Sequence[RaftEntry]:
    """Return what `take_committed` would, without handing it out."""
    trial = copy.copy(self)
    trial.apply_window = self.apply_window.copy()
    return take_committed(trial, allow_unstable)


def accept_applying(self: RaftLog, index: int, size: int, allow_unstable: bool) -> None:
    """Count the result of `next_committed` as handed out."""
    self.dispatched = index
    self.apply_window.begin(index, size)
    is_cut_short = index < max_appliable(self, allow_unstable)
    self.is_dispatch_blocked = is_cut_short or not self.apply_window.has_room


def applied_to(self: RaftLog, index: int, size: int) -> None:  # noqa: ARG001
    """Record that the entries up to `index` are applied. The log knows their size."""
    if not self.applied <= index <= self.committed:
        raise RaftPanic(f"applied {index} is out of range [{self.applied}, {self.committed}]")
    self.mark_applied(index)


max_applying_bytes = property(lambda self: self.apply_window.bytes_max)
applying_bytes = property(lambda self: self.apply_window.used_bytes)
budget_bytes = property(
    lambda self: 0 if self.is_dispatch_blocked else self.max_applying_bytes - self.applying_bytes
)
