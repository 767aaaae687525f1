"""Tests for Raft membership changes: rejected changes, and properties of random sequences.

In the text that `changes.parse` reads, "v4" adds voter 4, "l2" makes member 2 a learner, and "r3"
removes member 3. A parameter called `wanted` holds the requested changes.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import combinations

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from holdfast.control.raft.confchange import Changer, ConfChangeError, restore
from holdfast.control.raft.inflights import Inflights
from holdfast.control.raft.messages import ConfChangeSingle, ConfChangeType, ConfState
from holdfast.control.raft.progress import Progress
from holdfast.control.raft.quorum import JointConfig, MajorityConfig
from holdfast.control.raft.tracker import ProgressTracker, TrackerConfig
from tests.control.raft.scripts import changes

MEMBER_SETS = st.one_of(
    [
        st.sampled_from([frozenset(chosen) for chosen in combinations(range(1, 8), size)])
        for size in range(1, 5)
    ]
)
CHANGES = st.lists(
    st.sampled_from([ConfChangeSingle(kind, n) for kind in ConfChangeType for n in range(8)]),
    max_size=6,
).map(tuple)


def _make_changer(conf_state: ConfState, last_index: int = 10) -> Changer:
    empty = Changer(ProgressTracker(10), last_index)
    tracker = ProgressTracker(10)
    tracker.install(*restore(empty, conf_state))
    return Changer(tracker, last_index)


@st.composite
def conf_states(draw: st.DrawFn, simple: bool = False) -> ConfState:
    """Draw any valid configuration. If `simple` is true, it is never joint."""
    voters = draw(MEMBER_SETS)
    joint = not simple and draw(st.booleans())
    outgoing = draw(MEMBER_SETS) if joint else frozenset[int]()
    learner_bits = draw(st.integers(0, 255))  # One bit per member: makes a non-voter a learner.
    staged = frozenset(m for m in outgoing - voters if learner_bits >> m & 1)
    learners = frozenset(m for m in range(1, 8) if learner_bits >> m & 1) - voters - outgoing
    auto_leave = bool(outgoing) and draw(st.booleans())
    groups = [tuple(sorted(group)) for group in (voters, learners, outgoing, staged)]
    return ConfState(groups[0], groups[1], groups[2], groups[3], auto_leave)


@settings(deadline=None)
@given(conf_states())
def test_restore_reproduces_the_conf_state(conf_state: ConfState) -> None:
    tracker = _make_changer(conf_state).tracker
    assert tracker.conf_state() == conf_state
    described = {
        *conf_state.voters,
        *conf_state.learners,
        *conf_state.voters_outgoing,
        *conf_state.learners_next,
    }
    assert list(tracker.progress) == sorted(described)
    for member, progress in tracker.progress.items():
        assert progress.is_learner is (member in conf_state.learners)
        assert (progress.match, progress.next, progress.recent_active) == (0, 10, True)


@pytest.mark.parametrize(
    "conf_state",
    [
        ConfState(voters=(1, 2, 3), learners=(3,)),
        ConfState(voters=(1, 2), voters_outgoing=(2, 3), learners_next=(4,)),
        ConfState(learners=(1,)),
        ConfState(voters_outgoing=(1,)),
    ],
)
def test_invalid_conf_state_is_not_restored(conf_state: ConfState) -> None:
    try:
        tracker = _make_changer(conf_state).tracker
    except ConfChangeError:
        return
    assert tracker.conf_state() != conf_state


@dataclass
class ReferenceModel:
    """A reference model of membership changes.

    Each member is a voter, a learner or neither. `old` holds the voters of the outgoing
    configuration. One of them that is made a learner waits in `staged` until the group leaves the
    joint configuration.
    """

    voters: set[int]
    learners: set[int]
    old: set[int] = field(default_factory=set)
    staged: set[int] = field(default_factory=set)

    def apply(self, wanted: tuple[ConfChangeSingle, ...]) -> None:
        """Apply the changes in order. Updates and changes of member 0 have no effect."""
        for kind, member in wanted:
            if member and kind is not ConfChangeType.UPDATE_NODE:
                self._apply_change(kind, member)

    def _apply_change(self, kind: ConfChangeType, member: int) -> None:
        for group in (self.voters, self.learners, self.staged):
            group.discard(member)
        if kind is ConfChangeType.ADD_NODE:
            self.voters.add(member)
        elif kind is ConfChangeType.ADD_LEARNER_NODE:
            (self.staged if member in self.old else self.learners).add(member)

    def conf_state(self, auto_leave: bool) -> ConfState:
        """Return the model's configuration as a `ConfState`."""
        groups = [tuple(sorted(g)) for g in (self.voters, self.learners, self.old, self.staged)]
        return ConfState(groups[0], groups[1], groups[2], groups[3], auto_leave)


def _model_of(changer: Changer) -> ReferenceModel:
    state = changer.tracker.conf_state()
    return ReferenceModel(set(state.voters), set(state.learners))


SIMPLE_STATES = conf_states(simple=True)


def _chain(*kinds: ConfChangeType) -> tuple[ConfChangeSingle, ...]:
    """Return changes that all affect voter 1, which random sequences rarely do."""
    return tuple(ConfChangeSingle(kind, 1) for kind in kinds)


TWO_VOTERS = ConfState((1, 2), (), (), (), False)


@example(TWO_VOTERS, _chain(ConfChangeType.ADD_LEARNER_NODE, ConfChangeType.ADD_NODE), False)
@example(TWO_VOTERS, _chain(ConfChangeType.ADD_LEARNER_NODE, ConfChangeType.REMOVE_NODE), False)
@settings(deadline=None)
@given(SIMPLE_STATES, CHANGES, st.booleans())
def test_entering_and_leaving_joint_match_the_model(
    conf_state: ConfState, wanted: tuple[ConfChangeSingle, ...], auto_leave: bool
) -> None:
    changer, tracker = _make_changer(conf_state), ProgressTracker(10)
    model = _model_of(changer)
    model.old = set(model.voters)
    model.apply(wanted)
    if not model.voters:
        with pytest.raises(ConfChangeError, match="the change would leave no voter"):
            changer.enter_joint(auto_leave, wanted)
        return
    tracker.install(*changer.enter_joint(auto_leave, wanted))
    assert tracker.conf_state() == model.conf_state(auto_leave)
    assert set(tracker.progress) == model.voters | model.old | model.learners | model.staged
    tracker.install(*Changer(tracker, 11).leave_joint())
    model.learners |= model.staged
    model.old, model.staged = set(), set()
    assert tracker.conf_state() == model.conf_state(False)
    assert set(tracker.progress) == model.voters | model.learners


@settings(deadline=None)
@given(SIMPLE_STATES, CHANGES)
def test_simple_change_affects_one_voter_and_matches_the_joint_result(
    conf_state: ConfState, wanted: tuple[ConfChangeSingle, ...]
) -> None:
    changer = _make_changer(conf_state)
    model = _model_of(changer)
    before = set(model.voters)
    model.apply(wanted)
    if not model.voters or len(before ^ model.voters) > 1:
        with pytest.raises(ConfChangeError):
            changer.simple(wanted)
        return
    simple, joint = ProgressTracker(10), ProgressTracker(10)
    simple.install(*changer.simple(wanted))
    joint.install(*changer.enter_joint(False, wanted))
    joint.install(*Changer(joint, 10).leave_joint())
    assert simple.conf_state() == joint.conf_state() == model.conf_state(False)
    assert {m: p.is_learner for m, p in simple.progress.items()} == {
        m: p.is_learner for m, p in joint.progress.items()
    }


@settings(deadline=None)
@given(conf_states(), CHANGES)
def test_change_does_not_mutate_its_input(
    conf_state: ConfState, wanted: tuple[ConfChangeSingle, ...]
) -> None:
    changer = _make_changer(conf_state)
    before = {member: progress.fork() for member, progress in changer.tracker.progress.items()}
    attempts: list[Callable[[], object]] = [
        lambda: changer.simple(wanted),
        lambda: changer.enter_joint(True, wanted),
        changer.leave_joint,
    ]
    for attempt in attempts:
        with suppress(ConfChangeError):
            attempt()
        assert changer.tracker.conf_state() == conf_state
        assert changer.tracker.progress == before


def test_remaining_members_keep_their_progress() -> None:
    changer = _make_changer(ConfState(voters=(1, 2, 3)))
    changer.tracker.progress[2].match = 7
    changer.tracker.progress[2].next = 9
    config, progress = changer.enter_joint(False, changes.parse("l2 r3 v4"))
    assert config.learners_next == (2,)
    assert (progress[2].match, progress[2].next, progress[2].is_learner) == (7, 9, False)
    assert progress[2].inflights is changer.tracker.progress[2].inflights
    assert (progress[4].match, progress[4].next) == (0, 10)
    assert 3 in progress  # It still votes in the outgoing configuration.


def test_a_new_member_of_an_empty_log_is_probed_from_its_first_entry() -> None:
    changer = Changer(ProgressTracker(10), 0)
    _, progress = changer.simple(changes.parse("v1"))
    assert progress[1].next == 1


@pytest.mark.parametrize(
    ("config", "learners_marked", "message_part"),
    [
        (TrackerConfig(JointConfig(MajorityConfig([1, 9]))), (), "9 is not tracked"),
        (
            TrackerConfig(JointConfig(MajorityConfig([1])), learners_next=MajorityConfig([2])),
            (),
            "contradicts itself",
        ),
        (
            TrackerConfig(
                JointConfig(MajorityConfig([1]), MajorityConfig([2])),
                learners_next=MajorityConfig([2]),
            ),
            (2,),
            "2 is not tracked in its role",
        ),
        (
            TrackerConfig(JointConfig(MajorityConfig([1, 2])), MajorityConfig([2])),
            (2,),
            "contradicts itself",
        ),
        (
            TrackerConfig(
                JointConfig(MajorityConfig([1]), MajorityConfig([2])), MajorityConfig([2])
            ),
            (2,),
            "contradicts itself",
        ),
        (
            TrackerConfig(JointConfig(MajorityConfig([1])), MajorityConfig([2])),
            (),
            "2 is not tracked in its role",
        ),
        (
            TrackerConfig(JointConfig(MajorityConfig([1])), auto_leave=True),
            (),
            "contradicts itself",
        ),
    ],
)
def test_inconsistent_configuration_is_rejected(
    config: TrackerConfig, learners_marked: tuple[int, ...], message_part: str
) -> None:
    tracker = ProgressTracker(10)
    progress = {
        member: Progress(Inflights(10), is_learner=member in learners_marked) for member in (1, 2)
    }
    tracker.install(config, progress)
    with pytest.raises(ConfChangeError, match=message_part):
        Changer(tracker, 1).simple(())
