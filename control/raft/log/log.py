"""The Raft log with its committed, applying and applied indexes.

Invariant: applied <= applying <= committed <= last index. Entries up to `committed` are known to be
on a quorum, those up to `applying` have been handed to the state machine, and those up to `applied`
have been acknowledged by the state machine as applied. The bytes handed out but not acknowledged
are limited, but one entry is always allowed.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Iterator, Sequence

from holdfast.control.raft.errors import RaftPanic, StorageError
from holdfast.control.raft.log.view import RaftLogView
from holdfast.control.raft.messages import NO_LIMIT, EntryType, RaftEntry, RaftSnapshot
from holdfast.control.raft.storage import LogStorage


class RaftLog(RaftLogView):
    """The Raft log of one node. Only the core modifies it."""

    __slots__ = (
        "applied",
        "applying",
        "applying_bytes",
        "applying_paused",
        "committed",
        "max_applying_bytes",
    )

    def __init__(self, storage: LogStorage, max_applying_bytes: int = NO_LIMIT) -> None:
        """Start all indexes at the last compacted index. The caller advances them.

        `max_applying_bytes` limits the encoded size of the entries that are handed out but not
        acknowledged, and must be at least 1.
        """
        super().__init__(storage)
        self.committed = self.applying = self.applied = storage.first_index() - 1
        self.max_applying_bytes = max_applying_bytes
        self.applying_bytes = 0
        self.applying_paused = False  # if set, no entries are handed out until an acknowledgement

    def append(self, entries: Sequence[RaftEntry]) -> int:
        """Append consecutive entries, overwriting existing ones. Return the new last index."""
        if entries:
            if entries[0].index <= self.committed:
                raise RaftPanic(
                    f"append at {entries[0].index} would replace committed entries "
                    f"(committed: {self.committed})"
                )
            self.unstable.truncate_and_append(entries)
        return self.last_index()

    def maybe_append(
        self, prev_index: int, prev_term: int, entries: Sequence[RaftEntry], commit: int
    ) -> int | None:
        """Append a leader's entries that follow (`prev_index`, `prev_term`) (Raft 5.3).

        Matching entries are left alone, so that a delayed duplicate does not truncate the log.
        Return the index of the last of `entries`, or None if the preceding entry does not match.
        """
        if self.term(prev_index) != prev_term:
            return None
        last_new = prev_index + len(entries)
        conflict = self._first_new(entries)
        if conflict is not None:
            if conflict <= self.committed:
                raise RaftPanic(
                    f"entry {conflict} conflicts with a committed entry "
                    f"(committed: {self.committed})"
                )
            self.append(entries[conflict - prev_index - 1 :])
        self.commit_to(min(commit, last_new))
        return last_new

    def _first_new(self, entries: Sequence[RaftEntry]) -> int | None:
        """Return the index of the first entry that the log lacks or holds with another term."""
        for entry in entries:
            if self.term(entry.index) != entry.term:
                return entry.index
        return None

    def commit_to(self, index: int) -> None:
        """Advance the commit index. It never decreases."""
        if self.committed < index:
            if self.last_index() < index:
                raise RaftPanic(
                    f"commit index {index} lies beyond the last entry {self.last_index()}: "
                    "this member has lost entries that it had acknowledged"
                )
            self.committed = index

    def maybe_commit(self, index: int, term: int) -> bool:
        """Commit up to `index` if its entry has `term`, and return whether it did (Raft 5.4.2)."""
        if term and index > self.committed and self.term(index) == term:
            self.commit_to(index)
            return True
        return False

    def restore(self, snapshot: RaftSnapshot) -> None:
        """Replace the log with `snapshot`, which is persisted and applied later."""
        self.committed = snapshot.index
        self.unstable.restore(snapshot)

    def max_appliable(self, allow_unstable: bool) -> int:
        """Return the last index that can be handed to the state machine.

        With `allow_unstable`, committed entries that are not yet in storage count too.
        """
        if allow_unstable:
            return self.committed
        return min(self.committed, self.unstable.offset - 1)

    def has_next_committed(self, allow_unstable: bool) -> bool:
        """Return whether `next_committed` would return any entries.

        No entries are applied while a snapshot is pending, because the order would be ambiguous.
        """
        return (
            not self.applying_paused
            and self.unstable.snapshot is None
            and self.applying < self.max_appliable(allow_unstable)
        )

    def next_committed(self, allow_unstable: bool) -> Sequence[RaftEntry]:
        """Return the next committed entries to apply, within the byte limit.

        With `allow_unstable`, include entries that are not yet in storage.
        """
        if not self.has_next_committed(allow_unstable):
            return ()
        budget_bytes = self.max_applying_bytes - self.applying_bytes
        if budget_bytes <= 0:
            raise RaftPanic(f"{self.applying_bytes} bytes are being applied, and not paused")
        try:
            return self.slice(
                self.applying + 1, self.max_appliable(allow_unstable) + 1, budget_bytes
            )
        except StorageError as error:
            raise RaftPanic(f"committed entry {self.applying + 1} cannot be read") from error

    def accept_applying(self, index: int, size: int, allow_unstable: bool) -> None:
        """Record that the result of `next_committed` was handed out.

        `index` is its last index and `size` its encoded size in bytes. `allow_unstable` must be the
        value that was passed to `next_committed`.
        """
        if self.committed < index:
            raise RaftPanic(f"applying {index} beyond the committed {self.committed}")
        self.applying = index
        self.applying_bytes += size
        # Pause at the limit, and also if the batch was cut short: the next entry would not fit.
        self.applying_paused = (
            self.applying_bytes >= self.max_applying_bytes
            or index < self.max_appliable(allow_unstable)
        )

    def applied_to(self, index: int, size: int) -> None:
        """Record that entries up to `index`, with an encoded size of `size` bytes, are applied."""
        if not self.applied <= index <= self.committed:
            raise RaftPanic(f"applied {index} is out of range [{self.applied}, {self.committed}]")
        self.applied = index
        self.applying = max(self.applying, index)
        self.applying_bytes = max(0, self.applying_bytes - size)
        self.applying_paused = self.applying_bytes >= self.max_applying_bytes

    def has_unapplied_conf_change(self) -> bool:
        """Return whether a configuration change is committed but not yet applied."""
        for entries in self._pages(self.applied + 1, self.committed + 1):
            for entry in entries:
                if entry.type != EntryType.NORMAL:
                    return True
        return False

    def _pages(self, lo: int, hi: int) -> Iterator[Sequence[RaftEntry]]:
        """Yield the entries in [lo, hi) in pages, to bound memory use."""
        while lo < hi:
            try:
                entries = self.slice(lo, hi, self.max_applying_bytes)
            except StorageError as error:
                raise RaftPanic(f"committed entry {lo} cannot be read") from error
            if not entries:
                raise RaftPanic(f"committed entry {lo} cannot be read: nothing there")
            yield entries
            lo += len(entries)
