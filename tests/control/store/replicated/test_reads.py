"""Tests for the linearizable reads of a group member that restarts or whose disk was full."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from random import Random

import pytest

from holdfast.control.raft.core.effects import ReadConfirmed
from holdfast.control.raft.shell.driver import RaftDriver
from holdfast.control.raft.shell.interfaces import LogFullError
from holdfast.control.store.raft_engine import RaftEngine
from tests.control.store.replicated.group import Group


class ReseededGroup(Group):
    """A Raft group whose members get new random numbers after each restart, as real ones do."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._rng = Random(1)

    def on_created(self, member: int, engine: RaftEngine) -> None:
        engine._randomness = self._rng.randrange


@pytest.fixture
async def group(tmp_path: Path) -> AsyncIterator[Group]:
    """Yield a group whose member 1 cannot reach its only peer, so that its reads wait."""
    group = ReseededGroup(tmp_path)
    group.wires.cut.append(1)
    for member in (1, 2):
        await group.start(member, (1, 2))
    yield group
    await group.stop()


def start_read(group: Group) -> tuple[RaftDriver, asyncio.Future[int]]:
    """Queue a read on member 1, and return that member's driver and the read's future."""
    driver = group.engines[1]._require_open().driver
    read: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    driver._reads.add(read)
    return driver, read


async def test_a_response_from_before_a_restart_resolves_no_read(group: Group) -> None:
    driver, _ = start_read(group)
    delayed = ReadConfirmed(1, driver._reads._context)
    await group.engines.pop(1).stop()
    await group.start(1)
    driver, read = start_read(group)
    driver._reads.resolve([delayed])
    assert not read.done()


async def test_a_waiting_read_survives_a_full_disk(group: Group) -> None:
    driver, read = start_read(group)
    await driver._pause_and_reset(LogFullError("the disk is full"))
    driver.resume()
    group.wires.cut.clear()
    async with asyncio.timeout(30):
        assert await read > 0
