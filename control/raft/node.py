"""The entry point of the Raft core: it takes proposals and messages, and returns Ready batches.

A single thread drives a `RawNode`. After each input, and while `has_ready()` is true, take
`ready()`, persist its entries, hard state and snapshot, send its messages, apply its committed
entries and call `advance()`.

With asynchronous storage writes there is no `advance()`. Send messages to peers immediately, and
queue those to LOCAL_APPEND and LOCAL_APPLY. Each queue must keep its order and drop nothing. When a
queued message is done, deliver its `responses`, using `step` for those addressed to this node. A
snapshot may overtake entries that are queued to be applied; see `apply_floor`.

Only the synchronous mode hands out committed entries that are not yet durable on this node, because
there the same Ready persists them first.

Pure module: no I/O, clock or randomness.
"""

from holdfast.control.raft.changes import ConfChange, ConfChangeV2
from holdfast.control.raft.core.config import RaftConfig, ReadOnlyOption
from holdfast.control.raft.core.membership import apply_conf_change
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.errors import (
    ProposalDroppedError,
    RaftPanic,
    StepError,
    StepLocalError,
    StepPeerNotFoundError,
)
from holdfast.control.raft.messages import (
    LOCAL_TARGETS,
    LOCAL_TYPES,
    RESPONSE_TYPES,
    ConfState,
    MessageType,
    RaftEntry,
    RaftMessage,
    encode_conf_change,
)
from holdfast.control.raft.ready import RaftRole, RaftStatus, ReadState, Ready, SoftState
from holdfast.control.raft.storage_messages import (
    storage_append_message,
    storage_apply_message,
)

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

    __slots__ = ("_asynchronous", "_hard_state", "_on_advance", "_soft_state", "raft")

    def __init__(self, config: RaftConfig) -> None:
        """Start or restart from `config.storage`.

        Raise RaftPanic if the storage is inconsistent.
        """
        self.raft = Raft(config)
        self._asynchronous = config.async_storage_writes
        # The states as of the last Ready. A Ready includes a state only if it has changed.
        self._soft_state = self.raft.soft_state
        self._hard_state = self.raft.hard_state
        self._on_advance: list[RaftMessage] = []  # messages to this node, which `advance` processes

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        self.raft.tick()

    def send_heartbeats(self) -> None:
        """Send heartbeats now, if this node is the leader."""
        self.raft.step(RaftMessage(MessageType.SEND_HEARTBEATS))

    def campaign(self) -> None:
        """Start an election now, if this node is eligible."""
        self.raft.step(RaftMessage(MessageType.HUP))

    def propose(self, data: bytes) -> None:
        """Propose `data` as one entry. Raise ProposalDroppedError if it cannot be accepted now."""
        self.raft.step(
            RaftMessage(MessageType.PROP, sender=self.raft.id, entries=(RaftEntry(data=data),))
        )

    def propose_conf_change(self, change: ConfChange | ConfChangeV2) -> None:
        """Propose a configuration change. The leader may replace it with an empty entry.

        Raises:
            ProposalDroppedError: The proposal cannot be accepted now.
        """
        self.raft.step(RaftMessage(MessageType.PROP, entries=(encode_conf_change(change),)))

    def apply_conf_change(self, change: ConfChange | ConfChangeV2) -> ConfState:
        """Apply a committed configuration change, and return the resulting configuration.

        Call this when the entry is applied and before acknowledging it. Store the result with the
        applied index.
        """
        return apply_conf_change(self.raft, change)

    def apply_floor(self) -> int:
        """Return the index at or below which entries must be skipped instead of applied.

        Those entries are already applied or covered by a snapshot. A queued entry can be at or
        below this index only with asynchronous storage writes, when a snapshot has been accepted in
        the meantime and its configuration has taken effect. Check before applying each entry,
        including configuration changes. Acknowledge a skipped entry as if it had been applied.
        """
        log = self.raft.log
        snapshot = log.unstable.snapshot
        return log.applied if snapshot is None else max(log.applied, snapshot.index)

    def step(self, message: RaftMessage) -> None:
        """Process a message from a peer, or a response from this node's storage.

        Raises:
            StepLocalError: A local message did not come from this node's storage.
            StepPeerNotFoundError: A response came from a node outside the configuration.
            ProposalDroppedError: A proposal cannot be accepted.
            RaftPanic: The message contradicts committed entries.
        """
        kind = message.type
        if message.sender not in LOCAL_TARGETS:
            if kind in LOCAL_TYPES:
                raise StepLocalError
            if kind in RESPONSE_TYPES and message.sender not in self.raft.tracker.progress:
                raise StepPeerNotFoundError
        self.raft.step(message)

    def read_index(self, context: bytes) -> None:
        """Request the index that a linearizable read must wait for.

        The result arrives as a ReadState with `context`. The request is lost if there is no leader,
        a message is dropped or the queue is full, so retry after a timeout.
        """
        self.raft.step(RaftMessage(MessageType.READ_INDEX, entries=(RaftEntry(data=context),)))

    def transfer_leader(self, member: int) -> None:
        """Transfer leadership to `member`. The transfer is aborted after an election timeout."""
        self.raft.step(RaftMessage(MessageType.TRANSFER_LEADER, sender=member))

    def forget_leader(self) -> None:
        """Forget the current leader, so that vote requests are answered immediately."""
        self.raft.step(RaftMessage(MessageType.FORGET_LEADER))

    def report_unreachable(self, member: int) -> None:
        """Report that the last messages to `member` were probably lost."""
        self.raft.step(RaftMessage(MessageType.UNREACHABLE, sender=member))

    def report_snapshot(self, member: int, ok: bool) -> None:
        """Report the result of sending a snapshot to `member`. Call this for every SNAP message."""
        self.raft.step(RaftMessage(MessageType.SNAP_STATUS, sender=member, reject=not ok))

    def status(self) -> RaftStatus:
        """Return a copy of this node's status."""
        raft = self.raft
        progress = {}
        if raft.role is RaftRole.LEADER:
            progress = {
                member: member_progress.clone()
                for member, member_progress in raft.tracker.progress.items()
            }
        return RaftStatus(
            raft.id,
            raft.hard_state,
            raft.soft_state,
            raft.log.applied,
            raft.transferee,
            raft.tracker.config,
            progress,
        )

    def has_ready(self) -> bool:
        """Return whether `ready()` has work to hand out."""
        raft = self.raft
        if raft.messages or raft.messages_after_append or raft.read_states:
            return True
        log, soft, hard = raft.log, self._soft_state, self._hard_state
        # Compare field by field, because this runs after every step and the states rarely change.
        if log.committed != hard.commit or raft.term != hard.term or raft.vote != hard.vote:
            return True
        if raft.role is not soft.role or raft.leader != soft.leader:
            return True
        return bool(
            log.unstable.queued
            or log.unstable.queued_snapshot
            or (log.applying < log.committed and log.appliable(not self._asynchronous))
        )

    def ready(self) -> Ready:
        """Return the next batch of work, which the caller must process in full.

        Raises:
            RaftPanic: `advance` was not called for the previous Ready.
        """
        raft = self.raft
        if self._on_advance:
            raise RaftPanic("ready() was called again before advance()")
        hard_before, soft_before = self._hard_state, self._soft_state
        hard, soft = self._hard_state, self._soft_state = raft.hard_state, raft.soft_state
        changed_hard = hard if hard != hard_before else None
        snapshot, entries = raft.log.unstable.take_write()
        committed = raft.log.take_committed(allow_unstable=not self._asynchronous)
        if append := storage_append_message(raft, changed_hard, entries, snapshot):
            self._request_storage(append)
        if committed:
            self._request_storage(storage_apply_message(raft, committed))
        ready = Ready(
            soft_state=soft if soft != soft_before else None,
            hard_state=changed_hard,
            read_states=raft.read_states,
            entries=entries,
            snapshot=snapshot,
            committed_entries=committed,
            messages=raft.messages,
            must_sync=bool(entries)
            or hard.vote != hard_before.vote
            or hard.term != hard_before.term,
        )
        raft.messages, raft.messages_after_append, raft.read_states = [], [], []
        return ready

    def advance(self) -> None:
        """Acknowledge the last Ready. Do not call this with asynchronous storage writes."""
        if self._asynchronous:
            raise RaftPanic("advance() has no meaning with asynchronous storage writes")
        messages, self._on_advance = self._on_advance, []
        for message in messages:
            self.raft.step(message)

    def _request_storage(self, request: RaftMessage) -> None:
        """Queue a request to write or apply entries.

        In synchronous mode, the caller does that work from the Ready's fields. Only the responses
        remain, which it sends to the peers afterwards, and which `advance` delivers to this node.
        """
        raft = self.raft
        if self._asynchronous:
            raft.messages.append(request)
            return
        for response in request.responses:
            (self._on_advance if response.to == raft.id else raft.messages).append(response)
