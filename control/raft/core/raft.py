"""The Raft state machine's entry points: `tick()` and `step(message)`.

`step` compares the message's term with the node's, then dispatches by role and message type. It
performs no I/O: writes and messages are queued in the state for `node.RawNode`. It is neither
thread-safe nor reentrant.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable, Mapping
from typing import Final, TypeAlias

from holdfast.control.raft.core import candidate, election, follower, leader
from holdfast.control.raft.core.append_handlers import FROM_LEADER
from holdfast.control.raft.core.config import RaftConfig
from holdfast.control.raft.core.election import TRANSFER_CONTEXT
from holdfast.control.raft.core.membership import (
    on_applied,
    restore_configuration,
    snapshot_applied,
)
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import NONE, HardState, MessageType, RaftMessage
from holdfast.control.raft.ready import RaftRole

Handler: TypeAlias = Callable[[RaftState, RaftMessage], None]


def _on_appended(state: RaftState, message: RaftMessage) -> None:
    """Handle the acknowledgement of a STORAGE_APPEND from this term."""
    if message.index:
        state.log.unstable.entries_written(message.index, message.log_term)
    if message.snapshot is not None:
        snapshot_applied(state, message.snapshot)


_IN_EVERY_ROLE: Final[Mapping[MessageType, Handler]] = {
    MessageType.HUP: election.on_hup,
    MessageType.VOTE: election.on_vote_request,
    MessageType.PRE_VOTE: election.on_vote_request,
    MessageType.STORAGE_APPEND_RESP: _on_appended,
    MessageType.STORAGE_APPLY_RESP: on_applied,
}
# A role ignores the message types that it does not list.
_HANDLERS: Final[Mapping[RaftRole, Mapping[MessageType, Handler]]] = {
    RaftRole.FOLLOWER: {**_IN_EVERY_ROLE, **follower.HANDLERS},
    RaftRole.CANDIDATE: {**_IN_EVERY_ROLE, **candidate.HANDLERS},
    RaftRole.PRE_CANDIDATE: {**_IN_EVERY_ROLE, **candidate.PRE_HANDLERS},
    RaftRole.LEADER: {**_IN_EVERY_ROLE, **leader.HANDLERS},
}


class Raft(RaftState):
    """A Raft node. It starts as a follower, with the state found in its storage."""

    __slots__ = ()

    def __init__(self, config: RaftConfig) -> None:
        """Start or restart from `config.storage`.

        Raise RaftPanic if the storage is inconsistent.
        """
        super().__init__(config)
        hard_state, conf_state = config.storage.initial_state()
        restore_configuration(self, conf_state)
        if hard_state != HardState():
            self._load(hard_state)
        if config.applied > 0:
            self.log.applied_to(config.applied, 0)
        self.become_follower(self.term, NONE)

    def _load(self, stored: HardState) -> None:
        first, last = self.log.committed, self.log.last_index()
        if not first <= stored.commit <= last:
            raise RaftPanic(
                f"the stored commit index {stored.commit} is out of range [{first}, {last}]"
            )
        self.log.committed = stored.commit
        self.term, self.vote = stored.term, stored.vote

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        if self.role is RaftRole.LEADER:
            leader.tick(self)
        else:
            election.tick(self)

    def step(self, message: RaftMessage) -> None:
        """Process one message. The caller must not modify it afterwards.

        Raises:
            ProposalDroppedError: A proposal cannot be accepted.
            RaftPanic: The message contradicts committed entries.
        """
        term = message.term
        if term != self.term and term != 0:
            if term < self.term:
                self._step_lower_term(message)
                return
            if not self._step_higher_term(message):
                return
        handler = _HANDLERS[self.role].get(message.type)
        if handler is not None:
            handler(self, message)

    def _step_higher_term(self, message: RaftMessage) -> bool:
        """Adopt the message's higher term if required. Return False if the message is ignored."""
        kind = message.type
        if kind is MessageType.VOTE or kind is MessageType.PRE_VOTE:
            in_lease = (
                self.check_quorum
                and self.leader != NONE
                and self.election_elapsed < self.election_timeout
            )
            if in_lease and message.context != TRANSFER_CONTEXT:
                return False  # a partitioned node must not disrupt a working leader (Raft 6)
        if kind is MessageType.PRE_VOTE:
            return True  # a pre-vote is for a future term, which no node has entered
        if kind is MessageType.PRE_VOTE_RESP and not message.reject:
            return True  # we enter the granted term only after winning the pre-vote
        self.become_follower(message.term, message.sender if kind in FROM_LEADER else NONE)
        return True

    def _step_lower_term(self, message: RaftMessage) -> None:
        kind = message.type
        if kind is MessageType.PRE_VOTE:
            # Tell a pre-candidate with an older term about ours. Otherwise a group that has just
            # enabled pre-vote could deadlock, with each node waiting for the other.
            self.send(
                RaftMessage(
                    MessageType.PRE_VOTE_RESP, to=message.sender, term=self.term, reject=True
                )
            )
        elif kind is MessageType.APP or kind is MessageType.HEARTBEAT:
            if self.check_quorum or self.pre_vote:
                # Our term is ahead of a working leader, and our vote requests are ignored. Sending
                # our term makes that leader step down, so that a new election lets us rejoin.
                self.send(RaftMessage(MessageType.APP_RESP, to=message.sender))
        elif kind is MessageType.STORAGE_APPEND_RESP and message.snapshot is not None:
            # Entries written in an older term may have been replaced, so they are not marked
            # stable. A snapshot is committed state, and is valid in every term.
            snapshot_applied(self, message.snapshot)
