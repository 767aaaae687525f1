"""The inputs that every Raft role takes, and how a role reacts unless it says otherwise.

A role exists for part of one term. It changes its own fields and the `ServerState`, and returns
everything else as effects. `Raft` has compared a message's term before a role receives it, so the
message is from the role's term, or is a pre-vote for a later one.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum, auto
from typing import Any, ClassVar, TypeAlias

from holdfast.control.raft.core.effects import RaftEffects, RoleEvent, SendAfterWrite
from holdfast.control.raft.core.state import ServerState
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import NONE, MessageType, RaftEntry, RaftMessage

MessageHandlers: TypeAlias = Mapping[MessageType, Callable[[Any, RaftMessage], RaftEffects]]
"""The method that a role has for each type of message. It ignores all other types."""


class RaftRole(StrEnum):
    """The name of a member's role in its current term."""

    FOLLOWER = auto()
    CANDIDATE = auto()
    LEADER = auto()
    PRE_CANDIDATE = auto()


class RoleState:
    """The base of the four roles."""

    name: ClassVar[RaftRole]
    handlers: ClassVar[MessageHandlers]

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.leader = NONE  # the leader of this term, if it is known
        self.needs_sync = False  # whether `sync` may have something to do

    def begin(self) -> RaftEffects:
        """Return the effects of taking on this role."""
        return ()

    def sync(self) -> RaftEffects:
        """Return the effects that the inputs since the last call have made necessary."""
        return ()

    def tick(self) -> RaftEffects:
        """Count one tick, and start an election if it is time for one."""
        timer = self.state.timer
        timer.elapsed += 1
        if timer.elapsed < timer.timeout or not self.state.may_campaign():
            return ()
        timer.restart()
        return (RoleEvent.ELECTION_BECAME_DUE,)

    def campaign(self) -> RaftEffects:
        """Start an election now, if this member may."""
        return (RoleEvent.ELECTION_BECAME_DUE,) if self.state.may_campaign() else ()

    def propose(self, _entry: RaftEntry, /) -> RaftEffects:
        """Take an entry for the log, or raise ProposalDroppedError."""
        raise ProposalDroppedError

    def forget_leader(self) -> None:
        """Stop protecting another member's leadership from elections."""

    def on_written(self) -> RaftEffects:
        """React to the end of a write to the disk."""
        return ()

    def on_conf_changed(self) -> RaftEffects:
        """React to a new configuration."""
        return ()

    def has_live_leader(self) -> bool:
        """Return whether a leader is known to have worked within the shortest election timeout."""
        return False

    def on_vote_request(self, request: RaftMessage) -> RaftEffects:
        """Grant or deny this term's vote (dissertation 3.4).

        A learner votes too, because it may have been promoted without knowing it yet.
        """
        state = self.state
        is_granted = self._would_vote_for(request)
        if is_granted:
            state.vote = request.sender
            state.timer.elapsed = 0
        reply = RaftMessage(
            MessageType.VOTE_RESP, request.sender, state.id, state.term, reject=not is_granted
        )
        return (SendAfterWrite(reply),)

    def on_pre_vote_request(self, request: RaftMessage) -> RaftEffects:
        """Say whether the sender would get a vote. That promises nothing, so it needs no write."""
        state = self.state
        is_granted = self._would_vote_for(request)
        term = request.term if is_granted else state.term
        kind = MessageType.PRE_VOTE_RESP
        return (RaftMessage(kind, request.sender, state.id, term, reject=not is_granted),)

    def _would_vote_for(self, request: RaftMessage) -> bool:
        state = self.state
        choice = (state.vote or self.leader) if request.term == state.term else NONE
        last_index, last_term = state.log.last_id()
        # The winner must have every committed entry (dissertation 3.6.1).
        is_up_to_date = (request.log_term, request.index) >= (last_term, last_index)
        return choice in (NONE, request.sender) and is_up_to_date


IN_EVERY_ROLE: MessageHandlers = {
    MessageType.VOTE: RoleState.on_vote_request,
    MessageType.PRE_VOTE: RoleState.on_pre_vote_request,
}
