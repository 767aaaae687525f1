"""What a Raft leader knows about one member's copy of the log, and what it owes that member.

Responses only update the knowledge. `sync` compares it with the leader's log, and returns the
messages that close the gap. The link to the member is in one of three modes:

    mode        event                                       next mode
    Probing     the probe is acknowledged                   Streaming
    Probing     the probe is rejected                       Probing, further back
    Streaming   an append is rejected, or is reported lost  Probing
    either      the entries to send are compacted           Installing
    Installing  the member reaches the leader's log         Streaming
    Installing  the transfer ends                           Probing

Messages can be lost, repeated and reordered. `match` never decreases, and a response that says
less than it is ignored. Whatever was lost, the response to a heartbeat makes an append due.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from holdfast.control.raft.core.state import ServerState
from holdfast.control.raft.errors import CompactedError, RaftPanic, SnapshotUnavailableError
from holdfast.control.raft.messages import MessageType, RaftMessage, payload_size
from holdfast.control.raft.window import ByteWindow


@dataclass(slots=True)
class Probing:
    """It is not known where the logs match, so the member gets one append at a time."""

    next: int
    """The first index of the probe."""
    is_due: bool = True
    """Whether to send the probe. If not, the leader waits for a response."""


@dataclass(slots=True)
class Streaming:
    """The logs match, so appends follow each other without waiting (dissertation 10.2.2)."""

    next: int
    """The first index that has not been sent."""
    window: ByteWindow
    """The appends in flight."""
    commit_sent: int = 0
    """The commit index that the member will have once they have arrived."""
    is_due: bool = False
    """Whether to send an append even without entries, to find out if earlier ones were lost."""


@dataclass(slots=True)
class Installing:
    """A snapshot is on its way, and appends would be useless until it has arrived."""

    snapshot_index: int


class Replica:
    """One member, as seen by the leader of one term. The leader also has one for itself."""

    __slots__ = ("_server", "id", "match", "mode", "read_round", "recent_active", "silent_ticks")

    def __init__(self, server: ServerState, member: int) -> None:
        """Begin with the guess that the member has the whole log."""
        self._server = server
        self.id = member
        self.match = 0  # up to here, the member's disk has the leader's entries
        self.mode: Probing | Streaming | Installing = Probing(server.log.last_index() + 1)
        self.read_round = 0  # the latest round of reads that the member has confirmed
        self.silent_ticks = 0  # since the last response, or since this object was created
        self.recent_active = False  # the member has responded within an election timeout

    @property
    def is_streaming(self) -> bool:
        """Whether the member's log is known to match, so that it gets each new entry at once."""
        return isinstance(self.mode, Streaming)

    @property
    def pending_snapshot(self) -> int:
        """The index of the snapshot that is on its way, or 0."""
        return self.mode.snapshot_index if isinstance(self.mode, Installing) else 0

    def tick(self) -> None:
        """Count a tick of silence."""
        self.silent_ticks += 1
        if self.silent_ticks >= self._server.limits.election_ticks:
            self.recent_active = False

    def on_acknowledged(self, index: int) -> None:
        """Record that the member has the log up to `index`."""
        self.silent_ticks, self.recent_active = 0, True
        if index < self.match:
            return
        self.match, mode = index, self.mode
        if isinstance(mode, Streaming):
            mode.window.finish(index)
            mode.next = max(mode.next, index + 1)
            return
        # Any snapshot will do that takes the member to where the leader's log begins.
        needed = mode.next if isinstance(mode, Probing) else self._server.log.first_index()
        if index + 1 >= needed:
            self.start_streaming()

    def start_streaming(self) -> None:
        """Send everything after `match`."""
        limits = self._server.limits
        window = ByteWindow(limits.inflight_bytes, limits.inflight_messages)
        self.mode = Streaming(self.match + 1, window)

    def on_rejected(self, index: int, possible_match: int) -> None:
        """Record that the member lacks the entry at `index`, and all after `possible_match`."""
        self.silent_ticks, self.recent_active = 0, True
        mode = self.mode
        is_current = isinstance(mode, Streaming) or (
            isinstance(mode, Probing) and index == mode.next - 1
        )
        if is_current and index > self.match:
            self.mode = Probing(max(self.match, min(possible_match, index - 1)) + 1)

    def on_heartbeat_response(self, read_round: int) -> bool:
        """Record that the member is reachable. Return whether an append is due, in case of loss."""
        self.silent_ticks, self.recent_active = 0, True
        self.read_round = max(self.read_round, read_round)
        mode = self.mode
        if isinstance(mode, Installing):
            return False
        mode.is_due = isinstance(mode, Probing) or self.match + 1 < mode.next
        return mode.is_due

    def on_unreachable(self) -> None:
        """Record that the appends in flight are probably lost."""
        if isinstance(self.mode, Streaming):
            self.mode = Probing(self.match + 1)

    def on_snapshot_ended(self, has_arrived: bool) -> None:
        """Record the end of the transfer. The member gets until its next response to install it."""
        if isinstance(self.mode, Installing):
            reached = max(self.match, self.mode.snapshot_index if has_arrived else 0)
            self.mode = Probing(reached + 1, is_due=False)

    def sync(self) -> Sequence[RaftMessage]:
        """Return the appends or the snapshot that the member should get now, and count them."""
        mode = self.mode
        if isinstance(mode, Streaming):
            return self._stream(mode)
        if isinstance(mode, Installing) or not mode.is_due:
            return ()
        mode.is_due = False
        probe = self._append(mode.next, self._server.log.last_index())
        return self._snapshot(mode.next) if probe is None else (probe,)

    def _stream(self, mode: Streaming) -> list[RaftMessage]:
        log, window = self._server.log, mode.window
        last = log.last_index()
        appends: list[RaftMessage] = []
        while mode.is_due or (
            (mode.next <= last or mode.commit_sent < log.committed) and window.has_room
        ):
            append = self._append(mode.next, last if window.has_room else 0)
            if append is None:
                return [*appends, *self._snapshot(mode.next)]
            appends.append(append)
            if append.entries:
                mode.next += len(append.entries)
                window.begin(mode.next - 1, payload_size(append.entries))
            mode.commit_sent, mode.is_due = min(log.committed, mode.next - 1), False
        return appends

    def _append(self, first: int, last: int) -> RaftMessage | None:
        """Return an append of what fits from `first` to `last`, or None if that is compacted."""
        server, log = self._server, self._server.log
        log_term = log.term(first - 1)
        if log_term is None:
            return None
        max_bytes = server.limits.bytes_per_message
        try:
            entries = log.slice(first, last + 1, max_bytes) if first <= last else ()
        except CompactedError:
            return None
        kind = MessageType.APP
        return RaftMessage(
            kind, self.id, server.id, server.term, log_term, first - 1, entries, log.committed
        )

    def _snapshot(self, needed: int) -> Sequence[RaftMessage]:
        """Return a snapshot in place of the entry `needed`, or try again after a heartbeat."""
        server = self._server
        self.mode = Probing(needed, is_due=False)
        if not self.recent_active:
            return ()  # A snapshot is too expensive to prepare for a member that may be down.
        try:
            snapshot = server.log.storage.snapshot()
        except SnapshotUnavailableError:
            return ()
        if not snapshot.index:
            raise RaftPanic(f"member {self.id:x} needs compacted entries, but there is no snapshot")
        self.mode = Installing(snapshot.index)
        return (RaftMessage(MessageType.SNAP, self.id, server.id, server.term, snapshot=snapshot),)
