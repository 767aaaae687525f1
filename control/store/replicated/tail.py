"""The in-memory tail of the Raft log, with entry checksums. The Raft core reads from it.

The tail holds only what is durable: the log writer adds or drops entries here only after its
database transaction has committed. The tail starts after the anchor, the last compacted entry.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from holdfast.control.raft.messages import ConfState, HardState, RaftEntry, RaftSnapshot
from holdfast.control.raft.storage import MemoryStorage, SnapshotUnavailableError
from holdfast.control.store import records


class ChainedEntry(NamedTuple):
    """A log entry with its checksum, which is chained to the previous entry's."""

    entry: RaftEntry
    crc: int


Offer = Callable[[], RaftSnapshot | None]
"""A function that returns the snapshot for a lagging peer, or None if it is not ready yet."""


class LogTail(MemoryStorage):
    """The log entries after the anchor.

    The state machine sets `applied` to its last applied index, and `conf` to the Raft configuration
    at that index.
    """

    __slots__ = ("_anchor_index", "_bytes", "_crcs", "applied", "conf", "offer")

    def __init__(
        self, rows: Sequence[ChainedEntry], hard_state: HardState, conf: ConfState
    ) -> None:
        """Start from the loaded `rows`, of which the first is the anchor."""
        super().__init__()
        self.offer: Offer = lambda: None
        self.conf = conf
        self.applied = 0
        self.restart(rows[0], hard_state)
        self.extend(rows[1:])

    def use_snapshots(self, offer: Offer) -> None:
        """Set the function that supplies snapshots.

        Its owner needs this log in order to be created, so the constructor cannot take it.
        """
        self.offer = offer

    def restart(self, anchor: ChainedEntry, hard_state: HardState) -> None:
        """Reset the log to just an anchor, at startup or after a snapshot is installed."""
        MemoryStorage.__init__(self)
        if anchor.entry.index:
            self.apply_snapshot(RaftSnapshot(anchor.entry.index, anchor.entry.term))
        self.set_hard_state(hard_state)
        self._anchor_index = anchor.entry.index  # `_crcs[0]` is the checksum at this index.
        self._crcs = [anchor.crc]
        self._bytes = 0

    def initial_state(self) -> tuple[HardState, ConfState]:
        """See LogStorage. Applied entries count as committed, whatever the stored commit index."""
        state = super().initial_state()[0]
        return state._replace(commit=max(state.commit, self.applied)), self.conf

    def snapshot(self) -> RaftSnapshot:
        """See LogStorage. This returns only metadata; the data is streamed separately."""
        offered = self.offer()
        if offered is None:
            raise SnapshotUnavailableError
        return offered

    @property
    def anchor(self) -> int:
        """The index before the first entry."""
        return self._anchor_index

    @property
    def bytes(self) -> int:
        """The total data size of all entries."""
        return self._bytes

    def crc(self, index: int) -> int:
        """Return the checksum of a retained entry or of the anchor."""
        return self._crcs[index - self._anchor_index]

    def find_crc(self, index: int, term: int) -> int | None:
        """Return the checksum of the entry with this index and term, or None if there is none."""
        is_stored = self._anchor_index <= index <= self.last_index() and self.term(index) == term
        return self.crc(index) if is_stored else None

    def link(self, entries: Sequence[RaftEntry]) -> list[ChainedEntry]:
        """Return consecutive entries with checksums chained to the entry that precedes them."""
        if not entries:
            return []
        crc = self.crc(entries[0].index - 1)
        linked = []
        for entry in entries:
            crc = records.chained_checksum(crc, entry.index, entry.term, entry.data, entry.type)
            linked.append(ChainedEntry(entry, crc))
        return linked

    def extend(self, linked: Sequence[ChainedEntry]) -> None:
        """Append consecutive entries, overwriting existing ones from the first index on."""
        if not linked:
            return
        first = linked[0].entry.index
        if first <= self.last_index():
            replaced = self.entries(first, self.last_index() + 1, 1 << 62)
            self._bytes -= sum(len(entry.data) for entry in replaced)
        self.append([chained.entry for chained in linked])
        self._crcs[first - self._anchor_index :] = [chained.crc for chained in linked]
        self._bytes += sum(len(chained.entry.data) for chained in linked)

    def rebase(self, index: int) -> None:
        """Advance the anchor to `index`, unless it is already there or beyond."""
        if index <= self._anchor_index:
            return
        dropped = self.entries(self._anchor_index + 1, index + 1, 1 << 62)
        self._bytes -= sum(len(entry.data) for entry in dropped)
        self.compact(index)
        del self._crcs[: index - self._anchor_index]
        self._anchor_index = index

    def anchor_within(self, wanted: int, bytes_max: int) -> int:
        """Compute the index to which the log should be compacted, without changing the log.

        The result is `wanted`, or a later index if the entries after `wanted` exceed `bytes_max`.
        It is never below the present anchor or above the last index.
        """
        index, bytes_left = self._anchor_index, self._bytes
        while index < wanted or bytes_left > bytes_max:
            if index == self.last_index():
                break
            index += 1
            bytes_left -= len(self.entries(index, index + 1, 1 << 62)[0].data)
        return index
