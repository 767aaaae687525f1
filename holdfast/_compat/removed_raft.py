"""The quorum, progress and membership classes that the Raft core had up to release 0.3.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`. It stands in
for `control.raft.quorum`, `inflights`, `tracker` and `confchange`, and leaves all decisions to the
current core. A function whose first parameter is `self` becomes a member of that class.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import StrEnum, auto
from types import SimpleNamespace
from typing import Any, TypeAlias

from holdfast.control.raft.changes import ConfChangeSingle, ConfChangeTransition, ConfChangeV2
from holdfast.control.raft.core import membership
from holdfast.control.raft.core.membership import ConfChangeError
from holdfast.control.raft.core.quorums import agreed
from holdfast.control.raft.core.replica import Installing, Probing, Replica, Streaming
from holdfast.control.raft.messages import NO_LIMIT, NONE, ConfState
from holdfast.control.raft.progress import (
    JointConfig,
    MajorityConfig,
    Progress,
    ProgressState,
    TrackerConfig,
)
from holdfast.control.raft.window import ByteWindow

# Quorums

INDEX_MAX = 2**64 - 1
"""The committed index of a configuration without voters."""


class VoteResult(StrEnum):
    """The state of an election."""

    PENDING = auto()
    LOST = auto()
    WON = auto()


def _agreed(voters: MajorityConfig | JointConfig, measure: Callable[[int], int]) -> int:
    halves = voters if isinstance(voters, JointConfig) else (voters,)
    return min((agreed(ConfState(half), measure) for half in halves if half), default=INDEX_MAX)


def committed_index(self: MajorityConfig | JointConfig, acked: Callable[[int], int | None]) -> int:
    """Return the highest index that a quorum has acknowledged."""
    return _agreed(self, lambda voter: acked(voter) or 0)


def vote_result(self: MajorityConfig | JointConfig, votes: Mapping[int, bool]) -> VoteResult:
    """Return the state of an election with these votes."""
    if _agreed(self, lambda voter: votes.get(voter, False)):
        return VoteResult.WON
    can_win = _agreed(self, lambda voter: votes.get(voter, True))
    return VoteResult.PENDING if can_win else VoteResult.LOST


def voter_ids(self: JointConfig) -> MajorityConfig:
    """Return the voters of both halves."""
    return MajorityConfig((*self.incoming, *self.outgoing))


def has_voter(self: JointConfig, member: int) -> bool:
    """Return whether a member votes in either half."""
    return member in voter_ids(self)


is_joint = property(lambda self: bool(self.outgoing))

# Appends in flight


class Inflights(ByteWindow):
    """A window of `size` appends and `max_bytes` bytes, where 0 means any number of bytes."""

    __slots__ = ()

    def __init__(self, size: int, max_bytes: int = 0) -> None:
        super().__init__(max_bytes or NO_LIMIT, size)


def window_add(self: ByteWindow, index: int, size_bytes: int) -> None:
    """Count an append, for which there must be room."""
    assert self.has_room, "the window is full"
    self.begin(index, size_bytes)


def window_full(self: ByteWindow) -> bool:
    """Return whether no further append may be sent."""
    return not self.has_room


def window_count(self: ByteWindow) -> int:
    """Return the number of appends in flight."""
    return len(self.batches)


def window_bytes(self: ByteWindow) -> int:
    """Return the bytes in flight."""
    return self.used_bytes


def window_reset(self: ByteWindow) -> None:
    """Empty the window."""
    self.finish(INDEX_MAX)


window_max_bytes = property(lambda self: 0 if self.bytes_max == NO_LIMIT else self.bytes_max)

# Progress


@contextmanager
def _as_replica(progress: Progress, first_index: int = 1) -> Iterator[Replica]:
    """Yield the `Replica` that a progress describes, and copy its changes back."""
    window = progress.inflights
    server: Any = SimpleNamespace(
        id=None,
        conf=ConfState(),
        config=SimpleNamespace(max_inflight_bytes=0, max_inflight_msgs=1),
        log=SimpleNamespace(first_index=lambda: first_index, last_index=lambda: 0),
    )
    replica = Replica(server, NONE)
    replica.match, replica.recent_active = progress.match, progress.recent_active
    if progress.state is ProgressState.REPLICATE:
        is_due = not (progress.is_waiting or window.has_room)
        replica.mode = Streaming(progress.next, window, progress.sent_commit, is_due)
    elif progress.state is ProgressState.PROBE:
        replica.mode = Probing(progress.next, is_due=not progress.is_waiting)
    else:
        replica.mode = Installing(progress.pending_snapshot)
    mode = replica.mode
    yield replica
    report = replica.report()
    progress.match, progress.recent_active = report.match, report.recent_active
    if replica.mode is not mode:
        restart(progress, report.state, after=report.next - 1)
    progress.next, progress.is_waiting = max(report.next, report.match + 1), report.is_waiting


def append_accepted(self: Progress, index: int, first_index: int) -> bool:
    """Record an acknowledgement, and return whether it changed anything."""
    before = self.match, self.state
    if self.state is ProgressState.PROBE and index >= self.match:
        self.next = index + 1  # Any acknowledgement ends the probing, not only that of the probe.
    with _as_replica(self, first_index) as replica:
        replica.on_acknowledged(index)
    return (self.match, self.state) != before


def append_rejected(self: Progress, previous: int, hint: int) -> bool:
    """Record a rejection, and return whether to probe again."""
    with _as_replica(self) as replica:
        mode = replica.mode
        replica.on_rejected(previous, hint if isinstance(mode, Probing) else self.match)
    return replica.mode is not mode


def heartbeat_answered(self: Progress) -> None:
    """Record the response to a heartbeat."""
    with _as_replica(self) as replica:
        replica.on_heartbeat_response(0)
    self.is_waiting = False


def connection_lost(self: Progress) -> None:
    """Record that the appends in flight are probably lost."""
    with _as_replica(self) as replica:
        replica.on_unreachable()


def snapshot_ended(self: Progress, *, has_arrived: bool) -> None:
    """Record the end of a snapshot's transfer."""
    with _as_replica(self) as replica:
        replica.on_snapshot_ended(has_arrived)


def snapshot_sent(self: Progress, index: int) -> None:
    """Record the start of a snapshot's transfer."""
    restart(self, ProgressState.SNAPSHOT, after=index)
    self.pending_snapshot = index


def append_sent(self: Progress, count: int, size_bytes: int, committed: int) -> None:
    """Record an append of `count` entries that carries a commit index."""
    assert self.state is not ProgressState.SNAPSHOT, "a snapshot is in flight"
    self.sent_commit = committed
    if self.state is ProgressState.PROBE:
        self.is_waiting = self.is_waiting or count > 0
        return
    if count:
        self.next += count
        window_add(self.inflights, self.next - 1, size_bytes)
    self.is_waiting = not self.inflights.has_room


def sent_entries(self: Progress, count: int, size_bytes: int) -> None:
    """Record an append of `count` entries."""
    append_sent(self, count, size_bytes, self.sent_commit)


def could_commit_more(self: Progress, committed: int) -> bool:
    """Return whether the member was sent entries that it does not know to be committed."""
    return self.sent_commit < min(committed, self.next - 1)


def can_bump_commit(self: Progress, index: int) -> bool:
    """The same as `could_commit_more`."""
    return could_commit_more(self, index)


def maybe_update(self: Progress, index: int) -> bool:
    """Raise `match` to `index` without changing the state, and return whether it was lower."""
    is_higher = index > self.match
    if is_higher:
        self.match, self.next, self.is_waiting = index, max(self.next, index + 1), False
    return is_higher


def maybe_decr_to(self: Progress, rejected: int, match_hint: int) -> bool:
    """The same as `append_rejected`."""
    return append_rejected(self, rejected, match_hint)


def restart(self: Progress, state: ProgressState, after: int = 0) -> None:
    """Forget what is in flight, and go on in `state` after `match` or a later index."""
    window_reset(self.inflights)
    self.state, self.next = state, max(self.match, after) + 1
    self.sent_commit = min(self.sent_commit, self.next - 1)
    self.pending_snapshot, self.is_waiting = 0, False


def become_probe(self: Progress) -> None:
    """Enter PROBE, after the pending snapshot if there is one."""
    restart(self, ProgressState.PROBE, after=self.pending_snapshot)


def become_replicate(self: Progress) -> None:
    """Enter REPLICATE."""
    restart(self, ProgressState.REPLICATE)


def fork(self: Progress) -> Progress:
    """Return a copy that shares the window."""
    return replace(self)


def clone(self: Progress) -> Progress:
    """Return a copy that shares nothing."""
    return replace(self, inflights=self.inflights.copy())


# The tracker


class ProgressTracker:
    """The configuration, progress and votes of a group."""

    def __init__(self, max_inflight: int, max_inflight_bytes: int = 0) -> None:
        self.max_inflight = max_inflight
        self.max_inflight_bytes = max_inflight_bytes
        self.config = TrackerConfig()
        self.progress: dict[int, Progress] = {}
        self.votes: dict[int, bool] = {}

    def install(self, config: TrackerConfig, progress: dict[int, Progress]) -> None:
        """Use the result of a membership change."""
        self.config, self.progress = config, dict(sorted(progress.items()))

    def conf_state(self) -> ConfState:
        """Return the configuration in its stored form."""
        (incoming, outgoing), learners, learners_next, auto_leave = self.config
        return ConfState((*incoming,), (*learners,), (*outgoing,), (*learners_next,), auto_leave)

    def is_singleton(self) -> bool:
        """Return whether the group has one voter and is not joint."""
        return [*map(len, self.config.voters)] == [1, 0]

    def reached_by_quorum(self, measure: Callable[[Progress], int]) -> int:
        """Return the highest value of `measure` that a quorum has reached."""
        known = {member: measure(progress) for member, progress in self.progress.items()}
        return committed_index(self.config.voters, known.get)

    def committed(self) -> int:
        """Return the highest index that a quorum has."""
        return self.reached_by_quorum(lambda progress: progress.match)

    def quorum_active(self) -> bool:
        """Return whether a quorum has responded recently."""
        return bool(self.reached_by_quorum(lambda progress: progress.recent_active))

    def visit(self) -> ItemsView[int, Progress]:
        """Return each member's ID and progress."""
        return self.progress.items()

    def voter_nodes(self) -> tuple[int, ...]:
        """Return the IDs of the voters."""
        return voter_ids(self.config.voters)

    def learner_nodes(self) -> tuple[int, ...]:
        """Return the IDs of the learners."""
        return self.config.learners

    def reset_votes(self) -> None:
        """Forget the votes."""
        self.votes = {}

    def record_vote(self, member: int, granted: bool) -> None:
        """Record a member's first answer."""
        self.votes.setdefault(member, granted)

    def tally_votes(self) -> tuple[int, int, VoteResult]:
        """Return the numbers of granted and denied votes, and the state of the election."""
        answers = [self.votes.get(voter) for voter in self.voter_nodes()]
        result = vote_result(self.config.voters, self.votes)
        return answers.count(True), answers.count(False), result

    def start_term(self, own_id: int, last_index: int) -> None:
        """Forget the votes, and what was known about the other members' logs."""
        self.reset_votes()
        for member, known in self.progress.items():
            match = last_index if member == own_id else 0
            window = Inflights(self.max_inflight, self.max_inflight_bytes)
            progress = Progress(window, match, last_index + 1, is_learner=known.is_learner)
            self.progress[member] = progress


# Membership changes

ConfChangeResult: TypeAlias = tuple[TrackerConfig, dict[int, Progress]]


@dataclass(frozen=True, slots=True)
class Changer:
    """Computes membership changes from a tracker, or raises ConfChangeError."""

    tracker: ProgressTracker
    last_index: int

    def simple(self, changes: tuple[ConfChangeSingle, ...]) -> ConfChangeResult:
        """Apply changes that add or remove at most one voter."""
        before = self._conf()
        after = membership.desired(before, changes)
        if before.voters_outgoing or len({*before.voters} ^ {*after.voters}) > 1:
            raise ConfChangeError("this change needs a joint configuration of its own")
        return _result(self, after)

    def enter_joint(
        self, auto_leave: bool, changes: tuple[ConfChangeSingle, ...]
    ) -> ConfChangeResult:
        """Enter a joint configuration."""
        kinds = ConfChangeTransition
        transition = kinds.JOINT_IMPLICIT if auto_leave else kinds.JOINT_EXPLICIT
        return _result(self, membership.changed(self._conf(), ConfChangeV2(transition, changes)))

    def leave_joint(self) -> ConfChangeResult:
        """Leave the joint configuration."""
        return _result(self, membership.changed(self._conf(), ConfChangeV2()))

    def _conf(self) -> ConfState:
        conf, progress = membership.checked(self.tracker.conf_state()), self.tracker.progress
        for member in membership.members_of(conf):
            if member not in progress or progress[member].is_learner != (member in conf.learners):
                raise ConfChangeError(f"member {member} is not tracked in its role")
        return conf


def restore(changer: Changer, conf_state: ConfState) -> ConfChangeResult:
    """Return the configuration that a snapshot describes, or raise ConfChangeError."""
    return _result(changer, membership.checked(conf_state))


def _result(changer: Changer, conf: ConfState) -> ConfChangeResult:
    tracker, progress = changer.tracker, {}
    for member in membership.members_of(conf):
        window = Inflights(tracker.max_inflight, tracker.max_inflight_bytes)
        new = Progress(window, next=max(changer.last_index, 1), recent_active=True)
        known = tracker.progress.get(member, new)
        progress[member] = replace(known, is_learner=member in conf.learners)
    return TrackerConfig.of(conf), progress


def _of_view(name: str) -> property:
    """Return a member of `ProgressTracker` for the `GroupView` that `Raft.tracker` now is."""

    def read(view: Any) -> Any:
        tracker = ProgressTracker(1)
        reports = {member: replica.report() for member, replica in view.progress.items()}
        tracker.install(TrackerConfig.of(view.conf), reports)
        return getattr(tracker, name)

    return property(read)


view_config = _of_view("config")
view_conf_state = _of_view("conf_state")
view_is_singleton = _of_view("is_singleton")
view_reached_by_quorum = _of_view("reached_by_quorum")
view_committed = _of_view("committed")
view_quorum_active = _of_view("quorum_active")
view_visit = _of_view("visit")
view_voter_nodes = _of_view("voter_nodes")
view_learner_nodes = _of_view("learner_nodes")
replica_next = property(lambda self: self.report().next)
replica_inflights = property(lambda self: self.report().inflights)
replica_is_learner = property(lambda self: self.report().is_learner)
replica_is_paused = property(lambda self: self.report().is_paused)
