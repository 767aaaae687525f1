"""The Raft log with its committed, applying and applied indexes.

Invariant: applied <= applying <= committed <= last index. Entries up to `committed` are known to be
on a quorum, those up to `applying` have been handed to the state machine, and those up to `applied`
have been acknowledged by the state machine as applied. The bytes handed out but not acknowledged
are limited, but one entry is always allowed.

Pure module: no I/O, clock or randomness.
"""

import bisect
import contextlib
from collections.abc import Sequence

from holdfast.control.raft.errors import RaftPanic, StorageError
from holdfast.control.raft.log.view import RaftLogView
from holdfast.control.raft.messages import (
    NO_LIMIT,
    EntryType,
    RaftEntry,
    RaftSnapshot,
    entries_size,
)
from holdfast.control.raft.storage import LogStorage


class RaftLog(RaftLogView):
    """The Raft log of one node. Only the core modifies it."""

    __slots__ = (
        "applied",
        "applying",
        "applying_bytes",
        "budget_bytes",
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
        self.budget_bytes = max_applying_bytes
        """How much more may be handed out before the next acknowledgement."""

    def append(self, entries: Sequence[RaftEntry]) -> int:
        """Append consecutive entries, overwriting existing ones. Return the new last index."""
        if entries:
            if entries[0].index <= self.committed:
                raise RaftPanic(
                    f"entry {entries[0].index} conflicts with the log, and would replace committed"
                    f" entries (committed: {self.committed})"
                )
            self.unstable.overwrite(entries)
        return self.last_index()

    def merge(self, entries: Sequence[RaftEntry]) -> None:
        """Append those of a leader's entries that the log lacks. Their predecessor must match.

        The others are left alone, so that a delayed duplicate does not truncate the log. They form
        a prefix, because logs that share an entry share all before it (Raft 5.3).
        """
        shared = bisect.bisect_left(entries, True, key=lambda new: self.term(new.index) != new.term)
        self.append(entries[shared:])

    def commit_to(self, index: int) -> None:
        """Advance the commit index. It never decreases."""
        if index > self.last_index():
            raise RaftPanic(
                f"commit index {index} lies beyond the last entry {self.last_index()}: "
                "this member has lost entries that it had acknowledged"
            )
        self.committed = max(self.committed, index)

    def restore(self, snapshot: RaftSnapshot) -> None:
        """Replace the log with `snapshot`, which is persisted and applied later."""
        self.committed = snapshot.index
        self.unstable.restart(snapshot)

    def appliable(self, allow_unstable: bool) -> range:
        """Return the indexes that wait for the state machine and may be handed to it now.

        With `allow_unstable`, they need not be in storage. A pending snapshot must go first.
        """
        if self.budget_bytes <= 0 or self.unstable.snapshot is not None:
            return range(0)
        end = self.committed + 1
        return range(self.applying + 1, end if allow_unstable else min(end, self.unstable.offset))

    def take_committed(self, allow_unstable: bool) -> Sequence[RaftEntry]:
        """Hand out as many `appliable` entries as the budget allows, but at least one."""
        if not (indexes := self.appliable(allow_unstable)):
            return ()
        entries = self._read_committed(indexes, self.budget_bytes)
        size = entries_size(entries)
        self.applying += len(entries)
        self.applying_bytes += size
        # What is left of the budget is of no use if the next entry does not fit into it.
        self.budget_bytes = self.budget_bytes - size if len(entries) == len(indexes) else 0
        return entries

    def applied_to(self, index: int, size: int) -> None:
        """Record that entries up to `index`, with an encoded size of `size` bytes, are applied."""
        if not self.applied <= index <= self.committed:
            raise RaftPanic(f"applied {index} is out of range [{self.applied}, {self.committed}]")
        self.applied, self.applying = index, max(self.applying, index)
        self.applying_bytes = max(0, self.applying_bytes - size)
        self.budget_bytes = self.max_applying_bytes - self.applying_bytes

    def has_unapplied_conf_change(self) -> bool:
        """Return whether a configuration change is committed but not yet applied."""
        unread = range(self.applied + 1, self.committed + 1)
        while unread:
            page = self._read_committed(unread, self.max_applying_bytes)
            if any(entry.type != EntryType.NORMAL for entry in page):
                return True
            unread = unread[len(page) :]
        return False

    def _read_committed(self, indexes: range, max_bytes: int) -> Sequence[RaftEntry]:
        with contextlib.suppress(StorageError):
            if entries := self.slice(indexes.start, indexes.stop, max_bytes):
                return entries
        raise RaftPanic(f"committed entry {indexes.start} cannot be read")
