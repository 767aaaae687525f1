"""Tests for asynchronous storage writes (Raft dissertation, section 3.8).

A node must not acknowledge anything before it is durable.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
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
from holdfast.control.raft.node import RaftRole, RawNode
from holdfast.control.raft.storage import MemoryStorage
from tests.control.raft.core.groups import node_with, storage_with

THREE = ConfState((1, 2, 3))
"""A configuration with three voters. The node under test is member 1."""


class AsyncStorageNode:
    """A node with asynchronous storage, whose appends and applies the test runs one at a time."""

    def __init__(self, storage: MemoryStorage, **settings: Any) -> None:
        self.storage = storage
        self.node: RawNode = node_with(storage, async_storage_writes=True, **settings)
        self.appends: list[RaftMessage] = []
        self.applies: list[RaftMessage] = []
        self.sent: list[RaftMessage] = []

    def process_ready(self) -> None:
        """Process every `Ready`, queueing the append and apply messages."""
        while self.node.has_ready():
            for message in self.node.ready().messages:
                if message.to == LOCAL_APPEND:
                    self.appends.append(message)
                elif message.to == LOCAL_APPLY:
                    self.applies.append(message)
                else:
                    self.sent.append(message)

    def write(self) -> list[RaftMessage]:
        """Process the oldest append message and return its responses without delivering them."""
        message = self.appends.pop(0)
        if message.term:
            self.storage.set_hard_state(HardState(message.term, message.vote, message.commit))
        if message.snapshot is not None:
            self.storage.apply_snapshot(message.snapshot)
        self.storage.append(message.entries)
        return list(message.responses)

    def deliver(self, responses: list[RaftMessage]) -> None:
        """Deliver `responses`, then process every `Ready`."""
        for message in responses:
            if message.to == self.node.raft.id:
                self.node.step(message)
            else:
                self.sent.append(message)
        self.process_ready()

    def types(self) -> list[MessageType]:
        return [message.type for message in self.sent]

    def append(self, term: int, index: int, log_term: int, terms: tuple[int, ...]) -> None:
        """Deliver an append from a leader of `term`.

        It holds entries with the given `terms`, which follow the entry (`index`, `log_term`).
        """
        entries = [RaftEntry(index + i, entry_term) for i, entry_term in enumerate(terms, 1)]
        kind = MessageType.APP
        self.node.step(
            RaftMessage(
                kind, to=1, sender=2, term=term, index=index, log_term=log_term, entries=entries
            )
        )
        self.process_ready()


def test_vote_is_sent_only_once_it_is_durable() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    harness.node.step(RaftMessage(MessageType.VOTE, to=1, sender=2, term=1))
    harness.process_ready()
    assert not harness.sent
    harness.deliver(harness.write())
    assert harness.storage.initial_state()[0] == HardState(1, 2, 0)
    assert harness.types() == [MessageType.VOTE_RESP]


def test_candidate_requests_votes_before_its_own_vote_is_durable() -> None:
    harness = AsyncStorageNode(storage_with(ConfState((1, 2))))
    harness.node.campaign()
    harness.process_ready()
    assert harness.types() == [MessageType.VOTE]
    harness.node.step(RaftMessage(MessageType.VOTE_RESP, to=1, sender=2, term=1))
    assert harness.node.raft.role is RaftRole.CANDIDATE
    harness.deliver(harness.write())
    assert harness.node.raft.role is RaftRole.LEADER


def test_no_majority_elects_a_candidate_before_its_own_vote_is_durable() -> None:
    """After a crash, it could win the same term again, and reuse the indexes of its entries."""
    harness = AsyncStorageNode(storage_with(THREE))
    harness.node.campaign()
    harness.deliver([RaftMessage(MessageType.VOTE_RESP, 1, voter, term=1) for voter in (2, 3)])
    assert harness.node.raft.role is RaftRole.CANDIDATE
    harness.deliver(harness.write())
    assert harness.node.raft.role is RaftRole.LEADER


def test_votes_are_not_requested_with_entries_that_a_crash_can_take_away() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    harness.append(1, 0, 0, (1,))
    harness.node.campaign()
    harness.process_ready()
    assert not harness.sent
    while harness.appends:
        harness.deliver(harness.write())
    assert harness.types() == [MessageType.APP_RESP, MessageType.VOTE, MessageType.VOTE]


def test_appends_are_acknowledged_when_they_are_durable_and_pipelined() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    harness.append(1, 0, 0, (1,))
    harness.append(1, 1, 1, (1, 1))
    assert [len(append_message.entries) for append_message in harness.appends] == [1, 2]
    assert not harness.sent
    harness.deliver(harness.write())
    assert [message.index for message in harness.sent] == [1]
    harness.deliver(harness.write())
    assert [message.index for message in harness.sent] == [1, 3]
    assert harness.node.raft.log.unstable.entries == []


def test_a_leader_sends_before_it_writes_and_counts_itself_after() -> None:
    harness = AsyncStorageNode(storage_with(ConfState((1, 2))))
    harness.node.campaign()
    harness.process_ready()
    harness.node.step(RaftMessage(MessageType.VOTE_RESP, to=1, sender=2, term=1))
    harness.deliver(harness.write())
    assert MessageType.APP in harness.types()
    harness.node.step(RaftMessage(MessageType.APP_RESP, to=1, sender=2, term=1, index=1))
    assert harness.node.raft.log.committed == 0
    harness.deliver(harness.write())
    assert harness.node.raft.log.committed == 1


def test_only_durable_entries_are_applied() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    harness.append(1, 0, 0, (1, 1))
    harness.node.step(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=1, commit=2))
    harness.process_ready()
    assert not harness.applies
    while harness.appends:
        harness.deliver(harness.write())
    (apply_message,) = harness.applies
    assert [entry.index for entry in apply_message.entries] == [1, 2]
    assert harness.node.raft.log.applied == 0
    harness.deliver(list(apply_message.responses))
    assert harness.node.raft.log.applied == 2


def test_apply_batches_are_bounded() -> None:
    size = RaftEntry(1, 1, data=b"1").size
    storage = storage_with(THREE, (1,) * 5, HardState(1, 0, 5))
    harness = AsyncStorageNode(storage, max_committed_size_per_ready=2 * size)
    harness.process_ready()
    (apply_message,) = harness.applies
    assert len(apply_message.entries) == 2
    harness.process_ready()
    assert len(harness.applies) == 1
    harness.deliver(list(apply_message.responses))
    assert [len(apply_message.entries) for apply_message in harness.applies] == [2, 2]


def test_first_write_does_not_acknowledge_an_identical_third_write() -> None:
    """The ABA case: entries are replaced and then restored while all three writes are pending."""
    harness = AsyncStorageNode(storage_with(THREE, (1,), HardState(1, 0, 0)))
    harness.append(1, 1, 1, (1, 1))
    harness.append(2, 1, 1, (2, 2))
    harness.append(3, 1, 1, (1, 1))
    assert [[e.term for e in message.entries] for message in harness.appends] == [
        [1, 1],
        [2, 2],
        [1, 1],
    ]
    first = harness.write()
    second = harness.write()
    harness.deliver(first)
    harness.deliver(second)
    # Storage holds the second leader's entries, so the log must not read from it.
    assert harness.node.raft.log.term(2) == 1
    assert len(harness.node.raft.log.unstable.entries) == 2
    harness.deliver(harness.write())
    assert harness.node.raft.log.unstable.entries == []
    assert [harness.storage.term(i) for i in (1, 2, 3)] == [1, 1, 1]


def test_unstable_entries_are_released_after_a_term_change() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    harness.append(1, 0, 0, (1, 1))
    harness.node.step(RaftMessage(MessageType.HEARTBEAT, to=1, sender=3, term=2))
    harness.process_ready()
    harness.deliver(harness.write())  # The write began in the older term.
    assert harness.node.raft.log.unstable.entries == []


def test_truncated_log_is_rewritten_from_the_conflict() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    harness.append(1, 0, 0, (1, 1, 1))
    harness.append(2, 1, 1, (2,))
    assert [[(e.index, e.term) for e in message.entries] for message in harness.appends] == [
        [(1, 1), (2, 1), (3, 1)],
        [(2, 2)],
    ]
    while harness.appends:
        harness.deliver(harness.write())
    assert harness.storage.last_index() == 2


class TestSnapshots:
    def test_snapshot_is_acknowledged_once_it_is_stored(self) -> None:
        harness = AsyncStorageNode(storage_with(THREE))
        snapshot = RaftSnapshot(5, 1, THREE)
        harness.node.step(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
        harness.process_ready()
        (append_message,) = harness.appends
        assert (append_message.snapshot, append_message.commit, harness.sent) == (snapshot, 5, [])
        harness.deliver(harness.write())
        assert [(m.type, m.index) for m in harness.sent] == [(MessageType.APP_RESP, 5)]
        assert harness.node.raft.log.applied == 5

    def test_snapshot_stored_in_an_older_term_is_applied(self) -> None:
        harness = AsyncStorageNode(storage_with(THREE))
        snapshot = RaftSnapshot(5, 1, THREE)
        harness.node.step(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
        harness.process_ready()
        responses = harness.write()
        harness.node.step(RaftMessage(MessageType.HEARTBEAT, to=1, sender=3, term=2))
        harness.deliver(responses)
        assert harness.node.raft.log.applied == 5
        assert harness.node.raft.log.unstable.snapshot is None


def test_snapshot_supersedes_queued_applies() -> None:
    change = ConfChange(ConfChangeType.REMOVE_NODE, 3)
    storage = storage_with(THREE, (1,), HardState(1, 0, 1))
    storage.append([RaftEntry(2, 1, EntryType.CONF_CHANGE, change.encode())])
    storage.set_hard_state(HardState(1, 0, 2))
    harness = AsyncStorageNode(storage)
    harness.process_ready()
    assert harness.node.apply_floor() == 0
    snapshot = RaftSnapshot(5, 1, ConfState((1, 2)))
    harness.node.step(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
    harness.process_ready()
    assert harness.node.apply_floor() == 5  # Entry 2 is skipped but still acknowledged.
    with pytest.raises(RaftPanic, match="overtaken by the snapshot at 5"):
        harness.node.apply_conf_change(change)
    harness.deliver(list(harness.applies.pop(0).responses))
    assert harness.node.raft.log.applied == 2
    harness.deliver(harness.write())
    assert (harness.node.raft.log.applied, harness.node.apply_floor()) == (5, 5)
    assert harness.node.raft.state.conf == ConfState((1, 2))


def test_advance_panics_with_asynchronous_storage() -> None:
    harness = AsyncStorageNode(storage_with(THREE))
    with pytest.raises(RaftPanic, match="advance"):
        harness.node.advance()
