"""Tests for the configurations that membership changes lead to, against a reference model."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import combinations

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from holdfast.control.raft.changes import ConfChangeTransition, ConfChangeV2
from holdfast.control.raft.core.membership import ConfChangeError, changed, checked, members_of
from holdfast.control.raft.messages import ConfChangeSingle, ConfChangeType, ConfState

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
def test_a_stored_configuration_is_restored_in_any_order(conf: ConfState) -> None:
    assert checked(ConfState(*(ids[::-1] for ids in conf[:4]), conf.auto_leave)) == conf
    assert list(members_of(conf)) == sorted({member for ids in conf[:4] for member in ids})


@pytest.mark.parametrize(
    "conf",
    [
        ConfState(voters=(1, 2, 3), learners=(3,)),
        ConfState(voters=(1,), learners=(2,), voters_outgoing=(2,)),
        ConfState(voters=(1,), learners_next=(2,)),
        ConfState(voters=(1, 2), voters_outgoing=(2, 3), learners_next=(4,)),
        ConfState(voters=(1, 2), voters_outgoing=(2, 3), learners_next=(2,)),
        ConfState(voters=(1,), auto_leave=True),
        ConfState(learners=(1,)),
        ConfState(voters_outgoing=(1,)),
    ],
)
def test_an_impossible_configuration_is_rejected(conf: ConfState) -> None:
    with pytest.raises(ConfChangeError):
        checked(conf)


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
    conf: ConfState, wanted: tuple[ConfChangeSingle, ...], auto_leave: bool
) -> None:
    kinds = ConfChangeTransition
    change = ConfChangeV2(kinds.JOINT_IMPLICIT if auto_leave else kinds.JOINT_EXPLICIT, wanted)
    model = ReferenceModel(set(conf.voters), set(conf.learners), old=set(conf.voters))
    model.apply(wanted)
    if not model.voters:
        with pytest.raises(ConfChangeError, match="the change would leave no voter"):
            changed(conf, change)
        return
    joint = changed(conf, change)
    assert joint == model.conf_state(auto_leave)
    with pytest.raises(ConfChangeError, match="first leave its joint configuration"):
        changed(joint, change)
    model.learners |= model.staged
    model.old, model.staged = set(), set()
    assert changed(joint, ConfChangeV2()) == model.conf_state(False)


@settings(deadline=None)
@given(SIMPLE_STATES, CHANGES.filter(bool))
def test_only_a_single_change_avoids_a_joint_configuration(
    conf: ConfState, wanted: tuple[ConfChangeSingle, ...]
) -> None:
    model = ReferenceModel(set(conf.voters), set(conf.learners))
    model.apply(wanted)
    if model.voters:
        after = changed(conf, ConfChangeV2(changes=wanted))
        if len(wanted) > 1:
            after = changed(after, ConfChangeV2())
        assert after == model.conf_state(False)
