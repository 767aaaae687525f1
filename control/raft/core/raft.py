"""One member of a Raft group, as a state machine over its four roles.

The rules of the design:

1. A member has one `ServerState` for its whole life, and one role object at a time. What only a
   role needs is a field of that role, so a change of role cannot leave anything stale behind.
2. A role sends nothing and never replaces itself. It returns effects, which `Raft` performs.
3. Roles change only as `TRANSITIONS` says.
4. Terms are compared here, once, before a role sees a message (dissertation 3.3).
5. A member sends itself no messages. Its own vote and its own copy of the log count when the disk
   reports the number of the write that holds them.
6. A leader's inputs only update its knowledge, and `Leader.sync` derives the messages from that.

`Raft` collects the output until `node.RawNode` hands it out. It is not thread-safe.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from holdfast.control.raft.changes import ConfChangeV2
from holdfast.control.raft.core import membership
from holdfast.control.raft.core.candidate import TRANSFER_CONTEXT, Candidate, PreCandidate
from holdfast.control.raft.core.config import RaftConfig
from holdfast.control.raft.core.effects import RaftEffects, Redeliver, RoleEvent, SendAfterWrite
from holdfast.control.raft.core.follower import Follower
from holdfast.control.raft.core.leader import Leader
from holdfast.control.raft.core.replica import Replica
from holdfast.control.raft.core.role import RoleState
from holdfast.control.raft.core.state import ServerState
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import ConfState, HardState, MessageType, RaftMessage
from holdfast.control.raft.ready import RaftRole, ReadState, SoftState

TRANSITIONS: Final[Mapping[type[RoleState], Mapping[RoleEvent, type[RoleState]]]] = {
    Follower: {
        RoleEvent.ELECTION_BECAME_DUE: PreCandidate,
        RoleEvent.LEADERSHIP_OFFERED: Candidate,
        RoleEvent.TERM_ENDED: Follower,
    },
    PreCandidate: {
        RoleEvent.ELECTION_BECAME_DUE: PreCandidate,
        RoleEvent.ELECTION_WON: Candidate,
        RoleEvent.ELECTION_LOST: Follower,
        RoleEvent.LEADER_APPEARED: Follower,
        RoleEvent.TERM_ENDED: Follower,
    },
    Candidate: {
        RoleEvent.ELECTION_BECAME_DUE: PreCandidate,
        RoleEvent.ELECTION_WON: Leader,
        RoleEvent.ELECTION_LOST: Follower,
        RoleEvent.LEADER_APPEARED: Follower,
        RoleEvent.TERM_ENDED: Follower,
    },
    Leader: {
        RoleEvent.QUORUM_LOST: Follower,
        RoleEvent.REMOVED_AS_VOTER: Follower,
        RoleEvent.TERM_ENDED: Follower,
    },
}
"""The role that follows each event. Without `pre_vote`, Candidate stands in for PreCandidate."""

_ACTIVITIES: Final = {
    RaftRole.FOLLOWER: "follows in",
    RaftRole.PRE_CANDIDATE: "asks for pre-votes after",
    RaftRole.CANDIDATE: "campaigns for",
    RaftRole.LEADER: "leads",
}
_REQUESTS: Final = frozenset(
    (
        MessageType.PROP,
        MessageType.READ_INDEX,
        MessageType.TRANSFER_LEADER,
        MessageType.FORGET_LEADER,
    )
)
"""The messages that may come without a term, because they make sense in any."""


class GroupView(NamedTuple):
    """A member's present view of its group, which callers must not modify."""

    conf: ConfState
    progress: Mapping[int, Replica]
    """The members by ID. Only a leader knows anything about their logs."""


class Raft:
    """A member, which starts as a follower. Raise RaftPanic if its storage is inconsistent."""

    __slots__ = ("current", "log", "messages", "messages_after_append", "read_states", "state")

    def __init__(self, config: RaftConfig) -> None:
        self.state = ServerState(config)
        self.log = self.state.log
        self.current: RoleState = Follower(self.state)
        self.messages: list[RaftMessage] = []
        self.messages_after_append: list[RaftMessage] = []  # they wait for the next write
        self.read_states: list[ReadState] = []

    @property
    def id(self) -> int:
        """This member's ID."""
        return self.state.id

    @property
    def role(self) -> RaftRole:
        """The name of the current role."""
        return self.current.name

    @property
    def term(self) -> int:
        """The current term."""
        return self.state.term

    @property
    def vote(self) -> int:
        """The member that this one has voted for in the current term, or NONE."""
        return self.state.vote

    @property
    def leader(self) -> int:
        """The leader of the current term, or NONE if it is not known."""
        return self.current.leader

    @property
    def hard_state(self) -> HardState:
        """What must survive a restart, besides the log."""
        return HardState(self.state.term, self.state.vote, self.log.committed)

    @property
    def soft_state(self) -> SoftState:
        """The leader and this member's role."""
        return SoftState(self.current.leader, self.current.name)

    @property
    def heartbeat_elapsed(self) -> int:
        """The ticks since a leader's last regular heartbeat, or 0 in another role."""
        return self.current.heartbeat_elapsed if isinstance(self.current, Leader) else 0

    @property
    def tracker(self) -> GroupView:
        """The configuration, and what is known about each member."""
        state = self.state
        if isinstance(self.current, Leader):
            return GroupView(state.conf, self.current.replicas)
        return GroupView(state.conf, {member: Replica(state, member) for member in state.members})

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        self.perform(self.current.tick())

    def receive(self, message: RaftMessage) -> None:
        """Process a message. Raise StepError if it is rejected."""
        if message.term == self.state.term or self._reconcile_terms(message):
            role = self.current
            if (handler := role.handlers.get(message.type)) and (effects := handler(role, message)):
                self.perform(effects)

    def _reconcile_terms(self, message: RaftMessage) -> bool:
        """React to a message from another term, and return whether the role should receive it."""
        state, kind = self.state, message.type
        if message.term == 0 and kind in _REQUESTS:
            return True
        if message.term < state.term:
            self.perform(self._correct_sender(message))
            return False
        is_vote_request = kind in (MessageType.VOTE, MessageType.PRE_VOTE)
        is_protected = state.config.check_quorum and self.current.has_live_leader()
        if is_vote_request and is_protected and message.context != TRANSFER_CONTEXT:
            return False  # A working leader is deposed only at its own request (4.2.3).
        is_granted_pre_vote = kind is MessageType.PRE_VOTE_RESP and not message.reject
        if kind is not MessageType.PRE_VOTE and not is_granted_pre_vote:
            # Those two name a term that has not begun.
            state.enter_term(message.term)
            self._change_role(RoleEvent.TERM_ENDED)
        return True

    def _correct_sender(self, stale: RaftMessage) -> RaftEffects:
        """Return the reply to an outdated message, if its sender would not learn the term anyway.

        A leader usually learns it from this member's vote requests, but pre-votes do not raise a
        term, and a leader that checks its quorum ignores vote requests.
        """
        state, config = self.state, self.state.config
        if stale.type is MessageType.PRE_VOTE:
            kind = MessageType.PRE_VOTE_RESP
            return (RaftMessage(kind, stale.sender, state.id, state.term, reject=True),)
        is_from_leader = stale.type in (MessageType.APP, MessageType.HEARTBEAT)
        if is_from_leader and (config.pre_vote or config.check_quorum):
            reply = RaftMessage(MessageType.APP_RESP, stale.sender, state.id, state.term)
            return (SendAfterWrite(reply),)
        return ()

    def on_written(self, number: int) -> None:
        """Record that the writes up to `number` are durable, and their snapshots installed."""
        if snapshot := self.log.unstable.finish(number):
            self.log.mark_applied(snapshot.index)
        if effects := self.current.on_written():
            self.perform(effects)

    def on_applied(self, index: int) -> None:
        """Record that the state machine has applied the entries up to `index`."""
        self.log.mark_applied(index)
        if self.state.conf.auto_leave and isinstance(self.current, Leader):
            self.current.needs_sync = True

    def apply_change(self, change: ConfChangeV2) -> None:
        """Put a committed configuration change into effect. Raise RaftPanic if it does not fit."""
        if snapshot := self.log.unstable.snapshot:
            raise RaftPanic(
                f"a configuration change was overtaken by the snapshot at {snapshot.index}"
            )
        try:
            self.state.set_conf(membership.changed(self.state.conf, change))
        except membership.ConfChangeError as error:
            raise RaftPanic(f"a configuration change cannot be applied: {error}") from error
        self._log(f"uses {self.state.conf}")
        self.perform(self.current.on_conf_changed())

    def perform(self, effects: RaftEffects) -> None:
        """Carry out a role's effects, in order."""
        for effect in effects:
            if isinstance(effect, RaftMessage):
                self.messages.append(effect)
            elif isinstance(effect, SendAfterWrite):
                self.messages_after_append.append(effect.message)
            elif isinstance(effect, ReadState):
                self.read_states.append(effect)
            elif isinstance(effect, RoleEvent):
                self._change_role(effect)
            elif isinstance(effect, Redeliver):
                self.receive(effect.message)
            else:
                self._log(effect.predicate)

    def _change_role(self, event: RoleEvent) -> None:
        state = self.state
        role = TRANSITIONS[type(self.current)].get(event)
        if role is None:
            raise RaftPanic(f"the event {event} cannot happen to a {self.role}")
        if role is Candidate or (role is PreCandidate and not state.config.pre_vote):
            self.current = Candidate(state, is_successor=event is RoleEvent.LEADERSHIP_OFFERED)
        else:
            self.current = role(state)
        effects = self.current.begin()
        self._log(f"{_ACTIVITIES[self.role]} term {state.term} ({event})")
        self.perform(effects)

    def _log(self, predicate: str) -> None:
        if logger := self.state.config.logger:
            logger(f"member {self.state.id:x} {predicate}")
