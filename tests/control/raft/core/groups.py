"""An in-memory group of real Raft nodes, with links that a test can cut.

A `Ready` is a node's batch of pending work. Storage writes are synchronous:
each `Ready` is written, sent and applied before the next one. `run()` continues until the group is
idle. `round_of(id)` processes one `Ready` of one node and returns the messages that it sent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any

from holdfast.control.raft.core.config import RaftConfig
from holdfast.control.raft.messages import (
    ConfState,
    EntryType,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    decode_conf_change,
)
from holdfast.control.raft.node import RaftRole, RawNode, ReadState, StepPeerNotFoundError
from holdfast.control.raft.storage import MemoryStorage

ROUNDS_MAX = 10_000
SETTINGS = {"election_tick": 10, "heartbeat_tick": 1}


class LatestStorage(MemoryStorage):
    """A log whose snapshot is always that of the last applied entry."""

    __slots__ = ("latest",)

    def __init__(self, base: RaftSnapshot) -> None:
        super().__init__()
        self.latest = base
        if base.index:
            self.apply_snapshot(base)

    def snapshot(self) -> RaftSnapshot:
        """Return the snapshot to send to a new member."""
        return self.latest


def comparable_status(node: RawNode) -> object:
    """Return the node's status as a comparable value."""
    status = node.status()
    progress = {
        member: (peer.state, peer.match, peer.next, peer.is_paused(), peer.recent_active)
        for member, peer in status.progress.items()
    }
    return (*status[:6], progress)


def storage_with(
    conf: ConfState, terms: Iterable[int] = (), hard_state: HardState | None = None
) -> MemoryStorage:
    """Return a log with the configuration `conf`, in which entry i+1 has the term `terms[i]`."""
    storage = MemoryStorage()
    storage.apply_snapshot(RaftSnapshot(conf_state=conf))
    storage.append([RaftEntry(i, term, data=b"%d" % i) for i, term in enumerate(terms, 1)])
    if hard_state is not None:
        storage.set_hard_state(hard_state)
    return storage


def node_with(storage: MemoryStorage, id: int = 1, **settings: Any) -> RawNode:  # noqa: A002
    """Return a node on `storage`. Its election timeout is the minimum plus its ID."""
    chosen = {**SETTINGS, "randomness": lambda n: id % n, **settings}
    return RawNode(RaftConfig(id=id, storage=storage, **chosen))


def process_ready(
    node: RawNode, storage: MemoryStorage
) -> tuple[list[RaftMessage], list[RaftEntry]]:
    """Process one `Ready` and return the messages to send and the applied entries."""
    ready = node.ready()
    if ready.hard_state is not None:
        storage.set_hard_state(ready.hard_state)
    if ready.snapshot is not None:
        storage.apply_snapshot(ready.snapshot)
    storage.append(ready.entries)
    for entry in ready.committed_entries:
        change = decode_conf_change(entry)
        conf = node.raft.state.conf
        if change is not None:
            conf = node.apply_conf_change(change)
        if isinstance(storage, LatestStorage):
            storage.latest = RaftSnapshot(entry.index, entry.term, conf, b"latest")
    node.advance()
    return list(ready.messages), list(ready.committed_entries)


class Group:
    """Nodes 1 to n, the messages between them, and the entries that each has applied."""

    def __init__(
        self,
        size: int = 3,
        *,
        learners: Sequence[int] = (),
        logs: dict[int, Sequence[int]] | None = None,
        base: int = 0,
        **settings: Any,
    ) -> None:
        """Start members 1 to `size`.

        `learners` lists the members that do not vote. `logs` gives the terms of each member's
        initial entries. `settings` go into every node's `RaftConfig`.

        If `base` is not 0, all logs start after that index, so that a member added later receives a
        snapshot. It needs one, because no log entry holds the initial configuration.
        """
        ids = range(1, size + 1)
        self.conf = ConfState(tuple(i for i in ids if i not in learners), tuple(learners))
        self.settings = settings
        self.storages: dict[int, MemoryStorage] = {}
        self.nodes: dict[int, RawNode] = {}
        self.applied: dict[int, list[RaftEntry]] = {}
        self.reads: dict[int, list[ReadState]] = {}
        self.cut: list[tuple[int, int]] = []  # Links (from, to) that drop all messages.
        self.should_drop: Callable[[RaftMessage], bool] = lambda _message: False
        self.sent: list[RaftMessage] = []  # All messages in order, including dropped ones.
        for member in ids:
            terms = (logs or {}).get(member, ())
            hard_state = HardState(term=max(terms)) if terms else None
            if base:
                storage: MemoryStorage = LatestStorage(RaftSnapshot(base, 1, self.conf))
            else:
                storage = storage_with(self.conf, terms, hard_state)
            self.join(member, storage, applied=base)

    def join(self, member: int, storage: MemoryStorage, **settings: Any) -> RawNode:
        """Start (or restart) a member over `storage`."""
        self.storages[member] = storage
        self.applied.setdefault(member, [])
        self.reads.setdefault(member, [])
        self.nodes[member] = node_with(storage, member, **{**self.settings, **settings})
        return self.nodes[member]

    def join_empty(self, member: int) -> RawNode:
        """Start a new member with an empty log."""
        return self.join(member, LatestStorage(RaftSnapshot()))

    def isolate(self, *members: int) -> None:
        """Cut all links of `members`, including the links between them."""
        for member in members:
            self.cut += [
                pair for other in self.nodes for pair in ((member, other), (other, member))
            ]

    def heal(self) -> None:
        """Restore all links and stop dropping messages."""
        self.cut = []
        self.should_drop = lambda _message: False

    def round_of(self, member: int) -> list[RaftMessage]:
        """Process one `Ready` of one node and return its messages without delivering them."""
        node = self.nodes[member]
        if node.has_ready():
            self.reads[member] += node.raft.read_states
        messages, applied = process_ready(node, self.storages[member])
        self.applied[member] += applied
        self.sent += messages
        return messages

    def deliver(self, messages: Iterable[RaftMessage]) -> None:
        """Deliver the messages that are not dropped."""
        for message in messages:
            if (message.sender, message.to) in self.cut or self.should_drop(message):
                continue
            if message.to in self.nodes:
                with suppress(StepPeerNotFoundError):  # From a removed member.
                    self.nodes[message.to].step(message)

    def run(self) -> Group:
        """Process `Ready`s and deliver messages until the group is idle."""
        for _ in range(ROUNDS_MAX):
            busy = [member for member, node in self.nodes.items() if node.has_ready()]
            if not busy:
                return self
            for member in busy:
                self.deliver(self.round_of(member))
        raise AssertionError("the group did not become idle")

    def elect(self, member: int = 1) -> Group:
        """Make `member` campaign, then run the group."""
        self.nodes[member].campaign()
        self.run()
        return self

    def propose(self, member: int, *data: bytes) -> Group:
        """Propose `data` at `member`, then run the group."""
        for payload in data:
            self.nodes[member].propose(payload)
        self.run()
        return self

    def tick(self, member: int, times: int = 1) -> Group:
        """Tick one member, running the group after each tick."""
        for _ in range(times):
            self.nodes[member].tick()
            self.run()
        return self

    def role(self, member: int) -> RaftRole:
        """Return the member's role."""
        return self.nodes[member].raft.role

    def log(self, member: int) -> list[tuple[int, int]]:
        """Return (index, term) for each of the member's entries."""
        log = self.nodes[member].raft.log
        return [(i, log.term(i) or 0) for i in range(log.first_index(), log.last_index() + 1)]

    def data(self, member: int) -> list[bytes]:
        """Return the data of the normal entries that the member has applied."""
        return [e.data for e in self.applied[member] if e.type == EntryType.NORMAL and e.data]

    def of_type(self, kind: MessageType) -> list[RaftMessage]:
        """Return all messages of one type that have been sent."""
        return [message for message in self.sent if message.type is kind]
