"""The Raft leader, which extends the log, copies it to the others, and decides what is committed.

It works like a controller. Proposals, responses and ticks only update what it knows. `sync` runs
before the member's output is collected, and derives from that knowledge all that is due: appends,
heartbeats, the answers to reads, the end of a joint configuration and the offer of leadership.
Inputs that arrive together therefore share their messages, and what cannot happen yet needs no
retry of its own.

Pure module: no I/O, clock or randomness.
"""

from dataclasses import dataclass
from typing import ClassVar

from holdfast.control.raft.changes import ConfChangeV2
from holdfast.control.raft.core import membership
from holdfast.control.raft.core.effects import (
    LogLine,
    RaftEffect,
    RaftEffects,
    ReadConfirmed,
    RoleEvent,
)
from holdfast.control.raft.core.quorums import agreed
from holdfast.control.raft.core.reads import ReadRounds
from holdfast.control.raft.core.replica import Replica
from holdfast.control.raft.core.role import IN_EVERY_ROLE, MessageHandlers, RaftRole, RoleState
from holdfast.control.raft.core.state import ServerState
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import (
    NONE,
    MessageType,
    RaftEntry,
    RaftMessage,
    decode_conf_change,
    encode_conf_change,
)
from holdfast.control.raft.window import ByteWindow


@dataclass(slots=True)
class LeadershipTransfer:
    """An attempt to make another voter the leader (dissertation 3.10). It stops all proposals."""

    target: int
    ticks_left: int
    is_offered: bool = False
    """Whether the target has been asked to campaign since the last regular heartbeat."""


class Leader(RoleState):
    """The leader of one term."""

    name = RaftRole.LEADER

    def __init__(self, state: ServerState) -> None:
        super().__init__(state)
        self.leader = state.id
        self.term_start = state.log.last_index() + 1  # the index of this term's first entry
        # The last entry that may be a configuration change. Any inherited entry may be one.
        self.change_index = self.term_start - 1
        self.backlog = ByteWindow(state.limits.uncommitted_bytes)  # proposed, not applied
        self.reads = ReadRounds()
        self.transfer: LeadershipTransfer | None = None
        self.heartbeat_elapsed = 0
        self.is_heartbeat_due = False
        self._own = Replica(state, state.id)
        self._own.on_acknowledged(state.log.unstable.start - 1)
        self._own.start_streaming()
        self.replicas = {state.id: self._own}  # of exactly the members, in the order of their IDs
        self._track_members()

    def begin(self) -> RaftEffects:
        """Append an empty entry, whose commit shows which earlier entries are committed."""
        self.state.timer.restart()  # It stands still until this member steps down.
        self.append(RaftEntry())
        return ()

    def campaign(self) -> RaftEffects:
        """Do nothing, because this member has already won."""
        return ()

    def has_live_leader(self) -> bool:
        """See RoleState."""
        return True

    # Inputs

    def tick(self) -> RaftEffects:
        """Count one tick for the heartbeats, the peers' silence and the transfer."""
        for peer in self._peers:
            peer.tick()
        if step_down := self.check_quorum():
            return step_down
        self.heartbeat_elapsed += 1
        if self.heartbeat_elapsed >= self.state.limits.heartbeat_ticks:
            self.heartbeat_elapsed = 0
            self.request_heartbeats()
        return () if self.transfer is None else self._tick_transfer(self.transfer)

    def check_quorum(self) -> RaftEffects:
        """Step down after the average election timeout without a quorum (dissertation 6.2)."""
        replicas, limit = self.replicas, self.state.limits.election_ticks * 3 // 2
        for peer in self._peers:
            if peer.silent_ticks >= limit:
                is_held = agreed(self.state.conf, lambda each: replicas[each].silent_ticks < limit)
                return () if is_held else (RoleEvent.QUORUM_LOST,)
        return ()

    def _tick_transfer(self, transfer: LeadershipTransfer) -> RaftEffects:
        transfer.ticks_left -= 1
        if self.heartbeat_elapsed == 0:
            transfer.is_offered = False  # The offer may have been lost, or have come too early.
        if transfer.ticks_left > 0:
            return ()
        self.transfer, self.needs_sync = None, True
        return (LogLine(f"gives up the transfer of leadership to {transfer.target:x}"),)

    def request_heartbeats(self) -> None:
        """Make a heartbeat to every peer due."""
        self.is_heartbeat_due = self.needs_sync = True

    def propose(self, entry: RaftEntry, /) -> RaftEffects:
        """Append an entry to the log. An unacceptable configuration change becomes an empty entry.

        Raises:
            ProposalDroppedError: Leadership is being transferred, this member was removed, or too
                much is waiting to be applied.
        """
        state, backlog, size_bytes = self.state, self.backlog, len(entry.data)
        backlog.finish(state.log.applied)
        is_too_much = backlog.used_bytes and backlog.used_bytes + size_bytes > backlog.bytes_max
        if self.transfer or state.id not in self.replicas or (size_bytes and is_too_much):
            raise ProposalDroppedError
        lines: RaftEffects = ()
        if entry.type and (change := decode_conf_change(entry)) is not None:
            if objection := self._objection_to(change.as_v2()):
                entry, lines = RaftEntry(), (LogLine(f"drops a configuration change: {objection}"),)
            else:
                self.change_index = state.log.last_index() + 1
        self.append(entry)
        if size_bytes:
            backlog.begin(state.log.last_index(), size_bytes)
        return lines

    def _objection_to(self, change: ConfChangeV2) -> str:
        """Allow one change at a time (dissertation 4.1), and only one that can be applied."""
        state = self.state
        if self.change_index > state.log.applied:
            return f"entry {self.change_index} must be applied first"
        try:
            membership.changed(state.conf, change)
        except membership.ConfChangeError as error:
            return str(error)
        return ""

    def append(self, entry: RaftEntry) -> None:
        """Give an entry its index and this term, and add it to the log without any check."""
        term, log = self.state.term, self.state.log
        log.unstable.put([RaftEntry(log.last_index() + 1, term, entry.type, entry.data)])
        self.needs_sync = True

    def on_written(self) -> RaftEffects:
        """Count the own disk like a peer's, since both write in parallel (dissertation 10.2.1)."""
        self._own.match = durable = self.state.log.unstable.start - 1
        if durable > self.state.log.committed:
            self.advance_commit()
        return ()

    def on_append_response(self, response: RaftMessage) -> RaftEffects:
        """Record how much of the log a peer has."""
        peer, log = self.replicas.get(response.sender), self.state.log
        if peer is None or response.index > log.last_index():
            return ()
        self.needs_sync = True
        if not response.reject:
            peer.on_acknowledged(response.index)
            if response.index > log.committed:
                self.advance_commit()
        elif response.log_term:
            possible_match = log.last_up_to(response.reject_hint, response.log_term)
            peer.on_rejected(response.index, possible_match)
        else:
            peer.on_rejected(response.index, response.reject_hint)
        return ()

    def advance_commit(self) -> None:
        """Commit what a quorum has, if that includes an entry of this term (dissertation 3.6.2)."""
        replicas, log = self.replicas, self.state.log
        index = agreed(self.state.conf, lambda voter: replicas[voter].match)
        if index > log.committed and index >= self.term_start:
            log.commit_to(index)
            self.needs_sync = True

    def on_heartbeat_response(self, response: RaftMessage) -> RaftEffects:
        """Record that a peer still follows this leader."""
        peer, reads = self.replicas.get(response.sender), self.reads
        read_round = reads.number_in(response.context) if reads.open else 0
        if peer is not None and (peer.on_heartbeat_response(read_round) or read_round):
            self.needs_sync = True
        return ()

    def on_unreachable(self, member: int) -> None:
        """Record lost messages. A probe follows with the next input, not at once."""
        if member != self.state.id and member in self.replicas:
            self.replicas[member].on_unreachable()

    def on_snapshot_ended(self, member: int, has_arrived: bool) -> None:
        """Record the end of a snapshot's transfer."""
        if member in self.replicas:
            self.replicas[member].on_snapshot_ended(has_arrived)

    def on_read_request(self, request: RaftMessage) -> RaftEffects:
        """Queue a read. Its only entry holds the context that identifies it to its sender."""
        if len(request.entries) == 1 and self.reads.add(request):
            self.needs_sync = True
        return ()

    def on_transfer_request(self, request: RaftMessage) -> RaftEffects:
        """Begin a transfer to the request's sender. A transfer to this member cancels any other."""
        state, target = self.state, request.sender
        is_repeated = self.transfer is not None and self.transfer.target == target
        if is_repeated or not membership.is_voter(state.conf, target):
            return ()
        self.needs_sync = True
        if target == state.id:
            self.transfer = None
            return ()
        self.transfer = LeadershipTransfer(target, state.limits.election_ticks)
        return (LogLine(f"transfers leadership of term {state.term} to {target:x}"),)

    def on_conf_changed(self) -> RaftEffects:
        """Replicate to the new members, and decide with the new voters (dissertation 4.2.2)."""
        state = self.state
        self._track_members()
        self.advance_commit()
        if self.transfer and not membership.is_voter(state.conf, self.transfer.target):
            self.transfer = None
        if not membership.is_voter(state.conf, state.id):
            return (*self.sync(), RoleEvent.REMOVED_AS_VOTER)
        return ()

    def _track_members(self) -> None:
        state, known = self.state, {**self.replicas, self.state.id: self._own}
        self.replicas = {each: known.get(each) or Replica(state, each) for each in state.members}
        self._peers = [replica for replica in self.replicas.values() if replica is not self._own]
        self.needs_sync = True

    # Outputs

    def sync(self) -> RaftEffects:
        """Return everything that is due, and count it as sent."""
        effects: list[RaftEffect] = []
        if self.state.conf.auto_leave:
            self._sync_joint_configuration()
        if self.reads.arrived or self.reads.open:
            effects += self._sync_reads()
        for peer in self._peers:
            effects += peer.sync()
        if self.is_heartbeat_due:
            self.is_heartbeat_due = False
            effects += self._heartbeats()
        if self.transfer:
            effects += self._sync_transfer(self.transfer)
        self.needs_sync = False
        return effects

    def _sync_joint_configuration(self) -> None:
        log = self.state.log
        if self.change_index <= log.applied and self.transfer is None:
            self.append(encode_conf_change(ConfChangeV2()))
            self.change_index = log.last_index()

    def _sync_reads(self) -> RaftEffects:
        state, reads, replicas = self.state, self.reads, self.replicas
        # Until an entry of this term is committed, the commit index may be too low.
        begins_round = bool(reads.arrived) and state.log.committed >= self.term_start
        if begins_round:
            reads.begin(state.log.committed)
            self._own.read_round = reads.latest
        confirmed = agreed(state.conf, lambda voter: replicas[voter].read_round)
        if begins_round and confirmed < reads.latest:
            self.is_heartbeat_due = True
        if not reads.open or confirmed < reads.open[0].number:
            return ()
        return [
            self._read_answer(request, finished.commit)
            for finished in reads.finish(confirmed)
            for request in finished.requests
        ]

    def _read_answer(self, request: RaftMessage, index: int) -> RaftEffect:
        state = self.state
        if request.sender in (NONE, state.id):
            return ReadConfirmed(index, request.entries[0].data)
        kind = MessageType.READ_INDEX_RESP
        return RaftMessage(
            kind, request.sender, state.id, state.term, index=index, entries=request.entries
        )

    def _heartbeats(self) -> list[RaftMessage]:
        state, context = self.state, self.reads.context()
        return [
            RaftMessage(
                MessageType.HEARTBEAT,
                peer.id,
                state.id,
                state.term,
                commit=min(state.log.committed, peer.match),  # The peer cannot check it.
                context=context,
            )
            for peer in self._peers
        ]

    def _sync_transfer(self, transfer: LeadershipTransfer) -> RaftEffects:
        state = self.state
        if transfer.is_offered or self.replicas[transfer.target].match < state.log.last_index():
            return ()
        transfer.is_offered = True
        return (RaftMessage(MessageType.TIMEOUT_NOW, transfer.target, state.id, state.term),)

    handlers: ClassVar[MessageHandlers] = {
        **IN_EVERY_ROLE,
        MessageType.APP_RESP: on_append_response,
        MessageType.HEARTBEAT_RESP: on_heartbeat_response,
        MessageType.READ_INDEX: on_read_request,
        MessageType.TRANSFER_LEADER: on_transfer_request,
    }
