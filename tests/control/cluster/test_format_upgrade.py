"""Tests for raising the data format once all control nodes have supported it for a while.

The data format is one version number for everything that a cluster stores. `release.KNOWN` is the
newest format that this release supports.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from holdfast.api import build_info, release
from holdfast.api.errors import ApiError, Reason
from holdfast.api.release import Release
from holdfast.control.cluster import format_upgrade
from holdfast.control.cluster.format_upgrade import FormatUpgrader
from holdfast.control.migrations.objects import ObjectMigration, ObjectMigrator
from holdfast.control.store import formats
from tests.support.async_waiting import until
from tests.support.registry import RegistryLab, registry_lab

NEXT = Release("next", release.KNOWN + 1)
LAST = Release("last", release.KNOWN + 2)
THIS = build_info.current()


@pytest.fixture
async def env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RegistryLab]:
    """Yield a cluster that writes the newest real format, but supports two made-up ones."""
    monkeypatch.setattr(format_upgrade, "SETTLED_S", 0.05)
    monkeypatch.setattr(format_upgrade, "POLL_S", 0.005)
    async with registry_lab(tmp_path / "data") as cluster:
        monkeypatch.setattr(release, "KNOWN", LAST.format)
        yield cluster


def current_format(env: RegistryLab) -> int:
    """Return the number of the data format that the cluster writes."""
    return formats.current(env.engine.row)


def migrator(
    env: RegistryLab, migrations: dict[int, ObjectMigration] | None = None
) -> ObjectMigrator:
    return ObjectMigrator(env.engine, env.registry, migrations or {})


async def test_format_rises_to_the_lowest_supported_one_after_a_delay(env: RegistryLab) -> None:
    members = [LAST, THIS, NEXT]
    leading = asyncio.create_task(FormatUpgrader(migrator(env), lambda: members).run(0))
    await asyncio.sleep(0.1)
    assert current_format(env) == THIS.format
    members[1] = LAST
    await asyncio.sleep(0.02)
    assert current_format(env) == THIS.format, "the upgrade waits, as a node may be rolled back"
    await until(lambda: current_format(env) == NEXT.format)
    members[2] = LAST
    await until(lambda: current_format(env) == LAST.format)
    members[2] = THIS
    await asyncio.sleep(0.1)
    assert current_format(env) == LAST.format, "the format must never be lowered"
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


async def test_a_held_format_rises_only_on_request(env: RegistryLab) -> None:
    polls = []
    upgrader = FormatUpgrader(migrator(env), lambda: [NEXT], holds=[lambda: not polls.append(1)])
    leading = asyncio.create_task(upgrader.run(0))
    await until(lambda: len(polls) > 2 * format_upgrade.SETTLED_S / format_upgrade.POLL_S)
    assert current_format(env) == THIS.format
    await upgrader.raise_now()
    assert current_format(env) == NEXT.format
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


async def test_the_next_leader_repeats_a_failed_migration_and_then_runs_the_later_ones(
    env: RegistryLab,
) -> None:
    calls: list[int] = []

    async def migrate(number: int, _term: int) -> None:
        calls.append(number)
        assert not formats.is_migrated(env.cache, number)
        if len(calls) < 3:
            raise ApiError(Reason.FORBIDDEN, "a webhook denies it")

    migrations = {each.format: partial(migrate, each.format) for each in (LAST, NEXT, THIS)}
    with pytest.raises(ApiError, match="a webhook denies it"):
        await FormatUpgrader(migrator(env, migrations), lambda: [LAST]).raise_now()
    assert current_format(env) == LAST.format
    assert formats.is_migrated(env.cache, THIS.format)

    successor = FormatUpgrader(migrator(env, migrations), lambda: [LAST])
    leading = asyncio.create_task(successor.run(0))
    await until(lambda: formats.is_migrated(env.cache, LAST.format))
    await successor.raise_now()
    assert calls == [NEXT.format] * 3 + [LAST.format]
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


async def test_new_cluster_starts_with_the_newest_format(tmp_path: Path) -> None:
    async with registry_lab(tmp_path / "data") as cluster:
        assert current_format(cluster) == release.KNOWN
