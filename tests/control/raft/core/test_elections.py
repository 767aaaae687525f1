"""Tests for leader election and the election restriction (Raft paper, sections 5.2 and 5.4.1).

`Group(n)` is an in-memory group of Raft nodes 1 to n, and its `logs` argument gives the terms of
each node's initial entries. Its `run`, `elect`, `propose` and `tick` deliver messages until the
group is idle. `round_of` returns one node's outgoing messages without delivering them.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.control.raft.core.effects import RoleEvent
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import (
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from tests.control.raft.core.groups import (
    Group,
    grant_pre_votes,
    node_with,
    stand,
    storage_with,
    take,
)


@pytest.mark.parametrize("role", [RaftRole.FOLLOWER, RaftRole.CANDIDATE])
def test_election_timeout_starts_a_campaign_in_the_next_term(role: RaftRole) -> None:
    group = Group(3)
    group.isolate(1)
    node = group.nodes[1]
    if role is RaftRole.CANDIDATE:
        group.stand(1)
    term = node.term
    for _ in range(node.state.timer.timeout - 1):
        node.tick()
        assert (node.role, node.term) == (role, term)
    node.tick()
    assert (node.role, node.term) == (RaftRole.PRE_CANDIDATE, term)
    grant_pre_votes(node)
    assert (node.role, node.term, node.vote) == (RaftRole.CANDIDATE, term + 1, 1)
    requests = [m for m in group.round_of(1) if m.type is MessageType.VOTE]
    assert [(m.to, m.term) for m in requests] == [(2, term + 1), (3, term + 1)]


@pytest.mark.parametrize(
    ("size", "votes", "role"),
    [
        (1, {}, RaftRole.LEADER),
        (3, {2: True, 3: True}, RaftRole.LEADER),
        (3, {2: True}, RaftRole.LEADER),
        (3, {2: True, 3: False}, RaftRole.LEADER),
        (3, {2: False}, RaftRole.CANDIDATE),
        (3, {2: False, 3: False}, RaftRole.FOLLOWER),
        (3, {}, RaftRole.CANDIDATE),
        (5, {2: True, 3: True}, RaftRole.LEADER),
        (5, {2: True}, RaftRole.CANDIDATE),
        (5, {2: False, 3: False}, RaftRole.CANDIDATE),
        (5, {2: False, 3: False, 4: False}, RaftRole.FOLLOWER),
        (5, {2: True, 3: False, 4: False, 5: False}, RaftRole.FOLLOWER),
    ],
)
def test_a_majority_of_votes_elects_a_leader(
    size: int, votes: dict[int, bool], role: RaftRole
) -> None:
    group = Group(size)
    group.isolate(1)
    node = group.stand(1).nodes[1]
    for voter, granted in votes.items():
        kind = MessageType.VOTE_RESP
        node.receive(RaftMessage(kind, to=1, sender=voter, term=1, reject=not granted))
        node.receive(
            RaftMessage(kind, to=1, sender=voter, term=1, reject=not granted)
        )  # Counts once.
    assert (node.role, node.term) == (role, 1)


def test_only_the_first_answer_of_each_voter_counts() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3), (4,))))
    stand(node)
    for sender, reject in (2, True), (2, False), (4, False), (7, False), (3, False), (1, False):
        assert node.role is RaftRole.CANDIDATE
        node.receive(RaftMessage(MessageType.VOTE_RESP, sender=sender, term=1, reject=reject))
    assert node.role is RaftRole.LEADER


def test_own_vote_counts_once_it_is_durable() -> None:
    storage = storage_with(ConfState((1,)))
    node = node_with(storage)
    node.campaign()
    assert node.role is RaftRole.CANDIDATE
    write = take(node).write
    assert write.hard_state == HardState(1, 1, 0)
    node.on_written(write.number)
    assert node.role is RaftRole.LEADER


@pytest.mark.parametrize(
    ("previous_vote", "candidate", "granted"),
    [(0, 2, True), (0, 3, True), (2, 2, True), (3, 3, True), (2, 3, False), (3, 2, False)],
)
def test_one_vote_per_term_goes_to_the_first_candidate(
    previous_vote: int, candidate: int, granted: bool
) -> None:
    node = node_with(storage_with(ConfState((1, 2, 3)), (), HardState(1, previous_vote, 0)))
    node.receive(RaftMessage(MessageType.VOTE, to=1, sender=candidate, term=1))
    (response,) = take(node).sent
    assert (response.type, response.to, response.term) == (MessageType.VOTE_RESP, candidate, 1)
    assert response.reject is not granted
    assert node.vote == (candidate if granted else previous_vote)


@pytest.mark.parametrize(
    ("kind", "elapsed_ticks"), [(MessageType.VOTE, 0), (MessageType.PRE_VOTE, 7)]
)
def test_granting_a_vote_resets_the_election_timer_but_pre_vote_does_not(
    kind: MessageType, elapsed_ticks: int
) -> None:
    """The election timer is at 7 ticks before the request, and at `elapsed_ticks` after it."""
    node = node_with(storage_with(ConfState((1, 2, 3)), (), HardState(1, 0, 0)))
    for _ in range(7):
        node.tick()
    node.receive(RaftMessage(kind, to=1, sender=2, term=1))
    assert node.state.timer.elapsed == elapsed_ticks


def test_a_follower_of_a_leader_votes_for_nobody_else_in_that_term() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3))))
    node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1))
    node.receive(RaftMessage(MessageType.VOTE, to=1, sender=3, term=1))
    assert [m.reject for m in take(node).sent if m.type is MessageType.VOTE_RESP] == [True]


@pytest.mark.parametrize(
    ("voter_terms", "index", "term", "granted"),
    [
        ((1,), 1, 1, True),
        ((1,), 2, 1, True),
        ((1, 1), 1, 1, False),
        ((1,), 1, 2, True),
        ((1, 1), 1, 2, True),
        ((2,), 1, 1, False),
        ((2,), 2, 1, False),
        ((2, 2), 1, 1, False),
        ((1, 1), 2, 1, True),
        ((), 0, 0, True),
        ((1,), 0, 0, False),
    ],
)
@pytest.mark.parametrize("kind", [MessageType.VOTE, MessageType.PRE_VOTE])
def test_votes_go_to_logs_that_are_up_to_date(
    kind: MessageType, voter_terms: tuple[int, ...], index: int, term: int, granted: bool
) -> None:
    """`voter_terms` describes the voter's log. The candidate's log ends at (`index`, `term`)."""
    node = node_with(storage_with(ConfState((1, 2)), voter_terms, HardState(term=2)))
    node.receive(RaftMessage(kind, to=1, sender=2, term=3, index=index, log_term=term))
    (response,) = take(node).sent
    assert response.reject is not granted
    # A rejected pre-vote carries the voter's term, and a granted one the requested term.
    assert response.term == (3 if granted or kind is MessageType.VOTE else 2)


@pytest.mark.parametrize("kind", [MessageType.APP, MessageType.HEARTBEAT])
@pytest.mark.parametrize("term", [1, 2])
def test_a_candidate_steps_down_for_a_leader(kind: MessageType, term: int) -> None:
    group = Group(3)
    group.isolate(1)
    node = group.stand(1).nodes[1]
    node.receive(RaftMessage(kind, to=1, sender=2, term=term))
    assert (node.role, node.term, node.leader) == (RaftRole.FOLLOWER, term, 2)


def test_a_candidate_steps_down_on_a_snapshot_from_a_leader() -> None:
    group = Group(3)
    group.isolate(1)
    node = group.stand(1).nodes[1]
    snapshot = RaftSnapshot(5, 1, group.conf)
    node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
    assert node.role is RaftRole.FOLLOWER
    assert node.log.committed == 5


def test_pre_candidate_ignores_vote_responses() -> None:
    group = Group(3)
    group.isolate(1)
    node = group.campaign(1).nodes[1]
    assert node.role is RaftRole.PRE_CANDIDATE
    node.receive(RaftMessage(MessageType.VOTE_RESP, to=1, sender=2, term=node.term or 0))
    assert node.role is RaftRole.PRE_CANDIDATE


@given(st.integers(3, 40), st.randoms(use_true_random=False))
def test_timeouts_are_drawn_between_one_and_two_election_ticks(ticks: int, random: object) -> None:
    node = node_with(
        storage_with(ConfState((1, 2, 3))),
        election_ticks=ticks,
        randomness=random.randrange,  # type: ignore[attr-defined]
    )
    for _ in range(5):
        assert ticks <= node.state.timer.timeout < 2 * ticks
        for _ in range(node.state.timer.timeout):
            node.tick()
        grant_pre_votes(node)


def test_leader_sends_heartbeats_at_its_interval() -> None:
    group = Group(3, heartbeat_ticks=3).elect(1)
    group.sent.clear()
    for _ in range(6):
        group.tick(1)
    assert [m.to for m in group.of_type(MessageType.HEARTBEAT)] == [2, 3, 2, 3]


def test_heartbeats_prevent_elections() -> None:
    group = Group(3, logs={1: (1, 1)}).elect(1)
    for _ in range(40):
        group.tick(1).tick(2).tick(3)
    assert [group.role(i) for i in (1, 2, 3)] == [
        RaftRole.LEADER,
        RaftRole.FOLLOWER,
        RaftRole.FOLLOWER,
    ]
    assert group.nodes[2].term == group.nodes[1].term


def test_a_split_vote_is_settled_by_a_later_timeout() -> None:
    group = Group(4)
    for member in (1, 2):
        stand(group.nodes[member])
    first, second = group.round_of(1), group.round_of(2)
    group.deliver([m for m in first if m.to == 3])
    group.deliver([m for m in second if m.to == 4])
    group.deliver([m for m in (*first, *second) if m.to in (1, 2)])
    group.run()
    assert RaftRole.LEADER not in [group.role(member) for member in group.nodes]
    for _ in range(group.nodes[1].state.timer.timeout):
        group.nodes[1].tick()
    group.run()
    assert group.role(1) is RaftRole.LEADER
    assert group.nodes[1].term == 2


@pytest.mark.parametrize("role", [RaftRole.FOLLOWER, RaftRole.LEADER])
def test_learners_and_leaders_do_not_campaign(role: RaftRole) -> None:
    group = Group(3, learners=(3,))
    member = 3
    if role is RaftRole.LEADER:
        group.elect(1)
        member = 1
    term = group.nodes[member].term
    group.nodes[member].campaign()
    assert (group.role(member), group.nodes[member].term) == (role, term)


def test_a_learner_votes_since_it_may_have_been_promoted_unknowingly() -> None:
    node = node_with(storage_with(ConfState((1, 2), (3,))), 3)
    node.receive(RaftMessage(MessageType.VOTE, to=3, sender=2, term=1))
    (response,) = take(node).sent
    assert not response.reject


def test_node_with_a_pending_snapshot_does_not_campaign() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3))))
    snapshot = RaftSnapshot(5, 1, ConfState((1, 2, 3)))
    node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
    node.campaign()
    assert node.role is RaftRole.FOLLOWER


@pytest.mark.parametrize("event", list(RoleEvent))
def test_a_leader_can_only_become_a_follower(event: RoleEvent) -> None:
    raft = Group(3).elect(1).nodes[1]
    if event in (RoleEvent.QUORUM_LOST, RoleEvent.REMOVED_AS_VOTER, RoleEvent.TERM_ENDED):
        raft.perform([event])
        assert (raft.leader, raft.role) == (0, RaftRole.FOLLOWER)
    else:
        with pytest.raises(RaftPanic, match="cannot happen to a leader"):
            raft.perform([event])


def test_a_candidate_that_cannot_win_does_not_delay_the_next_election() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3)), (1,), HardState(1, 0, 0)))
    for term in range(2, 2 + node.state.timer.timeout):
        node.receive(RaftMessage(MessageType.VOTE, to=1, sender=2, term=term))
        node.tick()
    assert node.role is RaftRole.PRE_CANDIDATE


def test_a_pre_vote_for_an_earlier_term_is_not_counted() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3)), (), HardState(4, 0, 0)))
    node.campaign()
    node.receive(RaftMessage(MessageType.PRE_VOTE_RESP, to=1, sender=2, term=4))
    assert node.role is RaftRole.PRE_CANDIDATE
    node.receive(RaftMessage(MessageType.PRE_VOTE_RESP, to=1, sender=2, term=5))
    assert node.role is RaftRole.CANDIDATE


def test_the_first_entry_of_a_term_is_empty() -> None:
    group = Group(3, logs={1: (1, 1), 2: (1, 1), 3: (1, 1)}).elect(2)
    assert group.log(2) == [(1, 1), (2, 1), (3, 2)]
    assert group.applied[2][-1] == RaftEntry(3, 2)
    assert group.log(1) == group.log(3) == group.log(2)
