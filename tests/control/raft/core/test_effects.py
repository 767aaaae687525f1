"""Tests for the outside of `Raft`: which messages it accepts, and which effects it returns.

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. `round_of(member)` performs the effects of a member and
returns its messages, and `data(member)` returns the payloads that the member has applied.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.effects import ApplyEntries, ReadConfirmed, SendAfterWrite, WriteLog
from holdfast.control.raft.core.role import RaftRole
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
    node_with,
    perform,
    stand,
    storage_with,
    take,
)

THREE = ConfState((1, 2, 3))


@pytest.mark.parametrize("kind", [kind for kind in MessageType if kind.name.endswith("_RESP")])
def test_a_response_from_outside_the_group_is_ignored_with_its_term(kind: MessageType) -> None:
    node = Group(3).elect(1).nodes[1]
    node.receive(RaftMessage(kind, to=1, sender=9, term=5, reject=True))
    assert (node.role, node.term, node.has_effects()) == (RaftRole.LEADER, 1, False)


def test_effects_contain_only_changes() -> None:
    node = stand(node_with(storage_with(THREE)))
    assert take(node).write == WriteLog(1, HardState(1, 1, 0), None, [], [])
    node.on_written(1)
    node.tick()
    assert not node.has_effects()
    node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1))
    assert (node.leader, node.role) == (2, RaftRole.FOLLOWER)
    assert node.take_effects() == [RaftMessage(MessageType.HEARTBEAT_RESP, 2, 1, term=1)]
    assert not node.has_effects()
    assert node.take_effects() == []


def test_a_commit_alone_need_not_be_synced() -> None:
    node = node_with(storage_with(THREE, (1,), HardState(1, 2, 0)))
    node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1, commit=1))
    taken = take(node)
    assert taken.write.hard_state == HardState(1, 2, 1)
    assert not taken.write.is_awaited
    assert [entry.index for entry in taken.committed] == [1]


def test_has_effects_detects_each_kind_of_change() -> None:
    node = node_with(storage := storage_with(THREE))
    message = RaftMessage(MessageType.VOTE_RESP)
    for arrange in (
        lambda: node.perform([ReadConfirmed(1, b"")]),
        lambda: node.perform([message]),
        lambda: node.perform([SendAfterWrite(message)]),
        lambda: node.log.restore(RaftSnapshot(4, 1, THREE)),
        lambda: node.log.merge([RaftEntry(5, 1)]),
        lambda: node.log.commit_to(5),
        lambda: setattr(node.state, "vote", 2),
    ):
        assert not node.has_effects()
        arrange()
        assert node.has_effects()
        perform(node, storage)


def test_messages_come_before_the_write_the_apply_and_the_reads() -> None:
    node = node_with(storage_with(THREE, (1,), HardState(1, 0, 0)))
    read = RaftMessage(MessageType.READ_INDEX_RESP, 1, 2, term=1, index=1, entries=[RaftEntry()])
    node.receive(read)
    node.receive(RaftMessage(MessageType.APP, 1, 2, 1, 1, 1, [RaftEntry(2, 1)], commit=1))
    node.receive(RaftMessage(MessageType.HEARTBEAT, 1, 2, term=1))
    kinds = [type(effect) for effect in node.take_effects()]
    assert kinds == [RaftMessage, WriteLog, ApplyEntries, ReadConfirmed]


def test_one_member_proposes_and_applies_in_two_rounds() -> None:
    group = Group(1).elect(1)
    group.nodes[1].propose(b"x")
    assert group.round_of(1) == []
    assert group.data(1) == []
    group.round_of(1)
    assert group.data(1) == [b"x"]
    assert not group.nodes[1].has_effects()


def test_only_a_leader_knows_the_replicas() -> None:
    group = Group(3).elect(1)
    assert {member: each.match for member, each in group.nodes[1].replicas.items()} == {
        1: 1,
        2: 1,
        3: 1,
    }
    assert group.nodes[2].replicas == {}


def test_receive_does_not_mutate_the_message() -> None:
    group = Group(3).elect(1)
    message = RaftMessage(MessageType.READ_INDEX, to=2, sender=3)
    group.nodes[2].receive(message)
    assert message == RaftMessage(MessageType.READ_INDEX, to=2, sender=3)
    (forwarded,) = [m for m in group.round_of(2) if m.type is MessageType.READ_INDEX]
    assert (forwarded.sender, forwarded.to, forwarded.term) == (3, 1, 0)
