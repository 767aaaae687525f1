"""The fields of a Raft node and its role transitions.

Every function in `core` operates on a `RaftState`, which only `raft.Raft` instantiates. Outgoing
messages go into two lists. Vote and append responses wait in `messages_after_append` until all
earlier state changes are durable; other messages can be sent immediately (dissertation 3.8).
Rejections wait too: they are rare, and this avoids having to prove that sending them early is safe.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable
from typing import Final

from holdfast.control.raft.core.config import RaftConfig, ReadOnlyOption
from holdfast.control.raft.core.readonly import ReadQueue
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import NONE, HardState, MessageType, RaftMessage
from holdfast.control.raft.ready import RaftRole, ReadState, SoftState
from holdfast.control.raft.tracker import ProgressTracker

_ELECTION_TYPES: Final = frozenset(
    (
        MessageType.VOTE,
        MessageType.VOTE_RESP,
        MessageType.PRE_VOTE,
        MessageType.PRE_VOTE_RESP,
    )
)
_AFTER_APPEND_TYPES: Final = frozenset(
    (MessageType.APP_RESP, MessageType.VOTE_RESP, MessageType.PRE_VOTE_RESP)
)
# These are forwarded on behalf of a client, so they carry no term.
_TERMLESS_TYPES: Final = frozenset((MessageType.PROP, MessageType.READ_INDEX))


class RaftState:
    """The in-memory state of one node. The term, vote and commit index are also persisted."""

    __slots__ = (
        "check_quorum",
        "disable_conf_change_validation",
        "disable_proposal_forwarding",
        "election_elapsed",
        "election_timeout",
        "heartbeat_elapsed",
        "heartbeat_timeout",
        "id",
        "leader",
        "log",
        "logger",
        "max_size_per_msg",
        "max_uncommitted_bytes",
        "messages",
        "messages_after_append",
        "pending_conf_index",
        "pending_reads",
        "pre_vote",
        "randomized_election_timeout",
        "randomness",
        "read_states",
        "reads",
        "role",
        "step_down_on_removal",
        "term",
        "tracker",
        "transferee",
        "uncommitted_bytes",
        "vote",
    )

    def __init__(self, config: RaftConfig) -> None:
        self.id = config.id
        self.term = 0
        self.vote = NONE
        self.leader = NONE
        self.role = RaftRole.FOLLOWER
        self.log = RaftLog(config.storage, config.max_applying_bytes)
        self.tracker = ProgressTracker(config.max_inflight_msgs, config.max_inflight_bytes)

        self.messages: list[RaftMessage] = []  # to peers; can be sent immediately
        # To peers or to this node; sent only after the pending log write is durable.
        self.messages_after_append: list[RaftMessage] = []
        self.read_states: list[ReadState] = []

        self.election_timeout = config.election_tick
        self.heartbeat_timeout = config.heartbeat_tick
        self.randomness = config.randomness
        # Ticks since the last message from the leader or, on the leader, since the last quorum
        # check.
        self.election_elapsed = 0
        self.heartbeat_elapsed = 0  # leader only
        self.randomized_election_timeout = 0  # election_timeout .. 2 * election_timeout - 1

        self.transferee = NONE  # leader only: the target of a leadership transfer
        # Leader only: an upper bound on the index of the last configuration change that may be
        # unapplied. No new change is accepted until this index is applied.
        self.pending_conf_index = 0
        self.uncommitted_bytes = 0  # leader only: a lower bound on uncommitted data bytes
        self.reads = ReadQueue(config.read_only_option)
        self.pending_reads: list[RaftMessage] = []  # held until an entry of this term commits

        self.max_size_per_msg = config.max_size_per_msg
        self.max_uncommitted_bytes = config.max_uncommitted_bytes
        self.check_quorum = config.check_quorum
        self.pre_vote = config.pre_vote
        self.disable_proposal_forwarding = config.disable_proposal_forwarding
        self.disable_conf_change_validation = config.disable_conf_change_validation
        self.step_down_on_removal = config.step_down_on_removal
        self.logger: Callable[[str], None] | None = config.logger

    @property
    def hard_state(self) -> HardState:
        """The current values of the state that must survive a restart."""
        return HardState(self.term, self.vote, self.log.committed)

    @property
    def soft_state(self) -> SoftState:
        """The current leader and this node's role."""
        return SoftState(self.leader, self.role)

    @property
    def reads_by_lease(self) -> bool:
        """Whether reads rely on the leader's lease instead of a quorum's confirmation."""
        return self.reads.option is ReadOnlyOption.LEASE_BASED

    def promotable(self) -> bool:
        """Return whether this node can become leader: it is a voter with no pending snapshot."""
        progress = self.tracker.progress.get(self.id)
        return (
            progress is not None and not progress.is_learner and self.log.unstable.snapshot is None
        )

    def committed_in_term(self) -> bool:
        """Return whether this term has a committed entry, so the commit index is up to date."""
        return self.log.term(self.log.committed) == self.term

    def send(self, message: RaftMessage) -> None:
        """Fill in the sender and term, and queue `message`. The caller must not reuse it."""
        if message.sender == NONE:
            message.sender = self.id
        kind = message.type
        if kind in _ELECTION_TYPES:
            # The term may differ from ours, because a pre-vote is for a future term.
            if message.term == 0:
                raise RaftPanic(f"an outgoing {kind} lacks the term of its election")
        elif message.term != 0:
            raise RaftPanic(f"an outgoing {kind} has a term already")
        elif kind not in _TERMLESS_TYPES:
            message.term = self.term
        if kind in _AFTER_APPEND_TYPES:
            self.messages_after_append.append(message)
        elif message.to == self.id:
            raise RaftPanic(f"{kind} must not be sent to oneself")
        else:
            self.messages.append(message)

    def become_follower(self, term: int, leader: int) -> None:
        """Follow `leader` (NONE if unknown) in `term`, which must not be lower than ours."""
        self.reset(term)
        self.leader = leader
        self.role = RaftRole.FOLLOWER
        if self.logger:
            self.logger(f"{self.id:x} is a follower in term {self.term}")

    def become_candidate(self) -> None:
        """Enter the next term and vote for this node."""
        if self.role is RaftRole.LEADER:
            raise RaftPanic("a leader cannot become a candidate")
        self.reset(self.term + 1)
        self.vote = self.id
        self.role = RaftRole.CANDIDATE
        if self.logger:
            self.logger(f"{self.id:x} is a candidate in term {self.term}")

    def become_pre_candidate(self) -> None:
        """Start a pre-vote, without changing the term, the vote or the timers."""
        if self.role is RaftRole.LEADER:
            raise RaftPanic("a leader cannot become a pre-candidate")
        self.tracker.votes.clear()
        self.leader = NONE
        self.role = RaftRole.PRE_CANDIDATE
        if self.logger:
            self.logger(f"{self.id:x} is a pre-candidate in term {self.term}")

    def reset(self, term: int) -> None:
        """Reset the per-role and per-term state. Every transition but to pre-candidate calls it."""
        if self.term != term:
            self.term = term
            self.vote = NONE
        self.leader = NONE
        self.election_elapsed = 0
        self.heartbeat_elapsed = 0
        self.randomized_election_timeout = self.election_timeout + self.randomness(
            self.election_timeout
        )
        self.transferee = NONE
        self.pending_conf_index = 0
        self.uncommitted_bytes = 0
        self.reads = ReadQueue(self.reads.option)
        self.pending_reads = []
        self.tracker.start_term(self.id, self.log.last_index())
