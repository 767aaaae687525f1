"""Crashes, restarts, duplicates, failed snapshots and limits, each checked by its outcome.

Every scenario runs on a log in memory and on the store's SQLite tables. `Stage` explains the steps.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from holdfast.control.raft.core.effects import ReadConfirmed
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import (
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
    ConfState,
    MessageType,
    entries_size,
)
from tests.control.raft.core.disks import KINDS
from tests.control.raft.core.stage import BASE, Stage, StagedMember


@pytest.fixture(params=sorted(KINDS))
def stage(request: pytest.FixtureRequest) -> Iterator[Stage]:
    with closing(KINDS[request.param]()) as logs:
        yield Stage(logs)


def explicit_change(*changes: tuple[ConfChangeType, int]) -> ConfChangeV2:
    singles = tuple(ConfChangeSingle(*change) for change in changes)
    return ConfChangeV2(ConfChangeTransition.JOINT_EXPLICIT, singles)


def contents(stage: Stage) -> set[bytes]:
    return {member.content for member in stage.members}


def test_byte_limits(stage: Stage) -> None:
    """An entry with 8 bytes of data has an encoded size of 14."""
    one, two, three = stage.start(3, bytes_per_message=30, inflight_bytes=40, uncommitted_bytes=50)
    stage.elect(one)
    for _ in range(6):
        one.node.propose(b"12345678")
        one.collect()
    with pytest.raises(ProposalDroppedError):
        one.node.propose(b"12345678")
    assert sum(len(append.entries) for append in stage.take(three.id)) == 5
    stage.settle(one, two)
    one.node.propose(b"12345678")
    stage.heartbeat(one)
    assert contents(stage) == {b"12345678" * 7}
    assert max(entries_size(message.entries) for message in stage.sent) == 28

    one.node.propose(b"L" * 60)
    with pytest.raises(ProposalDroppedError):
        one.node.propose(b"x")
    stage.settle()
    stage.commit(one, b"x")
    assert three.content.endswith(b"L" * 60 + b"x")


def test_byte_limit_of_applying(stage: Stage) -> None:
    (one,) = stage.start(1, applying_bytes=30)
    stage.elect(one)
    for data in (*[b"12345678"] * 4, b"L" * 40):
        one.node.propose(data)
    one.write()
    for count in (2, 2, 1):
        assert [len(request.entries) for request in one.applies] == [count]
        one.apply()
    assert one.content == b"12345678" * 4 + b"L" * 40


def test_a_crash_before_a_write_loses_nothing_that_was_promised(stage: Stage) -> None:
    one, two, three = stage.start(3)
    one.stand()
    one.collect()
    one.restart()
    assert one.node.term == 0
    stage.network.clear()

    one.stand()
    one.write()
    two.receive()
    two.restart()
    assert two.node.vote == 0
    assert not stage.take(one.id)
    stage.settle(one, three)
    assert one.leads
    stage.settle()

    one.node.propose(b"again")
    one.collect()
    two.receive()
    two.restart()
    stage.settle(one, three)
    assert (two.stored, one.node.replicas[2].match) == (b"", BASE + 1)
    stage.heartbeat(one)
    assert contents(stage) == {b"again"}


def test_a_crash_before_applying_applies_each_entry_once(stage: Stage) -> None:
    (one,) = stage.start(1)
    stage.elect(one)
    stage.commit(one, b"a")
    one.node.propose(b"b")
    one.write()
    one.restart()
    assert one.content == b"a"
    stage.settle()
    assert one.content == b"ab"


def test_an_entry_that_only_the_followers_wrote_stays_committed(stage: Stage) -> None:
    one, two, three = stage.start(3)
    stage.elect(one)
    one.node.propose(b"kept")
    one.collect()
    stage.settle(two, three)
    one.receive()
    assert one.node.log.committed == BASE + 2
    one.restart()
    assert one.stored == b""
    stage.elect(one)
    assert not one.leads
    stage.elect(two)
    assert contents(stage) == {b"kept"}


def test_a_duplicated_request_is_served_twice(stage: Stage) -> None:
    one, two, three = stage.start(3)
    stage.elect(one)
    two.node.read_index(b"r")
    two.collect()
    stage.network *= 2
    stage.settle()
    assert [read.context for read in two.reads] == [b"r", b"r"]

    one.node.transfer_leader(three.id)
    one.collect()
    stage.network *= 2
    stage.settle()
    assert (three.leads, three.node.term) == (True, 2)


def test_a_duplicated_response_counts_once(stage: Stage) -> None:
    one, two, *_ = stage.start(5)
    one.stand()
    one.write()
    stage.settle(two)
    stage.network += stage.take(one.id) * 3
    stage.settle(one)
    assert not one.leads
    stage.settle()

    one.node.propose(b"x")
    one.write()
    stage.settle(two)
    stage.network += stage.take(one.id) * 3
    stage.settle(one)
    assert one.content == b""


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_replaying_every_message_changes_nothing(stage: Stage, has_new_leader: bool) -> None:
    one, two, _ = stage.start(3)
    stage.elect(one)
    stage.commit(one, b"a")
    leader = two if has_new_leader else one
    stage.elect(leader)
    stage.commit(leader, b"b")
    stage.network += reversed(stage.sent)
    stage.settle()
    assert {member.stored for member in stage.members} == contents(stage) == {b"ab"}
    assert leader.leads


def test_a_read_waits_for_a_commit_in_the_term_and_for_a_quorum(stage: Stage) -> None:
    one, two, three = stage.start(3)
    stage.elect(three)
    two.node.forget_leader()
    one.stand()
    one.write()
    stage.settle(two, three)
    one.receive()
    one.node.read_index(b"early")
    stage.settle(one)
    assert one.leads
    assert not one.reads
    stage.settle()
    assert one.reads == [ReadConfirmed(BASE + 2, b"early")]

    one.node.read_index(b"cut off")
    stage.settle(one)
    stage.network.clear()
    assert len(one.reads) == 1
    one.node.read_index(b"next")
    stage.settle(one, two)
    assert [read.context for read in one.reads[1:]] == [b"cut off", b"next"]


def test_a_read_needs_both_halves_of_a_joint_configuration(stage: Stage) -> None:
    one, two, _ = stage.start(3)
    four, five = stage.add(), stage.add()
    stage.elect(one)
    add, remove = ConfChangeType.ADD_NODE, ConfChangeType.REMOVE_NODE
    one.node.propose_change(explicit_change((add, 4), (add, 5), (remove, 2), (remove, 3)))
    stage.settle()
    one.node.read_index(b"r")
    stage.settle(one, four, five)
    assert not one.reads
    stage.settle(one, two)
    assert one.reads == [ReadConfirmed(BASE + 2, b"r")]


def test_a_sole_voter_answers_reads_once_it_has_committed_in_its_term(stage: Stage) -> None:
    (one,) = stage.start(1)
    stage.elect(one)
    one.restart()
    one.node.campaign()
    one.node.read_index(b"as a candidate")
    one.write()
    one.node.read_index(b"as the leader")
    one.collect()
    assert one.reads == [ReadConfirmed(BASE + 2, b"as the leader")]


def test_term_vote_and_log_survive_a_restart_and_the_role_does_not(stage: Stage) -> None:
    one, two, _ = stage.start(3)
    stage.elect(one)
    stage.commit(one, b"a")
    two.restart()
    assert (two.node.hard_state, two.node.leader) == ((1, 1, BASE + 2), 0)
    one.node.propose(b"b")
    one.write()
    one.restart()
    stage.settle()
    assert (one.leads, one.stored, contents(stage)) == (False, b"ab", {b"a"})
    stage.elect(one)
    assert contents(stage) == {b"ab"}


def test_a_restart_within_a_joint_configuration(stage: Stage) -> None:
    one, two, three = stage.start(3)
    stage.elect(one)
    one.node.propose_change(explicit_change((ConfChangeType.ADD_LEARNER_NODE, 3)))
    stage.settle()
    joint = ConfState((1, 2), voters_outgoing=(1, 2, 3), learners_next=(3,))
    one.restart()
    two.restart(applied=BASE + 1)
    assert (one.node.state.conf, two.node.state.conf) == (joint, ConfState((1, 2, 3)))
    stage.elect(one)
    assert two.node.state.conf == joint
    one.node.propose_change(ConfChangeV2())
    stage.settle()
    three.restart()
    assert three.node.state.conf == ConfState((1, 2), learners=(3,))


@pytest.mark.parametrize(("applied", "compacted"), [(BASE, 0), (BASE + 2, 0), (BASE + 2, BASE + 2)])
def test_a_restart_replays_what_the_state_lacks(stage: Stage, applied: int, compacted: int) -> None:
    one, two, _ = stage.start(3)
    stage.elect(one)
    for data in (b"a", b"b", b"c"):
        stage.commit(one, data)
    if compacted:
        two.disk.compact(compacted)
    two.restart(applied)
    assert two.content != b"abc"
    stage.settle(two)
    assert two.content == b"abc"


def test_a_vote_survives_a_restart(stage: Stage) -> None:
    one, two, three = stage.start(3)
    one.stand()
    one.write()
    stage.take(three.id)
    stage.settle(two)
    two.restart()
    three.stand()
    stage.settle(two, three)
    assert not three.leads
    one.receive(MessageType.VOTE_RESP)
    assert (one.leads, one.node.term) == (True, 1)


def leader_and_empty_member(stage: Stage) -> tuple[StagedMember, StagedMember]:
    """Return a leader that has compacted b"old", and a voter that has just started without it."""
    one, _ = stage.start(3, present=2)
    stage.elect(one)
    stage.commit(one, b"old")
    one.disk.compact(BASE + 2)
    stage.network.clear()
    return one, stage.add()


def run_until_snapshot(stage: Stage, leader: StagedMember, member: StagedMember) -> bool:
    """Send heartbeats, and go on until a snapshot is in the network. Return whether one is."""
    leader.node.send_heartbeats()
    for _ in range(3):
        stage.settle(leader)
        if any(message.type is MessageType.SNAP for message in stage.network):
            return True
        stage.settle(member)
    return False


def test_a_duplicated_or_late_snapshot_takes_nothing_back(stage: Stage) -> None:
    one, three = leader_and_empty_member(stage)
    assert run_until_snapshot(stage, one, three)
    (snapshot,) = stage.take(three.id, MessageType.SNAP)
    stage.network += [snapshot, snapshot]
    stage.commit(one, b"new")
    stage.network.append(snapshot)
    stage.settle()
    assert (three.stored, three.content) == (b"new", b"oldnew")


@pytest.mark.parametrize("is_written", [False, True])
def test_a_crash_while_a_snapshot_is_installed(stage: Stage, is_written: bool) -> None:
    one, three = leader_and_empty_member(stage)
    assert run_until_snapshot(stage, one, three)
    three.receive()
    if is_written:
        three.write()
    three.restart()
    assert bool(stage.take(one.id, MessageType.APP_RESP)) is is_written
    assert three.content == (b"old" if is_written else b"")
    assert three.node.state.members == ((1, 2, 3) if is_written else ())
    one.node.on_snapshot_ended(three.id, has_arrived=False)
    stage.heartbeat(one)
    stage.commit(one, b"new")
    assert contents(stage) == {b"oldnew"}


def test_a_snapshot_is_retried_until_it_arrives(stage: Stage) -> None:
    one, three = leader_and_empty_member(stage)
    one.has_snapshots = False
    assert not run_until_snapshot(stage, one, three)
    one.has_snapshots = True
    for is_reported_as_sent in (False, True):
        assert run_until_snapshot(stage, one, three)
        stage.take(three.id)
        assert not run_until_snapshot(stage, one, three), "it may still be on its way"
        one.node.on_snapshot_ended(three.id, has_arrived=is_reported_as_sent)
        one.collect()
        assert not stage.take(three.id), "the leader waits for a sign of life"
    stage.heartbeat(one)
    for ok in (True, False):
        one.node.on_snapshot_ended(three.id, ok)
    assert one.node.replicas[3].is_streaming
    stage.commit(one, b"new")
    assert contents(stage) == {b"oldnew"}
