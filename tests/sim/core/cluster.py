"""The Raft group in the simulation of the Raft core: its members, network and event counts.

The network is a list of messages in flight, which the run delivers one at a time. A link
can be blocked in one direction. As with a real transport, the sender of a snapshot learns whether
the transfer succeeded.

The `plan` holds the seed's random settings, `streams` its random generators by purpose, and the
`ledger` checks Raft's safety properties. A milestone is a critical event, such as an election, at
which `tests.sim.core.milestones` may inject a fault.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from heapq import heappop, heappush

from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import ConfState, MessageType, RaftEntry, RaftMessage
from holdfast.control.store import records
from holdfast.control.store.commands import Commit
from holdfast.control.store.state import AppliedCommit
from tests.sim.core import cores
from tests.sim.core.disk import Disk
from tests.sim.core.ledger import Ledger
from tests.sim.core.member import Member
from tests.sim.core.plan import Plan
from tests.sim.streams import Streams, Trace

BASE_INDEX = 10
"""The log index at which every founding member's disk is bootstrapped."""
BASE_TERM = 1
MEMBERS_MAX = 12
IN_FLIGHT_MAX = 300
LATE_STEPS = (50, 200, 800)
"""The possible delays, in steps, before a message is delivered a second time."""


class SimulatedGroup:
    """The state of one run, except for its clients and the loop that picks each step."""

    def __init__(self, plan: Plan, streams: Streams, is_mixed: bool = False) -> None:
        """With `is_mixed`, a member runs the current or the released core, drawn at each start."""
        self.plan = plan
        self._is_mixed = is_mixed
        self.streams = streams
        self._rng = streams["network"]
        self.trace = Trace()
        self.counts: Counter[str] = Counter()
        conf = ConfState(voters=tuple(range(1, plan.members + 1)))
        self.ledger = Ledger(BASE_INDEX, conf)
        self.members: dict[int, Member] = {}
        self.in_flight: list[RaftMessage] = []
        self._decoded: dict[bytes, Sequence[records.Command]] = {}
        self.step = 0  # the number of the run's current step
        self._delayed: list[tuple[int, int, RaftMessage]] = []  # a heap, by redelivery step
        self.blocked: set[tuple[int, int]] = set()  # never iterated, to stay deterministic
        self.term = BASE_TERM  # the highest term in which a leader was elected
        self._last_term = BASE_TERM  # like `term`, but updated after `led` has looked for a gap
        self.transferee = 0  # the target of the last leadership transfer
        self.answers: list[bytes] = []  # commit IDs acknowledged since the clients last checked
        self.panics: list[str] = []
        self.milestones: list[tuple[str, Member]] = []  # events that may trigger a fault
        for ident in conf.voters:
            disk = Disk(streams["disk"])
            disk.begin(BASE_INDEX, BASE_TERM, conf)
            self._add(ident, disk)

    def decoded(self, data: bytes) -> Sequence[records.Command]:
        """Return the commands of an entry, cached because every member applies it."""
        commands = self._decoded.get(data)
        if commands is None:
            commands = self._decoded[data] = records.decode(data)
        return commands

    def count(self, event: str) -> None:
        """Count an event. A run of many seeds fails if a required event never occurs."""
        self.counts[event] += 1

    def new_node(self, ident: int, disk: Disk) -> Raft:
        """Return the core for a member that starts."""
        is_released = self._is_mixed and self.streams["cores"].random() < 0.5
        core = cores.ReleasedRaft if is_released else Raft
        return core(
            ident, disk, disk.image.applied, self.plan.limits, self.streams["timeouts"].below
        )

    def _add(self, ident: int, disk: Disk) -> Member:
        member = self.members[ident] = Member(self, ident, disk)
        member.start()
        return member

    def join(self) -> int:
        """Start a member with an empty disk and an unused ID, and return the ID."""
        ident = len(self.members) + 1
        self._add(ident, Disk(self.streams["disk"]))
        return ident

    def panicked(self, member: Member, error: Exception) -> None:
        """Record that a member panicked, and stop it."""
        self.panics.append(f"member {member.id} panicked: {error}")
        self.trace.note(self.panics[-1])
        member.node = None

    @property
    def room(self) -> bool:
        """Return whether another member may be added."""
        return len(self.members) < MEMBERS_MAX

    def running(self) -> list[Member]:
        """Return the members that are up and not paused, in ID order."""
        step = self.step
        return [
            member
            for member in self.members.values()
            if member.node is not None and member.paused_until <= step
        ]

    def leaders(self) -> list[Member]:
        """Return the running members that consider themselves leader."""
        return [member for member in self.running() if member.role is RaftRole.LEADER]

    def acknowledged(self, member: Member, message: RaftMessage) -> None:
        """Check that a member that acknowledges an entry to a leader has that entry on disk.

        A member that has moved to a newer term is exempt, because a newer leader may have
        overwritten the entry before it was written. Such an acknowledgement commits nothing: if a
        majority had accepted the entry, the newer leader, which lacks it, could not have been
        elected.
        """
        leader = self.members[message.to].node
        if not member.node or member.node.term != message.term:
            return
        if leader and leader.role is RaftRole.LEADER and leader.term == message.term:
            leader_term = leader.log.term(message.index)
            if leader_term and message.index >= member.disk.first_index():
                own_term = member.disk.term_or_none(message.index)
                self.ledger.logs.acknowledged(member.id, message.index, own_term, leader_term)

    def led(self, member: Member) -> None:
        """Record that a member became leader."""
        assert member.node
        term = member.node.term
        self.term = max(self.term, term)
        self.count("leader elected")
        if term > 1 + max(self._last_term, BASE_TERM):
            self.count("split vote")  # some terms had no winner
        self._last_term = max(self._last_term, term)
        if member.id == self.transferee:
            self.count("leadership transferred")
        self.transferee = 0
        if len(member.conf.voters) == 1:
            self.count("single-member group")
        self.trace.note(f"{member.id} leads {term}")
        self.milestones.append(("became leader", member))
        log, conf = member.node.log, member.node.state.conf
        self.ledger.led(member.id, term, log, conf, member.applied)

    def send(self, member: Member, message: RaftMessage) -> None:
        """Put a message into the network, where it may be lost or duplicated."""
        rng, plan = self._rng, self.plan
        copies = 1
        self.count("message sent")
        if plan.loss and rng.random() < plan.loss:
            copies = 0
        elif plan.duplicate and rng.random() < plan.duplicate:
            copies = 2
            self.count("message duplicated")
        if message.type is MessageType.SNAP:
            self.count("snapshot sent")
        elif plan.late_duplicate and rng.random() < plan.late_duplicate:
            due = self.step + rng.choice(LATE_STEPS)
            heappush(self._delayed, (due, self.counts["message sent"], message))
        self.in_flight += [message] * copies
        if not copies:
            self._lost(message)
        while len(self.in_flight) > IN_FLIGHT_MAX:
            self._lost(self.in_flight.pop(0))

    def pass_step(self) -> None:
        """Advance one step, and put the late duplicates that are due into the network."""
        self.step += 1
        while self._delayed and self._delayed[0][0] <= self.step:
            self.count("late duplicate released")
            self.in_flight.append(heappop(self._delayed)[-1])

    def _lost(self, message: RaftMessage) -> None:
        self.count("message lost")
        if message.type == MessageType.SNAP:
            self.count("snapshot lost")
            self.members[message.sender].transfer_ended(message.to, False)

    def deliver(self) -> None:
        """Deliver one of the oldest messages, or drop it if its link is blocked."""
        in_flight = self.in_flight
        message = in_flight.pop(self._rng.below(min(self.plan.reorder_window, len(in_flight))))
        receiver = self.members.get(message.to)
        if receiver is None or receiver.node is None:
            self._lost(message)
            return
        if (message.sender, message.to) in self.blocked:
            self._lost(message)
            return
        if not receiver.running:
            in_flight.append(message)
            return
        kind = message.type
        self.trace.note(f"{message.sender}>{message.to} {kind} {message.index}")
        if kind is MessageType.APP_RESP:
            self._deliver_append_response(receiver, message)
            return
        if kind is MessageType.SNAP:
            self.members[message.sender].transfer_ended(message.to, True)
        elif kind is MessageType.VOTE:
            self.milestones.append(("vote requested", receiver))
        receiver.step(message)

    def _deliver_append_response(self, receiver: Member, message: RaftMessage) -> None:
        is_old_entry = self._acknowledges_earlier_term(receiver, message)
        receiver.step(message)
        if is_old_entry:
            self.milestones.append(("earlier-term entry acknowledged", receiver))
        if message.sender in receiver.conf.learners:
            self._check_learner_caught_up(receiver, message)

    @staticmethod
    def _acknowledges_earlier_term(receiver: Member, message: RaftMessage) -> bool:
        """Return whether a leader receives an ack for an uncommitted entry of an older term."""
        if message.reject or not receiver.node:
            return False
        raft = receiver.node
        if raft.role is not RaftRole.LEADER or message.index <= raft.log.committed:
            return False
        return (raft.log.term(message.index) or raft.term) < raft.term

    def _check_learner_caught_up(self, receiver: Member, message: RaftMessage) -> None:
        """Record the milestone "learner caught up" if a learner has reached the commit index."""
        if receiver.node is None or receiver.role is not RaftRole.LEADER or message.reject:
            return
        if message.index >= receiver.node.log.committed:
            self.milestones.append(("learner caught up", receiver))

    def answered(
        self,
        member: Member,
        entry: RaftEntry,
        commit: Commit,
        asked: tuple[int, int],
        applied: AppliedCommit,
    ) -> None:
        """Record that a member applied a commit that a client waits for.

        `asked` is a pair: the highest log index acknowledged to any client at the first attempt,
        and the number of attempts.
        """
        acknowledged_index, tries = asked
        self.trace.note(f"{member.id} answers {commit.id.hex()} at {entry.index}")
        self.count("write acknowledged")
        if self._is_mixed:
            self._count_mixed_write(entry)
        if tries > 1:
            self.count("retry completed")
            if applied.retry_row is None:
                self.count("retry deduplicated")
                acknowledged_index = 0  # an earlier attempt may have a lower index
        if applied.result and any(
            outcome.rejection == "term" for outcome in applied.result.outcomes
        ):
            self.count("stale-term commit rejected")
        holders = [peer.id for peer in self.members.values() if peer.disk.holds(entry)]
        self.ledger.answered(entry, acknowledged_index, applied, holders)
        self.milestones.append(("write acknowledged", member))
        self.answers.append(commit.id)

    def _count_mixed_write(self, entry: RaftEntry) -> None:
        holders = [each for each in self.running() if each.disk.holds(entry)]
        if len({cores.is_released(each.node) for each in holders}) == 2:
            for leader in self.leaders():
                core = "released" if cores.is_released(leader.node) else "current"
                self.count(f"write held by both cores under a {core} leader")

    def changed(self, member: Member, before: ConfState) -> None:
        """Record that a member applied a change of the Raft configuration, which was `before`."""
        after = member.conf
        self.trace.note(f"{member.id} {after}")
        if after.voters_outgoing:
            self.count("joint configuration entered")
        elif before.voters_outgoing:
            self.count("joint configuration left")
        if member.id in before.voters and member.id not in after.voters and not after.learners:
            self.count("leader removed" if member.role == RaftRole.LEADER else "follower removed")
        if member.role == RaftRole.LEADER and (after.voters_outgoing or len(after.learners) > 1):
            self.milestones.append(("configuration change applied", member))
        if set(after.voters) & set(before.learners):
            self.count("learner promoted")

    def block(self, links: Sequence[tuple[int, int]]) -> None:
        """Block exactly these one-way links."""
        self.blocked = set(links)
