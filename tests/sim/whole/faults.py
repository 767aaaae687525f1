"""Random fault injection for the simulation of complete control nodes.

Faults occur at random times and end by themselves. Separate periodic faults (disturbances) target
the leader, so that every run has leader changes. `heal` ends all faults.

`Stage` holds the run's settings (`plan`), virtual clock (`world`) and network.
`Operator` simulates an administrator who changes the membership.
"""

from __future__ import annotations

from collections.abc import Callable

from tests.sim.whole.member import Member
from tests.sim.whole.network import LinkQuality
from tests.sim.whole.operator import Operator
from tests.sim.whole.plan import SAFETY_S
from tests.sim.whole.stage import Stage

LEADER_EVERY_S = 7.0
"""The mean interval between the faults that target the leader."""
FAULTS_MIN = 20
"""The fewest faults that make a run conclusive."""
CATCH_UP_EVERY_S = 0.25
"""The interval between the last faults of a run that would otherwise have too few."""
CLIENTS = tuple(range(-9, 0))
"""The network addresses of the clients, which are negative."""


class Faults:
    """The fault injector of one run."""

    def __init__(self, stage: Stage, members: dict[int, Member]) -> None:
        self._stage = stage
        self._members = members
        self._rng = stage.world.streams["faults"]
        self._healed = False
        self._operator = Operator(stage, members)
        self._injectors: dict[str, Callable[[], None]] = {
            "crash": lambda: self._crash(self._random_member()),
            "crash leader": lambda: self._crash(self._leader()),
            "crash all": self._crash_all,
            "pause": lambda: self._pause(self._random_member()),
            "pause leader": lambda: self._pause(self._leader()),
            "isolate": lambda: self._isolate(self._random_member()),
            "isolate leader": lambda: self._isolate(self._leader()),
            "split": self._split,
            "one-way": self._one_way,
            "chain partition": self._chain,
            "degraded links": self._degrade_links,
            "slow disk": self._slow_disk,
            "full disk": self._full_disk,
            "transfer": self._transfer,
            "membership": self._operator.change,
        }

    def begin(self) -> None:
        """Start injecting faults."""
        self._stage.world.after(1.5, self._inject_next)
        self._stage.world.after(self._rng.uniform(2.0, LEADER_EVERY_S), self._disturb)

    def heal(self) -> None:
        """Stop injecting faults, repair all links and disks, and start all members."""
        self._healed = True
        self._stage.network.cut(())
        self._stage.network.link_quality = LinkQuality()
        for member in self._members.values():
            member.disk.condition.full = False
            member.disk.condition.sync_s = self._stage.plan.sync_s
            member.start()

    def _inject_next(self) -> None:
        if self._healed:
            return
        self._inject(self._rng.choice(self._stage.plan.faults))
        wait_s = self._rng.expovariate(1 / self._stage.plan.fault_s)
        if (missing := FAULTS_MIN - self._stage.counts["fault"]) > 0:
            latest_at = SAFETY_S - missing * CATCH_UP_EVERY_S
            wait_s = min(wait_s, max(0.0, latest_at - self._stage.world.now))
        self._stage.world.after(wait_s, self._inject_next)

    def _disturb(self) -> None:
        """Inject a fault that targets the leader."""
        if self._healed:
            return
        self._inject(self._rng.choice(self._stage.plan.disturbances))
        self._stage.world.after(self._rng.uniform(0.7, 1.3) * LEADER_EVERY_S, self._disturb)

    def _inject(self, name: str) -> None:
        """Inject the fault with this name."""
        self._stage.world.note(f"fault: {name}")
        self._stage.counts["fault"] += 1
        self._stage.counts[f"fault: {name}"] += 1
        self._injectors[name]()

    def _schedule_end(self, least_s: float, most_s: float, end: Callable[[], None]) -> None:
        """Call `end` after a random time, unless all faults were healed by then."""

        def expire() -> None:
            if not self._healed:
                end()

        self._stage.world.after(self._rng.uniform(least_s, most_s), expire)

    def _random_member(self) -> Member:
        return self._rng.choice([member for member in self._members.values() if not member.removed])

    def _leader(self) -> Member:
        """Return a member that considers itself leader, or any member if there is none."""
        leaders = [member for member in self._members.values() if member.leads]
        return self._rng.choice(leaders) if leaders else self._random_member()

    def _crash(self, member: Member, longest_s: float = 3.0) -> None:
        member.crash()

        def restart() -> None:
            self._stage.counts["restart"] += 1
            member.start()

        self._schedule_end(0.05, longest_s, restart)

    def _crash_all(self) -> None:
        for member in self._members.values():
            self._crash(member, 1.0)

    def _pause(self, member: Member) -> None:
        member.pause(self._rng.choice((0.2, 0.8, 2.0)) * (0.5 + self._rng.random()))

    def _cut(self, links: list[tuple[int, int]]) -> None:
        """Cut links, and restore them later unless another partition has replaced this one."""
        self._stage.network.cut(links)
        cut_at = self._cut_at = self._stage.world.now

        def restore() -> None:
            if self._cut_at == cut_at:
                self._stage.network.cut(())

        self._schedule_end(0.3, 3.0, restore)

    def _links(self) -> list[tuple[int, int]]:
        ids = [*self._members]
        return [(a, b) for a in ids for b in ids if a != b]

    def _isolate(self, member: Member) -> None:
        """Cut a member off from its peers, and sometimes also from the clients."""
        links = [link for link in self._links() if member.id in link]
        if self._rng.random() < 0.3:
            links += [(member.id, client) for client in CLIENTS]
            links += [(client, member.id) for client in CLIENTS]
        self._cut(links)

    def _split(self) -> None:
        ids = [*self._members]
        side = self._rng.sample(ids, len(ids) // 2)
        self._cut([(a, b) for a, b in self._links() if (a in side) != (b in side)])

    def _one_way(self) -> None:
        """Cut one member's inbound or outbound links, or a random half of all one-way links."""
        member_id, pattern = self._random_member().id, self._rng.randrange(3)
        if pattern == 2:
            self._cut([link for link in self._links() if self._rng.random() < 0.5])
        else:
            self._cut([link for link in self._links() if link[pattern] == member_id])

    def _chain(self) -> None:
        """Leave only the links between adjacent IDs."""
        self._cut([(a, b) for a, b in self._links() if abs(a - b) > 1])

    def _degrade_links(self) -> None:
        rng = self._rng
        self._stage.network.link_quality = LinkQuality(
            delay_s=rng.choice((0.0005, 0.02, 0.1)),
            jitter_s=rng.choice((0.001, 0.02, 0.1)),
            loss=rng.choice((0.0, 0.05, 0.3)),
            duplicate=rng.choice((0.0, 0.1, 0.3)),
            overtake=rng.choice((0.0, 0.3)),
        )
        self._schedule_end(
            0.5, 4.0, lambda: setattr(self._stage.network, "link_quality", LinkQuality())
        )

    def _slow_disk(self) -> None:
        member = self._random_member()
        member.disk.condition.sync_s = self._rng.choice((0.05, 0.2, 0.6))
        normal_sync_s = self._stage.plan.sync_s
        self._schedule_end(
            0.5, 3.0, lambda: setattr(member.disk.condition, "sync_s", normal_sync_s)
        )

    def _full_disk(self) -> None:
        member = self._random_member()
        member.disk.condition.full = True
        self._schedule_end(0.3, 3.0, lambda: setattr(member.disk.condition, "full", False))

    def _transfer(self) -> None:
        """Transfer leadership to a random member, and sometimes back again soon afterwards.

        After a transfer back, the leader may still have pending decisions from its previous term.
        """
        member = self._leader()
        self._hand_over(self._random_member().id)
        if self._rng.random() < 0.5:
            self._schedule_end(0.1, 0.6, lambda: self._hand_over(member.id))

    def _hand_over(self, target: int) -> None:
        member = self._leader()
        if member.leads and member.engine and member.engine._components:
            assert member.host
            member.host.loop.call_soon(member.engine._components.driver.transfer, target)
