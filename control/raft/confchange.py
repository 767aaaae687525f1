"""Compute the Raft configuration and progress map that result from a membership change.

A configuration follows from two things: the role that each member is meant to have, and the
outgoing voters, who must still agree while the configuration is joint. A change edits only the
roles, and `_derive` computes the rest, so no sequence of changes can make the parts disagree. The
rules are those of the Raft dissertation: §4.1 (one voter at a time) and §4.3 (joint consensus).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass
from typing import TypeAlias

from holdfast.control.raft.inflights import Inflights
from holdfast.control.raft.messages import ConfChangeSingle, ConfChangeType, ConfState
from holdfast.control.raft.progress import Progress
from holdfast.control.raft.quorum import JointConfig, MajorityConfig
from holdfast.control.raft.tracker import ProgressTracker, TrackerConfig

ConfChangeResult: TypeAlias = tuple[TrackerConfig, dict[int, Progress]]
"""A configuration and the progress of exactly its members."""
_VOTER, _LEARNER = ConfChangeType.ADD_NODE, ConfChangeType.ADD_LEARNER_NODE
"""A role is the type of the change that gives it."""


class ConfChangeError(Exception):
    """The change cannot be applied to the current configuration."""


@dataclass(frozen=True, slots=True)
class Changer:
    """Computes configuration changes from a tracker, without modifying the tracker."""

    tracker: ProgressTracker
    last_index: int
    """The last index of the log, at which a new member is first probed."""

    def simple(self, changes: tuple[ConfChangeSingle, ...]) -> ConfChangeResult:
        """Apply changes that add or remove at most one voter, without joint consensus.

        Raises:
            ConfChangeError: More than one voter changes, no voter is left, or the
                configuration is joint.
        """
        config, progress = self._change(changes, MajorityConfig(), auto_leave=False)
        if len({*config.voters.incoming} ^ {*self.tracker.config.voters.incoming}) > 1:
            raise ConfChangeError("changing several voters needs a joint configuration")
        return config, progress

    def enter_joint(
        self, auto_leave: bool, changes: tuple[ConfChangeSingle, ...]
    ) -> ConfChangeResult:
        """Enter joint consensus, going from C_old to C_new,old in the dissertation's notation.

        The current voters become the outgoing half, and `changes` apply to the incoming half. If
        `auto_leave` is set, the leader leaves the joint configuration automatically.

        Raises:
            ConfChangeError: The configuration is already joint, or has no voters before or after.
        """
        if not (voters := self.tracker.config.voters.incoming):
            raise ConfChangeError("a joint configuration needs outgoing voters")
        return self._change(changes, voters, auto_leave)

    def leave_joint(self) -> ConfChangeResult:
        """Leave joint consensus, going from C_new,old to C_new in the dissertation's notation.

        The incoming half becomes the only quorum, `learners_next` become learners, and members that
        are neither voters nor learners are removed.

        Raises:
            ConfChangeError: The configuration is not joint.
        """
        roles = _roles(self.tracker)
        if not self.tracker.config.voters.is_joint:
            raise ConfChangeError("there is no joint configuration to leave")
        config = _derive(roles, MajorityConfig(), auto_leave=False)
        return config, _progress(self, config, kept=self.tracker.progress)

    def _change(
        self, changes: tuple[ConfChangeSingle, ...], outgoing: MajorityConfig, auto_leave: bool
    ) -> ConfChangeResult:
        roles, kept = _roles(self.tracker), set(self.tracker.progress)
        if self.tracker.config.voters.is_joint:
            raise ConfChangeError("the joint configuration must be left first")
        # Node 0 marks a change that the application rejected, and UPDATE_NODE changes no role.
        for change in changes:
            if change.type is ConfChangeType.REMOVE_NODE:
                roles.pop(change.node, None)
                kept.discard(change.node)
            elif change.node and change.type in (_VOTER, _LEARNER):
                roles[change.node] = change.type
        config = _derive(roles, outgoing, auto_leave)
        return config, _progress(self, config, kept.union(outgoing))


def restore(changer: Changer, conf_state: ConfState) -> ConfChangeResult:
    """Return the configuration that a snapshot describes, with fresh progress.

    The tracker of `changer` must have no members. `conf_state` may be empty.

    Raises:
        ConfChangeError: `conf_state` is not a valid configuration.
    """
    learners = *conf_state.learners, *conf_state.learners_next
    roles = dict.fromkeys(conf_state.voters, _VOTER) | dict.fromkeys(learners, _LEARNER)
    outgoing = MajorityConfig(conf_state.voters_outgoing)
    if not roles and not outgoing:
        return changer.tracker.config, {}
    config = _derive(roles, outgoing, conf_state.auto_leave)
    return config, _progress(changer, config, kept=())


def _roles(tracker: ProgressTracker) -> dict[int, ConfChangeType]:
    """Return the roles from which a tracker's state derives, or raise ConfChangeError."""
    config, voters = tracker.config, tracker.config.voters
    learners = *config.learners, *config.learners_next
    roles = dict.fromkeys(learners, _LEARNER) | dict.fromkeys(voters.incoming, _VOTER)
    if roles and _derive(roles, voters.outgoing, config.auto_leave) != config:
        raise ConfChangeError(f"the configuration contradicts itself: {config}")
    for member in (*roles, *voters.outgoing):
        progress = tracker.progress.get(member)
        if progress is None or progress.is_learner != (member in config.learners):
            raise ConfChangeError(f"member {member} is not tracked in its role")
    return roles


def _derive(
    roles: Mapping[int, ConfChangeType], outgoing: MajorityConfig, auto_leave: bool
) -> TrackerConfig:
    """Return the configuration. An outgoing voter becomes a learner only when it stops voting."""
    voters = MajorityConfig(member for member, role in roles.items() if role is _VOTER)
    if not voters:
        raise ConfChangeError("the change would leave no voter")
    learners = roles.keys() - voters
    return TrackerConfig(
        JointConfig(voters, outgoing),
        MajorityConfig(learners.difference(outgoing)),
        MajorityConfig(learners.intersection(outgoing)),
        auto_leave and bool(outgoing),
    )


def _progress(changer: Changer, config: TrackerConfig, kept: Container[int]) -> dict[int, Progress]:
    """Return the progress of each member. Those in `kept` go on from what the tracker knows.

    The others are probed at the end of the log. They count as active until the next quorum check,
    because they have had no time to respond.
    """
    tracker, result = changer.tracker, {}
    for member in sorted((*config.voters.ids(), *config.learners)):
        if member in kept:
            progress = tracker.progress[member].fork()
        else:
            window = Inflights(tracker.max_inflight, tracker.max_inflight_bytes)
            progress = Progress(window, next=max(changer.last_index, 1), recent_active=True)
        progress.is_learner = member in config.learners
        result[member] = progress
    return result
