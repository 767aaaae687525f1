"""Tests for sending snapshots to followers that need compacted entries (Raft paper, section 7).

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.replica import Installing, Probing
from holdfast.control.raft.errors import RaftPanic, SnapshotUnavailableError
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
    comparable_status,
    node_with,
    perform,
    storage_with,
    store,
    take,
)

THREE = ConfState((1, 2, 3))


def _group_with_lagging_follower() -> Group:
    """Return a group in which leader 1 has compacted entries that member 3 needs.

    Member 3 is reachable again, but no member has ticked since.
    """
    group = Group(3).elect(1)
    group.isolate(3)
    group.propose(1, *[b"%d" % i for i in range(8)])
    storage = group.storages[1]
    storage.offer = RaftSnapshot(group.nodes[1].log.applied, 1, group.conf, b"state")
    storage.compact(6)
    group.heal()
    return group


def test_a_follower_that_is_too_far_behind_gets_a_snapshot_and_then_the_log() -> None:
    group = _group_with_lagging_follower()
    group.tick(1)
    (sent,) = group.of_type(MessageType.SNAP)
    assert (sent.to, sent.snapshot) == (3, RaftSnapshot(9, 1, group.conf, b"state"))
    assert group.storages[3].snapshot() == sent.snapshot
    assert group.nodes[1].replicas[3].is_streaming
    group.propose(1, b"after")
    assert group.data(3) == [b"after"]
    assert group.log(3) == [(10, 1)]


def test_no_appends_are_sent_while_a_snapshot_is_in_flight() -> None:
    group = _group_with_lagging_follower()
    group.should_drop = lambda m: m.type is MessageType.SNAP
    group.tick(1)
    group.sent.clear()
    group.propose(1, b"x")
    group.tick(1, 3)
    kinds = [m.type for m in group.sent if m.to == 3]
    assert kinds == [MessageType.HEARTBEAT] * 3
    assert group.nodes[1].replicas[3].mode == Installing(9)


@pytest.mark.parametrize(("ok", "next_index"), [(True, 10), (False, 2)])
def test_snapshot_outcome_determines_where_probing_resumes(ok: bool, next_index: int) -> None:
    group = _group_with_lagging_follower()
    group.should_drop = lambda m: m.type is MessageType.SNAP
    group.tick(1)
    group.nodes[1].on_snapshot_ended(3, has_arrived=ok)
    assert group.nodes[1].replicas[3].mode == Probing(next_index, is_due=False)
    assert not group.nodes[1].has_effects()


def test_a_failed_snapshot_is_tried_again_after_a_heartbeat() -> None:
    group = _group_with_lagging_follower()
    group.should_drop = lambda m: m.type is MessageType.SNAP
    group.tick(1)
    group.nodes[1].on_snapshot_ended(3, has_arrived=False)
    group.heal()
    group.tick(1)
    assert len(group.of_type(MessageType.SNAP)) == 2
    assert group.storages[3].last_index() == 9


def test_reports_about_members_without_a_snapshot_are_ignored() -> None:
    group = Group(3).elect(1)
    before = comparable_status(group.nodes[1])
    group.nodes[1].on_snapshot_ended(2, has_arrived=False)
    assert comparable_status(group.nodes[1]) == before


def test_append_response_within_the_log_ends_the_snapshot_state() -> None:
    group = _group_with_lagging_follower()
    group.should_drop = lambda m: m.type is MessageType.SNAP
    group.tick(1)
    response = RaftMessage(MessageType.APP_RESP, to=1, sender=3, term=1, index=7)
    group.nodes[1].receive(response)
    replica = group.nodes[1].replicas[3]
    assert (replica.is_streaming, replica.match) == (True, 7)


def test_append_response_below_the_log_keeps_the_snapshot_state() -> None:
    group = _group_with_lagging_follower()
    group.should_drop = lambda m: m.type is MessageType.SNAP
    group.tick(1)
    group.nodes[1].receive(RaftMessage(MessageType.APP_RESP, to=1, sender=3, term=1, index=4))
    assert isinstance(group.nodes[1].replicas[3].mode, Installing)


def test_no_snapshot_is_sent_to_an_inactive_follower() -> None:
    group = _group_with_lagging_follower()
    group.isolate(3)
    group.tick(1, 10)
    group.nodes[1].on_unreachable(3)
    group.propose(1, b"x")
    assert not group.of_type(MessageType.SNAP)


def test_unavailable_snapshot_is_retried() -> None:
    group = _group_with_lagging_follower()
    log, available = group.nodes[1].log, []

    class StorageWithLateSnapshot:
        def __getattr__(self, name: str) -> object:
            if name == "snapshot" and not available:
                return self._refuse
            return getattr(group.storages[1], name)

        def _refuse(self) -> RaftSnapshot:
            raise SnapshotUnavailableError

    log.storage = StorageWithLateSnapshot()  # type: ignore[assignment]
    group.tick(1)
    assert not group.of_type(MessageType.SNAP)
    assert not group.nodes[1].replicas[3].pending_snapshot
    available.append(True)
    group.tick(1)
    assert len(group.of_type(MessageType.SNAP)) == 1
    assert group.storages[3].last_index() == 9


def test_a_leader_that_compacted_without_a_snapshot_panics() -> None:
    group = Group(3).elect(1)
    group.isolate(3)
    group.propose(1, *[b"x"] * 5)
    group.storages[1].compact(4)
    group.heal()
    with pytest.raises(RaftPanic, match="no snapshot"):
        group.tick(1)


class TestRestoring:
    @pytest.mark.parametrize(
        ("snapshot", "response_index"),
        [
            (RaftSnapshot(1, 1, THREE), 2),  # Below the commit index.
            (RaftSnapshot(2, 1, THREE), 2),
            (RaftSnapshot(9, 2, ConfState((2, 3))), 2),  # The node is not a member.
            (None, 2),
        ],
    )
    def test_stale_or_invalid_snapshot_is_ignored(
        self, snapshot: RaftSnapshot | None, response_index: int
    ) -> None:
        """`response_index` is the index that the node responds with, which is its commit index."""
        node = node_with(storage_with(THREE, (1, 1, 1), HardState(1, 0, 2)))
        node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
        taken = take(node)
        (response,) = [m for m in taken.sent if m.type is MessageType.APP_RESP]
        assert (response.index, taken.write.snapshot) == (response_index, None)
        assert node.log.last_index() == 3

    def test_snapshot_that_matches_the_log_only_advances_the_commit_index(self) -> None:
        node = node_with(storage_with(THREE, (1, 1, 1), HardState(1, 0, 0)))
        snapshot = RaftSnapshot(3, 1, THREE)
        node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
        assert node.log.committed == 3
        assert take(node).write.snapshot is None

    def test_snapshot_replaces_log_and_configuration(self) -> None:
        storage = storage_with(THREE, (1, 1, 1), HardState(1, 0, 1))
        node = node_with(storage)
        conf = ConfState((1, 2), (4,), (2, 3), (3,), auto_leave=True)
        snapshot = RaftSnapshot(7, 2, conf, b"s")
        node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=2, snapshot=snapshot))
        assert node.state.conf == conf
        taken = perform(node, storage)
        assert taken.write.snapshot == snapshot
        assert taken.write.hard_state == HardState(2, 0, 7)
        assert not taken.write.entries
        assert not taken.committed
        assert [(m.type, m.index) for m in taken.sent] == [(MessageType.APP_RESP, 7)]
        assert node.log.applied == 7
        assert node.log.unstable.snapshot is None
        assert not node.has_effects()

    def test_later_entries_wait_until_the_snapshot_is_applied(self) -> None:
        storage = storage_with(THREE)
        node = node_with(storage)
        snapshot = RaftSnapshot(7, 1, THREE)
        node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=snapshot))
        message = RaftMessage(
            MessageType.APP, to=1, sender=2, term=1, index=7, log_term=1, commit=8
        )
        message.entries = [RaftEntry(8, 1, data=b"x")]
        write = take(node).write
        node.receive(message)
        assert not node.log.dispatch()
        store(storage, write)
        node.on_written(write.number)
        perform(node, storage)  # This writes the entry.
        applied = perform(node, storage).committed
        assert [entry.data for entry in applied] == [b"x"]

    def test_invalid_configuration_panics(self) -> None:
        node = node_with(storage_with(THREE))
        invalid = RaftSnapshot(7, 1, ConfState((1, 2), (2,)))
        with pytest.raises(RaftPanic):
            node.receive(RaftMessage(MessageType.SNAP, to=1, sender=2, term=1, snapshot=invalid))
