"""Random fault injection for the simulation of the Raft core.

Faults crash, pause, stall and partition members, compact logs, change the configuration, transfer
leadership and start elections at arbitrary moments. `cluster.plan`, the random settings drawn from
the run's seed, names the enabled faults. `Member.ask` calls a function on a member's Raft node, and
`FaultActions.bounce` kills and restarts a member.
"""

from __future__ import annotations

from collections.abc import Callable

from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError
from tests.sim.core import partitions
from tests.sim.core.changes import Changes
from tests.sim.core.cluster import SimulatedGroup
from tests.sim.core.fault_actions import FaultActions
from tests.sim.core.member import Member

STALLED_STEPS = (30, 150, 600)
"""The choices for how many simulation steps a stall lasts."""


class Faults:
    """The fault injector of one run."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._rng = cluster.streams["faults"]
        self._actions = FaultActions(cluster)
        self._changes = Changes(cluster)
        injectors: dict[str, Callable[[], None]] = {
            "crash": self._crash,
            "partition": self._partition,
            "partition by configuration": self._actions.partition_by_configuration,
            "pause": self._pause,
            "stall": self._stall,
            "stall and cut off leader": self._stall_and_cut_off_leader,
            "outdate leader": self._outdate_leader,
            "lag follower": self._lag,
            "compact": self._compact,
            "membership": self._membership,
            "reconfigure with isolated voter": self._reconfigure_with_isolated_voter,
            "transfer": self._transfer,
            "campaign": self._campaign,
            "forget leader": self._forget,
            "unreachable": self._unreachable,
        }
        self._enabled_injectors = [(name, injectors[name]) for name in cluster.plan.faults]

    def inject(self) -> None:
        """Inject one random fault."""
        name, action = self._rng.choice(self._enabled_injectors)
        self._cluster.trace.note(name)
        action()

    def _random_running_member(self) -> Member | None:
        running = self._cluster.running()
        return self._rng.choice(running) if running else None

    def recover(self) -> None:
        """Restart a stopped member, or heal the network."""
        cluster, rng = self._cluster, self._rng
        stopped = [member for member in cluster.members.values() if member.node is None]
        if stopped and (not cluster.blocked or rng.random() < 0.7):
            self._actions.start(rng.choice(stopped))
        elif cluster.blocked:
            cluster.block(())

    def _crash(self) -> None:
        """Crash one member, preferably one with unsynced writes, or sometimes all members.

        Each crashed member restarts at once with probability 0.5.
        """
        cluster, rng = self._cluster, self._rng
        running = cluster.running()
        unsynced = [member for member in running if member.unsynced]
        targets = [rng.choice(unsynced if unsynced and rng.random() < 0.7 else running or [None])]
        if rng.random() < 0.15:
            targets = [*running]
            cluster.count("all members crashed")
        for member in targets:
            if member is not None:
                (self._actions.bounce if rng.random() < 0.5 else self._actions.crash)(member)

    def _partition(self) -> None:
        """Partition the network at random: one member, halves, one way, a chain, or any links."""
        cluster, rng = self._cluster, self._rng
        ids = [*cluster.members]
        leaders = [member.id for member in cluster.leaders()]
        member_id = rng.choice(leaders if leaders and rng.random() < 0.5 else ids)
        pattern = rng.randrange(5)
        if pattern == 0:
            links = partitions.isolate(ids, member_id)
        elif pattern == 1:
            links = partitions.split(ids, rng.sample(ids, len(ids) // 2))
        elif pattern == 2:
            links = partitions.one_way(ids, member_id, rng)
            cluster.count("one-way partition")
        elif pattern == 3:
            links = partitions.chain(ids)
        else:
            links = partitions.random_links(ids, rng)
        cluster.block(links)
        cluster.count("partition")

    def _stall_and_cut_off_leader(self) -> None:
        """Cut off a leader and stall its disk, so that the others elect a new leader."""
        leaders = self._cluster.leaders()
        if leaders:
            self._actions.stall_and_cut_off_leader(
                self._rng.choice(leaders), self._rng.choice(STALLED_STEPS)
            )

    def _outdate_leader(self) -> None:
        """Replace a leader that cannot notice it, because it is cut off and its clock stalls."""
        leaders = self._cluster.leaders()
        if leaders:
            self._actions.outdate_leader(self._rng.choice(leaders), max(STALLED_STEPS))

    def _lag(self) -> None:
        """Isolate a follower and stall its state machine, preferably one with entries to apply."""
        followers = [member for member in self._cluster.running() if member.role != RaftRole.LEADER]
        with_entries_to_apply = [member for member in followers if member.applies]
        if followers:
            self._actions.lag(
                self._rng.choice(with_entries_to_apply or followers), 2 * max(STALLED_STEPS)
            )

    def _stall(self) -> None:
        """Stall a disk or a state machine, often the leader's."""
        leaders, rng = self._cluster.leaders(), self._rng
        member = (
            rng.choice(leaders) if leaders and rng.random() < 0.4 else self._random_running_member()
        )
        if member:
            rng.choice((member.stall_disk, member.stall_machine))(rng.choice(STALLED_STEPS))
            self._cluster.count("stall")

    def _pause(self) -> None:
        leaders = self._cluster.leaders()
        member = (
            leaders[0] if leaders and self._rng.random() < 0.5 else self._random_running_member()
        )
        if member:
            member.pause(self._rng.choice((100, 500, 1_500)))
            self._cluster.count("pause")

    def _compact(self) -> None:
        """Compact a log, often the leader's, so that lagging members need a snapshot."""
        leaders, rng = self._cluster.leaders(), self._rng
        member = (
            rng.choice(leaders) if leaders and rng.random() < 0.5 else self._random_running_member()
        )
        if member:
            member.compact()

    def _transfer(self) -> None:
        leaders = self._cluster.leaders()
        if leaders:
            target = self._rng.choice([*self._cluster.members])
            self._rng.choice(leaders).ask(lambda node: node.transfer_leader(target))
            self._cluster.transferee = target
            self._cluster.count("transfer")

    def _campaign(self) -> None:
        """Make one or more members campaign at once."""
        running = self._cluster.running()
        for member in self._rng.sample(running, min(len(running), self._rng.choice((1, 1, 2, 3)))):
            member.ask(lambda node: node.campaign())

    def _forget(self) -> None:
        member = self._random_running_member()
        if member:
            member.ask(lambda node: node.forget_leader())
            self._cluster.count("leader forgotten")

    def _unreachable(self) -> None:
        member = self._random_running_member()
        if member:
            peer = self._rng.choice([*self._cluster.members])
            member.ask(lambda node: node.on_unreachable(peer))

    def _reconfigure_with_isolated_voter(self) -> None:
        """Change the configuration while one of the voters is isolated."""
        leaders, rng = self._cluster.leaders(), self._rng
        if leaders:
            leader = rng.choice(leaders)
            others = [voter for voter in leader.conf.voters if voter != leader.id]
            if others:
                self._actions.isolate(rng.choice(others))
                self._change(leader)

    def _membership(self) -> None:
        """Propose a change that is valid for the leader's configuration."""
        leaders = self._cluster.leaders()
        if leaders:
            self._change(self._rng.choice(leaders))

    def _change(self, leader: Member) -> None:
        """Propose a random configuration change, but rarely while another one is pending."""
        if leader.changing and self._rng.random() < 0.8:
            return  # the leader would reject it
        change = self._changes.draw(leader.conf)
        try:
            leader.ask(lambda node: node.propose_change(change))
            self._cluster.count("configuration change proposed")
        except ProposalDroppedError:
            self._cluster.count("proposal dropped")
