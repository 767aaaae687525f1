"""A five-node Raft group driven by a random schedule, for property tests.

This is a small version of tests/sim. Messages are reordered, duplicated or dropped, and a crash
loses unwritten data. As in the real store, the applied state and the membership configuration are
saved together, and survive a crash.

Three properties are checked at every step: a term has at most one leader, a leader has every
committed entry, and all members apply the same entry at the same index. `check_logs` compares whole
logs.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from contextlib import suppress

from holdfast.control.raft.core.effects import ApplyEntries, WriteLog
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.replica import Installing
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import (
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
    ConfState,
    HardState,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    decode_conf_change,
)
from tests.control.raft.core.groups import (
    LatestStorage,
    node_with,
    store,
)

MEMBERS = (1, 2, 3, 4, 5)
FIRST = ConfState((1, 2, 3))
"""The initial configuration, in which members 1 to 3 are voters."""
BASE = 5
"""The index of the snapshot from which the initial voters start."""


class Disk(LatestStorage):
    """A member's durable Raft storage, which survives a crash.

    `latest` is a snapshot of the applied state with its configuration.
    """

    __slots__ = ()

    def initial_state(self) -> tuple[HardState, ConfState]:
        state, _ = super().initial_state()
        return state._replace(commit=max(state.commit, self.latest.index)), self.latest.conf_state


class Member:
    """A node with its disk and its pending writes and applies."""

    def __init__(self, member: int, rng: random.Random) -> None:
        self.id, self._rng = member, rng
        self.disk = Disk(RaftSnapshot(BASE, 1, FIRST) if member in FIRST.voters else RaftSnapshot())
        self.node = self._start()

    def _start(self) -> Raft:
        self.appends: list[WriteLog] = []
        self.applies: list[ApplyEntries] = []
        return node_with(
            self.disk,
            self.id,
            randomness=self._rng.randrange,
            election_ticks=5,
            applied=self.disk.latest.index,
            bytes_per_message=self._rng.choice((0, 40, 1000)),
            applying_bytes=self._rng.choice((1, 60, 1000)),
            inflight_messages=self._rng.choice((1, 4)),
        )

    def crash(self) -> None:
        """Discard unwritten data and restart the node."""
        self.node = self._start()

    def write(self) -> Sequence[RaftMessage]:
        """Finish the oldest write and return its replies."""
        write = self.appends.pop(0)
        store(self.disk, write)
        self.disk.latest = write.snapshot or self.disk.latest
        if write.number:
            self.node.on_written(write.number)
        return write.replies

    def apply(self) -> list[RaftEntry]:
        """Apply the oldest batch and return the entries that were not skipped."""
        entries = self.applies.pop(0).entries
        applied = []
        for entry in entries:
            if entry.index <= max(self.node.apply_floor(), self.disk.latest.index):
                continue
            applied.append(entry)
            change = decode_conf_change(entry)
            conf = self.disk.latest.conf_state
            if change is not None:
                conf = self.node.apply_change(change)
            self.disk.latest = RaftSnapshot(entry.index, entry.term, conf)
        self.node.on_applied(entries[-1].index)
        return applied


class Chaos:
    """The group under test: its members, the network and the entries known to be committed."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.members = {member: Member(member, self.rng) for member in MEMBERS}
        self.network: list[RaftMessage] = []
        self.leaders: dict[int, int] = {}  # The leader's ID, by term.
        self.committed: dict[int, RaftEntry] = {}  # By log index.
        self.proposed = 0

    def step(self) -> None:
        """Perform one random event."""
        (event,) = self.rng.choices(
            (self._tick, self._deliver, self._drop, self._duplicate, self._write, self._apply,
             self._propose, self._change_membership, self._crash, self._compact, self._report),
            (10, 70, 4, 3, 30, 20, 8, 1, 0.7, 2, 1),
        )  # fmt: skip
        event(self.members[self.rng.choice(MEMBERS)])

    def settle(self, ticks: int) -> None:
        """Run without faults for `ticks` ticks, delivering, writing and applying everything."""
        for _ in range(ticks):
            for member in self.members.values():
                self._fail_pending_snapshots(member)
                # An operator stops removed members.
                if member.id in self._newest().state.members:
                    self._tick(member)
            while self.network or any(m.appends or m.applies for m in self.members.values()):
                waiting, self.network = self.network, []
                for message in waiting:
                    self._step_message(message)
                for member in self.members.values():
                    while member.appends:
                        self._write(member)
                    while member.applies:
                        self._apply(member)

    def _fail_pending_snapshots(self, member: Member) -> None:
        """Report lost snapshots as failed, because a real sender always learns the outcome."""
        for other, progress in member.node.replicas.items():
            if isinstance(progress.mode, Installing):
                member.node.on_snapshot_ended(other, has_arrived=False)

    def leader(self) -> Member | None:
        """Return the leader with the highest term, or None."""
        leaders = [m for m in self.members.values() if m.node.role is RaftRole.LEADER]
        return max(leaders, key=lambda m: m.node.term, default=None)

    def _collect(self, member: Member) -> None:
        raft = member.node
        if raft.role is RaftRole.LEADER:
            self._check_leader(member)
        while member.node.has_effects():
            for effect in member.node.take_effects():
                if isinstance(effect, RaftMessage):
                    self.network.append(effect)
                elif isinstance(effect, WriteLog):
                    member.appends.append(effect)
                elif isinstance(effect, ApplyEntries):
                    member.applies.append(effect)

    def _check_leader(self, member: Member) -> None:
        raft = member.node
        known_leader = self.leaders.setdefault(raft.term, member.id)
        assert known_leader == member.id, (
            f"term {raft.term} is led by {known_leader} and {member.id}"
        )
        for index in range(raft.log.first_index(), max(self.committed, default=0) + 1):
            if raft.term >= max(self.leaders):
                assert raft.log.term(index) == self.committed[index].term, "committed entry lost"

    def _tick(self, member: Member) -> None:
        member.node.tick()
        self._collect(member)

    def _pop_message(self) -> RaftMessage | None:
        if not self.network:
            return None
        # Deliver mostly in order. With a fully random order the group makes little progress.
        position = 0 if self.rng.random() < 0.7 else self.rng.randrange(len(self.network))
        return self.network.pop(position)

    def _step_message(self, message: RaftMessage) -> None:
        member = self.members[message.to]
        member.node.receive(message)
        self._collect(member)

    def _deliver(self, _member: Member) -> None:
        message = self._pop_message()
        if message is not None:
            self._step_message(message)

    def _drop(self, _member: Member) -> None:
        self._pop_message()

    def _duplicate(self, _member: Member) -> None:
        message = self._pop_message()
        if message is not None:
            self.network.append(message)
            self._step_message(message)

    def _write(self, member: Member) -> None:
        if member.appends:
            self.network += member.write()
            self._collect(member)

    def _apply(self, member: Member) -> None:
        if member.applies:
            for entry in member.apply():
                committed = self.committed.setdefault(entry.index, entry)
                assert committed == entry, (
                    f"{member.id} applies {entry} where others have {committed}"
                )
            self._collect(member)

    def propose(self, member: Member) -> bytes:
        """Propose a unique value at `member` and return it."""
        self.proposed += 1
        data = b"%d" % self.proposed
        with suppress(ProposalDroppedError):
            member.node.propose(data)
        self._collect(member)
        return data

    def _propose(self, member: Member) -> None:
        self.propose(self.leader() or member)

    def _change_membership(self, member: Member) -> None:
        # Member 1 is never removed or demoted, so there is always a voter.
        kinds = (ConfChangeType.ADD_NODE, ConfChangeType.REMOVE_NODE, *ConfChangeType)
        changes = tuple(
            ConfChangeSingle(self.rng.choice(kinds), self.rng.choice(MEMBERS[1:]))
            for _ in range(self.rng.randint(0, 3))
        )
        conf_change = ConfChangeV2(self.rng.choice(list(ConfChangeTransition)), changes)
        if not changes:
            conf_change = ConfChangeV2()  # leaves a joint configuration
        leader = self.leader() or member
        with suppress(ProposalDroppedError):
            leader.node.propose_change(conf_change)
        self._collect(leader)

    def _crash(self, member: Member) -> None:
        member.crash()
        self._collect(member)

    def _compact(self, member: Member) -> None:
        if member.disk.first_index() < member.disk.latest.index <= member.disk.last_index():
            applied = member.node.log.applied
            if applied >= member.disk.first_index():
                member.disk.compact(applied)

    def _report(self, member: Member) -> None:
        """Report a peer as unreachable, or a snapshot's outcome. Sometimes request a transfer."""
        other = self.rng.choice(MEMBERS)
        if self.rng.random() < 0.5:
            member.node.on_unreachable(other)
        else:
            member.node.on_snapshot_ended(other, has_arrived=self.rng.random() < 0.5)
        if self.rng.random() < 0.2:
            member.node.transfer_leader(other)
        self._collect(member)

    def _newest(self) -> Raft:
        """Return the node that has applied the most entries, and so has the newest membership."""
        return max(self.members.values(), key=lambda m: m.node.log.applied).node

    def stranded(self) -> bool:
        """Return whether a former voter has a newer log than every present voter.

        A leader that steps down after its own removal may leave uncommitted entries behind. If the
        remaining voters do not yet know that the removal is committed, they still ask for its vote,
        and it refuses because their logs are shorter. Leadership must therefore be transferred
        before a leader is removed.
        """
        conf = self._newest().state.conf
        voters = (*conf.voters, *conf.voters_outgoing)
        # `last_id` returns (index, term). Reversed, it compares by term first, as voters do.
        newest_voter_entry = max(self.members[v].node.log.last_id()[::-1] for v in voters)
        return any(
            m.node.log.last_id()[::-1] > newest_voter_entry
            for m in self.members.values()
            if m.id not in voters
        )

    def check_logs(self) -> None:
        """Check log matching: if two logs share an entry, all earlier entries are equal too."""
        logs = [
            {i: log.term(i) for i in range(log.first_index(), log.last_index() + 1)}
            for log in (member.node.log for member in self.members.values())
        ]
        for first_log in logs:
            for other_log in logs:
                shared = sorted(i for i in first_log if i in other_log)
                equal = [i for i in shared if first_log[i] == other_log[i]]
                if equal:
                    assert all(first_log[i] == other_log[i] for i in shared if i <= equal[-1])
