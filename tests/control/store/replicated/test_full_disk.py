"""Tests for a group member whose disk is full: it steps down, and catches up once it has space.

`Group` runs real stores as one Raft group in this process. `Group.found` bootstraps the group with
the given member IDs. `Group.leader` waits for a leader other than the members that it is given.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from holdfast.control.raft.shell import driver
from holdfast.control.store import image
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.store.disk import DatabaseConnection, FileDisk
from holdfast.control.store.engine import DiskFullError, UnknownOutcomeError
from holdfast.control.store.replicated import snapshot_tables
from holdfast.control.store.replicated.writer import LogRetention
from tests.control.store.replicated.group import Group, leads, put
from tests.support.async_waiting import until


class FillableDisk(FileDisk):
    """A data directory whose disk a test can mark as full."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.is_full = False
        self.fails_next_sweep = False
        self.fails_next_discard = False
        self.swept = 0

    def execute(self, statement: str, *values: object) -> list[Any]:
        with closing(sqlite3.connect(self.name, isolation_level=None)) as connection:
            return connection.execute(statement, values).fetchall()

    async def connect(self, cache_bytes: int, *, reads: bool = False) -> Any:
        return FillableDiskConnection(await super().connect(cache_bytes, reads=reads), self)


class FillableDiskConnection:
    """A database connection that rejects transactions while the disk is full."""

    def __init__(self, inner: DatabaseConnection, disk: FillableDisk) -> None:
        self._inner = inner
        self._disk = disk

    async def run(self, work: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        if work is snapshot_tables.discard_replaced_rows and self._disk.fails_next_discard:
            self._disk.fails_next_discard = False
            raise DiskFullError(f"the disk of {self._disk.path} is full")
        return await self._inner.run(work, *args, **kwargs)

    async def transact(self, work: Callable[..., None], *args: Any, **kwargs: Any) -> None:
        if self._disk.is_full:
            raise DiskFullError(f"the disk of {self._disk.path} is full")

        def run_work(connection: sqlite3.Connection) -> None:
            work(connection, *args, **kwargs)
            _, swept = image.load_meta(connection)
            if swept > self._disk.swept and self._disk.fails_next_sweep:
                # SQLite needs the space only when it commits, after the statements have run.
                self._disk.fails_next_sweep = False
                raise DiskFullError(f"the disk of {self._disk.path} is full")
            self._disk.swept = swept

        await self._inner.transact(run_work)

    async def close(self) -> None:
        await self._inner.close()


@pytest.fixture
async def group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Group]:
    monkeypatch.setattr(driver, "FULL_RETRY_S", 0.2)
    group = Group(tmp_path, disk=FillableDisk)
    await group.found(1, 2, 3)
    yield group
    await group.stop()


def set_disk_full(group: Group, member: int, *, full: bool) -> None:
    """Mark the member's disk as full, or as having space again."""
    disk = group.engines[member].disk
    assert isinstance(disk, FillableDisk)
    disk.is_full = full


async def test_leader_with_a_full_disk_steps_down(group: Group) -> None:
    first = await group.leader()
    await put(first, "a")
    set_disk_full(group, first.member, full=True)
    with pytest.raises(UnknownOutcomeError):
        await put(first, "unsure")
    second = await group.leader(first.member)
    await put(second, "b")
    await asyncio.sleep(0.1)
    assert not leads(first)
    set_disk_full(group, first.member, full=False)
    await group.wait_until_synced()
    assert first.row(Key("pods", "", "b"))


async def test_a_deleted_object_stays_deleted_after_a_sweep_without_space(group: Group) -> None:
    leader, key = await group.leader(), Key("pods", "", "a")
    await put(leader, "a")
    await put(leader, "a", value=b"newer")
    leader.disk.fails_next_sweep = True
    await leader.compact(leader.revision)
    await until(lambda: not leader.disk.fails_next_sweep)

    await leader.commit(Commit(b"", [StoreWrite(key, None, ANY)]))
    await leader.compact(leader.revision)
    await until(lambda: leader.disk.swept == leader.revision)
    member = leader.member
    await leader.stop()
    restarted = await group.start(member)
    assert restarted.row(key) is None


async def test_a_slice_that_an_older_release_skipped_brings_no_object_back(group: Group) -> None:
    first, key = await group.leader(), Key("pods", "", "a")
    await put(first, "a", "b")
    await put(first, "a", "b", value=b"newer")
    member, skipped = first.member, first.revision
    await first.stop()
    first.disk.execute("UPDATE meta SET swept = ?", skipped)
    leader = await group.leader(member)
    upgraded = await group.start(member)

    await leader.commit(Commit(b"", [StoreWrite(key, None, ANY)]))
    await leader.commit(Commit(b"", [StoreWrite(Key("pods", "", "b"), None, ANY)]))
    await put(leader, "b", value=b"created again")
    await leader.compact(leader.revision)
    await until(lambda: upgraded.disk.swept == leader.revision)
    await upgraded.stop()
    restarted = await group.start(member)
    assert [row.value for row in restarted.rows("pods")] == [b"created again"]


async def test_rows_that_a_snapshot_replaced_go_once_there_is_space(tmp_path: Path) -> None:
    group = Group(tmp_path, LogRetention(entries=2, entries_max=10), FillableDisk)
    await group.found(1, 2, 3)
    try:
        leader = await group.leader()
        behind = next(engine for engine in group.engines.values() if engine is not leader)
        group.wires.cut.append(behind.member)
        for n in range(40):
            await put(leader, f"a{n}")
        behind.disk.fails_next_discard = True
        group.wires.cut.clear()
        await until(lambda: not behind.disk.fails_next_discard)

        await put(leader, "b")
        tables = "SELECT 1 FROM sqlite_master WHERE name = ?"
        await until(lambda: not behind.disk.execute(tables, f"changes{snapshot_tables.OLD}"))
    finally:
        await group.stop()


async def test_a_follower_without_space_catches_up(group: Group) -> None:
    leader = await group.leader()
    other = next(m for m in group.engines if m != leader.member)
    set_disk_full(group, other, full=True)
    for n in range(20):
        await put(leader, f"a{n}")
    assert leads(leader)
    set_disk_full(group, other, full=False)
    await group.wait_until_synced()


async def test_nothing_is_acknowledged_without_a_majority_of_disks(group: Group) -> None:
    leader = await group.leader()
    await put(leader, "a")
    for member in group.engines:
        if member != leader.member:
            set_disk_full(group, member, full=True)
    commit = asyncio.create_task(put(leader, "b"))
    await asyncio.sleep(0.1)
    assert not commit.done()
    for member in group.engines:
        set_disk_full(group, member, full=False)
    await asyncio.gather(commit, return_exceptions=True)
    await until(lambda: any(map(leads, group.engines.values())))
    await group.wait_until_synced()
