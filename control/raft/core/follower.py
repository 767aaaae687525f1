"""The Raft follower, which copies the leader's log and passes requests on to the leader.

It acknowledges an index only if its log equals the leader's up to there, and only once that part
is durable.

Pure module: no I/O, clock or randomness.
"""

from dataclasses import replace
from typing import ClassVar

from holdfast.control.raft.core.effects import (
    LogLine,
    RaftEffects,
    ReadConfirmed,
    RoleEvent,
    SendAfterWrite,
)
from holdfast.control.raft.core.membership import members_of
from holdfast.control.raft.core.role import IN_EVERY_ROLE, MessageHandlers, RaftRole, RoleState
from holdfast.control.raft.messages import NONE, MessageType, RaftMessage


class Follower(RoleState):
    """A member that neither leads nor campaigns. Learners are always followers."""

    name = RaftRole.FOLLOWER

    def has_live_leader(self) -> bool:
        """See RoleState."""
        state = self.state
        return self.leader != NONE and state.timer.elapsed < state.limits.election_ticks

    def forget_leader(self) -> None:
        """See RoleState."""
        self.leader = NONE

    def on_append(self, append: RaftMessage) -> RaftEffects:
        """Add the leader's entries if the log has their predecessor (dissertation 3.5)."""
        self._follow(append.sender)
        log = self.state.log
        if append.index < log.committed:
            # The predecessor may be compacted, but every leader has what is committed.
            return (self._acknowledgement(log.committed),)
        if log.term(append.index) != append.log_term:
            return (self._rejection(append),)
        log.merge(append.entries)
        matched = append.index + len(append.entries)
        log.commit_to(min(append.commit, matched))
        return (self._acknowledgement(matched),)

    def on_heartbeat(self, heartbeat: RaftMessage) -> RaftEffects:
        """Confirm the leader. Its commit index covers only what this member has acknowledged."""
        self._follow(heartbeat.sender)
        state = self.state
        state.log.commit_to(heartbeat.commit)
        kind = MessageType.HEARTBEAT_RESP
        return (RaftMessage(kind, self.leader, state.id, state.term, context=heartbeat.context),)

    def on_snapshot(self, message: RaftMessage) -> RaftEffects:
        """Replace the log with the leader's snapshot, unless the log leads to the same state."""
        self._follow(message.sender)
        state, log, snapshot = self.state, self.state.log, message.snapshot
        if (
            snapshot is None
            or snapshot.index <= log.committed
            or state.id not in members_of(snapshot.conf_state)
        ):
            return (self._acknowledgement(log.committed),)
        if log.term(snapshot.index) == snapshot.term:
            # Later entries may have been acknowledged, so they must stay (dissertation 5.1).
            log.commit_to(snapshot.index)
            return (self._acknowledgement(snapshot.index),)
        state.restore_conf(snapshot.conf_state)
        log.restore(snapshot)
        line = LogLine(f"replaces its log with the snapshot at {snapshot.index}")
        return (line, self._acknowledgement(snapshot.index))

    def on_leadership_offer(self, _offer: RaftMessage) -> RaftEffects:
        """Campaign at once, because the leader asks for that (dissertation 3.10)."""
        return (RoleEvent.LEADERSHIP_OFFERED,) if self.state.may_campaign() else ()

    def on_request_for_leader(self, request: RaftMessage) -> RaftEffects:
        """Pass on a read or a transfer, which keeps its sender. Without a leader, it is lost."""
        return () if self.leader == NONE else (replace(request, to=self.leader),)

    def on_read_response(self, response: RaftMessage) -> RaftEffects:
        """Answer a read that the leader has confirmed."""
        if len(response.entries) != 1:
            return ()
        return (ReadConfirmed(response.index, response.entries[0].data),)

    def _follow(self, leader: int) -> None:
        if leader == self.leader:
            self.state.timer.elapsed = 0
        else:
            self.leader = leader
            self.state.timer.restart()

    def _acknowledgement(self, index: int) -> SendAfterWrite:
        state = self.state
        reply = RaftMessage(MessageType.APP_RESP, self.leader, state.id, state.term, index=index)
        return SendAfterWrite(reply)

    def _rejection(self, append: RaftMessage) -> SendAfterWrite:
        """Name the last entry that may match, so that the leader can skip whole terms."""
        state = self.state
        hint = state.log.last_up_to(append.index, append.log_term)
        reply = RaftMessage(
            MessageType.APP_RESP,
            self.leader,
            state.id,
            state.term,
            index=append.index,
            reject=True,
            reject_hint=hint,
            log_term=state.log.term(hint) or 0,
        )
        return SendAfterWrite(reply)

    handlers: ClassVar[MessageHandlers] = {
        **IN_EVERY_ROLE,
        MessageType.APP: on_append,
        MessageType.HEARTBEAT: on_heartbeat,
        MessageType.SNAP: on_snapshot,
        MessageType.TIMEOUT_NOW: on_leadership_offer,
        MessageType.TRANSFER_LEADER: on_request_for_leader,
        MessageType.READ_INDEX: on_request_for_leader,
        MessageType.READ_INDEX_RESP: on_read_response,
    }
