"""The entry point of the Raft core: it takes proposals and messages, and returns Ready batches.

A single thread drives a `RawNode`. After each input, and while `has_ready()` is true, take
`ready()`, persist its entries, hard state and snapshot, send its messages, apply its committed
entries and call `advance()`. Inputs between two batches share their messages and their write.

With asynchronous storage writes there is no `advance()`. Send messages to peers immediately, and
queue those to LOCAL_APPEND and LOCAL_APPLY. Each queue must keep its order and drop nothing. When a
queued message is done, deliver its `responses`, using `step` for those addressed to this node. A
snapshot may overtake entries that are queued to be applied; see `apply_floor`.

Only the synchronous mode hands out committed entries that are not yet durable on this node, because
there the same Ready persists them first.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence

from holdfast.control.raft.changes import ConfChange, ConfChangeV2
from holdfast.control.raft.core.config import RaftConfig, ReadOnlyOption
from holdfast.control.raft.core.leader import Leader
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.errors import (
    ProposalDroppedError,
    RaftPanic,
    StepError,
    StepLocalError,
    StepPeerNotFoundError,
)
from holdfast.control.raft.log.buffer import LogWrite
from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    LOCAL_TARGETS,
    LOCAL_TYPES,
    NONE,
    RESPONSE_TYPES,
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    encode_conf_change,
)
from holdfast.control.raft.progress import TrackerConfig
from holdfast.control.raft.ready import RaftRole, RaftStatus, ReadState, Ready, SoftState

__all__ = [
    "ProposalDroppedError",
    "RaftConfig",
    "RaftPanic",
    "RaftRole",
    "RaftStatus",
    "RawNode",
    "ReadOnlyOption",
    "ReadState",
    "Ready",
    "SoftState",
    "StepError",
    "StepLocalError",
    "StepPeerNotFoundError",
]


class RawNode:
    """One member of a Raft group. It is not thread-safe."""

    __slots__ = ("_hard_state", "_id", "_is_asynchronous", "_receipts", "_soft_state", "raft")

    def __init__(self, config: RaftConfig) -> None:
        """Start or restart from `config.storage`.

        Raise RaftPanic if the storage is inconsistent.
        """
        self.raft = Raft(config)
        self._id = config.id
        self._is_asynchronous = config.async_storage_writes
        self._hard_state = self.raft.hard_state  # as of the last Ready
        self._soft_state = self.raft.soft_state
        self._receipts: list[RaftMessage] = []  # for the last Ready, in the synchronous mode

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        self.raft.tick()

    def send_heartbeats(self) -> None:
        """Send heartbeats now, if this node is the leader."""
        if isinstance(self.raft.current, Leader):
            self.raft.current.request_heartbeats()

    def campaign(self) -> None:
        """Start an election now, if this node is eligible."""
        self.raft.perform(self.raft.current.campaign())

    def propose(self, data: bytes) -> None:
        """Propose `data` as one entry. Raise ProposalDroppedError if it cannot be accepted now."""
        self.raft.perform(self.raft.current.propose((RaftEntry(data=data),)))

    def propose_conf_change(self, change: ConfChange | ConfChangeV2) -> None:
        """Propose a configuration change. The leader may replace it with an empty entry.

        Raises:
            ProposalDroppedError: The proposal cannot be accepted now.
        """
        self.raft.perform(self.raft.current.propose((encode_conf_change(change),)))

    def apply_conf_change(self, change: ConfChange | ConfChangeV2) -> ConfState:
        """Apply a committed configuration change, and return the resulting configuration.

        Call this when the entry is applied and before acknowledging it. Store the result with the
        applied index.
        """
        self.raft.apply_change(change.as_v2())
        return self.raft.state.conf

    def apply_floor(self) -> int:
        """Return the index at or below which entries must be skipped instead of applied.

        Those entries are already applied or covered by a snapshot. A queued entry can be at or
        below this index only with asynchronous storage writes, when a snapshot has been accepted in
        the meantime and its configuration has taken effect. Check before applying each entry,
        including configuration changes. Acknowledge a skipped entry as if it had been applied.
        """
        log = self.raft.log
        return log.unstable.snapshot.index if log.unstable.snapshot else log.applied

    def step(self, message: RaftMessage) -> None:
        """Process a message from a peer, or a response from this node's storage.

        Raises:
            StepLocalError: A local message did not come from this node's storage.
            StepPeerNotFoundError: A response came from a node outside the configuration.
            ProposalDroppedError: A proposal cannot be accepted.
            RaftPanic: The message contradicts committed entries.
        """
        raft, kind = self.raft, message.type
        if kind not in LOCAL_TYPES:
            if kind in RESPONSE_TYPES and message.sender not in raft.state.members:
                raise StepPeerNotFoundError
            raft.receive(message)
        elif message.sender not in LOCAL_TARGETS:
            raise StepLocalError
        elif kind is MessageType.STORAGE_APPEND_RESP:
            raft.on_written(message.index)
        elif kind is MessageType.STORAGE_APPLY_RESP:
            raft.on_applied(message.index)

    def read_index(self, context: bytes) -> None:
        """Request the index that a linearizable read must wait for.

        The result arrives as a ReadState with `context`. The request is lost if there is no leader,
        a message is dropped or the queue is full, so retry after a timeout.
        """
        entries = (RaftEntry(data=context),)
        self.raft.receive(RaftMessage(MessageType.READ_INDEX, sender=self._id, entries=entries))

    def transfer_leader(self, member: int) -> None:
        """Transfer leadership to `member`. The transfer is aborted after an election timeout."""
        request = RaftMessage(MessageType.TRANSFER_LEADER, sender=member, term=self.raft.term)
        self.raft.receive(request)

    def forget_leader(self) -> None:
        """Forget the current leader, so that vote requests are answered immediately."""
        self.raft.receive(RaftMessage(MessageType.FORGET_LEADER))

    def report_unreachable(self, member: int) -> None:
        """Report that the last messages to `member` were probably lost."""
        if isinstance(self.raft.current, Leader):
            self.raft.current.on_unreachable(member)

    def report_snapshot(self, member: int, ok: bool) -> None:
        """Report the result of sending a snapshot to `member`. Call this for every SNAP message."""
        if isinstance(self.raft.current, Leader):
            self.raft.current.on_snapshot_ended(member, ok)

    def status(self) -> RaftStatus:
        """Return a copy of this node's status."""
        raft, role = self.raft, self.raft.current
        replicas = role.replicas if isinstance(role, Leader) else {}
        transfer = role.transfer if isinstance(role, Leader) else None
        return RaftStatus(
            id=self._id,
            hard_state=raft.hard_state,
            soft_state=raft.soft_state,
            applied=raft.log.applied,
            transferee=transfer.target if transfer else NONE,
            config=TrackerConfig.of(raft.state.conf),
            progress={member: replica.report() for member, replica in replicas.items()},
        )

    def has_ready(self) -> bool:
        """Return whether `ready()` has work to hand out."""
        raft = self.raft
        if raft.current.needs_sync:
            raft.perform(raft.current.sync())
        role, state, log = raft.current, raft.state, raft.log
        if raft.messages or raft.messages_after_append or raft.read_states:
            return True
        if log.unstable.unissued_entries or log.unstable.unissued_snapshot:
            return True
        if log.dispatched < log.committed and log.dispatched < log.dispatch_limit(
            self._is_asynchronous
        ):
            return True
        has_same_hard_state = (state.term, state.vote, log.committed) == self._hard_state
        return not (has_same_hard_state and (role.leader, role.name) == self._soft_state)

    def ready(self) -> Ready:
        """Return the next batch of work, which the caller must process in full.

        Raises:
            RaftPanic: `advance` was not called for the previous Ready.
        """
        if self._receipts:
            raise RaftPanic("the next Ready was requested before advance()")
        raft = self.raft
        if raft.current.needs_sync:
            raft.perform(raft.current.sync())
        write = self._take_write()
        hard_state, soft_state = self._take_hard_state(), self._take_soft_state()
        committed = raft.log.dispatch(durable_only=self._is_asynchronous)
        messages, raft.messages = raft.messages, []
        replies, raft.messages_after_append = raft.messages_after_append, []
        read_states, raft.read_states = raft.read_states, []

        requests = []
        if write or hard_state or replies:
            requests.append(write_request(self._id, hard_state, write, replies))
        if committed:
            requests.append(apply_request(self._id, committed))
        if self._is_asynchronous:
            messages += requests
        else:
            # The caller does the work from the Ready's fields, so only the responses remain.
            for response in (each for request in requests for each in request.responses):
                (self._receipts if response.to == self._id else messages).append(response)

        entries, snapshot = (write.entries, write.snapshot) if write else ((), None)
        must_sync = write is not None
        return Ready(
            soft_state, hard_state, read_states, entries, snapshot, committed, messages, must_sync
        )

    def advance(self) -> None:
        """Acknowledge the last Ready. Do not call this with asynchronous storage writes."""
        if self._is_asynchronous:
            raise RaftPanic("advance() does not apply to asynchronous storage writes")
        receipts, self._receipts = self._receipts, []
        for receipt in receipts:
            self.step(receipt)

    def _take_write(self) -> LogWrite | None:
        """Issue a write if there is something to sync. A commit index alone can be relearned."""
        state, buffer, stored = self.raft.state, self.raft.log.unstable, self._hard_state
        has_promised = state.term != stored.term or state.vote != stored.vote
        if buffer.unissued_entries or buffer.unissued_snapshot or has_promised:
            return buffer.issue()
        return None

    def _take_hard_state(self) -> HardState | None:
        state = self.raft.state
        if (state.term, state.vote, state.log.committed) == self._hard_state:
            return None
        self._hard_state = self.raft.hard_state
        return self._hard_state

    def _take_soft_state(self) -> SoftState | None:
        role = self.raft.current
        if (role.leader, role.name) == self._soft_state:
            return None
        self._soft_state = self.raft.soft_state
        return self._soft_state


def write_request(
    member: int, hard_state: HardState | None, write: LogWrite | None, replies: list[RaftMessage]
) -> RaftMessage:
    """Return a STORAGE_APPEND, whose responses are `replies` and a receipt for `write`."""
    request = RaftMessage(MessageType.STORAGE_APPEND, LOCAL_APPEND, member, responses=replies)
    if hard_state:
        request.term, request.vote, request.commit = hard_state
    if write:
        kind = MessageType.STORAGE_APPEND_RESP
        request.entries, request.snapshot = write.entries, write.snapshot
        request.responses = [*replies, RaftMessage(kind, member, LOCAL_APPEND, index=write.number)]
    return request


def apply_request(member: int, entries: Sequence[RaftEntry]) -> RaftMessage:
    """Return a STORAGE_APPLY for committed entries, whose response is their receipt."""
    kind = MessageType.STORAGE_APPLY_RESP
    receipt = RaftMessage(kind, member, LOCAL_APPLY, index=entries[-1].index)
    return RaftMessage(
        MessageType.STORAGE_APPLY, LOCAL_APPLY, member, entries=entries, responses=(receipt,)
    )
