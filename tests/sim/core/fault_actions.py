"""Primitive fault actions on the members and links in the simulation of the Raft core.

Each action takes effect immediately. The modules `faults` and `milestones` decide when to perform
one. `Member.ask` calls a function on a member's Raft node, and the cluster's `ledger` records every
configuration that the group has had.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import ConfState
from tests.sim.core import partitions
from tests.sim.core.cluster import SimulatedGroup
from tests.sim.core.member import Member

RECENT_CONFS = 6
"""How many of the newest configurations `partition_by_configuration` chooses from."""


class FaultActions:
    """The fault actions of one run. All randomness comes from the seed's "faults" generator."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._rng = cluster.streams["faults"]

    def start(self, member: Member) -> None:
        """Start a stopped member. If it panics, it stays down."""
        try:
            member.start()
            self._cluster.count("restart")
        except RaftPanic as error:
            member.node = None
            self._cluster.panicked(member, error)

    def crash(self, member: Member) -> None:
        """Kill a member and leave it down."""
        member.crash()
        self._cluster.count("crash")

    def bounce(self, member: Member) -> None:
        """Kill a member and restart it immediately."""
        self.crash(member)
        self.start(member)

    def isolate(self, member_id: int) -> None:
        """Cut all links to and from a member."""
        self._cluster.block(partitions.isolate([*self._cluster.members], member_id))

    def mute(self, side: Collection[int]) -> None:
        """Cut the links from these members to the others, but not the reverse links."""
        ids = [*self._cluster.members]
        self._cluster.block([(a, b) for a in ids for b in ids if a in side and b not in side])

    def cut(self, side: Collection[int]) -> None:
        """Partition these members from the others."""
        self._cluster.block(partitions.split([*self._cluster.members], side))

    def force_elections(self, side: Collection[int], member_id: int = 0) -> None:
        """Restart the leaders, make every member forget its leader, and start competing elections.

        One candidate is in `side` (member `member_id`, if it is running) and one is outside it.
        """
        cluster = self._cluster
        cluster.count("competing elections forced")
        for member in cluster.leaders():
            self.bounce(member)
        running = cluster.running()
        for member in running:
            member.ask(lambda node: node.forget_leader())
        side_members = [member for member in running if member.id in side]
        self.start_campaign(
            [member for member in side_members if member.id == member_id] or side_members
        )
        self.start_campaign([member for member in running if member.id not in side])

    def start_campaign(self, members: Sequence[Member]) -> None:
        """Make one eligible member campaign, usually the one with the most up-to-date log."""
        promotable = [member for member in members if member.promotable]
        if promotable:
            longest = max(promotable, key=Member.log_end)
            candidate = longest if self._rng.random() < 0.7 else self._rng.choice(promotable)
            candidate.ask(lambda node: node.campaign())

    def partition_by_configuration(self, member_id: int = 0) -> None:
        """Partition a bare majority of a recent configuration from the other members.

        It prefers a split in which the others are a majority of the current configuration, and
        usually forces elections on both sides. Member `member_id` is included in the bare majority
        if it was a voter in the recent configuration.
        """
        cluster, rng = self._cluster, self._rng
        ids, current_conf = [*cluster.members], cluster.ledger.conf
        sides = [
            self._bare_majority(conf, member_id) for conf in cluster.ledger.confs[-RECENT_CONFS:]
        ]
        contested_sides = [
            side
            for side in sides
            if partitions.has_quorum(current_conf, [i for i in ids if i not in side])
        ]
        side = rng.choice(contested_sides if contested_sides and rng.random() < 0.8 else sides)
        self.cut(side)
        cluster.count("partition along a configuration")
        for member in cluster.running():
            if member.id in side and rng.random() < 0.4:
                self.bounce(member)
        if rng.random() < 0.7:
            self.force_elections(side, member_id)

    def _bare_majority(self, conf: ConfState, member_id: int) -> list[int]:
        """Return the smallest majority of the voters in `conf`.

        `member_id` is picked first, then members that are no longer voters. Half of the time,
        members with short logs are preferred next.
        """
        members, current_conf, rng = self._cluster.members, self._cluster.ledger.conf, self._rng
        prefer_short_logs = rng.random() < 0.5

        def order(voter: int) -> tuple[float, ...]:
            log = members[voter].log_end() if prefer_short_logs else (0, 0)
            return voter != member_id, voter in current_conf.voters, *log, rng.random()

        return partitions.bare_majority(conf.voters, order)

    def stall_and_cut_off_leader(self, leader: Member, steps: int) -> None:
        """Cut off a leader and possibly a few followers, and stall their disks for `steps` steps.

        The leader's further proposals therefore reach no log on disk before the other members
        elect a new leader.
        """
        cluster, rng = self._cluster, self._rng
        running = cluster.running()
        rest = [member for member in running if member is not leader]
        minority = (len(running) - 1) // 2  # the size of the largest minority, leader included
        side = [leader, *rng.sample(rest, rng.randrange(max(1, minority)))]
        for member in side:
            member.stall_disk(steps)
        ids = [member.id for member in side]
        (self.cut if rng.random() < 0.3 else self.mute)(ids)
        cluster.count("leader with a stalled disk cut off")
        for member in rest:
            member.ask(lambda node: node.forget_leader())
        self.start_campaign([member for member in rest if member.id not in ids])

    def outdate_leader(self, leader: Member, steps: int) -> None:
        """Isolate a leader, stall its clock for `steps` steps, and let the others elect another."""
        leader.stall_clock(steps)
        self.isolate(leader.id)
        self._cluster.count("leader with a stalled clock cut off")
        rest = [member for member in self._cluster.running() if member is not leader]
        for member in rest:
            member.ask(lambda node: node.forget_leader())
        self.start_campaign(rest)

    def lag(self, follower: Member, steps: int) -> None:
        """Stall a follower's state machine and isolate the follower."""
        follower.stall_machine(steps)
        self.isolate(follower.id)
        self._cluster.count("lagging follower isolated")
