"""Tests for simple and joint membership changes (Raft dissertation, sections 4.1 to 4.3).

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. With `base=5`, the logs start after a snapshot at index 5,
so a new member must catch up from a snapshot.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError, RaftPanic
from holdfast.control.raft.messages import (
    ConfChange,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
    ConfState,
    EntryType,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
)
from tests.control.raft.core.groups import (
    Group,
    comparable_status,
    node_with,
    storage_with,
)

ADD, REMOVE, ADD_LEARNER = (
    ConfChangeType.ADD_NODE,
    ConfChangeType.REMOVE_NODE,
    ConfChangeType.ADD_LEARNER_NODE,
)
EXPLICIT = ConfChangeTransition.JOINT_EXPLICIT


def joint(
    *changes: tuple[ConfChangeType, int],
    transition: ConfChangeTransition = ConfChangeTransition.AUTO,
) -> ConfChangeV2:
    """Return one configuration change that combines the (type, member ID) pairs in `changes`."""
    return ConfChangeV2(transition, tuple(ConfChangeSingle(*change) for change in changes))


def conf(group: Group, member: int = 1) -> ConfState:
    return group.nodes[member].state.conf


def change(group: Group, conf_change: ConfChange | ConfChangeV2) -> Group:
    """Propose the configuration change at member 1, and run the group until it is idle."""
    group.nodes[1].propose_change(conf_change)
    return group.run()


def applied_types(group: Group, member: int = 1) -> list[EntryType]:
    return [entry.type for entry in group.applied[member]]


def test_a_new_member_catches_up_and_votes() -> None:
    group = Group(1, base=5).elect(1).propose(1, b"a")
    group.join_empty(2)
    change(group, ConfChange(ADD, 2, b"address"))
    assert conf(group) == conf(group, 2) == ConfState((1, 2))
    assert group.nodes[2].log.last_index() == group.nodes[1].log.last_index()
    group.isolate(2)
    group.propose(1, b"b")
    assert group.data(1) == [b"a"]  # One of two voters is not a majority.


def test_a_learner_gets_the_log_and_no_vote_until_it_is_promoted() -> None:
    group = Group(1, base=5).elect(1)
    group.join_empty(2)
    change(group, ConfChange(ADD_LEARNER, 2))
    assert conf(group) == ConfState((1,), (2,))
    group.isolate(2)
    group.propose(1, b"a")
    assert group.data(1) == [b"a"]
    group.heal()
    group.tick(1)
    change(group, ConfChange(ADD, 2))
    assert conf(group, 2) == ConfState((1, 2))
    assert group.data(2) == [b"a"]
    assert group.nodes[2].state.may_campaign()


def test_removing_a_member_can_commit_pending_entries() -> None:
    group = Group(2).elect(1)
    group.nodes[1].propose_change(ConfChange(REMOVE, 2))
    removal = group.round_of(1)
    group.nodes[1].propose(b"a")
    group.deliver(removal)
    group.should_drop = lambda m: m.type is MessageType.APP  # Member 2 receives only the removal.
    group.run()
    assert conf(group) == ConfState((1,))
    assert group.data(1) == [b"a"]


def test_a_removed_leader_steps_down() -> None:
    group = Group(3).elect(1)
    change(group, ConfChange(REMOVE, 1))
    assert conf(group, 2) == ConfState((2, 3))
    assert group.role(1) is RaftRole.FOLLOWER
    with pytest.raises(ProposalDroppedError):
        group.nodes[1].propose(b"x")
    group.elect(2)
    assert group.role(2) is RaftRole.LEADER
    assert group.role(1) is RaftRole.FOLLOWER


@pytest.mark.parametrize("transition", [ConfChangeTransition.AUTO, *ConfChangeTransition])
def test_many_changes_go_through_a_joint_configuration(transition: ConfChangeTransition) -> None:
    group = Group(3, base=5).elect(1)
    for member in (4, 5):
        group.join_empty(member)
    change(group, joint((ADD, 4), (ADD, 5), (REMOVE, 2), (ADD_LEARNER, 3), transition=transition))
    # The fields are: voters, learners, outgoing voters, and the voters that will become learners.
    joint_state = ConfState((1, 4, 5), (), (1, 2, 3), (3,), auto_leave=transition != EXPLICIT)
    if transition == EXPLICIT:
        assert conf(group) == conf(group, 4) == joint_state
        change(group, ConfChangeV2(context=b"done"))
    assert conf(group) == conf(group, 4) == conf(group, 3) == ConfState((1, 4, 5), (3,))
    assert applied_types(group)[1:] == [EntryType.CONF_CHANGE_V2] * 2


def test_a_joint_configuration_needs_both_majorities() -> None:
    group = Group(3, base=5).elect(1)
    for member in (4, 5):
        group.join_empty(member)
    conf_change = joint((ADD, 4), (ADD, 5), (REMOVE, 2), (REMOVE, 3), transition=EXPLICIT)
    change(group, conf_change)
    group.isolate(2, 3)
    group.propose(1, b"a")
    assert group.data(1) == []
    group.heal()
    group.tick(1)
    assert group.data(1) == [b"a"]
    group.isolate(4, 5)
    group.propose(1, b"b")
    assert group.data(1) == [b"a"]
    group.heal()
    group.isolate(3, 5)
    group.tick(1)
    assert group.data(1) == [b"a", b"b"]


def test_elections_in_a_joint_configuration_need_both_majorities() -> None:
    group = Group(3, base=5).elect(1)
    for member in (4, 5):
        group.join_empty(member)
    change(group, joint((ADD, 4), (ADD, 5), (REMOVE, 2), (REMOVE, 3), transition=EXPLICIT))
    group.isolate(1, 2)
    assert group.elect(4).role(4) is RaftRole.PRE_CANDIDATE
    assert group.stand(4).role(4) is RaftRole.CANDIDATE
    group.heal()
    group.isolate(1)
    group.elect(4)
    assert group.role(4) is RaftRole.LEADER


def test_an_automatic_leave_is_proposed_once() -> None:
    group = Group(3, applying_bytes=1).elect(1)
    group.nodes[1].propose_change(joint((ADD_LEARNER, 3), (ADD_LEARNER, 2)))
    group.propose(1, b"a", b"b", b"c")
    assert conf(group) == ConfState((1,), (2, 3))
    assert applied_types(group) == [
        EntryType.NORMAL,
        EntryType.CONF_CHANGE_V2,
        *[EntryType.NORMAL] * 3,
        EntryType.CONF_CHANGE_V2,
    ]


def test_blocked_automatic_leave_is_retried() -> None:
    group = Group(3).elect(1)
    conf_change = joint((ADD_LEARNER, 3), transition=ConfChangeTransition.JOINT_IMPLICIT)
    group.isolate(2, 3)
    group.nodes[1].propose_change(conf_change)
    group.nodes[1].transfer_leader(3)  # Proposals are dropped during the transfer.
    group.run()
    group.heal()
    group.should_drop = lambda m: m.type is MessageType.TIMEOUT_NOW
    group.tick(1)
    assert conf(group).voters_outgoing
    group.tick(1, 20)
    assert conf(group) == conf(group, 3) == ConfState((1, 2), (3,))


class TestRejectedChanges:
    """The leader replaces a change that is not allowed with an empty entry."""

    def _last_entry_is_empty(self, group: Group) -> bool:
        last = group.applied[1][-1]
        return last.type is EntryType.NORMAL and last.data == b""

    def test_second_change_while_one_is_unapplied(self) -> None:
        group = Group(3).elect(1)
        group.nodes[1].propose_change(ConfChange(ADD, 4))
        group.nodes[1].propose_change(ConfChange(ADD, 5))
        group.run()
        assert conf(group).voters == (1, 2, 3, 4)
        assert self._last_entry_is_empty(group)

    def test_change_before_the_first_entry_of_a_term_is_applied(self) -> None:
        group = Group(3, logs={1: (1,)})
        group.should_drop = lambda m: m.type is MessageType.APP
        group.elect(1)
        change(group, ConfChange(ADD, 4))
        group.heal()
        group.tick(1)
        assert conf(group).voters == (1, 2, 3)

    @pytest.mark.parametrize("explicit", [False, True])
    def test_change_while_joint_or_leave_while_not_joint(self, explicit: bool) -> None:
        group = Group(3).elect(1)
        if explicit:
            change(group, joint((ADD, 4), transition=EXPLICIT))
            before = conf(group)
            change(group, ConfChange(ADD, 5))
        else:
            before = conf(group)
            change(group, ConfChangeV2())
        assert conf(group) == before
        assert self._last_entry_is_empty(group)

    def test_removal_of_the_last_voter(self) -> None:
        group = change(Group(1).elect(1), ConfChange(REMOVE, 1))
        assert conf(group) == ConfState((1,))
        assert self._last_entry_is_empty(group)


@pytest.mark.parametrize(
    ("conf_change", "reason"), [(ConfChangeV2(), "joint"), (ConfChange(REMOVE, 1), "no voter")]
)
def test_a_committed_change_that_does_not_fit_panics(
    conf_change: ConfChange | ConfChangeV2, reason: str
) -> None:
    with pytest.raises(RaftPanic, match=f"cannot be applied.*{reason}"):
        Group(1).nodes[1].apply_change(conf_change)


@pytest.mark.parametrize("committed", [False, True])
def test_committed_unapplied_change_prevents_campaigning(committed: bool) -> None:
    storage = storage_with(ConfState((1, 2, 3)), (1,), HardState(1, 0, 1))
    data = ConfChange(REMOVE, 2).encode()
    storage.append([RaftEntry(2, 1, EntryType.CONF_CHANGE, data), RaftEntry(3, 1)])
    storage.set_hard_state(HardState(1, 0, 3 if committed else 1))
    node = node_with(storage, applied=1, applying_bytes=1)
    node.campaign()
    assert node.role is (RaftRole.FOLLOWER if committed else RaftRole.PRE_CANDIDATE)


def test_scan_for_unapplied_changes_is_paginated() -> None:
    storage = storage_with(ConfState((1, 2, 3)), (1,) * 50, HardState(1, 0, 51))
    storage.append([RaftEntry(51, 1, EntryType.CONF_CHANGE, ConfChange(ADD, 4).encode())])
    node = node_with(storage, applied=1, applying_bytes=30)
    node.campaign()
    assert node.role is RaftRole.FOLLOWER


def test_votes_of_non_members_are_not_counted() -> None:
    group = Group(3)
    group.isolate(1)
    node = group.stand(1).nodes[1]
    node.receive(RaftMessage(MessageType.VOTE_RESP, to=1, sender=9, term=1))
    node.receive(RaftMessage(MessageType.VOTE_RESP, to=1, sender=8, term=1))
    assert node.role is RaftRole.CANDIDATE


def test_responses_from_removed_members_are_ignored() -> None:
    group = Group(3).elect(1)
    change(group, ConfChange(REMOVE, 3))
    before = comparable_status(group.nodes[1])
    for kind in (MessageType.APP_RESP, MessageType.HEARTBEAT_RESP):
        group.nodes[1].receive(RaftMessage(kind, to=1, sender=3, term=1, index=1))
    assert comparable_status(group.nodes[1]) == before
