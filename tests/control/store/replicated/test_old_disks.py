"""Test members whose data directories are put back to an earlier copy."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator
from itertools import count
from pathlib import Path
from secrets import randbelow

import pytest

from holdfast.api import release
from holdfast.api.errors import ApiError
from holdfast.control.cache import Cache, WatchHub
from holdfast.control.store import directory, epochs, formats
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite, WriteRejection
from holdfast.control.store.engine import ExpiredError
from holdfast.control.store.raft_engine import RaftEngine
from tests.control.store.replicated.group import Group, put
from tests.support.async_waiting import until


class RestorableGroup(Group):
    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.clock = count(1_800_000_000, 100).__next__

    async def begin(self, *members: int) -> RaftEngine:
        await self.found(*members)
        leader = await self.leader()
        await leader.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % release.KNOWN, ANY),)))
        await put(leader, "kept")
        await self.wait_until_synced()
        return leader

    def take_snapshot(self, member: int) -> None:
        shutil.copytree(self._path / str(member), self._path / f"{member}.snapshot")

    async def restore(self, member: int) -> None:
        await self.engines[member].stop()
        shutil.rmtree(self._path / str(member))
        shutil.copytree(self._path / f"{member}.snapshot", self._path / str(member))


@pytest.fixture
async def group(tmp_path: Path) -> AsyncIterator[RestorableGroup]:
    restorable = RestorableGroup(tmp_path)
    yield restorable
    await restorable.stop()


def names(engine: RaftEngine) -> list[str]:
    return [row.key.name for row in engine.rows("pods")]


async def test_lost_revisions_are_never_assigned_again(group: RestorableGroup) -> None:
    kept = (await group.begin(1)).revision
    group.take_snapshot(1)
    lost = (await put(group.engines[1], "a")).revision
    await group.restore(1)
    engine = await group.start(1)
    await put(engine, "a", "b", "c")

    stale = await engine.commit(Commit(b"", (StoreWrite(Key("pods", "", "a"), b"x", lost),)))
    assert stale.outcomes[0].rejection is WriteRejection.STALE
    with pytest.raises(ExpiredError):
        await engine.page("pods", "", lost, None, 10)
    hub = WatchHub(Cache(engine, lambda _: None))
    with pytest.raises(ApiError) as raised:
        await hub.watch("pods", after=lost).next()
    assert raised.value.is_history_lost
    resumed = await hub.watch("pods", after=kept).next()
    assert [event.key.name for event in resumed.events if event.key] == ["a", "b", "c"]
    hub.close()


async def test_history_is_swept_across_a_gap(group: RestorableGroup) -> None:
    await (await group.begin(1)).stop()
    engine = await group.start(1)
    latest = (await put(engine, "kept")).revision
    await engine.compact(latest)
    await until(lambda: engine._store.swept == latest)


async def test_a_revision_ahead_of_the_clock_is_skipped_on_request(group: RestorableGroup) -> None:
    engine, seen = await group.begin(1), 1_900_000_000 * epochs.PER_SECOND
    await engine.skip_past(seen)
    assert epochs.gap_with(epochs.gaps(engine.row), seen)


async def test_a_follower_gets_back_the_entries_that_it_forgot(group: RestorableGroup) -> None:
    leader = await group.begin(1, 2, 3)
    follower = leader.member % 3 + 1
    group.take_snapshot(follower)
    await put(leader, "later")
    await group.wait_until_synced()
    await until(lambda: all(status.matched == 1 for status in leader.members()))
    await group.restore(follower)
    engine = await group.start(follower)
    await until(lambda: names(engine) == ["kept", "later"])


async def test_a_member_ahead_of_a_rewound_majority_keeps_a_copy_and_refills(
    group: RestorableGroup, tmp_path: Path
) -> None:
    ahead = await group.begin(1, 2, 3)
    others = [member for member in (1, 2, 3) if member != ahead.member]
    for member in others:
        group.take_snapshot(member)
    for name in "abcdef":
        await put(ahead, name)
    lost, reported = ahead.revision, list[int]()
    ahead.observe_lost(reported.append)
    group.wires.cut.append(ahead.member)
    for member in others:
        await group.restore(member)
    for member in others:
        await group.start(member)
    await put(await group.leader(ahead.member), "new")
    group.wires.cut.clear()

    await group.wait_until_synced()
    assert names(ahead) == ["kept", "new"]
    assert reported == [lost]
    copy = RaftEngine(tmp_path / str(ahead.member) / directory.DIVERGED / str(lost), randbelow)
    await copy.start()
    try:
        await until(lambda: names(copy) == [*"abcdef", "kept"])
    finally:
        await copy.stop()
