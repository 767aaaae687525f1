"""The two Raft roles that collect votes (dissertation 3.4 and 9.6).

A pre-candidate asks whether it could win, which changes nothing on any member. A candidate enters
the next term and asks in earnest. Each object holds one round of votes.

Pure module: no I/O, clock or randomness.
"""

from typing import ClassVar, Final

from holdfast.control.raft.core.effects import RaftEffects, Redeliver, RoleEvent, SendAfterWrite
from holdfast.control.raft.core.membership import is_voter
from holdfast.control.raft.core.quorums import agreed
from holdfast.control.raft.core.role import IN_EVERY_ROLE, MessageHandlers, RaftRole, RoleState
from holdfast.control.raft.core.state import ServerState
from holdfast.control.raft.messages import MessageType, RaftMessage

TRANSFER_CONTEXT: Final = b"transfer"
"""Marks the vote requests of a candidate that the leader has chosen as its successor."""


class Campaigner(RoleState):
    """What both roles do: they count votes until they win, lose or find a leader."""

    def __init__(self, state: ServerState) -> None:
        super().__init__(state)
        self.votes: dict[int, bool] = {}  # each member's first answer

    def on_leader_message(self, message: RaftMessage) -> RaftEffects:
        """Give up, because this term has a leader."""
        return (RoleEvent.LEADER_APPEARED, Redeliver(message))

    def _requests(self, kind: MessageType, term: int, context: bytes = b"") -> list[RaftMessage]:
        state = self.state
        index, log_term = state.log.last_id()
        return [
            RaftMessage(kind, member, state.id, term, log_term, index, context=context)
            for member in state.members
            if member != state.id and is_voter(state.conf, member)
        ]

    def _count(self, member: int, is_granted: bool) -> RaftEffects:
        votes, conf = self.votes, self.state.conf
        votes.setdefault(member, is_granted)
        if not agreed(conf, lambda voter: votes.get(voter, True)):
            return (RoleEvent.ELECTION_LOST,)
        if self.state.id in votes and agreed(conf, lambda voter: votes.get(voter, False)):
            return (RoleEvent.ELECTION_WON,)
        return ()


_WHILE_CAMPAIGNING: MessageHandlers = {
    **IN_EVERY_ROLE,
    MessageType.APP: Campaigner.on_leader_message,
    MessageType.HEARTBEAT: Campaigner.on_leader_message,
    MessageType.SNAP: Campaigner.on_leader_message,
}


class PreCandidate(Campaigner):
    """A member that asks whether it could win the next term."""

    name = RaftRole.PRE_CANDIDATE

    def begin(self) -> RaftEffects:
        """Ask the other voters."""
        requests = self._requests(MessageType.PRE_VOTE, self.state.term + 1)
        return (*requests, *self._count(self.state.id, True))

    def on_pre_vote(self, reply: RaftMessage) -> RaftEffects:
        """Count an answer. A grant names the term that it is for."""
        if not reply.reject and reply.term != self.state.term + 1:
            return ()
        return self._count(reply.sender, not reply.reject)

    handlers: ClassVar[MessageHandlers] = {
        **_WHILE_CAMPAIGNING,
        MessageType.PRE_VOTE_RESP: on_pre_vote,
    }


class Candidate(Campaigner):
    """A member that asks to lead a new term.

    It cannot win before its own vote is durable, however many others it has. After a crash, it
    could otherwise win the same term again, and write other entries at the same indexes.
    """

    name = RaftRole.CANDIDATE

    def __init__(self, state: ServerState, is_successor: bool = False) -> None:
        super().__init__(state)
        self._context = TRANSFER_CONTEXT if is_successor else b""
        self._vote_write = state.log.unstable.issued + 1  # the write that will store the own vote

    def begin(self) -> RaftEffects:
        """Enter the next term, and ask the other voters while the own vote is being written."""
        state = self.state
        state.enter_term(state.term + 1, vote=state.id)
        state.timer.restart()
        requests = self._requests(MessageType.VOTE, state.term, self._context)
        if state.log.unstable.entries:
            # Votes must not be won with entries that a crash can still take away.
            return [SendAfterWrite(request) for request in requests]
        return requests

    def on_written(self) -> RaftEffects:
        """Count the own vote once it is durable."""
        if self.state.log.unstable.finished < self._vote_write:
            return ()
        return self._count(self.state.id, True)

    def on_vote(self, reply: RaftMessage) -> RaftEffects:
        """Count an answer."""
        return self._count(reply.sender, not reply.reject)

    handlers: ClassVar[MessageHandlers] = {**_WHILE_CAMPAIGNING, MessageType.VOTE_RESP: on_vote}
