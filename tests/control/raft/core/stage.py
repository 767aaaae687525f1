"""A Raft group in which a test decides when each member writes, applies, receives and crashes.

The members use asynchronous storage writes, as in production. A member's state machine
concatenates the data that it applies. It keeps each past state as a snapshot, so that it can
restart from any of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from holdfast.control.raft.errors import SnapshotUnavailableError, StepPeerNotFoundError
from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    NO_LIMIT,
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    decode_conf_change,
)
from holdfast.control.raft.node import RaftRole, ReadState
from tests.control.raft.core.disks import Logs
from tests.control.raft.core.groups import ROUNDS_MAX, node_with

BASE = 10
"""The index of the snapshot from which the first members start."""


class StagedMember:
    """A node, and its `LogStorage`: the durable log together with the state machine."""

    def __init__(self, stage: Stage, member: int, first: RaftSnapshot) -> None:
        self._stage, self.id = stage, member
        self.states = [first]
        self.has_snapshots = True
        self.reads: list[ReadState] = []
        if first.index:
            stage.logs.open(member).save(HardState(), (), first)
        self.restart()

    def restart(self, applied: int | None = None) -> None:
        """Lose all that is not durable. The state machine goes back to `applied`, if given."""
        self.disk = self._stage.logs.open(self.id)
        log = self.disk.reads
        self.entries, self.term = log.entries, log.term
        self.first_index, self.last_index = log.first_index, log.last_index
        applied = applied or max(log.initial_state()[0].commit, log.first_index() - 1)
        self.states = [state for state in self.states if state.index <= applied]
        self.writes: deque[RaftMessage] = deque()
        self.applies: deque[RaftMessage] = deque()
        settings = {**self._stage.settings, "applied": self.states[-1].index}
        self.node = node_with(self, self.id, async_storage_writes=True, **settings)

    def initial_state(self) -> tuple[HardState, ConfState]:
        """See LogStorage."""
        return self.disk.reads.initial_state()[0], self.states[-1].conf_state

    def snapshot(self) -> RaftSnapshot:
        """See LogStorage."""
        if not self.has_snapshots:
            raise SnapshotUnavailableError
        return self.states[-1]

    @property
    def content(self) -> bytes:
        """All data that the state machine has applied."""
        return self.states[-1].data

    @property
    def stored(self) -> bytes:
        """All data in the durable log."""
        first, last = self.first_index(), self.last_index()
        entries = self.entries(first, last + 1, NO_LIMIT) if first <= last else ()
        return b"".join(entry.data for entry in entries)

    @property
    def leads(self) -> bool:
        """Whether the node is a leader."""
        return self.node.raft.role is RaftRole.LEADER

    def collect(self) -> None:
        """Send the node's messages, and queue its writes and applies."""
        while self.node.has_ready():
            ready = self.node.ready()
            self.reads += ready.read_states
            self._route(ready.messages)

    def receive(self, kind: MessageType | None = None) -> None:
        """Step the waiting messages, or those of one type."""
        for message in self._stage.take(self.id, kind):
            with suppress(StepPeerNotFoundError):
                self.node.step(message)
        self.collect()

    def write(self) -> None:
        """Finish all writes, including those that finishing one causes."""
        self.collect()
        while self.writes:
            request = self.writes.popleft()
            state = HardState(request.term, request.vote, request.commit)
            if request.snapshot:
                self.disk.save(state, (), request.snapshot)
                self.states.append(request.snapshot)
            self.disk.save(state, request.entries, None)
            self._route(request.responses)
            self.collect()

    def apply(self) -> None:
        """Apply the oldest batch of committed entries, if there is one."""
        if self.applies:
            request = self.applies.popleft()
            for entry in request.entries:
                if entry.index > self.node.apply_floor():
                    self._apply(entry)
            self._route(request.responses)
            self.collect()

    def _apply(self, entry: RaftEntry) -> None:
        _, _, conf, data = self.states[-1]
        if (change := decode_conf_change(entry)) is None:
            data += entry.data
        else:
            conf = self.node.apply_conf_change(change)
        self.states.append(RaftSnapshot(entry.index, entry.term, conf, data))

    def _route(self, messages: Sequence[RaftMessage]) -> None:
        for message in messages:
            if message.to == LOCAL_APPEND:
                self.writes.append(message)
            elif message.to == LOCAL_APPLY:
                self.applies.append(message)
            elif message.to == self.id:
                self.node.step(message)
            else:
                self._stage.network.append(message)
                self._stage.sent.append(message)


class Stage:
    """The members and the messages between them. Nothing happens unless the test asks for it."""

    def __init__(self, logs: Logs) -> None:
        self.logs = logs
        self.settings: dict[str, Any] = {}
        self.members: list[StagedMember] = []
        self.network: list[RaftMessage] = []
        self.sent: list[RaftMessage] = []

    def start(self, voters: int, present: int = 0, **settings: Any) -> list[StagedMember]:
        """Start a group of `voters`, or only the first `present` of them."""
        self.settings = settings
        first = RaftSnapshot(BASE, 1, ConfState(tuple(range(1, voters + 1))))
        return [self.add(first) for _ in range(present or voters)]

    def add(self, first: RaftSnapshot = RaftSnapshot()) -> StagedMember:  # noqa: B008
        """Start the next member, by default with an empty log."""
        self.members.append(StagedMember(self, len(self.members) + 1, first))
        return self.members[-1]

    def take(self, member: int, kind: MessageType | None = None) -> list[RaftMessage]:
        """Remove and return the messages to a member, or those of one type."""
        taken, others = [], []
        for message in self.network:
            is_taken = message.to == member and kind in (None, message.type)
            (taken if is_taken else others).append(message)
        self.network = others
        return taken

    def settle(self, *members: StagedMember) -> None:
        """Let these members, by default all, work until they are idle."""
        members = members or tuple(self.members)
        for _ in range(ROUNDS_MAX):
            for member in members:
                member.receive()
                member.write()
                member.apply()
            waiting = {message.to for message in self.network}
            if not any(each.writes or each.applies or each.id in waiting for each in members):
                return
        raise AssertionError("the members did not become idle")

    def elect(self, member: StagedMember) -> None:
        """Let a member campaign, and settle."""
        member.node.campaign()
        self.settle()

    def commit(self, leader: StagedMember, data: bytes) -> None:
        """Propose data, and settle."""
        leader.node.propose(data)
        self.settle()

    def heartbeat(self, leader: StagedMember, *members: StagedMember) -> None:
        """Send a round of heartbeats, and settle."""
        leader.node.send_heartbeats()
        self.settle(*((leader, *members) if members else ()))
