"""The functions of `control.raft.core` and the members of `RaftState` up to release 0.3.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`. The `state`
that these functions take is now a `Raft`. They pass their arguments to its current role, and have
a leader send what is due, because their callers expect the messages at once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from enum import StrEnum, auto
from operator import attrgetter
from typing import Any, NamedTuple, TypeAlias

from holdfast._compat.removed_raft import committed_index
from holdfast.control.raft.changes import ConfChange, ConfChangeV2
from holdfast.control.raft.core.candidate import TRANSFER_CONTEXT as TRANSFER_CONTEXT
from holdfast.control.raft.core.candidate import Candidate, PreCandidate
from holdfast.control.raft.core.config import ReadOnlyOption
from holdfast.control.raft.core.effects import SendAfterWrite
from holdfast.control.raft.core.follower import Follower
from holdfast.control.raft.core.leader import Leader
from holdfast.control.raft.core.membership import is_voter
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.reads import READS_MAX as READS_MAX
from holdfast.control.raft.core.reads import ReadRounds
from holdfast.control.raft.core.replica import Streaming
from holdfast.control.raft.core.role import RoleState
from holdfast.control.raft.errors import ProposalDroppedError, RaftPanic
from holdfast.control.raft.messages import (
    NONE,
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.node import apply_request, write_request
from holdfast.control.raft.progress import JointConfig, Progress

Handler: TypeAlias = Callable[[Raft, RaftMessage], None]

# The members of RaftState


def _of_leader(read: Callable[[Leader], object], default: object) -> property:
    return property(
        lambda self: read(self.current) if isinstance(self.current, Leader) else default
    )


def _of_timer(name: str) -> property:
    return property(
        lambda self: getattr(self.state.timer, name),
        lambda self, value: setattr(self.state.timer, name, value),
    )


def _setting(name: str) -> property:
    return property(attrgetter(f"state.config.{name}"))


def _backlog_bytes(leader: Leader) -> int:
    leader.backlog.finish(leader.state.log.applied)
    return leader.backlog.used_bytes


def _read_queue(raft: Raft) -> ReadQueue:
    queue = ReadQueue(raft.state.config.read_only_option)
    if isinstance(raft.current, Leader):
        queue.rounds = raft.current.reads
    return queue


election_timeout = _setting("election_tick")
heartbeat_timeout = _setting("heartbeat_tick")
randomness = _setting("randomness")
max_size_per_msg = _setting("max_size_per_msg")
max_uncommitted_bytes = _setting("max_uncommitted_bytes")
check_quorum = _setting("check_quorum")
pre_vote = _setting("pre_vote")
disable_proposal_forwarding = _setting("disable_proposal_forwarding")
disable_conf_change_validation = _setting("disable_conf_change_validation")
step_down_on_removal = _setting("step_down_on_removal")
logger = _setting("logger")
reads_by_lease = _setting("reads_by_lease")
election_elapsed = _of_timer("elapsed")
randomized_election_timeout = _of_timer("timeout")
transferee = _of_leader(lambda leader: leader.transfer.target if leader.transfer else NONE, NONE)
pending_conf_index = _of_leader(attrgetter("change_index"), 0)
uncommitted_bytes = _of_leader(_backlog_bytes, 0)
pending_reads = _of_leader(attrgetter("reads.arrived"), ())
reads = property(_read_queue)


def promotable(self: Raft) -> bool:
    """Return whether this member is a voter without a pending snapshot."""
    return is_voter(self.state.conf, self.state.id) and self.log.unstable.snapshot is None


def committed_in_term(self: Raft) -> bool:
    """Return whether an entry of the current term is committed."""
    return self.log.term(self.log.committed) == self.term


def send(self: Raft, message: RaftMessage) -> None:
    """Queue a message, with this member's ID and term unless it has others."""
    is_request = message.type in (MessageType.PROP, MessageType.READ_INDEX)
    term = message.term or (0 if is_request else self.term)
    message = replace(message, sender=message.sender or self.state.id, term=term)
    is_promise = message.type in (MessageType.APP_RESP, MessageType.VOTE_RESP)
    self.perform((SendAfterWrite(message) if is_promise else message,))


def become_follower(self: Raft, term: int, leader: int) -> None:
    """Follow `leader` in `term`."""
    if term != self.term:
        self.state.enter_term(term)
    self.state.timer.restart()
    self.current = Follower(self.state)
    self.current.leader = leader


def reset(self: Raft, term: int) -> None:
    """Forget what belongs to the current role, and go on in `term`."""
    become_follower(self, term, NONE)


def become_candidate(self: Raft) -> None:
    """Campaign for the next term."""
    _begin(self, Candidate(self.state))


def become_pre_candidate(self: Raft) -> None:
    """Ask for pre-votes."""
    _begin(self, PreCandidate(self.state))


def _begin(raft: Raft, role: RoleState) -> None:
    if isinstance(raft.current, Leader):
        raise RaftPanic(f"a leader cannot become a {role.name.replace('_', '-')}")
    raft.current = role
    raft.perform(role.begin())
    _sync(raft)


def step(self: Raft, message: RaftMessage) -> None:
    """Process a message, which may be of a local type."""
    role = self.current
    match message.type:
        case MessageType.HUP:
            self.perform(role.campaign())
        case MessageType.STORAGE_APPEND_RESP:
            self.on_written(message.index)
        case MessageType.STORAGE_APPLY_RESP:
            self.on_applied(message.index)
        case MessageType.SEND_HEARTBEATS if isinstance(role, Leader):
            role.request_heartbeats()
        case MessageType.CHECK_QUORUM if isinstance(role, Leader):
            self.perform(role.check_quorum())
        case MessageType.UNREACHABLE if isinstance(role, Leader):
            role.on_unreachable(message.sender)
        case MessageType.SNAP_STATUS if isinstance(role, Leader):
            role.on_snapshot_ended(message.sender, not message.reject)
        case _:
            self.receive(message if message.term else replace(message, term=self.term))
    _sync(self)


def _sync(raft: Raft) -> None:
    if raft.current.needs_sync:
        raft.perform(raft.current.sync())


def _leader(raft: Raft) -> Leader:
    if not isinstance(raft.current, Leader):
        raise RaftPanic("this member is not the leader")
    return raft.current


# Functions over the state


def handle(state: Raft, message: RaftMessage) -> None:
    """Process a message. This stands in for the handler of each type."""
    step(state, message)


def _handlers(kinds: Iterable[MessageType]) -> dict[MessageType, Handler]:
    return dict.fromkeys(kinds, handle)


handle_append = handle_heartbeat = handle_snapshot = handle
on_vote_request = on_vote_response = on_propose = on_read_index = on_heartbeat_response = handle
FROM_LEADER = _handlers((MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP))
FOLLOWER_HANDLERS = _handlers(Follower.handlers)
PRE_CANDIDATE_HANDLERS = _handlers(PreCandidate.handlers)
CANDIDATE_HANDLERS = _handlers(Candidate.handlers)
LEADER_HANDLERS = _handlers(
    (
        *Leader.handlers,
        MessageType.SEND_HEARTBEATS,
        MessageType.CHECK_QUORUM,
        MessageType.UNREACHABLE,
        MessageType.SNAP_STATUS,
    )
)


class CampaignType(StrEnum):
    """The type of a campaign."""

    PRE_ELECTION = auto()
    ELECTION = auto()
    TRANSFER = auto()


def tick(state: Raft) -> None:
    """Advance the clock by one tick."""
    state.tick()
    _sync(state)


def on_hup(state: Raft, _message: RaftMessage | None) -> None:
    """Start an election, if this member may."""
    state.perform(state.current.campaign())


def start_campaign(state: Raft, campaign: CampaignType) -> None:
    """Start an election of this type, if this member may."""
    if not state.current.campaign():
        return
    if campaign is CampaignType.PRE_ELECTION:
        become_pre_candidate(state)
    else:
        _begin(state, Candidate(state.state, is_successor=campaign is CampaignType.TRANSFER))


def become_leader(state: Raft) -> None:
    """Lead the current term."""
    _begin(state, Leader(state.state))


def apply_conf_change(state: Raft, change: ConfChange | ConfChangeV2) -> ConfState:
    """Apply a committed configuration change, and return the result."""
    state.apply_change(change.as_v2())
    _sync(state)
    return state.state.conf


def restore_configuration(state: Raft, wanted: ConfState) -> None:
    """Use a stored configuration."""
    state.state.restore_conf(wanted)
    state.perform(state.current.on_conf_changed())


def applied_to(state: Raft, index: int, size: int) -> None:  # noqa: ARG001
    """Record that the entries up to `index` are applied. The log knows their size."""
    state.on_applied(index)
    _sync(state)


def on_applied(state: Raft, message: RaftMessage) -> None:
    """Record that the entries of a response are applied."""
    applied_to(state, message.entries[-1].index if message.entries else message.index, 0)


def snapshot_applied(state: Raft, snapshot: RaftSnapshot) -> None:
    """Record that a snapshot is durable and installed."""
    if state.log.unstable.snapshot == snapshot:
        state.log.unstable.snapshot = None
    applied_to(state, snapshot.index, 0)


def respond_to_confirmed(state: Raft) -> None:
    """Begin the rounds of reads that can begin, and answer those that are confirmed."""
    state.perform(state.current.sync())


release_pending_reads = respond_to_confirmed


def append_entries(state: Raft, entries: Sequence[RaftEntry]) -> bool:
    """Append entries to the leader's log, and return whether it took them."""
    try:
        state.perform(_leader(state).propose(entries))
    except ProposalDroppedError:
        return False
    return True


def maybe_commit(state: Raft) -> bool:
    """Commit what a quorum has, and return whether the commit index rose."""
    before = state.log.committed
    _leader(state).advance_commit()
    return state.log.committed > before


def maybe_send_append(state: Raft, to: int, progress: Progress, *, even_empty: bool) -> bool:  # noqa: ARG001
    """Send a member what is due, and return whether there was anything."""
    replica = _leader(state).replicas[to]
    if even_empty and isinstance(replica.mode, Streaming) and replica.mode.window.has_room:
        replica.mode.is_due = True
    messages = replica.sync()
    state.perform(messages)
    return bool(messages)


def send_append(state: Raft, to: int) -> None:
    """Send a member an append unless it is paused, even without entries."""
    maybe_send_append(state, to, _leader(state).replicas[to].report(), even_empty=True)


def broadcast_append(state: Raft) -> None:
    """Call `send_append` for every peer."""
    for member in state.state.members:
        if member != state.state.id:
            send_append(state, member)


def broadcast_heartbeat(state: Raft) -> None:
    """Send every peer a heartbeat."""
    step(state, RaftMessage(MessageType.SEND_HEARTBEATS))


# Reads


class WaitingRead(NamedTuple):
    """A read, and the commit index at which it arrived."""

    request: RaftMessage
    commit: int


class ReadQueue:
    """Reads that wait for confirmation, each in a round of its own."""

    def __init__(self, option: ReadOnlyOption) -> None:
        self.option = option
        self.rounds = ReadRounds()
        self._confirmed: dict[int, int] = {}

    def add(self, commit: int, request: RaftMessage) -> bool:
        """Queue a read. Return False if too many are waiting."""
        if is_added := self.rounds.add(request):
            self.rounds.begin(commit)
        return is_added

    def acknowledge(self, voter: int, context: bytes) -> None:
        """Record the response to a heartbeat."""
        self._confirmed[voter] = max(self._confirmed.get(voter, 0), self.rounds.number_in(context))

    def confirm(self, voters: JointConfig) -> list[WaitingRead]:
        """Remove and return the reads that a quorum has confirmed."""
        finished = self.rounds.finish(committed_index(voters, self._confirmed.get))
        return [WaitingRead(request, each.commit) for each in finished for request in each.requests]

    def context(self) -> bytes:
        """Return what a heartbeat must carry."""
        return self.rounds.context()


# Messages to the storage


def storage_append_message(
    state: Raft,
    hard_state: HardState | None,
    entries: Sequence[RaftEntry],
    snapshot: RaftSnapshot | None,
) -> RaftMessage | None:
    """Return the request to write these, or None if nothing has to be written or waits for that."""
    replies, state.messages_after_append = state.messages_after_append, []
    if not (hard_state or entries or snapshot or replies):
        return None
    return _write_request(state, hard_state, replies, entries=entries, snapshot=snapshot)


def storage_append_responses(state: Raft, snapshot: RaftSnapshot | None) -> list[RaftMessage]:
    """Return the receipt for everything that the log holds."""
    return [*_write_request(state, None, [], snapshot=snapshot).responses]


def _write_request(
    raft: Raft, hard_state: HardState | None, replies: list[RaftMessage], **contents: Any
) -> RaftMessage:
    buffer = raft.log.unstable
    write = replace(buffer.issue(), **contents)
    buffer.writes[-1] = write
    return write_request(raft.state.id, hard_state, write, replies)


def storage_apply_message(state: Raft, committed: Sequence[RaftEntry]) -> RaftMessage:
    """Return the request to apply entries."""
    return apply_request(state.state.id, committed)


def storage_apply_response(state: Raft, committed: Sequence[RaftEntry]) -> RaftMessage:
    """Return the receipt for applied entries."""
    return storage_apply_message(state, committed).responses[0]
