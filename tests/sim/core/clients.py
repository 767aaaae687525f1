"""The clients in the simulation of the Raft core, which send writes and reads to any member.

A commit is a store transaction. A commit that gets no response is retried with the same ID, and
must be applied at most once. Some commits carry a leader's term, which may be stale. Reads are
linearizable. `Member.ask` calls a function on a member's Raft node, and the cluster's `ledger`
records what has been acknowledged.
"""

from __future__ import annotations

from dataclasses import dataclass

from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.store import records
from holdfast.control.store.commands import ABSENT, ANY, Commit, Compact, Compare, Key, StoreWrite
from tests.sim.core.cluster import SimulatedGroup
from tests.sim.core.member import Member

KEYS = tuple(Key("things", "", name) for name in "abcdef")
RETRIED_MAX = 6
"""Once this many commits are unanswered, clients only retry them and create no new ones."""


@dataclass
class PendingCommit:
    """A commit that awaits its response."""

    commit: Commit
    acknowledged_index: int
    """The highest log index acknowledged to any client at the time of the first attempt."""
    tries: int = 0


class Clients:
    """All clients of a run."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._rng = cluster.streams["clients"]
        self._sequence = 0
        self._open: dict[bytes, PendingCommit] = {}  # the unanswered commits, by ID

    def act(self) -> None:
        """Send one request to a member, usually the leader."""
        cluster, rng = self._cluster, self._rng
        for commit_id in cluster.answers:
            self._open.pop(commit_id, None)
        cluster.answers.clear()
        running = cluster.running()
        if not running:
            return
        leaders = cluster.leaders()
        member = rng.choice(leaders if leaders and rng.random() < 0.8 else running)
        if rng.random() < cluster.plan.reads:
            self._read(member)
        elif rng.random() < 0.03:
            self._propose(member, [Compact(member.state.position.revision - rng.randrange(20))])
        else:
            self._write(member)

    def _write(self, member: Member) -> None:
        """Propose a new commit, or retry one that has no response."""
        rng = self._rng
        if self._open and (len(self._open) >= RETRIED_MAX or rng.random() < 0.3):
            request = self._open[rng.choice([*self._open])]
        else:
            commit = self._draw_commit(member)
            request = self._open[commit.id] = PendingCommit(
                commit, self._cluster.ledger.acknowledged
            )
        request.tries += 1
        if request.tries > 8:
            del self._open[request.commit.id]  # give up, with the outcome unknown
            self._cluster.count("commit abandoned")
            return
        member.waiting[request.commit.id] = (request.acknowledged_index, request.tries)
        self._propose(member, [request.commit])

    def _propose(self, member: Member, commands: list[records.Command]) -> None:
        data = records.encode(commands)
        try:
            member.ask(lambda node: node.propose(data))
        except ProposalDroppedError:
            self._cluster.count("proposal dropped")

    def _draw_commit(self, member: Member) -> Commit:
        rng = self._rng
        self._sequence += 1
        keys = rng.sample(KEYS, rng.choice((1, 1, 2, 3)))
        writes = [self._draw_write(member, key, index) for index, key in enumerate(keys)]
        atomic = rng.random() < 0.3
        compares: list[Compare] = []
        if atomic and rng.random() < 0.5:
            key = rng.choice([key for key in KEYS if key not in keys])
            compares = [Compare(key, self._expect(member, key))]
        term = 0
        if rng.random() < 0.3:
            term = self._cluster.term
            if member.role == RaftRole.LEADER and member.node:
                term = member.node.term
        return Commit(self._sequence.to_bytes(16, "big"), writes, compares, atomic, term)

    def _draw_write(self, member: Member, key: Key, index: int) -> StoreWrite:
        rng = self._rng
        expect = rng.choice((ANY, ANY, ABSENT, self._expect(member, key)))
        value = None if rng.random() < 0.15 else b"%d.%d" % (self._sequence, index)
        return StoreWrite(key, value, expect)

    def _expect(self, member: Member, key: Key) -> int:
        """Return the key's revision on this member, or ABSENT, for use as a precondition."""
        row = member.state.row(key)
        return row.revision if row else ABSENT

    def _read(self, member: Member) -> None:
        """Start a linearizable read on a member."""
        self._sequence += 1
        context = b"read %d" % self._sequence
        # Record the highest acknowledged log index, which the read must reflect.
        member.asked[context] = self._cluster.ledger.acknowledged
        member.ask(lambda node: node.read_index(context))
