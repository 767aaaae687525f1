"""Tests that a database is migrated to the cluster's data format, even if interrupted.

The tests invent formats beyond the newest real one.
"""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from secrets import randbelow

import pytest

from holdfast.api import release
from holdfast.control.migrations import schema
from holdfast.control.store import directory, formats
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.control.store.engine import FatalStoreError, UnknownOutcomeError
from holdfast.control.store.raft_engine import RaftEngine
from tests.control.store.conformance import PODS
from tests.control.store.directories import create_crashed_store

NEXT, LAST = release.KNOWN + 1, release.KNOWN + 2
"""Two invented format numbers, after the newest that this release supports."""


class CrashPoints:
    """Migration steps that simulate a kill at each point where one could interrupt them.

    At each such point, `take` copies the data directory and adds the copy to `copies`.
    """

    def __init__(self, path: Path) -> None:
        self.copies: list[Path] = []
        self._path = path

    def take(self) -> None:
        copy = self._path.with_name(f"killed-{len(self.copies)}")
        shutil.copytree(self._path, copy)
        self.copies.append(copy)

    def next_step(self, connection: sqlite3.Connection) -> None:
        """Migrate to the format `NEXT`: add a table and fill it from another one."""
        self.take()
        connection.execute("CREATE TABLE sizes (revision INTEGER PRIMARY KEY, bytes INTEGER)")
        self.take()
        connection.execute("INSERT INTO sizes SELECT revision, length(value) FROM changes")
        self.take()

    def last_step(self, connection: sqlite3.Connection) -> None:
        """Migrate to the format `LAST`: add a column."""
        self.take()
        connection.execute("ALTER TABLE sizes ADD COLUMN seen INTEGER NOT NULL DEFAULT 7")
        self.take()


async def set_format(path: Path, number: int) -> None:
    """Record the format `number` in a stopped store without migrating its database file."""

    async def skip_migration(_database: object, _name: str) -> int:
        return 0

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(schema, "migrate", skip_migration)
        engine = RaftEngine(path, randbelow)
        await engine.start()
        await engine.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % number, ANY),)))
        await engine.stop()


def format_and_rows(path: Path) -> tuple[int, list[tuple[int, ...]]]:
    """Return the file's format and the rows that the migration steps created."""
    with closing(sqlite3.connect(path / directory.FILE)) as connection:
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        return formats.file_format(version), connection.execute("SELECT * FROM sizes").fetchall()


async def open_and_count_pods(path: Path) -> int:
    """Start and stop an engine on `path`, and return the number of pods."""
    engine = RaftEngine(path, randbelow)
    await engine.start()
    pod_count = len(engine.rows(PODS))
    await engine.stop()
    return pod_count


async def test_interrupted_migration_resumes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = await create_crashed_store(tmp_path)
    monkeypatch.setattr(release, "KNOWN", LAST)
    await set_format(path, LAST)
    crash_points = CrashPoints(path)
    plan = {NEXT: crash_points.next_step, LAST: crash_points.last_step}
    monkeypatch.setattr(schema, "MIGRATIONS", plan)
    assert await open_and_count_pods(path) == 3
    migrated = format_and_rows(path)
    assert migrated[0] == LAST
    assert {row[-1] for row in migrated[1]} == {7}

    killed = list(crash_points.copies)
    assert len(killed) == 5
    for copy in killed:
        monkeypatch.setattr(crash_points, "take", lambda: None)
        assert await open_and_count_pods(copy) == 3
        assert format_and_rows(copy) == migrated


async def test_a_step_is_run_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = await create_crashed_store(tmp_path)
    monkeypatch.setattr(release, "KNOWN", NEXT)
    await set_format(path, NEXT)
    applied: list[int] = []
    monkeypatch.setattr(schema, "MIGRATIONS", {NEXT: lambda _: applied.append(NEXT)})
    await open_and_count_pods(path)
    await open_and_count_pods(path)
    assert applied == [NEXT]


async def test_previous_release_opens_the_store_until_the_format_is_raised(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = await create_crashed_store(tmp_path)
    with monkeypatch.context() as newer:
        newer.setattr(release, "KNOWN", NEXT)
        assert await open_and_count_pods(path) == 3
    assert await open_and_count_pods(path) == 3
    with monkeypatch.context() as newer:
        newer.setattr(release, "KNOWN", NEXT)
        await set_format(path, NEXT)
    with pytest.raises(FatalStoreError, match=f"has format {NEXT}, .* formats 1 to {NEXT - 1}:"):
        await RaftEngine(path, randbelow).start()


async def test_member_fails_when_the_cluster_moves_to_an_unknown_format(tmp_path: Path) -> None:
    engine = RaftEngine(tmp_path, randbelow, cluster_id="test")
    await engine.start()
    with pytest.raises(UnknownOutcomeError):
        await engine.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % NEXT, ANY),)))
    with pytest.raises(FatalStoreError, match=f"the cluster has format {NEXT}"):
        await engine.until_failed()
    await engine.stop()
