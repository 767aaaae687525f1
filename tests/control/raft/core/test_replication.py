"""Tests for log replication and the commit rules (Raft paper, sections 5.3 and 5.4.2).

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. `round_of(i)` performs the effects of node i and returns
its messages without delivering them. `data(i)` returns the payloads that node i has applied, and
`cut` lists the links that drop all messages.

A log is written as the terms of its entries: (1, 2) is an entry of term 1 and then one of term 2.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.replica import Probing
from holdfast.control.raft.errors import ProposalDroppedError, RaftPanic
from holdfast.control.raft.messages import (
    NO_LIMIT,
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
)
from tests.control.raft.core.groups import (
    Group,
    node_with,
    perform,
    storage_with,
    take,
)

THREE = ConfState((1, 2, 3))
"""A configuration with the voters 1, 2 and 3."""


def test_leader_replicates_proposals_and_commits_at_a_majority() -> None:
    group = Group(3).elect(1)
    group.nodes[1].propose(b"x")
    messages = group.round_of(1)
    appends = [m for m in messages if m.type is MessageType.APP]
    assert [(m.to, m.index, m.log_term, m.commit) for m in appends] == [(2, 1, 1, 1), (3, 1, 1, 1)]
    assert all(m.entries == [RaftEntry(2, 1, data=b"x")] for m in appends)
    group.deliver([m for m in messages if m.to == 2])
    group.run()
    assert group.data(1) == group.data(2) == [b"x"]


@pytest.mark.parametrize(
    ("size", "acks", "committed"),
    [(1, (), True), (3, (), False), (3, (2,), True), (5, (2,), False), (5, (2, 3), True)],
)
def test_an_entry_is_committed_by_a_majority(
    size: int, acks: tuple[int, ...], committed: bool
) -> None:
    group = Group(size).elect(1)
    group.isolate(*(i for i in group.nodes if i != 1 and i not in acks))
    group.propose(1, b"x")
    assert group.data(1) == ([b"x"] if committed else [])
    assert all(group.data(i) == group.data(1) for i in acks)


@pytest.mark.parametrize("tail", [(), (2,), (1,), (1, 1), (1, 2)])
def test_a_new_leader_commits_the_entries_of_older_terms_with_its_first(
    tail: tuple[int, ...],
) -> None:
    """`tail` holds the terms of the entries that only the new leader has."""
    group = Group(3, logs={1: tail}).elect(1)
    expected = [b"%d" % i for i in range(1, len(tail) + 1)]
    assert group.data(1) == group.data(2) == group.data(3) == expected


@pytest.mark.parametrize(("acked", "commit"), [(1, 0), (2, 0), (3, 3)])
def test_only_an_entry_of_the_current_term_is_committed_by_counting_replicas(
    acked: int, commit: int
) -> None:
    group = Group(3, logs={1: (1, 2)})
    group.should_drop = lambda m: m.type in (MessageType.APP, MessageType.APP_RESP)
    leader = group.elect(1).nodes[1]
    assert leader.term == 3
    leader.receive(RaftMessage(MessageType.APP_RESP, to=1, sender=2, term=3, index=acked))
    assert leader.log.committed == commit


@pytest.mark.parametrize(
    ("index", "term", "reject", "hint"),
    [
        (0, 0, False, (0, 0)),
        (1, 1, False, (0, 0)),
        (2, 2, False, (0, 0)),
        (1, 2, True, (1, 1)),
        (2, 3, True, (2, 2)),
        (3, 3, True, (2, 2)),
        (2, 1, True, (1, 1)),
    ],
)
def test_follower_rejects_an_append_without_a_matching_entry(
    index: int, term: int, reject: bool, hint: tuple[int, int]
) -> None:
    """`hint` is the response's (`reject_hint`, `log_term`), from which the leader probes again."""
    node = node_with(storage_with(THREE, (1, 2), HardState(term=2)))
    node.receive(RaftMessage(MessageType.APP, to=1, sender=2, term=3, index=index, log_term=term))
    (response,) = take(node).sent
    assert (response.index, response.reject) == (index, reject)
    assert (response.reject_hint, response.log_term) == hint


@pytest.mark.parametrize(
    ("index", "term", "terms", "log", "written"),
    [
        (2, 2, (3,), (1, 2, 3), (3,)),
        (1, 1, (3, 4), (1, 3, 4), (3, 4)),
        (0, 0, (1,), (1, 2), ()),  # Already present, so later entries are kept.
        (0, 0, (3,), (3,), (3,)),
        (0, 0, (1, 2, 2), (1, 2, 2), (2,)),
        (1, 1, (), (1, 2), ()),
    ],
)
def test_conflicting_entry_truncates_the_log(
    index: int, term: int, terms: tuple[int, ...], log: tuple[int, ...], written: tuple[int, ...]
) -> None:
    """Append entries with `terms` after (`index`, `term`) to a log with the terms (1, 2).

    `log` holds the terms of the resulting log, and `written` those of the entries to be stored.
    """
    storage = storage_with(THREE, (1, 2), HardState(term=2))
    node = node_with(storage)
    entries = [RaftEntry(index + i, entry_term) for i, entry_term in enumerate(terms, 1)]
    node.receive(
        RaftMessage(
            MessageType.APP, sender=2, to=1, term=4, index=index, log_term=term, entries=entries
        )
    )
    assert tuple(e.term for e in perform(node, storage).write.entries) == written
    assert tuple(e.term for e in storage.entries(1, storage.last_index() + 1, NO_LIMIT)) == log


@pytest.mark.parametrize(
    ("entries", "commit", "committed"),
    [((), 1, 1), ((), 9, 2), ((RaftEntry(3, 2),), 3, 3), ((RaftEntry(3, 2),), 9, 3), ((), 0, 0)],
)
def test_a_follower_commits_up_to_the_leader_commit_within_its_log(
    entries: tuple[RaftEntry, ...], commit: int, committed: int
) -> None:
    """`commit` is the leader's commit index, and `committed` the follower's resulting one."""
    node = node_with(storage_with(THREE, (1, 2), HardState(term=2)))
    node.receive(
        RaftMessage(
            MessageType.APP, sender=2, to=1, term=2, index=2, log_term=2, entries=entries,
            commit=commit,
        )
    )  # fmt: skip
    assert node.log.committed == committed


def test_duplicates_and_late_appends_do_no_harm() -> None:
    group = Group(3).elect(1).propose(1, b"a", b"b", b"c")
    before = [group.log(i) for i in group.nodes]
    for message in list(group.sent):
        group.deliver([message, message])
    group.run()
    assert [group.log(i) for i in group.nodes] == before
    assert group.data(2) == [b"a", b"b", b"c"]


def test_an_append_below_the_commit_index_returns_the_commit_index() -> None:
    group = Group(3).elect(1).propose(1, b"a", b"b")
    node = group.nodes[2]
    node.receive(RaftMessage(MessageType.APP, to=2, sender=1, term=1, index=1, log_term=9))
    (response,) = group.round_of(2)
    assert (response.type, response.index, response.reject) == (MessageType.APP_RESP, 3, False)


def test_a_commit_index_beyond_the_log_panics() -> None:
    node = node_with(storage_with(THREE, (1,), HardState(term=1)))
    with pytest.raises(RaftPanic, match="lost"):
        node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1, commit=9))


def test_an_acknowledgement_beyond_the_log_is_ignored() -> None:
    group = Group(3).elect(1)
    group.nodes[1].receive(RaftMessage(MessageType.APP_RESP, to=1, sender=2, term=1, index=9))
    assert group.nodes[1].replicas[2].match == 1


def test_a_conflict_with_a_committed_entry_panics() -> None:
    node = node_with(storage_with(THREE, (1, 1), HardState(1, 0, 2)))
    with pytest.raises(RaftPanic, match="committed"):
        node.log.merge([RaftEntry(1, 2)])


# Figure 7 of the Raft paper: the log of the leader of term 8, and possible follower logs.
LEADER = (1, 1, 1, 4, 4, 5, 5, 6, 6, 6)
PAPER_FOLLOWER_LOGS = {
    "a": LEADER[:9],
    "b": LEADER[:4],
    "c": (*LEADER, 6),
    "d": (*LEADER, 7, 7),
    "e": (1, 1, 1, 4, 4, 4, 4),
    "f": (1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3),
}


@pytest.mark.parametrize("name", list(PAPER_FOLLOWER_LOGS))
@pytest.mark.parametrize("max_size", [NO_LIMIT, 0])
def test_leader_repairs_any_follower_log(name: str, max_size: int) -> None:
    logs = {1: LEADER, 2: PAPER_FOLLOWER_LOGS[name], 3: ()}
    group = Group(3, logs=logs, bytes_per_message=max_size)
    group.storages[1].set_hard_state(HardState(term=7))
    leader = group.join(1, group.storages[1])
    group.elect(1)  # Member 3 has an empty log and votes for it.
    assert leader.term == 8
    assert group.log(1) == group.log(2) == group.log(3)
    assert group.log(1)[:10] == list(enumerate(LEADER, 1))


def test_divergent_log_takes_one_probe_per_term() -> None:
    leader_terms, follower_terms = (1, *(3,) * 60, 5), (1, *(2,) * 80)
    group = Group(3, logs={1: leader_terms, 2: follower_terms, 3: ()}).elect(1)
    assert group.log(1) == group.log(2)
    rejected = [m for m in group.of_type(MessageType.APP_RESP) if m.reject and m.sender == 2]
    assert len(rejected) <= 3


class TestProposals:
    def test_are_dropped_by_followers(self) -> None:
        group = Group(3).elect(1)
        with pytest.raises(ProposalDroppedError):
            group.nodes[2].propose(b"x")

    @pytest.mark.parametrize("candidate", [False, True])
    def test_are_dropped_without_a_leader(self, candidate: bool) -> None:
        group = Group(3)
        group.isolate(1)
        if candidate:
            group.stand(1)
        with pytest.raises(ProposalDroppedError):
            group.nodes[1].propose(b"x")


class TestFlow:
    """Tests for flow control: in-flight data is bounded, and lost messages are detected."""

    def test_proposals_between_two_batches_share_an_append(self) -> None:
        group = Group(2).elect(1)
        for _ in range(10):
            group.nodes[1].propose(b"x")
        assert [len(m.entries) for m in group.round_of(1)] == [10]

    def test_a_window_of_messages_bounds_the_flow(self) -> None:
        group = Group(2, inflight_messages=3).elect(1)
        leader = group.nodes[1]
        appends = []
        for _ in range(10):
            leader.propose(b"x")
            appends += group.round_of(1)
        assert [len(m.entries) for m in appends] == [1, 1, 1]
        group.deliver(appends[:1])
        group.deliver(group.round_of(2))
        next_appends = [m for m in group.round_of(1) if m.type is MessageType.APP]
        assert sum(len(m.entries) for m in next_appends) == 7  # The freed slot carries the rest.
        group.deliver([*appends[1:], *next_appends])
        assert group.run().data(2) == [b"x"] * 10

    def test_a_window_of_bytes_bounds_the_flow(self) -> None:
        group = Group(2, bytes_per_message=0, inflight_bytes=250).elect(1)
        leader = group.nodes[1]
        for _ in range(8):
            leader.propose(b"x" * 100)
        appends = [m for m in group.round_of(1) if m.type is MessageType.APP]
        assert len(appends) == 3
        group.deliver(appends)
        assert group.run().data(2) == [b"x" * 100] * 8

    def test_messages_are_cut_at_the_limit_of_bytes(self) -> None:
        entry_size = RaftEntry(2, 1, data=b"x" * 100).size
        group = Group(2, bytes_per_message=2 * entry_size).elect(1)
        group.isolate(2)
        group.propose(1, *[b"x" * 100] * 7)
        group.heal()
        group.nodes[1].on_unreachable(2)
        group.sent.clear()
        group.tick(1)
        sizes = [len(m.entries) for m in group.of_type(MessageType.APP) if m.entries]
        assert max(sizes) == 2
        assert group.data(2) == [b"x" * 100] * 7

    def test_a_full_window_of_lost_messages_recovers_by_heartbeats(self) -> None:
        group = Group(2, inflight_messages=2).elect(1)
        group.should_drop = lambda m: m.type is MessageType.APP
        group.propose(1, b"a").propose(1, b"b").propose(1, b"c")
        mode = group.nodes[1].replicas[2].mode
        assert not (mode.window.has_room or mode.is_due)
        group.heal()
        group.tick(1)
        assert group.data(2) == [b"a", b"b", b"c"]

    def test_an_unreachable_follower_is_probed_and_one_message_at_a_time(self) -> None:
        group = Group(2).elect(1)
        group.isolate(2)
        leader = group.nodes[1]
        leader.on_unreachable(2)
        group.propose(1, b"a").propose(1, b"b").propose(1, b"c")
        assert isinstance(leader.replicas[2].mode, Probing)
        assert len([m for m in group.of_type(MessageType.APP) if m.entries and m.to == 2]) == 2
        group.heal()
        group.tick(1)
        assert leader.replicas[2].is_streaming
        assert group.data(2) == [b"a", b"b", b"c"]

    def test_reports_about_non_members_are_ignored(self) -> None:
        group = Group(2).elect(1)
        group.nodes[1].on_unreachable(9)
        group.nodes[1].on_snapshot_ended(9, has_arrived=True)
        group.nodes[2].on_unreachable(1)
        assert not group.nodes[1].has_effects()

    def test_commit_indexes_never_run_ahead_of_what_a_follower_has(self) -> None:
        group = Group(3).elect(1)
        group.isolate(3)
        group.propose(1, b"a", b"b")
        group.should_drop = lambda m: m.type is MessageType.APP and m.to == 3
        group.cut = []
        group.sent.clear()
        group.tick(1)
        (heartbeat,) = [m for m in group.of_type(MessageType.HEARTBEAT) if m.to == 3]
        assert heartbeat.commit == 1


class TestUncommittedLimit:
    def test_proposals_are_dropped_above_the_limit_until_entries_commit(self) -> None:
        group = Group(3, uncommitted_bytes=250).elect(1)
        leader = group.nodes[1]
        group.isolate(1)
        for _ in range(2):
            leader.propose(b"x" * 100)
        with pytest.raises(ProposalDroppedError):
            leader.propose(b"x" * 100)
        leader.propose(b"")  # Empty proposals do not count.
        leader.propose(b"x" * 50)
        group.heal()
        group.tick(1)
        group.propose(1, b"y" * 240)
        assert group.data(2)[-1] == b"y" * 240

    def test_first_uncommitted_proposal_may_exceed_the_limit(self) -> None:
        group = Group(3, uncommitted_bytes=10).elect(1).propose(1, b"x" * 1000)
        assert group.data(3) == [b"x" * 1000]

    def test_size_is_reset_in_a_new_term(self) -> None:
        group = Group(3, uncommitted_bytes=100).elect(1)
        group.should_drop = lambda m: m.type is MessageType.APP
        group.propose(1, b"x" * 100).elect(2).tick(2).elect(1)
        assert group.nodes[1].term == 3
        group.propose(1, b"y" * 100).heal()
        assert group.tick(1).data(3) == [b"x" * 100, b"y" * 100]
