"""Tests for `RawNode`: which messages it accepts, when it has a `Ready`, and what that holds.

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. `round_of(member)` processes one `Ready` of a member and
returns its messages, and `data(member)` returns the payloads that the member has applied.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import (
    LOCAL_TYPES,
    RESPONSE_TYPES,
    ConfState,
    HardState,
    MessageType,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.node import RaftRole, ReadState, StepLocalError, StepPeerNotFoundError
from tests.control.raft.core.groups import Group, node_with, storage_with

THREE = ConfState((1, 2, 3))


@pytest.mark.parametrize("kind", list(MessageType))
def test_local_messages_and_responses_from_unknown_peers_are_rejected(kind: MessageType) -> None:
    node = node_with(storage_with(THREE))
    message = RaftMessage(kind, to=1, sender=9)
    if kind in LOCAL_TYPES:
        with pytest.raises(StepLocalError):
            node.step(message)
    elif kind in RESPONSE_TYPES:
        with pytest.raises(StepPeerNotFoundError):
            node.step(message)
    assert not node.has_ready()


def test_ready_contains_only_changes() -> None:
    group = Group(3)
    node = group.nodes[1]
    node.campaign()
    ready = node.ready()
    assert ready.soft_state == (0, RaftRole.CANDIDATE)
    assert ready.hard_state == HardState(1, 1, 0)
    assert ready.must_sync
    node.advance()
    node.tick()
    assert not node.has_ready()
    node.step(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1))
    ready = node.ready()
    assert ready.soft_state == (2, RaftRole.FOLLOWER)
    assert ready.hard_state is None
    assert not ready.must_sync
    assert [m.type for m in ready.messages] == [MessageType.HEARTBEAT_RESP]
    node.advance()
    assert not node.has_ready()


def test_a_commit_alone_need_not_be_synced() -> None:
    node = node_with(storage_with(THREE, (1,), HardState(1, 2, 0)))
    node.step(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1, commit=1))
    ready = node.ready()
    assert ready.hard_state == HardState(1, 2, 1)
    assert not ready.must_sync
    assert [entry.index for entry in ready.committed_entries] == [1]


def test_has_ready_detects_each_kind_of_change() -> None:
    raft = (node := node_with(storage_with(THREE))).raft
    for arrange in (
        lambda: raft.read_states.append(ReadState(1, b"")),
        lambda: raft.log.unstable.put_snapshot(RaftSnapshot(4, 1, THREE)),
        lambda: setattr(raft.current, "leader", 2),
        lambda: setattr(raft.state, "vote", 2),
    ):
        assert not node.has_ready()
        arrange()
        assert node.has_ready()
        node.ready()
        node.advance()


def test_ready_must_be_advanced_before_the_next() -> None:
    group = Group(1)
    group.nodes[1].campaign()
    group.nodes[1].ready()
    with pytest.raises(RaftPanic, match="before advance"):
        group.nodes[1].ready()


def test_one_member_proposes_and_applies_in_two_rounds() -> None:
    group = Group(1).elect(1)
    group.nodes[1].propose(b"x")
    assert group.round_of(1) == []
    assert group.data(1) == []
    group.round_of(1)
    assert group.data(1) == [b"x"]
    assert not group.nodes[1].has_ready()


def test_a_status_is_a_copy() -> None:
    group = Group(3).elect(1)
    status = group.nodes[1].status()
    assert (status.id, status.applied, status.transferee) == (1, 1, 0)
    assert status.hard_state == HardState(1, 1, 1)
    assert sorted(status.progress) == [1, 2, 3]
    group.propose(1, b"x")
    assert status.progress[2].match == 1
    assert group.nodes[2].status().progress == {}


def test_step_does_not_mutate_the_message() -> None:
    group = Group(3).elect(1)
    message = RaftMessage(MessageType.READ_INDEX, to=2, sender=3)
    group.nodes[2].step(message)
    assert message == RaftMessage(MessageType.READ_INDEX, to=2, sender=3)
    (forwarded,) = [m for m in group.nodes[2].raft.messages if m.type is MessageType.READ_INDEX]
    assert (forwarded.sender, forwarded.to, forwarded.term) == (3, 1, 0)
