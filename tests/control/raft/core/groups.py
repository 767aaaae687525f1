"""An in-memory group of real Raft nodes, with links that a test can cut.

A node's effects are performed together, so its writes and applies are done before its next input.
`run()` continues until the group is idle. `round_of(id)` performs the pending effects of one node,
and returns the messages that it sent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from holdfast.control.raft.core.effects import ApplyEntries, ReadConfirmed, WriteLog
from holdfast.control.raft.core.limits import RaftLimits
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.role import RaftRole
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
from holdfast.control.raft.shell.interfaces import Randomness
from holdfast.control.raft.storage import MemoryStorage

ROUNDS_MAX = 10_000
LIMITS = {"election_ticks": 10, "heartbeat_ticks": 1}


class OfferingStorage(MemoryStorage):
    """A log for which a test can choose the snapshot to send."""

    offer: RaftSnapshot | None = None

    def snapshot(self) -> RaftSnapshot:
        """Return the offered snapshot, or else the one that was installed."""
        return self.offer or super().snapshot()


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


def comparable_status(node: Raft) -> object:
    """Return what a node knows, as a value that does not change with it."""
    replicas = {
        member: (peer.match, peer.recent_active, type(peer.mode), peer.pending_snapshot)
        for member, peer in node.replicas.items()
    }
    cursors = [
        (peer.mode.next, peer.mode.is_due)
        for peer in node.replicas.values()
        if not peer.pending_snapshot
    ]
    known = node.hard_state, node.role, node.leader, node.log.applied, node.state.conf
    return *known, transferee(node), replicas, cursors


def transferee(node: Raft) -> int:
    """Return the member to which a node is transferring leadership, or 0."""
    transfer = getattr(node.current, "transfer", None)
    return transfer.target if transfer else 0


def storage_with(
    conf: ConfState, terms: Iterable[int] = (), hard_state: HardState | None = None
) -> OfferingStorage:
    """Return a log with the configuration `conf`, in which entry i+1 has the term `terms[i]`."""
    storage = OfferingStorage()
    storage.apply_snapshot(RaftSnapshot(conf_state=conf))
    storage.append([RaftEntry(i, term, data=b"%d" % i) for i, term in enumerate(terms, 1)])
    if hard_state is not None:
        storage.set_hard_state(hard_state)
    return storage


def node_with(
    storage: MemoryStorage,
    member: int = 1,
    *,
    applied: int = 0,
    randomness: Randomness | None = None,
    logger: Callable[[str], None] | None = None,
    **limits: int,
) -> Raft:
    """Return a node on `storage`. By default, its election timeout is the minimum plus its ID."""
    chosen = RaftLimits(**{**LIMITS, **limits})
    return Raft(member, storage, applied, chosen, randomness or (lambda n: member % n), logger)


def grant_pre_votes(node: Raft) -> None:
    """Give a pre-candidate the pre-vote of every peer, which makes it a candidate."""
    term = node.term + 1
    for peer in node.state.members:
        if peer != node.id:
            node.receive(RaftMessage(MessageType.PRE_VOTE_RESP, node.id, peer, term))
    assert node.role is RaftRole.CANDIDATE


def stand(node: Raft) -> Raft:
    """Make a node a candidate, whatever its peers would answer to its pre-vote."""
    node.campaign()
    grant_pre_votes(node)
    return node


@dataclass
class Taken:
    """The result of one `take_effects`, by kind."""

    messages: list[RaftMessage] = field(default_factory=list)
    """The messages that do not wait for the write."""
    write: WriteLog = field(default_factory=WriteLog)
    committed: Sequence[RaftEntry] = ()
    reads: list[ReadConfirmed] = field(default_factory=list)

    @property
    def sent(self) -> list[RaftMessage]:
        """All messages that are sent by the end of the write."""
        return [*self.messages, *self.write.replies]


def take(node: Raft) -> Taken:
    """Take a node's effects without performing them."""
    taken = Taken()
    for effect in node.take_effects():
        if isinstance(effect, RaftMessage):
            taken.messages.append(effect)
        elif isinstance(effect, WriteLog):
            taken.write = effect
        elif isinstance(effect, ApplyEntries):
            taken.committed = effect.entries
        else:
            taken.reads.append(effect)
    return taken


def store(storage: MemoryStorage, write: WriteLog) -> None:
    """Make a write durable, without reporting it."""
    if write.hard_state:
        storage.set_hard_state(write.hard_state)
    if write.snapshot:
        storage.apply_snapshot(write.snapshot)
    storage.append(write.entries)


def perform(node: Raft, storage: MemoryStorage) -> Taken:
    """Take a node's effects, then write and apply them. The caller delivers the messages."""
    taken = take(node)
    store(storage, taken.write)
    if taken.write.number:
        node.on_written(taken.write.number)
    for entry in taken.committed:
        change = decode_conf_change(entry)
        conf = node.state.conf if change is None else node.apply_change(change)
        if isinstance(storage, LatestStorage):
            storage.latest = RaftSnapshot(entry.index, entry.term, conf, b"latest")
    if taken.committed:
        node.on_applied(taken.committed[-1].index)
    return taken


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
        initial entries. `settings` are passed to `node_with`.

        If `base` is not 0, all logs start after that index, so that a member added later receives a
        snapshot. It needs one, because no log entry holds the initial configuration.
        """
        ids = range(1, size + 1)
        self.conf = ConfState(tuple(i for i in ids if i not in learners), tuple(learners))
        self.settings = settings
        self.storages: dict[int, MemoryStorage] = {}
        self.nodes: dict[int, Raft] = {}
        self.applied: dict[int, list[RaftEntry]] = {}
        self.reads: dict[int, list[ReadConfirmed]] = {}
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

    def join(self, member: int, storage: MemoryStorage, **settings: Any) -> Raft:
        """Start (or restart) a member over `storage`."""
        self.storages[member] = storage
        self.applied.setdefault(member, [])
        self.reads.setdefault(member, [])
        self.nodes[member] = node_with(storage, member, **{**self.settings, **settings})
        return self.nodes[member]

    def join_empty(self, member: int) -> Raft:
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
        """Perform one node's pending effects, and return its messages without delivering them."""
        taken = perform(self.nodes[member], self.storages[member])
        self.reads[member] += taken.reads
        self.applied[member] += taken.committed
        self.sent += taken.sent
        return taken.sent

    def deliver(self, messages: Iterable[RaftMessage]) -> None:
        """Deliver the messages that are not dropped."""
        for message in messages:
            if (message.sender, message.to) in self.cut or self.should_drop(message):
                continue
            if message.to in self.nodes:
                self.nodes[message.to].receive(message)

    def run(self) -> Group:
        """Perform effects and deliver messages until the group is idle."""
        for _ in range(ROUNDS_MAX):
            busy = [member for member, node in self.nodes.items() if node.has_effects()]
            if not busy:
                return self
            for member in busy:
                self.deliver(self.round_of(member))
        raise AssertionError("the group did not become idle")

    def campaign(self, member: int) -> Group:
        """Make `member` campaign, then run the group."""
        self.nodes[member].campaign()
        return self.run()

    def elect(self, member: int = 1) -> Group:
        """Make `member` campaign after all followers have given up on their leader."""
        for node in self.nodes.values():
            node.forget_leader()
        return self.campaign(member)

    def stand(self, member: int = 1) -> Group:
        """Make `member` a candidate as `stand` does, then run the group."""
        stand(self.nodes[member])
        return self.run()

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
        return self.nodes[member].role

    def log(self, member: int) -> list[tuple[int, int]]:
        """Return (index, term) for each of the member's entries."""
        log = self.nodes[member].log
        return [(i, log.term(i) or 0) for i in range(log.first_index(), log.last_index() + 1)]

    def data(self, member: int) -> list[bytes]:
        """Return the data of the normal entries that the member has applied."""
        return [e.data for e in self.applied[member] if e.type == EntryType.NORMAL and e.data]

    def of_type(self, kind: MessageType) -> list[RaftMessage]:
        """Return all messages of one type that have been sent."""
        return [message for message in self.sent if message.type is kind]
