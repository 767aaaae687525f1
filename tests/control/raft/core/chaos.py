"""A five-node Raft group driven by a random schedule, for property tests.

This is a small version of tests/sim. Storage writes are asynchronous. Messages are reordered,
duplicated or dropped, and a crash loses unwritten data. As in the real store, the applied state
and the membership configuration are saved together, and survive a crash.

Three properties are checked at every step: a term has at most one leader, a leader has every
committed entry, and all members apply the same entry at the same index. `check_logs` compares whole
logs.
"""

from __future__ import annotations

import random
from contextlib import suppress

from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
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
from holdfast.control.raft.node import RaftRole, RawNode, StepError
from holdfast.control.raft.progress import ProgressState
from tests.control.raft.core.groups import LatestStorage, node_with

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
    """A node with its disk and its pending append and apply messages."""

    def __init__(self, member: int, rng: random.Random, flags: dict[str, bool]) -> None:
        self.id, self._rng = member, rng
        self.disk = Disk(RaftSnapshot(BASE, 1, FIRST) if member in FIRST.voters else RaftSnapshot())
        self._flags = flags
        self.node = self._start()

    def _start(self) -> RawNode:
        self.appends: list[RaftMessage] = []
        self.applies: list[RaftMessage] = []
        return node_with(
            self.disk,
            self.id,
            randomness=self._rng.randrange,
            election_tick=5,
            applied=self.disk.latest.index,
            async_storage_writes=True,
            step_down_on_removal=True,
            max_size_per_msg=self._rng.choice((0, 40, 1000)),
            max_committed_size_per_ready=self._rng.choice((1, 60, 1000)),
            max_inflight_msgs=self._rng.choice((1, 4)),
            **self._flags,
        )

    def crash(self) -> None:
        """Discard unwritten data and restart the node."""
        self.node = self._start()

    def write(self) -> list[RaftMessage]:
        """Process the oldest append message and return its responses."""
        message = self.appends.pop(0)
        if message.term:
            self.disk.set_hard_state(HardState(message.term, message.vote, message.commit))
        if message.snapshot is not None:
            self.disk.apply_snapshot(message.snapshot)
            self.disk.latest = message.snapshot
        self.disk.append(message.entries)
        return list(message.responses)

    def apply(self) -> tuple[list[RaftEntry], list[RaftMessage]]:
        """Process the oldest apply message and return the applied entries and the responses."""
        message = self.applies.pop(0)
        applied = []
        for entry in message.entries:
            if entry.index <= max(self.node.apply_floor(), self.disk.latest.index):
                continue
            applied.append(entry)
            change = decode_conf_change(entry)
            conf = self.disk.latest.conf_state
            if change is not None:
                conf = self.node.apply_conf_change(change)
            self.disk.latest = RaftSnapshot(entry.index, entry.term, conf)
        return applied, list(message.responses)


class Chaos:
    """The group under test: its members, the network and the entries known to be committed."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        flags = {name: self.rng.random() < 0.7 for name in ("pre_vote", "check_quorum")}
        self.members = {member: Member(member, self.rng, flags) for member in MEMBERS}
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
                # Removed members are not ticked: without pre-vote they would depose every leader.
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
        for other, progress in member.node.status().progress.items():
            if progress.state is ProgressState.SNAPSHOT:
                member.node.report_snapshot(other, ok=False)

    def leader(self) -> Member | None:
        """Return the leader with the highest term, or None."""
        leaders = [m for m in self.members.values() if m.node.raft.role is RaftRole.LEADER]
        return max(leaders, key=lambda m: m.node.raft.term, default=None)

    def _process_ready(self, member: Member) -> None:
        raft = member.node.raft
        if raft.role is RaftRole.LEADER:
            self._check_leader(member)
        while member.node.has_ready():
            for message in member.node.ready().messages:
                if message.to == LOCAL_APPEND:
                    member.appends.append(message)
                elif message.to == LOCAL_APPLY:
                    member.applies.append(message)
                else:
                    self.network.append(message)

    def _check_leader(self, member: Member) -> None:
        raft = member.node.raft
        known_leader = self.leaders.setdefault(raft.term, member.id)
        assert known_leader == member.id, (
            f"term {raft.term} is led by {known_leader} and {member.id}"
        )
        for index in range(raft.log.first_index(), max(self.committed, default=0) + 1):
            if raft.term >= max(self.leaders):
                assert raft.log.term(index) == self.committed[index].term, "committed entry lost"

    def _tick(self, member: Member) -> None:
        member.node.tick()
        self._process_ready(member)

    def _pop_message(self) -> RaftMessage | None:
        if not self.network:
            return None
        # Deliver mostly in order. With a fully random order the group makes little progress.
        position = 0 if self.rng.random() < 0.7 else self.rng.randrange(len(self.network))
        return self.network.pop(position)

    def _step_message(self, message: RaftMessage) -> None:
        member = self.members[message.to]
        with suppress(StepError):
            member.node.step(message)
        self._process_ready(member)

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

    def _send_responses(self, member: Member, responses: list[RaftMessage]) -> None:
        for message in responses:
            if message.to == member.id:
                with suppress(StepError):
                    member.node.step(message)
            else:
                self.network.append(message)
        self._process_ready(member)

    def _write(self, member: Member) -> None:
        if member.appends:
            self._send_responses(member, member.write())

    def _apply(self, member: Member) -> None:
        if member.applies:
            entries, responses = member.apply()
            for entry in entries:
                committed = self.committed.setdefault(entry.index, entry)
                assert committed == entry, (
                    f"{member.id} applies {entry} where others have {committed}"
                )
            self._send_responses(member, responses)

    def propose(self, member: Member) -> bytes:
        """Propose a unique value at `member` and return it."""
        self.proposed += 1
        data = b"%d" % self.proposed
        with suppress(StepError):
            member.node.propose(data)
        self._process_ready(member)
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
        with suppress(StepError):
            leader.node.propose_conf_change(conf_change)
        self._process_ready(leader)

    def _crash(self, member: Member) -> None:
        member.crash()
        self._process_ready(member)

    def _compact(self, member: Member) -> None:
        if member.disk.first_index() < member.disk.latest.index <= member.disk.last_index():
            applied = member.node.raft.log.applied
            if applied >= member.disk.first_index():
                member.disk.compact(applied)

    def _report(self, member: Member) -> None:
        """Report a peer as unreachable, or a snapshot's outcome. Sometimes request a transfer."""
        other = self.rng.choice(MEMBERS)
        if self.rng.random() < 0.5:
            member.node.report_unreachable(other)
        else:
            member.node.report_snapshot(other, ok=self.rng.random() < 0.5)
        if self.rng.random() < 0.2:
            member.node.transfer_leader(other)
        self._process_ready(member)

    def _newest(self) -> Raft:
        """Return the node that has applied the most entries, and so has the newest membership."""
        return max(self.members.values(), key=lambda m: m.node.raft.log.applied).node.raft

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
        newest_voter_entry = max(self.members[v].node.raft.log.last_id()[::-1] for v in voters)
        return any(
            m.node.raft.log.last_id()[::-1] > newest_voter_entry
            for m in self.members.values()
            if m.id not in voters
        )

    def check_logs(self) -> None:
        """Check log matching: if two logs share an entry, all earlier entries are equal too."""
        logs = [
            {i: log.term(i) for i in range(log.first_index(), log.last_index() + 1)}
            for log in (member.node.raft.log for member in self.members.values())
        ]
        for first_log in logs:
            for other_log in logs:
                shared = sorted(i for i in first_log if i in other_log)
                equal = [i for i in shared if first_log[i] == other_log[i]]
                if equal:
                    assert all(first_log[i] == other_log[i] for i in shared if i <= equal[-1])
