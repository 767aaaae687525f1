"""Tests for writes and applies that run beside the node (Raft dissertation, section 3.8).

A node must not acknowledge anything before it is durable.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.raft.core.effects import ApplyEntries, WriteLog
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import (
    ConfChange,
    ConfChangeType,
    ConfState,
    EntryType,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.storage import MemoryStorage
from tests.control.raft.core.groups import (
    node_with,
    stand,
    storage_with,
    store,
)

THREE = ConfState((1, 2, 3))
"""A configuration with three voters. The node under test is member 1."""


class SlowNode:
    """A node whose writes and applies the test runs one at a time."""

    def __init__(self, storage: MemoryStorage, **settings: Any) -> None:
        self.storage = storage
        self.node = node_with(storage, **settings)
        self.appends: list[WriteLog] = []
        self.applies: list[ApplyEntries] = []
        self.sent: list[RaftMessage] = []

    def collect(self) -> None:
        """Send the node's messages, and queue its writes and applies."""
        queues = {RaftMessage: self.sent, WriteLog: self.appends, ApplyEntries: self.applies}
        while self.node.has_effects():
            for effect in self.node.take_effects():
                queues[type(effect)].append(effect)

    def write(self) -> WriteLog:
        """Make the oldest write durable, and return it without reporting it."""
        write = self.appends.pop(0)
        store(self.storage, write)
        return write

    def report(self, done: WriteLog | ApplyEntries) -> None:
        """Tell the node that an effect is done, send any replies, and collect."""
        if isinstance(done, ApplyEntries):
            self.node.on_applied(done.entries[-1].index)
        else:
            self.sent += done.replies
            if done.number:
                self.node.on_written(done.number)
        self.collect()

    def stand(self) -> None:
        """Make the node a candidate, and forget its requests for pre-votes."""
        stand(self.node)
        self.collect()
        self.sent = [message for message in self.sent if message.type is not MessageType.PRE_VOTE]

    def types(self) -> list[MessageType]:
        return [message.type for message in self.sent]

    def append(self, term: int, index: int, log_term: int, terms: tuple[int, ...]) -> None:
        """Deliver an append from a leader of `term`.

        It holds entries with the given `terms`, which follow the entry (`index`, `log_term`).
        """
        entries = [RaftEntry(index + i, entry_term) for i, entry_term in enumerate(terms, 1)]
        kind = MessageType.APP
        self.node.receive(
            RaftMessage(
                kind, to=1, sender=2, term=term, index=index, log_term=log_term, entries=entries
            )
        )
        self.collect()


def test_vote_is_sent_only_once_it_is_durable() -> None:
    harness = SlowNode(storage_with(THREE))
    harness.node.receive(RaftMessage(MessageType.VOTE, to=1, sender=2, term=1))
    harness.collect()
    assert not harness.sent
    harness.report(harness.write())
    assert harness.storage.initial_state()[0] == HardState(1, 2, 0)
    assert harness.types() == [MessageType.VOTE_RESP]


def test_candidate_requests_votes_before_its_own_vote_is_durable() -> None:
    harness = SlowNode(storage_with(ConfState((1, 2))))
    harness.stand()
    assert harness.types() == [MessageType.VOTE]
    harness.node.receive(RaftMessage(MessageType.VOTE_RESP, to=1, sender=2, term=1))
    assert harness.node.role is RaftRole.CANDIDATE
    harness.report(harness.write())
    assert harness.node.role is RaftRole.LEADER


def test_no_majority_elects_a_candidate_before_its_own_vote_is_durable() -> None:
    """After a crash, it could win the same term again, and reuse the indexes of its entries."""
    harness = SlowNode(storage_with(THREE))
    harness.stand()
    for voter in (2, 3):
        harness.node.receive(RaftMessage(MessageType.VOTE_RESP, 1, voter, term=1))
    assert harness.node.role is RaftRole.CANDIDATE
    harness.report(harness.write())
    assert harness.node.role is RaftRole.LEADER


def test_votes_are_not_requested_with_entries_that_a_crash_can_take_away() -> None:
    harness = SlowNode(storage_with(THREE))
    harness.append(1, 0, 0, (1,))
    harness.stand()
    assert not harness.sent
    while harness.appends:
        harness.report(harness.write())
    assert harness.types() == [MessageType.APP_RESP, MessageType.VOTE, MessageType.VOTE]


def test_appends_are_acknowledged_when_they_are_durable_and_pipelined() -> None:
    harness = SlowNode(storage_with(THREE))
    harness.append(1, 0, 0, (1,))
    harness.append(1, 1, 1, (1, 1))
    assert [len(write.entries) for write in harness.appends] == [1, 2]
    assert not harness.sent
    harness.report(harness.write())
    assert [message.index for message in harness.sent] == [1]
    harness.report(harness.write())
    assert [message.index for message in harness.sent] == [1, 3]
    assert harness.node.log.unstable.entries == []


def test_a_leader_sends_before_it_writes_and_counts_itself_after() -> None:
    harness = SlowNode(storage_with(ConfState((1, 2))))
    harness.stand()
    harness.node.receive(RaftMessage(MessageType.VOTE_RESP, to=1, sender=2, term=1))
    harness.report(harness.write())
    assert MessageType.APP in harness.types()
    harness.node.receive(RaftMessage(MessageType.APP_RESP, to=1, sender=2, term=1, index=1))
    assert harness.node.log.committed == 0
    harness.report(harness.write())
    assert harness.node.log.committed == 1


def test_only_durable_entries_are_applied() -> None:
    harness = SlowNode(storage_with(THREE))
    harness.append(1, 0, 0, (1, 1))
    harness.node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1, commit=2))
    harness.collect()
    assert not harness.applies
    while harness.appends:
        harness.report(harness.write())
    (batch,) = harness.applies
    assert [entry.index for entry in batch.entries] == [1, 2]
    assert harness.node.log.applied == 0
    harness.report(batch)
    assert harness.node.log.applied == 2


def test_apply_batches_are_bounded() -> None:
    size = RaftEntry(1, 1, data=b"1").size
    storage = storage_with(THREE, (1,) * 5, HardState(1, 0, 5))
    harness = SlowNode(storage, applying_bytes=2 * size)
    harness.collect()
    (batch,) = harness.applies
    assert len(batch.entries) == 2
    harness.collect()
    assert len(harness.applies) == 1
    harness.report(batch)
    assert [len(batch.entries) for batch in harness.applies] == [2, 2]


def test_first_write_does_not_acknowledge_an_identical_third_write() -> None:
    """The ABA case: entries are replaced and then restored while all three writes are pending."""
    harness = SlowNode(storage_with(THREE, (1,), HardState(1, 0, 0)))
    harness.append(1, 1, 1, (1, 1))
    harness.append(2, 1, 1, (2, 2))
    harness.append(3, 1, 1, (1, 1))
    assert [[e.term for e in write.entries] for write in harness.appends] == [
        [1, 1],
        [2, 2],
        [1, 1],
    ]
    first = harness.write()
    second = harness.write()
    harness.report(first)
    harness.report(second)
    # Storage holds the second leader's entries, so the log must not read from it.
    assert harness.node.log.term(2) == 1
    assert len(harness.node.log.unstable.entries) == 2
    harness.report(harness.write())
    assert harness.node.log.unstable.entries == []
    assert [harness.storage.term(i) for i in (1, 2, 3)] == [1, 1, 1]


def test_unstable_entries_are_released_after_a_term_change() -> None:
    harness = SlowNode(storage_with(THREE))
    harness.append(1, 0, 0, (1, 1))
    harness.node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=3, term=2))
    harness.collect()
    harness.report(harness.write())  # The write began in the older term.
    assert harness.node.log.unstable.entries == []


def test_truncated_log_is_rewritten_from_the_conflict() -> None:
    harness = SlowNode(storage_with(THREE))
    harness.append(1, 0, 0, (1, 1, 1))
    harness.append(2, 1, 1, (2,))
    assert [[(e.index, e.term) for e in write.entries] for write in harness.appends] == [
        [(1, 1), (2, 1), (3, 1)],
        [(2, 2)],
    ]
    while harness.appends:
        harness.report(harness.write())
    assert harness.storage.last_index() == 2


class TestSnapshots:
    def test_snapshot_is_acknowledged_once_it_is_stored(self) -> None:
        harness = SlowNode(storage_with(THREE))
        snapshot = RaftSnapshot(5, 1, THREE)
        harness.node.receive(
            RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot)
        )
        harness.collect()
        (write,) = harness.appends
        assert (write.snapshot, write.hard_state.commit, harness.sent) == (snapshot, 5, [])
        harness.report(harness.write())
        assert [(m.type, m.index) for m in harness.sent] == [(MessageType.APP_RESP, 5)]
        assert harness.node.log.applied == 5

    def test_snapshot_stored_in_an_older_term_is_applied(self) -> None:
        harness = SlowNode(storage_with(THREE))
        snapshot = RaftSnapshot(5, 1, THREE)
        harness.node.receive(
            RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot)
        )
        harness.collect()
        written = harness.write()
        harness.node.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=3, term=2))
        harness.report(written)
        assert harness.node.log.applied == 5
        assert harness.node.log.unstable.snapshot is None


def test_snapshot_supersedes_queued_applies() -> None:
    change = ConfChange(ConfChangeType.REMOVE_NODE, 3)
    storage = storage_with(THREE, (1,), HardState(1, 0, 1))
    storage.append([RaftEntry(2, 1, EntryType.CONF_CHANGE, change.encode())])
    storage.set_hard_state(HardState(1, 0, 2))
    harness = SlowNode(storage)
    harness.collect()
    assert harness.node.apply_floor() == 0
    snapshot = RaftSnapshot(5, 1, ConfState((1, 2)))
    harness.node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
    harness.collect()
    assert harness.node.apply_floor() == 5  # Entry 2 is skipped but still acknowledged.
    with pytest.raises(RaftPanic, match="overtaken by the snapshot at 5"):
        harness.node.apply_change(change)
    harness.report(harness.applies.pop(0))
    assert harness.node.log.applied == 2
    harness.report(harness.write())
    assert (harness.node.log.applied, harness.node.apply_floor()) == (5, 5)
    assert harness.node.state.conf == ConfState((1, 2))
