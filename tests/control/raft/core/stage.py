"""A Raft group in which a test decides when each member writes, applies, receives and crashes.

A member's state machine concatenates the data that it applies. It keeps each past state as a
snapshot, so that it can restart from any of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any

from holdfast.control.raft.core.effects import ApplyEntries, ReadConfirmed, WriteLog
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import SnapshotUnavailableError
from holdfast.control.raft.messages import (
    NO_LIMIT,
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    decode_conf_change,
)
from tests.control.raft.core.disks import Logs
from tests.control.raft.core.groups import (
    ROUNDS_MAX,
    grant_pre_votes,
    node_with,
)

BASE = 10
"""The index of the snapshot from which the first members start."""


class StagedMember:
    """A node, and its `LogStorage`: the durable log together with the state machine."""

    def __init__(self, stage: Stage, member: int, first: RaftSnapshot) -> None:
        self._stage, self.id = stage, member
        self.states = [first]
        self.has_snapshots = True
        self.reads: list[ReadConfirmed] = []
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
        self.writes: deque[WriteLog] = deque()
        self.applies: deque[ApplyEntries] = deque()
        settings = {**self._stage.settings, "applied": self.states[-1].index}
        self.node = node_with(self, self.id, **settings)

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
        return self.node.role is RaftRole.LEADER

    def collect(self) -> None:
        """Send the node's messages, and queue its writes and applies."""
        while self.node.has_effects():
            for effect in self.node.take_effects():
                if isinstance(effect, RaftMessage):
                    self._send([effect])
                elif isinstance(effect, WriteLog):
                    self.writes.append(effect)
                elif isinstance(effect, ApplyEntries):
                    self.applies.append(effect)
                else:
                    self.reads.append(effect)

    def stand(self) -> None:
        """Become a candidate, as if every peer had granted its pre-vote."""
        self.node.campaign()
        self.collect()
        network = self._stage.network
        network[:] = [message for message in network if message.type is not MessageType.PRE_VOTE]
        grant_pre_votes(self.node)

    def receive(self, kind: MessageType | None = None) -> None:
        """Step the waiting messages, or those of one type."""
        for message in self._stage.take(self.id, kind):
            self.node.receive(message)
        self.collect()

    def write(self) -> None:
        """Finish all writes, including those that finishing one causes."""
        self.collect()
        while self.writes:
            request = self.writes.popleft()
            state = request.hard_state or HardState()
            if request.snapshot:
                self.disk.save(state, (), request.snapshot)
                self.states.append(request.snapshot)
            self.disk.save(state, request.entries, None)
            self._send(request.replies)
            if request.number:
                self.node.on_written(request.number)
            self.collect()

    def apply(self) -> None:
        """Apply the oldest batch of committed entries, if there is one."""
        if self.applies:
            request = self.applies.popleft()
            for entry in request.entries:
                if entry.index > self.node.apply_floor():
                    self._apply(entry)
            self.node.on_applied(request.entries[-1].index)
            self.collect()

    def _apply(self, entry: RaftEntry) -> None:
        _, _, conf, data = self.states[-1]
        if (change := decode_conf_change(entry)) is None:
            data += entry.data
        else:
            conf = self.node.apply_change(change)
        self.states.append(RaftSnapshot(entry.index, entry.term, conf, data))

    def _send(self, messages: Sequence[RaftMessage]) -> None:
        self._stage.network += messages
        self._stage.sent += messages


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
        """Let a member campaign after all followers have given up on their leader, and settle."""
        for each in self.members:
            each.node.forget_leader()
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
