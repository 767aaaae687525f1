"""Tests for a store with several members: replication, elections, snapshots and membership.

`Group` runs real stores as one Raft group in this process. `Group.found` bootstraps the group with
the given member IDs. Adding a member's ID to `group.wires.cut` isolates it from the others.
`group.leader(ID)` waits for a leader other than member ID. `put` commits one pod key for each name,
and `until` waits until a condition holds.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.control.store import database
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite, WriteRejection
from holdfast.control.store.engine import (
    FatalStoreError,
    NotLeaderError,
    StoreError,
    UnknownOutcomeError,
)
from holdfast.control.store.replicated import maintenance, members, snapshot_sender
from holdfast.control.store.replicated.members import MemberRole, RaftMember
from holdfast.control.store.replicated.writer import LogRetention
from holdfast.system.process.concurrency import in_background
from tests.control.store.replicated.group import Group, put
from tests.support.async_waiting import until


@pytest.fixture
async def group(tmp_path: Path) -> AsyncIterator[Group]:
    group = Group(tmp_path, LogRetention(entries=5, entries_max=50))
    yield group
    await group.stop()


async def test_commit_reaches_every_member(group: Group) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    result = await put(leader, "a", "b")
    await group.wait_until_synced()
    for member, engine in group.engines.items():
        assert [row.key.name for row in engine.rows("pods")] == ["a", "b"]
        assert await engine.barrier() >= result.revision
        assert group.listeners[member].changes == group.listeners[leader.member].changes


async def test_followers_name_the_leader(group: Group) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    await leader.announce(RaftMember(leader.member, "one", "one:1", ("one:6444",)))
    await group.wait_until_synced()
    for engine in group.engines.values():
        if engine is not leader:
            await until(lambda engine=engine: engine.view.leader)
            with pytest.raises(NotLeaderError, match='"one" is the leader') as excinfo:
                await put(engine, "a")
            assert excinfo.value.endpoints == ("one:6444",)


async def test_acknowledged_writes_survive_a_leader_change(group: Group) -> None:
    await group.found(1, 2, 3)
    first = await group.leader()
    for n in range(20):
        await put(first, f"a{n}")
    term = first.view.term
    group.wires.cut.append(first.member)
    second = await group.leader(first.member)
    assert second.view.term > term
    assert len(second.rows("pods")) == 20
    ((stale_outcome,), _) = await second.commit(
        Commit(b"", [StoreWrite(Key("pods", "", "late"), b"", ANY)], term=term)
    )
    assert stale_outcome.rejection == WriteRejection.TERM
    await put(second, "b")
    group.wires.cut.clear()
    await group.wait_until_synced()
    assert first.row(Key("pods", "", "b"))


async def test_partitioned_leader_acknowledges_nothing(group: Group) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    await put(leader, "a")
    group.wires.cut.append(leader.member)
    commit = asyncio.create_task(put(leader, "lost"))
    # The error is NotLeaderError if the leader has already stepped down.
    with pytest.raises((UnknownOutcomeError, NotLeaderError)):
        await commit
    assert leader.row(Key("pods", "", "lost")) is None
    assert not leader.view.leads


async def test_commit_retried_at_the_next_leader_is_applied_once(group: Group) -> None:
    await group.found(1, 2, 3)
    first = await group.leader()
    commit = Commit(b"0123456789abcdef", [StoreWrite(Key("pods", "", "a"), b"v", ANY)])
    result = await first.commit(commit)
    group.wires.cut.append(first.member)
    second = await group.leader(first.member)
    assert await second.commit(commit) == result


async def test_member_that_is_far_behind_gets_a_snapshot(group: Group) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    follower = next(m for m in group.engines if m != leader.member)
    await put(leader, "before")
    await group.wait_until_synced()
    group.wires.cut.append(follower)
    for n in range(200):
        await put(leader, f"a{n}", "same", value=b"%d" % n)
    group.wires.cut.clear()
    await group.wait_until_synced()
    engine = group.engines[follower]
    log = engine._require_open().store.log
    assert log.anchor > 50  # The anchor is the index before the first retained log entry.
    assert engine.revision == leader.revision
    assert await engine.history(1, 1000) == await leader.history(1, 1000)
    await put(leader, "after")
    await group.wait_until_synced()
    await engine.stop()
    restarted = await group.start(follower)
    await group.wait_until_synced()
    assert restarted.row(Key("pods", "", "after"))


async def test_a_group_grows_and_shrinks(group: Group) -> None:
    first = await group.start(1)
    await first.announce(RaftMember(1, "one", "one:1"))
    for n in range(50):
        await put(first, f"a{n}")
    for member, name in ((2, "two"), (3, "three")):
        await group.start(member, ())
        await first.add_member(RaftMember(member, name, f"{name}:1"))
        await group.wait_until_synced()
        await until(lambda: first.members()[-1].matched > 0.9)
        await first.promote_member(member)
    roles = [(status.member.name, status.role) for status in first.members()]
    assert roles == [(n, MemberRole.VOTER) for n in ("one", "two", "three")]
    await group.wait_until_synced()
    await first.transfer(2)
    second = await group.leader()
    assert second.member == 2
    await second.remove_member(2)
    third = await group.leader(2)
    await put(third, "after")
    assert [status.member.id for status in third.members()] == [1, 3]
    with pytest.raises(StoreError, match="cannot be reused"):
        await third.add_member(RaftMember(2, "two", "two:2"))


async def test_a_learner_that_lags_is_not_promoted(group: Group) -> None:
    first = await group.start(1)
    await put(first, "a")
    await first.add_member(RaftMember(2, "two", "two:1"))
    with pytest.raises(StoreError, match='member "two" has 0 % of the log'):
        await first.promote_member(2)
    with pytest.raises(StoreError, match="is the only voter"):
        await first.remove_member(1)
    await first.remove_member(2)
    assert [status.member.id for status in first.members()] == [1]


async def test_member_with_diverged_state_fails(group: Group) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    await put(leader, "a")
    await group.wait_until_synced()
    other = next(engine for engine in group.engines.values() if engine is not leader)
    open_leader = leader._require_open()
    other._require_open().store.state.position.checksum ^= 1
    await put(leader, "b")
    await group.wait_until_synced()
    open_leader._verify()  # Make every member compare its checksum with the leader's.
    with pytest.raises(FatalStoreError, match="differ from the leader's"):
        async with asyncio.timeout(5):
            await other.until_failed()
    await put(leader, "c")
    open_leader._verify()
    assert leader.view.leads


async def test_failure_leaves_no_unretrieved_exception(group: Group) -> None:
    errors: list[dict[str, object]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    await group.found(1, 2, 3)
    leader = await group.leader()
    other = next(member for member, engine in group.engines.items() if engine is not leader)
    group.engines[other].failed(FatalStoreError("the disk is gone"))
    await group.engines.pop(other).stop()
    gc.collect()
    assert errors == []  # No unretrieved exception, which asyncio would log with a traceback.


async def test_stopping_leader_transfers_leadership(group: Group) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    await put(leader, "a")
    term = leader.view.term
    stopping = asyncio.create_task(leader.stop())
    second = await group.leader(leader.member)
    assert second.view.term == term + 1
    await stopping
    await put(second, "b")


@pytest.mark.parametrize("lost", [0, 1])
async def test_stopping_leader_does_not_choose_a_lost_member(group: Group, lost: int) -> None:
    await group.found(1, 2, 3)
    leader = await group.leader()
    await put(leader, "a")
    await until(lambda: all(status.matched == 1 for status in leader.members()))
    others = [member for member in group.engines if member != leader.member]
    group.wires.cut.append(others[lost])
    group.wires.ports[leader.member].unreachable(others.pop(lost))
    assert members.successor(leader.members()).member.id == others[0]


async def test_cancelled_task_closes_the_store_if_no_member_takes_over(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(members, "HAND_OVER_S", 0)
    await group.found(1, 2, 3)
    leader = await group.leader()
    member = leader.member

    async def serve() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            group.wires.cut.append(member)
            await leader.stop()

    async with in_background(serve()):
        await asyncio.sleep(0)
    try:
        await group.start(member)  # This fails while the directory is in use.
    finally:
        await leader.stop()
    assert group.engines[member].member == member


async def test_existing_large_wal_does_not_block_a_snapshot(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_sender, "WAL_BYTES_MAX", 1 << 20)
    await group.found(1, 2, 3)
    leader = await group.leader()
    follower = next(m for m in group.engines if m != leader.member)
    group.wires.cut.append(follower)
    for n in range(200):
        await put(leader, f"a{n}")
    assert leader.disk.wal_bytes() > 1 << 20
    group.wires.cut.clear()
    await group.wait_until_synced()


async def test_small_writes_do_not_make_a_long_write_ahead_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(maintenance, "CHECKPOINT_BYTES", 256 << 10)
    monkeypatch.setattr(database, "WAL_KEPT_BYTES", 256 << 10)
    group = Group(tmp_path)
    await group.found(1)
    leader = await group.leader()
    longest = 0
    for n in range(400):  # Each write dirties at least one page per table and index.
        await put(leader, f"a{n}")
        longest = max(longest, leader.disk.wal_bytes())
    await group.stop()
    assert longest < 2 << 20
