"""Run one seed of the "core" simulation, which has only the Raft core and the state machine.

The safety phase takes random steps: a message arrives, a member does a unit of work, a clock ticks,
a client sends a request or a fault occurs. In the liveness phase, all links work and all current
members run. Within a fixed number of election timeouts, a single leader must then replicate a write
to all of them.

The `plan` holds the seed's random settings. Its `recover`, `fault`, `client` and `tick` are the
probabilities that a step does each of these things. The cluster's `ledger` holds the agreed log and
the violations, and `in_flight` the undelivered messages. `Member.ask` calls a function on a Raft
node.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import ConfChangeV2, ConfState
from holdfast.control.store import records
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.sim.core.clients import Clients
from tests.sim.core.cluster import SimulatedGroup
from tests.sim.core.fault_actions import FaultActions
from tests.sim.core.faults import Faults
from tests.sim.core.member import Member
from tests.sim.core.milestones import MilestoneFaults
from tests.sim.core.plan import draw
from tests.sim.report import Report, as_pairs
from tests.sim.streams import Streams
from tests.sim.violations import Checker

TIMEOUTS = 10
"""The number of election timeouts within which the group must recover."""
UNITS_PER_TICK_MAX = 3_000
"""The most units of work and message deliveries after one tick of the liveness phase."""


def run(seed: int, steps: int | None = None, is_mixed: bool = False) -> Report:
    """Run one seed and return its report. With `is_mixed`, some members run a released core."""
    streams = Streams(seed)
    plan = draw(streams["plan"], steps) if steps else draw(streams["plan"])
    cluster = SimulatedGroup(plan, streams, is_mixed)
    Safety(cluster).run()
    if not cluster.ledger.violations:
        Liveness(cluster).run()
    ledger = cluster.ledger
    if cluster.panics and not ledger.violations:
        ledger.add_violation(Checker.LIVENESS, cluster.panics[0])
    violations = as_pairs(ledger.violations)
    return Report(
        seed, cluster.trace.digest, violations, dict(cluster.counts), "", cluster.trace.lines
    )


def ids(conf: ConfState) -> set[int]:
    """Return the IDs of all members of a configuration."""
    return {*conf.voters, *conf.learners, *conf.voters_outgoing, *conf.learners_next}


class Safety:
    """The phase with faults."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._injector = Faults(cluster)
        self._milestone_faults = MilestoneFaults(cluster)
        self._clients = Clients(cluster)
        self._rng = cluster.streams["schedule"]

    def run(self) -> None:
        """Run all steps, or stop at the first violation."""
        violations = self._cluster.ledger.violations
        for _ in range(self._cluster.plan.steps):
            self._step()
            if violations:
                return

    def _step(self) -> None:
        cluster, rng, plan = self._cluster, self._rng, self._cluster.plan
        cluster.pass_step()
        if cluster.milestones or self._milestone_faults.waiting:
            self._milestone_faults.inject_due()
        if rng.random() < plan.recover:
            self._injector.recover()
        chance = rng.random()
        if chance < plan.fault:
            self._injector.inject()
        elif chance < plan.fault + plan.client:
            self._clients.act()
        elif rng.random() < plan.tick or not self._make_progress():
            self._tick()

    def _make_progress(self) -> bool:
        """Deliver a message or let a member work. Return False if there is nothing to do."""
        cluster, rng = self._cluster, self._rng
        if cluster.in_flight and rng.random() < 0.5:
            cluster.deliver()
            return True
        running = cluster.running()
        start, count = rng.below(len(running) or 1), len(running)
        for index in range(start - count, start):  # from `start`, wrapping around
            member = running[index]
            if member.busy():
                cluster.trace.note(f"{member.id} works")
                member.work()
                return True
        if cluster.in_flight:
            cluster.deliver()
            return True
        return False

    def _tick(self) -> None:
        running = self._cluster.running()
        if running:
            member = self._rng.choice(running)
            self._cluster.trace.note(f"{member.id} ticks")
            member.tick()


class Liveness:
    """The phase without faults."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._actions = FaultActions(cluster)
        self._written = 0  # the end of the agreed log when the test write was proposed

    def run(self) -> None:
        """Heal all faults, then tick until the group has recovered or time runs out."""
        cluster = self._cluster
        self._heal()
        problem = "no round was run"
        for _ in range(TIMEOUTS * cluster.plan.limits.election_ticks):
            self._round()
            if cluster.ledger.violations:
                return
            problem = self._advance_recovery()
            if not problem:
                break
        ledger = cluster.ledger
        if ledger.end < ledger.acknowledged:
            ledger.add_violation(
                Checker.ACKNOWLEDGED, f"index {ledger.acknowledged} was never recovered"
            )
        elif problem:
            ledger.add_violation(
                Checker.LIVENESS, f"{TIMEOUTS} election timeouts after the faults ended, {problem}"
            )

    def _heal(self) -> None:
        cluster = self._cluster
        for member in cluster.members.values():
            member.heal()
        # Stop losing, duplicating and reordering messages, and unblock all links.
        cluster.plan = replace(cluster.plan, loss=0.0, duplicate=0.0, reorder_window=1)
        cluster.block(())
        for member in cluster.members.values():
            if member.node is None:
                self._actions.start(member)

    def _round(self) -> None:
        """Tick each member once, and let all messages and work finish after each tick."""
        cluster = self._cluster
        remaining_ids = self._remaining_member_ids()
        for member in cluster.members.values():
            if member.id not in remaining_ids:
                member.node = None  # an operator stops removed members
            member.tick()
            self._settle()

    def _settle(self) -> None:
        cluster, budget = self._cluster, UNITS_PER_TICK_MAX
        busy = True
        while busy and budget:
            busy = False
            for member in cluster.members.values():
                while budget and member.busy():
                    busy, budget = True, budget - 1
                    member.work()
            while budget and cluster.in_flight:
                busy, budget = True, budget - 1
                cluster.deliver()

    def _remaining_member_ids(self) -> list[int]:
        """Return all members except those that were removed from the group."""
        ledger = self._cluster.ledger
        current_ids = ids(ledger.conf)
        ever_configured_ids = {member_id for conf in ledger.confs for member_id in ids(conf)}
        return [
            ident
            for ident in self._cluster.members
            if ident in current_ids or ident not in ever_configured_ids
        ]

    def _advance_recovery(self) -> str:
        """Propose what recovery still needs, and return why the group has not recovered, or ""."""
        cluster, ledger = self._cluster, self._cluster.ledger
        leaders = [
            member for member in cluster.leaders() if member.id in self._remaining_member_ids()
        ]
        if len(leaders) != 1:
            return f"{len(leaders)} members are leaders"
        leader = leaders[0]
        if leader.conf.voters_outgoing:
            # With `auto_leave`, the leader proposes to leave the joint configuration when it
            # applies an entry. If a leadership transfer blocked that proposal, the next entry
            # retries it.
            self._write(leader)
            if not leader.conf.auto_leave:
                self._propose(leader, lambda node: node.propose_change(ConfChangeV2()))
            return "the configuration is joint"
        conf = ledger.conf
        lagging = [i for i in (*conf.voters, *conf.learners) if not self._caught_up(i)]
        if lagging:
            return f"members {lagging} are behind index {ledger.end}"
        if not self._written:
            self._write(leader)
            return "nothing was written"
        if ledger.end <= self._written:
            return "a write is not committed"
        return ""

    def _caught_up(self, ident: int) -> bool:
        member = self._cluster.members[ident]
        return member.node is not None and member.applied == self._cluster.ledger.end

    def _write(self, leader: Member) -> None:
        write = StoreWrite(Key("things", "", "last"), b"last", ANY)
        before = self._cluster.ledger.end
        data = records.encode([Commit(b"", [write])])
        if self._propose(leader, lambda node: node.propose(data)):
            self._written = before

    @staticmethod
    def _propose(leader: Member, action: Callable[[Raft], None]) -> bool:
        try:
            leader.ask(action)
        except ProposalDroppedError:
            return False  # leadership is being transferred; the next round retries
        return True
