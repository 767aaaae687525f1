"""Tests for `ProgressTracker`, which derives what a quorum has reached."""

from __future__ import annotations

import pytest

from holdfast.control.raft.inflights import Inflights
from holdfast.control.raft.messages import ConfState
from holdfast.control.raft.progress import Progress
from holdfast.control.raft.quorum import JointConfig, MajorityConfig
from holdfast.control.raft.tracker import ProgressTracker, TrackerConfig


def _tracker(
    incoming: tuple[int, ...], outgoing: tuple[int, ...] = (), learners: tuple[int, ...] = ()
) -> ProgressTracker:
    tracker = ProgressTracker(3, 100)
    voters = JointConfig(MajorityConfig(incoming), MajorityConfig(outgoing))
    progress = {
        member: Progress(Inflights(3), is_learner=member in learners)
        for member in reversed((*voters.ids(), *learners))
    }
    tracker.install(TrackerConfig(voters, MajorityConfig(learners)), progress)
    return tracker


def test_an_empty_group() -> None:
    tracker = ProgressTracker(3)
    assert tracker.conf_state() == ConfState()
    assert not tracker.is_singleton()
    assert list(tracker.progress.items()) == []


def test_members_are_visited_in_the_order_of_their_ids() -> None:
    tracker = _tracker((5, 1), (9,), (3,))
    assert [member for member, _ in tracker.progress.items()] == [1, 3, 5, 9]


def test_conf_state() -> None:
    tracker = _tracker((2, 1), (4, 3), (5,))
    tracker.config = tracker.config._replace(learners_next=MajorityConfig([4]), auto_leave=True)
    assert tracker.conf_state() == ConfState((1, 2), (5,), (3, 4), (4,), True)


@pytest.mark.parametrize(
    ("incoming", "outgoing", "singleton"),
    [((1,), (), True), ((1, 2), (), False), ((1,), (2,), False)],
)
def test_is_singleton(
    incoming: tuple[int, ...], outgoing: tuple[int, ...], singleton: bool
) -> None:
    assert _tracker(incoming, outgoing).is_singleton() is singleton


def test_learners_do_not_advance_the_commit_index() -> None:
    tracker = _tracker((1, 2, 3), learners=(4, 5))
    for member, match in ((1, 9), (4, 9), (5, 9)):
        tracker.progress[member].match = match
    assert tracker.reached_by_quorum(lambda member: member.match) == 0
    tracker.progress[2].match = 7
    assert tracker.reached_by_quorum(lambda member: member.match) == 7


@pytest.mark.parametrize(
    ("active", "quorum"), [({1}, False), ({1, 4, 5}, False), ({1, 2}, True), ({1, 2, 4}, True)]
)
def test_learners_do_not_count_towards_quorum(active: set[int], quorum: bool) -> None:
    tracker = _tracker((1, 2, 3), learners=(4, 5))
    for member, progress in tracker.progress.items():
        progress.recent_active = member in active
    assert tracker.reached_by_quorum(lambda member: member.recent_active) == quorum


def test_a_new_term_forgets_all_but_the_roles() -> None:
    tracker = _tracker((1, 2), learners=(3,))
    tracker.votes[2], tracker.progress[2].match = True, 5
    tracker.start_term(1, 9)
    assert not tracker.votes
    known = [(each.match, each.next, each.is_learner) for each in tracker.progress.values()]
    assert known == [(9, 10, False), (0, 10, False), (0, 10, True)]
