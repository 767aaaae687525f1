"""Tests for receiving snapshots that are duplicated, damaged or from another cluster.

`Group` runs real stores as one Raft group in this process. `Group.found` bootstraps the group with
the given member IDs. `group.wires.ports` holds the interface through which each member sends and
receives snapshots, and members whose IDs are in `group.wires.cut` are disconnected. The chunks of a
snapshot are called pieces.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.raft.v1 import state_pb2
from holdfast.control.raft.messages import MessageType, RaftMessage
from holdfast.control.raft.shell.interfaces import SnapshotLostError
from holdfast.control.store.commands import Key
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.control.store.replicated.writer import LogRetention
from tests.control.store.replicated.group import Group, put
from tests.support.async_waiting import until


@pytest.fixture
async def group(tmp_path: Path) -> AsyncIterator[Group]:
    group = Group(tmp_path, LogRetention(entries=2, entries_max=10))
    await group.found(1, 2, 3)
    yield group
    await group.stop()


async def prepare_snapshot(group: Group) -> tuple[RaftEngine, RaftEngine, RaftMessage, list[bytes]]:
    """Return a leader, a lagging follower, and the message and chunks of a snapshot for it."""
    leader = await group.leader()
    follower = next(e for m, e in group.engines.items() if e is not leader)
    await put(leader, "a")
    await group.wait_until_synced()
    group.wires.cut.append(follower.member)
    for n in range(40):
        await put(leader, f"a{n}")
    port = group.wires.ports[leader.member]
    offer = await until(lambda: leader._require_open().store.log.offer())
    message = RaftMessage(
        MessageType.SNAP,
        to=follower.member,
        sender=leader.member,
        term=leader.view.term,
        snapshot=offer,
    )
    pieces = [piece async for piece in port.read_snapshot(message)]
    return leader, follower, message, pieces


async def stream(pieces: list[bytes]) -> AsyncIterator[bytes]:
    for piece in pieces:
        yield piece


async def test_duplicate_snapshot_is_installed_once(group: Group) -> None:
    leader, follower, message, pieces = await prepare_snapshot(group)
    port = group.wires.ports[follower.member]
    for _ in range(3):
        await port.receive_snapshot(message, stream(pieces))
        assert message.snapshot
        await until(lambda: follower._require_open().store.log.applied >= message.snapshot.index)
    group.wires.cut.clear()
    await group.wait_until_synced()
    assert follower.row(Key("pods", "", "a39"))
    for n in range(40):
        await put(leader, f"b{n}")
    await group.wait_until_synced()


def truncate(pieces: list[bytes]) -> list[bytes]:
    """Corrupt a snapshot by dropping all chunks after the first."""
    return pieces[:1]


def repeat_chunk(pieces: list[bytes]) -> list[bytes]:
    """Corrupt a snapshot by repeating its second chunk at the end."""
    return [*pieces, pieces[1]]


def change_cluster_id(pieces: list[bytes]) -> list[bytes]:
    """Corrupt a snapshot by giving it another cluster's ID."""
    first = state_pb2.StatePiece.FromString(pieces[0])
    first.position.cluster_id = "other"
    return [first.SerializeToString(), *pieces[1:]]


def alter_value(pieces: list[bytes]) -> list[bytes]:
    """Corrupt a snapshot by altering a stored value."""
    second = state_pb2.StatePiece.FromString(pieces[1])
    second.changes[0].value = b"other"
    return [pieces[0], second.SerializeToString(), *pieces[2:]]


@pytest.mark.parametrize(
    ("corrupt", "message_pattern"),
    [
        (truncate, "incomplete"),
        (repeat_chunk, "conflicting rows"),
        (change_cluster_id, "of cluster other"),
        (alter_value, "incomplete"),
        (lambda _pieces: [], "without its state"),
        (lambda _pieces: [b"\xff\xff"], "damaged"),
    ],
)
async def test_damaged_snapshot_is_rejected(
    group: Group, corrupt: object, message_pattern: str
) -> None:
    leader, follower, message, pieces = await prepare_snapshot(group)
    port = group.wires.ports[follower.member]
    assert callable(corrupt)
    before = follower.revision
    with pytest.raises(SnapshotLostError, match=message_pattern):
        await port.receive_snapshot(message, stream(corrupt(pieces)))
    assert follower.revision == before
    await port.receive_snapshot(message, stream(pieces))
    group.wires.cut.clear()
    await group.wait_until_synced()
    assert follower.revision == leader.revision
