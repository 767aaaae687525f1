"""Test watches that have to wait for the other members."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.control.cache import Cache, WatchHub
from tests.control.store.replicated.group import Group


async def test_a_watch_that_waits_to_start_ends_when_its_member_stops(tmp_path: Path) -> None:
    group = Group(tmp_path)
    try:
        await group.found(1, 2, 3)
        leader = await group.leader()
        for engine in group.engines.values():
            if engine is not leader:
                await engine.stop()
        hub = WatchHub(Cache(leader, lambda _: None))
        waiting = asyncio.create_task(hub.watch("pods", after=leader.revision + 1).next())
        await asyncio.sleep(0)
        hub.close()
        await leader.stop()
        with pytest.raises(ApiError) as raised:
            await waiting
        assert raised.value.reason == Reason.UNAVAILABLE
    finally:
        await group.stop()
