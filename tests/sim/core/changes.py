"""Generate random membership (configuration) changes for the simulation of the Raft core.

A change is valid for the given configuration, but the leader may still reject it. `Cluster.join`
starts a new member, and `Cluster.room` says whether the run may start another one.
"""

from __future__ import annotations

from holdfast.control.raft.messages import (
    ConfChange,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
    ConfState,
)
from tests.sim.core.cluster import SimulatedGroup

ADD, REMOVE, LEARNER = (
    ConfChangeType.ADD_NODE,
    ConfChangeType.REMOVE_NODE,
    ConfChangeType.ADD_LEARNER_NODE,
)
CONF_MEMBERS_MAX = 7
"""The most voters and learners to which `_draw_changes` grows a configuration."""


class Changes:
    """A generator of configuration changes. It starts the new members that a change names."""

    def __init__(self, cluster: SimulatedGroup) -> None:
        self._cluster = cluster
        self._rng = cluster.streams["faults"]

    def draw(self, conf: ConfState) -> ConfChange | ConfChangeV2:
        """Return a valid change. For a joint configuration, that is the change that leaves it."""
        rng = self._rng
        if conf.voters_outgoing:
            return ConfChangeV2()
        if rng.random() < 0.4 and len(conf.voters) <= 3:
            return self._add_majority(len(conf.voters), LEARNER if rng.random() < 0.4 else ADD)
        singles = self._draw_changes(conf, rng.choice((1, 1, 2, 3, 4)))
        if not singles:
            return ConfChangeV2()
        if len(singles) == 1 and rng.random() < 0.5:
            return ConfChange(*singles[0])
        return ConfChangeV2(rng.choice([*ConfChangeTransition]), tuple(singles))

    def _draw_changes(self, conf: ConfState, count: int) -> list[ConfChangeSingle]:
        """Return up to `count` changes that add members, promote learners or remove voters.

        Some of the removed voters are demoted to learners instead of leaving the group.
        """
        rng = self._rng
        singles: list[ConfChangeSingle] = []
        voters = [*conf.voters]
        # Keep a majority of the old voters. If they all left at once, the rest might never learn of
        # the change, and would need the votes of removed members.
        min_voters = len(voters) // 2 + 1
        for _ in range(count):
            choice = rng.randrange(4)
            if choice <= 1 and self._has_room(conf, len(singles)):
                member_id = self._cluster.join()
                singles.append(ConfChangeSingle(LEARNER if choice else ADD, member_id))
            elif choice == 2 and conf.learners:
                singles.append(ConfChangeSingle(ADD, rng.choice(conf.learners)))
            elif len(voters) > min_voters:
                removed = voters.pop(rng.randrange(len(voters)))
                type_ = LEARNER if rng.random() < 0.3 else REMOVE
                singles.append(ConfChangeSingle(type_, removed))
        return singles

    def _has_room(self, conf: ConfState, extra: int) -> bool:
        member_count = len(conf.voters) + len(conf.learners) + extra
        return self._cluster.room and member_count < CONF_MEMBERS_MAX

    def _add_majority(self, voter_count: int, kind: ConfChangeType) -> ConfChangeV2:
        """Add one more member than there are voters, so that the new members outnumber them."""
        fresh = [self._cluster.join() for _ in range(voter_count + 1) if self._cluster.room]
        singles = tuple(ConfChangeSingle(kind, member_id) for member_id in fresh)
        return ConfChangeV2(self._rng.choice([*ConfChangeTransition]), singles)
