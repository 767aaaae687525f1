"""The end of the Raft log, which storage does not have yet.

A change goes through three steps. `overwrite` or `restart` queues it, `take_write` hands it to the
writer, and `entries_written` or `snapshot_written` releases it. Until then, it hides whatever
storage has at its indexes.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import RaftEntry, RaftSnapshot


class Unstable:
    """The entries and snapshot that are not yet in storage. Owned by `RaftLog`."""

    __slots__ = ("entries", "offset", "queued", "queued_snapshot", "snapshot")

    def __init__(self, offset: int) -> None:
        self.offset = offset
        """Storage is valid only below this index, at which `entries` begin."""
        self.entries: list[RaftEntry] = []
        self.snapshot: RaftSnapshot | None = None
        """A snapshot from the leader, which hides the stored entries up to its index."""
        self.queued: list[RaftEntry] = []
        """The last of `entries`, which the writer has not been given."""
        self.queued_snapshot: RaftSnapshot | None = None
        """`snapshot`, if the writer has not been given it."""

    def overwrite(self, entries: Sequence[RaftEntry]) -> None:
        """Make the log end with these consecutive entries."""
        start = entries[0].index
        replaced = self.offset + len(self.entries) - start
        if replaced < 0:
            raise RaftPanic(f"entries from {start} leave a gap in the log")
        if replaced:
            del self.entries[-replaced:], self.queued[-replaced:]
            self.offset = min(self.offset, start)
        self.entries += entries
        self.queued += entries

    def restart(self, snapshot: RaftSnapshot) -> None:
        """Make the log consist of a snapshot."""
        self.snapshot = self.queued_snapshot = snapshot
        self.offset, self.entries, self.queued = snapshot.index + 1, [], []

    def take_write(self) -> tuple[RaftSnapshot | None, Sequence[RaftEntry]]:
        """Empty the queue, and return what the writer must store."""
        write = self.queued_snapshot, self.queued or ()
        self.queued_snapshot, self.queued = None, []
        return write

    def entries_written(self, index: int, term: int) -> None:
        """Release the entries up to (`index`, `term`), unless that one was replaced meanwhile.

        No write in progress may still overwrite them in storage. `Raft` ensures this by ignoring
        the writer's responses from older terms.
        """
        count = index + 1 - self.offset
        if 0 < count <= len(self.entries) and self.entries[count - 1].term == term:
            del self.entries[:count]
            self.offset += count

    def snapshot_written(self, index: int) -> None:
        """Release the snapshot at `index`, unless a newer one has replaced it meanwhile."""
        if self.snapshot is not None and self.snapshot.index == index:
            self.snapshot = self.queued_snapshot = None
