"""Tests for starting a Raft node from stored state, and for validation of its limits.

See the Raft paper, section 5.1, and the Raft dissertation, section 3.8.

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. `join` restarts a node from its storage. `round_of`
performs the pending effects of a node, and returns the node's messages without delivering them.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.effects import WriteLog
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
from holdfast.control.raft.storage import MemoryStorage
from tests.control.raft.core.groups import (
    Group,
    node_with,
    perform,
    storage_with,
)

THREE = ConfState((1, 2, 3))


def test_restart_restores_hard_state_and_reapplies_committed_entries() -> None:
    storage = storage_with(THREE, (1, 1, 2), HardState(4, 3, 2))
    node = node_with(storage)
    assert node.hard_state == HardState(4, 3, 2)
    taken = perform(node, storage)
    assert taken.write == WriteLog()
    assert [entry.index for entry in taken.committed] == [1, 2]
    assert not node.has_effects()


def test_applied_entries_are_not_reapplied() -> None:
    storage = storage_with(THREE, (1, 1, 2), HardState(4, 3, 3))
    node = node_with(storage, applied=2)
    applied = perform(node, storage).committed
    assert [entry.index for entry in applied] == [3]


def test_restart_from_a_snapshot() -> None:
    storage = MemoryStorage()
    storage.apply_snapshot(RaftSnapshot(5, 2, THREE))
    storage.append([RaftEntry(6, 2), RaftEntry(7, 3)])
    storage.set_hard_state(HardState(3, 0, 6))
    node = node_with(storage, applied=5)
    applied = perform(node, storage).committed
    assert [entry.index for entry in applied] == [6]
    assert node.log.last_id() == (7, 3)


def test_unsorted_configuration_is_accepted() -> None:
    assert node_with(storage_with(ConfState((3, 1, 2)))).state.conf == THREE


@pytest.mark.parametrize("commit", [1, 4])
def test_a_commit_index_outside_of_the_log_panics(commit: int) -> None:
    storage = MemoryStorage()
    storage.apply_snapshot(RaftSnapshot(2, 1, THREE))
    storage.append([RaftEntry(3, 1)])
    storage.set_hard_state(HardState(1, 0, commit))
    with pytest.raises(RaftPanic, match="out of range"):
        node_with(storage)


def test_an_applied_index_beyond_the_commit_index_panics() -> None:
    with pytest.raises(RaftPanic, match="out of range"):
        node_with(storage_with(THREE, (1, 1), HardState(1, 0, 1)), applied=2)


def test_an_impossible_configuration_panics() -> None:
    with pytest.raises(RaftPanic, match="restored"):
        node_with(storage_with(ConfState((1, 2), (2,))))


def test_a_vote_survives_a_crash() -> None:
    group = Group(3)
    group.nodes[3].receive(RaftMessage(MessageType.VOTE, to=3, sender=1, term=1))
    group.round_of(3)
    node = group.join(3, group.storages[3])
    node.receive(RaftMessage(MessageType.VOTE, to=3, sender=2, term=1))
    (response,) = group.round_of(3)
    assert response.reject


def test_committed_entries_survive_a_restart_of_all_members() -> None:
    group = Group(3).elect(1).propose(1, b"a", b"b")
    for member in (1, 2, 3):
        group.join(member, group.storages[member])
        group.applied[member].clear()
    assert {group.role(member) for member in group.nodes} == {RaftRole.FOLLOWER}
    group.elect(3).propose(3, b"c")
    assert group.data(1) == group.data(2) == group.data(3) == [b"a", b"b", b"c"]


@pytest.mark.parametrize(
    "setting",
    [
        {"heartbeat_ticks": 0},
        {"election_ticks": 1},
        {"inflight_messages": 0},
        {"inflight_bytes": 0},
        {"applying_bytes": 0},
    ],
)
def test_invalid_limit_is_named_in_the_error(setting: dict[str, int]) -> None:
    with pytest.raises(ValueError, match=next(iter(setting))):
        node_with(MemoryStorage(), **setting)


def test_no_member_has_the_id_0() -> None:
    with pytest.raises(ValueError, match="ID"):
        node_with(MemoryStorage(), 0)


def test_events_are_logged() -> None:
    lines: list[str] = []
    group = Group(3, logger=lines.append, uncommitted_bytes=1)
    group.elect(1).propose(1, b"a")
    group.nodes[1].transfer_leader(2)
    group.run()
    assert any("leads term 1" in line for line in lines)
    assert any("transfers leadership of term 1 to 2" in line for line in lines)
