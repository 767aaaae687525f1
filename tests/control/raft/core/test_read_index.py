"""Tests for linearizable reads with ReadIndex (Raft dissertation 6.4, Raft paper section 8).

A quorum must confirm each read, and the leader must first commit an entry in its own term.

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. `round_of` performs a node's effects, and returns
its messages without delivering them.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.effects import ReadConfirmed
from holdfast.control.raft.core.reads import READS_MAX
from holdfast.control.raft.messages import (
    ConfChange,
    ConfChangeType,
    MessageType,
    RaftEntry,
    RaftMessage,
)
from tests.control.raft.core.groups import Group


@pytest.mark.parametrize("reader", [1, 2])
@pytest.mark.parametrize("size", [1, 3, 5])
def test_a_read_gets_the_commit_index(reader: int, size: int) -> None:
    group = Group(size).elect(1).propose(1, b"a", b"b")
    reader = min(reader, size)
    group.nodes[reader].read_index(b"r")
    group.run()
    assert group.reads[reader] == [ReadConfirmed(3, b"r")]


def test_one_heartbeat_round_confirms_all_pending_reads() -> None:
    group = Group(3).elect(1)
    group.isolate(1)
    for name in (b"a", b"b", b"c"):
        group.nodes[1].read_index(name)
    group.run()
    assert not group.reads[1]
    group.heal()
    group.sent.clear()
    group.tick(1)
    assert [read.context for read in group.reads[1]] == [b"a", b"b", b"c"]
    assert len(group.of_type(MessageType.HEARTBEAT)) == 2


def test_read_is_not_confirmed_without_a_quorum() -> None:
    group = Group(5).elect(1)
    group.isolate(3, 4, 5)
    group.nodes[1].read_index(b"r")
    group.run()
    group.tick(1, 3)
    assert not group.reads[1]


def test_earlier_heartbeat_does_not_confirm_a_later_read() -> None:
    group = Group(3).elect(1)
    leader = group.nodes[1]
    leader.read_index(b"a")
    early = [m for m in group.round_of(1) if m.to == 2]
    leader.read_index(b"b")
    group.round_of(1)  # These messages are dropped.
    group.deliver(early)
    group.run()
    assert [read.context for read in group.reads[1]] == [b"a"]


def test_a_new_leader_serves_reads_only_after_a_commit_in_its_term() -> None:
    group = Group(3).elect(1).propose(1, b"a")
    group.isolate(1)
    group.should_drop = lambda m: m.type is MessageType.APP_RESP and m.to == 2
    group.elect(2)
    group.nodes[2].read_index(b"mine")
    group.nodes[3].read_index(b"theirs")
    group.run()
    assert not group.reads[2]
    group.should_drop = lambda _m: False
    group.tick(2)
    assert group.reads[2] == [ReadConfirmed(3, b"mine")]
    assert group.reads[3] == [ReadConfirmed(3, b"theirs")]


def test_a_single_member_serves_reads_only_after_a_commit_in_its_term() -> None:
    group = Group(1, logs={1: (1, 1)})
    node = group.nodes[1]
    node.campaign()
    group.round_of(1)  # Elected, but its first entry is not durable yet.
    node.read_index(b"r")
    assert node.has_effects()
    group.round_of(1)
    assert not group.reads[1]
    group.run()
    assert group.reads[1] == [ReadConfirmed(3, b"r")]


def test_a_deposed_leader_serves_no_reads() -> None:
    group = Group(3).elect(1).propose(1, b"a")
    group.isolate(1)
    group.nodes[1].read_index(b"old")
    group.run()
    group.elect(2)
    group.propose(2, b"b")
    group.heal()
    group.tick(2)
    group.tick(1, 3)
    assert not group.reads[1]
    group.isolate(2)
    group.elect(1)
    group.tick(1, 3)
    assert not group.reads[1]  # Not even after it is elected again.


def test_pending_reads_are_dropped_when_the_term_ends() -> None:
    group = Group(3)
    group.should_drop = lambda m: m.type is MessageType.APP
    group.elect(1)
    group.nodes[1].read_index(b"r")
    group.elect(2)
    group.heal()
    group.tick(2).elect(1).tick(1)
    assert not group.reads[1]


def test_without_a_leader_reads_are_dropped() -> None:
    group = Group(3)
    group.nodes[1].read_index(b"r")
    assert not group.nodes[1].has_effects()


def test_reads_that_waited_for_a_removed_voter_are_answered() -> None:
    group = Group(2).elect(1)
    group.should_drop = lambda m: m.type is MessageType.HEARTBEAT_RESP
    group.nodes[1].read_index(b"r")
    group.run()
    group.nodes[1].propose_change(ConfChange(ConfChangeType.REMOVE_NODE, 2))
    group.run()
    assert group.reads[1] == [ReadConfirmed(1, b"r")]


def test_malformed_reads_are_ignored() -> None:
    group = Group(3).elect(1)
    for entries in ([], [RaftEntry(), RaftEntry()]):
        group.nodes[1].receive(RaftMessage(MessageType.READ_INDEX, to=1, sender=2, entries=entries))
        response = RaftMessage(MessageType.READ_INDEX_RESP, to=2, sender=1, term=1, entries=entries)
        group.nodes[2].receive(response)
    assert not group.nodes[1].has_effects()
    assert not group.nodes[2].has_effects()


@pytest.mark.parametrize("context", [b"", b"?", (2).to_bytes(8, "little")])
def test_a_response_that_names_no_known_round_confirms_nothing(context: bytes) -> None:
    group = Group(3).elect(1)
    group.isolate(1)
    group.nodes[1].read_index(b"r")
    group.run()
    kind = MessageType.HEARTBEAT_RESP
    group.nodes[1].receive(RaftMessage(kind, to=1, sender=2, term=1, context=context))
    assert not group.run().reads[1]


def test_the_waiting_reads_are_bounded() -> None:
    group = Group(3).elect(1)
    for _ in range(READS_MAX + 1):
        group.nodes[1].read_index(b"r")
    assert len(group.run().reads[1]) == READS_MAX
    group.nodes[1].read_index(b"later")
    assert group.run().reads[1][-1].context == b"later"
