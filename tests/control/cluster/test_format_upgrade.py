"""Tests for raising the data format once all control nodes have supported it for a while.

The data format is one version number for everything that a cluster stores. `release.KNOWN` is the
newest format that this release supports. `UNREPORTED` stands for a control node that does not
report its release, and is therefore assumed to support only the first format.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api import build_info, release
from holdfast.api.release import UNREPORTED, Release
from holdfast.control.cluster import format_upgrade
from holdfast.control.cluster.format_upgrade import FormatUpgrader
from holdfast.control.store import formats
from tests.control.registry.world import World, world
from tests.control.store.replicated.group import within

NEXT = Release("next", release.KNOWN + 1)
THIS = build_info.current()


@pytest.fixture
async def env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    """Yield a cluster that writes the first data format, but supports the made-up format `NEXT`."""
    monkeypatch.setattr(format_upgrade, "SETTLED_S", 0.05)
    monkeypatch.setattr(format_upgrade, "POLL_S", 0.005)
    monkeypatch.setattr(release, "KNOWN", release.FIRST)
    async with world(tmp_path / "data") as cluster:
        monkeypatch.setattr(release, "KNOWN", NEXT.format)
        yield cluster


def current_format(env: World) -> int:
    """Return the number of the data format that the cluster writes."""
    return formats.current(env.engine.row)


async def test_format_rises_to_the_lowest_supported_one_after_a_delay(env: World) -> None:
    members = [NEXT, UNREPORTED, THIS]
    leading = asyncio.create_task(FormatUpgrader(env.registry, lambda: members).run(0))
    await asyncio.sleep(0.1)
    assert current_format(env) == release.FIRST
    members[1] = NEXT
    await asyncio.sleep(0.02)
    assert current_format(env) == release.FIRST, "the upgrade waits, as a node may be rolled back"
    await within(lambda: current_format(env) == THIS.format)
    members[2] = NEXT
    await within(lambda: current_format(env) == NEXT.format)
    members[2] = UNREPORTED
    await asyncio.sleep(0.1)
    assert current_format(env) == NEXT.format, "the format must never be lowered"
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


async def test_a_held_format_rises_only_on_request(env: World) -> None:
    polls = []
    upgrader = FormatUpgrader(env.registry, lambda: [NEXT], holds=[lambda: not polls.append(1)])
    leading = asyncio.create_task(upgrader.run(0))
    await within(lambda: len(polls) > 2 * format_upgrade.SETTLED_S / format_upgrade.POLL_S)
    assert current_format(env) == release.FIRST
    await upgrader.raise_now()
    assert current_format(env) == NEXT.format
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


async def test_new_cluster_starts_with_the_newest_format(tmp_path: Path) -> None:
    async with world(tmp_path / "data") as cluster:
        assert current_format(cluster) == release.KNOWN
