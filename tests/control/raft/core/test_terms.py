"""Tests for Raft terms: a node that sees a higher term adopts it (Raft paper, section 5.1).

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.candidate import TRANSFER_CONTEXT
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import ConfState, HardState, MessageType, RaftMessage
from tests.control.raft.core.groups import (
    Group,
    comparable_status,
    node_with,
    storage_with,
    take,
)


def _in_role(role: RaftRole) -> Group:
    group = Group(3)
    if role is RaftRole.LEADER:
        group.elect(1)
    elif role is not RaftRole.FOLLOWER:
        group.isolate(1)
        (group.stand if role is RaftRole.CANDIDATE else group.campaign)(1)
    assert group.role(1) is role
    return group


@pytest.mark.parametrize("role", list(RaftRole))
def test_append_with_a_higher_term_makes_the_node_a_follower(role: RaftRole) -> None:
    node = _in_role(role).nodes[1]
    node.receive(RaftMessage(MessageType.APP, to=1, sender=2, term=7))
    assert (node.role, node.term, node.leader) == (RaftRole.FOLLOWER, 7, 2)


@pytest.mark.parametrize("role", list(RaftRole))
def test_vote_request_with_a_higher_term_clears_the_leader(role: RaftRole) -> None:
    node = _in_role(role).nodes[1]
    context = TRANSFER_CONTEXT if role is RaftRole.LEADER else b""  # A leader ignores any other.
    node.receive(RaftMessage(MessageType.VOTE, 1, 2, term=7, index=9, log_term=6, context=context))
    assert (node.role, node.term, node.leader) == (RaftRole.FOLLOWER, 7, 0)
    assert node.vote == 2


@pytest.mark.parametrize("kind", [MessageType.APP, MessageType.HEARTBEAT, MessageType.VOTE])
def test_an_older_term_changes_nothing(kind: MessageType) -> None:
    node = node_with(storage_with(ConfState((1, 2, 3)), (1,), HardState(term=3)))
    node.receive(RaftMessage(kind, to=1, sender=2, term=2, index=1, log_term=1, commit=1))
    assert node.leader == 0
    assert node.hard_state == HardState(3, 0, 0)
    taken = take(node)
    assert not (taken.messages or taken.write.hard_state or taken.write.number or taken.committed)
    assert len(taken.write.replies) == (kind is not MessageType.VOTE)


@pytest.mark.parametrize("kind", [MessageType.APP, MessageType.HEARTBEAT])
def test_stale_leader_is_sent_the_higher_term(kind: MessageType) -> None:
    storage = storage_with(ConfState((1, 2, 3)), (1,), HardState(term=3))
    node = node_with(storage)
    node.receive(RaftMessage(kind, to=1, sender=2, term=2))
    (response,) = take(node).sent
    assert (response.type, response.to, response.term) == (MessageType.APP_RESP, 2, 3)


def test_an_old_pre_vote_is_refused_in_the_newer_term() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3)), (1,), HardState(term=3)))
    node.receive(RaftMessage(MessageType.PRE_VOTE, to=1, sender=2, term=2))
    (response,) = take(node).sent
    assert (response.type, response.term, response.reject) == (MessageType.PRE_VOTE_RESP, 3, True)


def test_node_starts_as_a_follower_without_a_leader() -> None:
    node = node_with(storage_with(ConfState((1, 2, 3))))
    assert (node.leader, node.role) == (0, RaftRole.FOLLOWER)
    assert not node.has_effects()


@pytest.mark.parametrize("kind", [MessageType.HEARTBEAT_RESP, MessageType.TIMEOUT_NOW])
@pytest.mark.parametrize("role", [RaftRole.CANDIDATE, RaftRole.PRE_CANDIDATE])
def test_candidates_ignore_irrelevant_messages(kind: MessageType, role: RaftRole) -> None:
    node = _in_role(role).nodes[1]
    before = comparable_status(node)
    node.receive(RaftMessage(kind, to=1, sender=2, term=node.term))
    assert comparable_status(node) == before
