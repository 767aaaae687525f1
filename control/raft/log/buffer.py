"""The end of the Raft log, from the moment when it changes until the disk has the change.

Writes are numbered, and the disk finishes them in order. For each unfinished write, the buffer
remembers up to which index the disk will equal the log once that write is done. Replacing entries
lowers that index for all earlier writes, which will store entries that no longer count. The number
of a finished write is therefore all that the buffer needs to know, in any term.

Pure module: no I/O, clock or randomness.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import RaftEntry, RaftSnapshot


@dataclass(slots=True)
class LogWrite:
    """One write to the disk."""

    number: int
    snapshot: RaftSnapshot | None
    """A snapshot that replaces the stored log before `entries` are written."""
    entries: Sequence[RaftEntry]
    valid_until: int
    """The index up to which the disk equals the log after this write."""


class WriteBuffer:
    """What the log has and the disk may lack. It hides what the storage has from `start` on."""

    __slots__ = (
        "entries",
        "finished",
        "issued",
        "snapshot",
        "start",
        "unissued_entries",
        "unissued_snapshot",
        "writes",
    )

    def __init__(self, start: int) -> None:
        self.start = start  # the index of `entries[0]`
        self.entries: list[RaftEntry] = []
        self.snapshot: RaftSnapshot | None = None  # if set, it ends just before `start`
        self.unissued_entries: list[RaftEntry] = []  # the end of `entries`, for the next write
        self.unissued_snapshot: RaftSnapshot | None = None
        self.writes: deque[LogWrite] = deque()  # issued and not finished
        self.issued = 0  # the number of the latest write
        self.finished = 0  # the number of the latest write that is durable

    def put(self, entries: Sequence[RaftEntry]) -> None:
        """Make the log end with these consecutive entries, of which there is at least one."""
        first, end = entries[0].index, self.start + len(self.entries)
        if first > end:
            raise RaftPanic(f"entry {first} would leave a gap after entry {end - 1}")
        if first < end:
            self._discard_from(first)
        self.entries += entries
        self.unissued_entries += entries

    def put_snapshot(self, snapshot: RaftSnapshot) -> None:
        """Make the log consist of a snapshot."""
        self._discard_from(0)
        self.start = snapshot.index + 1
        self.snapshot = self.unissued_snapshot = snapshot

    def _discard_from(self, index: int) -> None:
        self.start = min(self.start, index)
        del self.entries[index - self.start :]
        self.unissued_entries = [entry for entry in self.unissued_entries if entry.index < index]
        for write in self.writes:
            write.valid_until = min(write.valid_until, index - 1)

    def issue(self) -> LogWrite:
        """Return the next write. It is empty if only the term or the vote has to be stored."""
        self.issued += 1
        last = self.start + len(self.entries) - 1
        write = LogWrite(self.issued, self.unissued_snapshot, self.unissued_entries, last)
        self.unissued_snapshot, self.unissued_entries = None, []
        self.writes.append(write)
        return write

    def finish(self, number: int) -> RaftSnapshot | None:
        """Release what the writes up to `number` have stored. Return their last snapshot."""
        installed, writes = None, self.writes
        while writes and writes[0].number <= number:
            write = writes.popleft()
            self.finished = write.number
            installed = write.snapshot or installed
            if write.valid_until >= self.start - 1:
                del self.entries[: write.valid_until + 1 - self.start]
                self.start, self.snapshot = write.valid_until + 1, None
        return installed
