"""What the Raft leader knows about one member's log, as a state machine.

The leader keeps one `Progress` for each member, including itself, and tells it what was sent and
what came back. These events change the state:

    from                event                                     to         next index
    PROBE               an append is accepted                     REPLICATE  after `match`
    PROBE               the latest append is rejected             PROBE      where the hint says
    REPLICATE           a rejection, or a lost connection         PROBE      after `match`
    PROBE, REPLICATE    a snapshot is sent                        SNAPSHOT   after the snapshot
    SNAPSHOT            the member reaches the leader's log       REPLICATE  after `match`
    SNAPSHOT            the snapshot has arrived                  PROBE      after the snapshot
    SNAPSHOT            its transfer has failed                   PROBE      after `match`

Messages can be lost, repeated and reordered, so each method ignores a response that later ones have
overtaken. Whatever was lost, the response to a heartbeat lets one more append go out.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum

from holdfast.control.raft.inflights import Inflights


class ProgressState(StrEnum):
    """How the leader sends to the follower."""

    PROBE = "probe"
    """The follower's last index is unknown, so it gets one append at a time."""
    REPLICATE = "replicate"
    """The follower's log matches, so appends are pipelined."""
    SNAPSHOT = "snapshot"
    """A snapshot is in flight, so no appends are sent."""


@dataclass(slots=True)
class Progress:
    """One member's replication progress. Invariant: 0 ≤ match < next."""

    inflights: Inflights
    """The appends in flight. Used only in REPLICATE."""
    match: int = 0
    """The highest index at which the member's log is known to equal the leader's."""
    next: int = 1
    """The next index to send. All entries between `match` and `next` are in flight."""
    state: ProgressState = ProgressState.PROBE
    sent_commit: int = 0
    """The commit index in the latest message that can still be expected to arrive."""
    pending_snapshot: int = 0
    """The index of the snapshot in flight, or 0 outside SNAPSHOT."""
    recent_active: bool = False
    """Whether the member has responded since the last quorum check."""
    is_waiting: bool = False
    """Whether the next append has to wait for a response, to an append or to a heartbeat."""
    is_learner: bool = False

    def is_paused(self) -> bool:
        """Return whether the member must not be sent an append now."""
        return self.is_waiting or self.state is ProgressState.SNAPSHOT

    def could_commit_more(self, committed: int) -> bool:
        """Return whether the member was sent entries that it does not know to be committed."""
        return self.sent_commit < min(committed, self.next - 1)

    def append_sent(self, count: int, size_bytes: int, committed: int) -> None:
        """Record an append of `count` entries from `next` on, which carries a commit index."""
        assert self.state is not ProgressState.SNAPSHOT, "an append was sent during a snapshot"
        self.sent_commit = committed
        if self.state is ProgressState.PROBE:  # `next` stays, because it is only a guess.
            self.is_waiting |= count > 0
            return
        if count:
            self.next += count
            self.inflights.add(self.next - 1, size_bytes)
        self.is_waiting = self.inflights.full()

    def append_accepted(self, index: int, first_index: int) -> bool:
        """Record that the member has the log up to `index`, and return whether that is news.

        `first_index` is where the leader's log begins. It is enough for a member in SNAPSHOT to get
        that far, whichever snapshot has taken it there.
        """
        self.recent_active = True
        is_probe_answered = self.state is ProgressState.PROBE and index == self.match
        if index <= self.match and not is_probe_answered:
            return False
        self.match, self.next, self.is_waiting = index, max(self.next, index + 1), False
        if self.state is ProgressState.REPLICATE:
            self.inflights.free_le(index)
        elif self.state is ProgressState.PROBE or index + 1 >= first_index:
            self.restart(ProgressState.REPLICATE)
        return True

    def append_rejected(self, previous: int, hint: int) -> bool:
        """Record that the member lacks the entry `previous`. Return whether to probe again.

        Its log can equal the leader's at most up to `hint`.
        """
        self.recent_active = True
        if self.state is ProgressState.REPLICATE and previous > self.match:
            self.restart(ProgressState.PROBE)
        elif self.state is ProgressState.PROBE and previous == self.next - 1:
            self.restart(ProgressState.PROBE, after=min(previous - 1, hint))
        else:
            return False
        return True

    def heartbeat_answered(self) -> None:
        """Record that the member is reachable, although the appends in flight may be lost."""
        self.recent_active, self.is_waiting = True, False

    def connection_lost(self) -> None:
        """Record that the appends in flight will probably not arrive."""
        if self.state is ProgressState.REPLICATE:
            self.restart(ProgressState.PROBE)

    def snapshot_sent(self, index: int) -> None:
        """Record that the transfer of the snapshot at `index` has begun."""
        self.restart(ProgressState.SNAPSHOT, after=index)
        self.pending_snapshot = self.sent_commit = index

    def snapshot_ended(self, *, has_arrived: bool) -> None:
        """Record the end of the transfer. The member needs time to install the snapshot."""
        if self.state is ProgressState.SNAPSHOT:
            self.restart(ProgressState.PROBE, after=self.pending_snapshot if has_arrived else 0)
            self.is_waiting = True

    def restart(self, state: ProgressState, after: int = 0) -> None:
        """Forget all that is in flight, and go on after `match` or after a later index."""
        self.state, self.next = state, max(self.match, after) + 1
        self.sent_commit = min(self.sent_commit, self.next - 1)
        self.pending_snapshot, self.is_waiting = 0, False
        self.inflights.reset()

    def fork(self) -> Progress:
        """Return a copy that shares `inflights`, for a membership change, which only reads it."""
        return replace(self)

    def clone(self) -> Progress:
        """Return a deep copy, for use in a status."""
        return replace(self, inflights=self.inflights.clone())
