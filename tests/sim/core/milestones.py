"""Inject faults into the simulation of the Raft core at, or just after, critical Raft events.

The cluster records such events as milestones, and `Plan.milestone_fault` is the probability that
one triggers a fault. The faults target Raft's safety rules: a new leader is isolated, a voter loses
its unsynced state, or the leader and the new members are cut off from the old voters.
"""

from __future__ import annotations

from tests.sim.core.cluster import SimulatedGroup
from tests.sim.core.fault_actions import FaultActions
from tests.sim.core.member import Member

PROBABILITY_FACTORS = {
    "vote requested": 0.25,
    "became leader": 0.5,
    "write acknowledged": 0.2,
    "learner caught up": 0.3,
}
"""Factors that reduce the fault probability for frequent milestones."""

DELAYS = {
    "became leader": (0, 0, 10, 30, 60),
    "vote requested": (0, 1, 2, 3, 4, 5),
    "snapshot installed": (0, 30, 100, 200),
}
"""The possible delays, in steps, between a milestone and its fault."""


class MilestoneFaults:
    """The injector of milestone faults for one run."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._rng = cluster.streams["faults"]
        self._actions = FaultActions(cluster)
        self._due: list[tuple[int, str, Member]] = []  # (remaining steps, milestone, member)

    @property
    def waiting(self) -> bool:
        """Return whether faults are pending. If so, this injector must run at every step."""
        return bool(self._due)

    def inject_due(self) -> None:
        """Schedule faults for some of the new milestones, and inject those that are due."""
        cluster, rng = self._cluster, self._rng
        for milestone, member in cluster.milestones:
            if milestone not in cluster.plan.milestones:
                continue
            if rng.random() < cluster.plan.milestone_fault * PROBABILITY_FACTORS.get(
                milestone, 1.0
            ):
                self._due.append((rng.choice(DELAYS.get(milestone, (0,))), milestone, member))
        cluster.milestones.clear()
        due, self._due = self._due, []
        for delay, milestone, member in due:
            if delay:
                self._due.append((delay - 1, milestone, member))
            else:
                cluster.count(f"fault injected at milestone: {milestone}")
                self._inject(milestone, member)

    def _inject(self, milestone: str, member: Member) -> None:
        actions = self._actions
        if milestone in ("configuration change applied", "learner caught up"):
            self._partition_old_voters(member)
            # Later, force elections on both sides of this partition. The name below is not a
            # milestone of the cluster: it only identifies that second fault.
            self._due.append((self._rng.choice((100, 200, 400)), "old voters partitioned", member))
        elif milestone == "old voters partitioned":
            actions.force_elections(self._old_voters(member))
        elif milestone == "earlier-term entry acknowledged":
            actions.isolate(member.id)
        elif milestone == "vote requested":
            self._restart_voter(member)
        elif milestone == "write acknowledged":
            self._isolate_and_restart_unsynced_peers(member)
        elif milestone == "snapshot installed":
            # Partition along a configuration that the member once knew.
            actions.partition_by_configuration(member.id)
        elif self._rng.random() < 0.6:  # the remaining milestone is "became leader"
            actions.isolate(member.id)
        else:
            actions.crash(member)

    def _partition_old_voters(self, leader: Member) -> None:
        """Partition the old voters from the leader, the new members and the learners."""
        self._actions.cut(self._old_voters(leader))

    def _old_voters(self, leader: Member) -> list[int]:
        conf = leader.conf
        return [voter for voter in conf.voters_outgoing or conf.voters if voter != leader.id]

    def _restart_voter(self, voter: Member) -> None:
        """Restart a member that was asked for a vote, and sometimes make it campaign."""
        self._actions.bounce(voter)
        if self._rng.random() < 0.5:
            self._actions.start_campaign([voter])

    def _isolate_and_restart_unsynced_peers(self, isolated: Member) -> None:
        """Isolate one member, and restart the others that have unsynced writes."""
        others = [member for member in self._cluster.running() if member is not isolated]
        for member in others:
            if member.unsynced:
                self._actions.bounce(member)
        self._actions.isolate(isolated.id)
        self._actions.start_campaign(others)
