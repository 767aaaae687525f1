"""Compute the Raft configuration and progress map that result from a membership change.

A `Changer` never modifies its input. Each operation returns a new configuration and progress map,
which the core installs when it applies the entry. The rules are those of the Raft dissertation:
§4.1 (one voter at a time) and §4.3 (joint consensus allows any change, and needs both majorities
until the joint configuration is left). Invariants are checked before and after each operation, so
an invalid configuration never takes effect.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from holdfast.control.raft.inflights import Inflights
from holdfast.control.raft.messages import ConfChangeSingle, ConfChangeType, ConfState
from holdfast.control.raft.progress import Progress
from holdfast.control.raft.quorum import JointConfig, MajorityConfig
from holdfast.control.raft.tracker import ProgressTracker, TrackerConfig

ConfChangeResult: TypeAlias = tuple[TrackerConfig, dict[int, Progress]]
"""A configuration and the progress of exactly its members."""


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
        edited = _MutableConfig(self.tracker, self.last_index)
        if edited.outgoing:
            raise ConfChangeError("the joint configuration must be left first")
        edited.apply(changes)
        if len(edited.incoming ^ set(self.tracker.config.voters.incoming)) > 1:
            raise ConfChangeError("changing several voters needs a joint configuration")
        return edited.finish(auto_leave=False)

    def enter_joint(
        self, auto_leave: bool, changes: tuple[ConfChangeSingle, ...]
    ) -> ConfChangeResult:
        """Enter joint consensus, going from C_old to C_new,old in the dissertation's notation.

        The current voters become the outgoing half, and `changes` apply to the incoming half. If
        `auto_leave` is set, the leader leaves the joint configuration automatically.

        Raises:
            ConfChangeError: The configuration is already joint, or has no voters before or after.
        """
        edited = _MutableConfig(self.tracker, self.last_index)
        if edited.outgoing:
            raise ConfChangeError("the joint configuration must be left first")
        if not edited.incoming:
            raise ConfChangeError("a joint configuration needs outgoing voters")
        edited.outgoing = set(edited.incoming)
        edited.apply(changes)
        return edited.finish(auto_leave=auto_leave)

    def leave_joint(self) -> ConfChangeResult:
        """Leave joint consensus, going from C_new,old to C_new in the dissertation's notation.

        The incoming half becomes the only quorum, `learners_next` become learners, and members that
        are neither voters nor learners are removed.

        Raises:
            ConfChangeError: The configuration is not joint.
        """
        edited = _MutableConfig(self.tracker, self.last_index)
        if not edited.outgoing:
            raise ConfChangeError("there is no joint configuration to leave")
        edited.leave()
        return edited.finish(auto_leave=False)


def restore(changer: Changer, conf_state: ConfState) -> ConfChangeResult:
    """Return the configuration that a snapshot describes, with fresh progress.

    The tracker of `changer` must have no members. `conf_state` may be empty.

    Raises:
        ConfChangeError: `conf_state` is not a valid configuration.
    """
    target = (
        *_changes_for(ConfChangeType.ADD_NODE, conf_state.voters),
        *_changes_for(ConfChangeType.ADD_LEARNER_NODE, conf_state.learners),
        *_changes_for(ConfChangeType.ADD_LEARNER_NODE, conf_state.learners_next),
    )
    if not conf_state.voters_outgoing:
        base = _one_by_one(changer, target)
        return base.config, base.progress
    base = _one_by_one(changer, _changes_for(ConfChangeType.ADD_NODE, conf_state.voters_outgoing))
    removals = _changes_for(ConfChangeType.REMOVE_NODE, conf_state.voters_outgoing)
    joint = Changer(base, changer.last_index)
    return joint.enter_joint(conf_state.auto_leave, (*removals, *target))


def _one_by_one(changer: Changer, changes: tuple[ConfChangeSingle, ...]) -> ProgressTracker:
    """Return a new tracker with each change applied as a separate simple change."""
    original = changer.tracker
    base = ProgressTracker(original.max_inflight, original.max_inflight_bytes)
    base.install(original.config, original.progress)
    for change in changes:
        base.install(*Changer(base, changer.last_index).simple((change,)))
    return base


def _changes_for(kind: ConfChangeType, members: tuple[int, ...]) -> tuple[ConfChangeSingle, ...]:
    return tuple(ConfChangeSingle(kind, member) for member in members)


class _MutableConfig:
    """A mutable configuration. For determinism, its sets are never iterated unsorted."""

    def __init__(self, tracker: ProgressTracker, last_index: int) -> None:
        config = tracker.config
        _check(config, tracker.progress)
        self.incoming = set(config.voters.incoming)
        self.outgoing = set(config.voters.outgoing)
        self.learners = set(config.learners)
        self.learners_next = set(config.learners_next)
        self.progress = {member: progress.fork() for member, progress in tracker.progress.items()}
        self._max_inflight = tracker.max_inflight
        self._max_inflight_bytes = tracker.max_inflight_bytes
        self._last_index = last_index

    def apply(self, changes: tuple[ConfChangeSingle, ...]) -> None:
        """Apply the changes in order to the incoming half.

        Node 0 marks a change that the application rejected after it was committed, and is skipped.
        """
        for change in changes:
            if change.node == 0:
                continue
            match change.type:
                case ConfChangeType.ADD_NODE:
                    self._make_voter(change.node)
                case ConfChangeType.ADD_LEARNER_NODE:
                    self._make_learner(change.node)
                case ConfChangeType.REMOVE_NODE:
                    self._remove(change.node)
                case ConfChangeType.UPDATE_NODE:
                    pass  # concerns only the member's addresses, which the application manages
        if not self.incoming:
            raise ConfChangeError("the change would leave no voter")

    def leave(self) -> None:
        """End the joint configuration."""
        for member in sorted(self.learners_next):
            self.progress[member].is_learner = True
        self.learners |= self.learners_next
        self.learners_next.clear()
        for member in sorted(self.outgoing - self.incoming - self.learners):
            del self.progress[member]
        self.outgoing.clear()

    def finish(self, auto_leave: bool) -> ConfChangeResult:
        """Validate and return the edited configuration."""
        config = TrackerConfig(
            JointConfig(MajorityConfig(self.incoming), MajorityConfig(self.outgoing)),
            MajorityConfig(self.learners),
            MajorityConfig(self.learners_next),
            auto_leave,
        )
        progress = dict(sorted(self.progress.items()))
        _check(config, progress)
        return config, progress

    def _make_voter(self, member: int) -> None:
        progress = self.progress.get(member)
        if progress is None:
            self.progress[member] = self._new_progress(is_learner=False)
        else:
            progress.is_learner = False
            self.learners.discard(member)
            self.learners_next.discard(member)
        self.incoming.add(member)

    def _make_learner(self, member: int) -> None:
        progress = self.progress.get(member)
        if progress is None:
            self.progress[member] = self._new_progress(is_learner=True)
            self.learners.add(member)
            return
        if progress.is_learner:
            return
        self._remove(member)
        self.progress[member] = progress
        if member in self.outgoing:
            self.learners_next.add(member)
        else:
            progress.is_learner = True
            self.learners.add(member)

    def _remove(self, member: int) -> None:
        self.incoming.discard(member)
        self.learners.discard(member)
        self.learners_next.discard(member)
        if member not in self.outgoing:
            self.progress.pop(member, None)

    def _new_progress(self, is_learner: bool) -> Progress:
        """Return the progress of a new member, which is probed at the end of the log.

        It counts as active until the next quorum check, because it has had no time to respond.
        """
        return Progress(
            Inflights(self._max_inflight, self._max_inflight_bytes),
            next=max(self._last_index, 1),
            recent_active=True,
            is_learner=is_learner,
        )


def _check(config: TrackerConfig, progress: dict[int, Progress]) -> None:
    """Raise ConfChangeError if the configuration violates the invariants of `TrackerConfig`."""
    voters, learners, learners_next, auto_leave = config
    for member in (*voters.ids(), *learners, *learners_next):
        if member not in progress:
            raise ConfChangeError(f"member {member} is not tracked")
    for member in learners_next:
        if member not in voters.outgoing:
            raise ConfChangeError(f"{member} awaits demotion, but is not an outgoing voter")
        if progress[member].is_learner:
            raise ConfChangeError(f"{member} awaits demotion, but is tracked as a learner")
    for member in learners:
        for half, ids in (("incoming", voters.incoming), ("outgoing", voters.outgoing)):
            if member in ids:
                raise ConfChangeError(f"{member} is both a learner and an {half} voter")
        if not progress[member].is_learner:
            raise ConfChangeError(f"{member} is a learner, but is tracked as a voter")
    if not voters.outgoing and auto_leave:
        raise ConfChangeError("only a joint configuration can be left automatically")
