"""Tests that only the writing connection runs WAL checkpoints.

SQLite before 3.51.3 can lose pages if any other connection runs a checkpoint.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from pathlib import Path
from secrets import randbelow
from typing import Any

import pytest

from holdfast.control.store import image
from holdfast.control.store.commands import ABSENT, ANY, Commit, Key, StoreWrite
from holdfast.control.store.disk import FileDisk
from holdfast.control.store.engine import FatalStoreError
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.control.store.replicated import maintenance
from tests.support.async_waiting import until


def commit(number: int) -> Commit:
    return Commit(b"", [StoreWrite(Key("pods", "", f"a{number}"), bytes(20_000), ABSENT)])


class CheckpointRecordingDisk(FileDisk):
    """A disk that records which connection runs each checkpoint.

    It labels the first connection, which is the writer, "writes", and all later ones "reads".
    """

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.checkpoints: list[str] = []
        self.connection_count = 0

    async def connect(self, *args: Any, **kwargs: Any) -> Any:
        connection: Any = await super().connect(*args, **kwargs)
        self.connection_count += 1
        name, run = "reads" if self.connection_count > 1 else "writes", connection.run

        async def recording_run(work: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
            if work is image.checkpoint:
                self.checkpoints.append(name)
            return await run(work, *args, **kwargs)

        connection.run = recording_run
        return connection


async def test_only_the_writer_runs_checkpoints(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(maintenance, "CHECKPOINT_BYTES", 100_000)
    disk = CheckpointRecordingDisk(tmp_path)
    engine = RaftEngine(disk, randbelow, cluster_id="test")
    await engine.start()
    for number in range(20):
        await engine.commit(commit(number))
    await engine.stop()
    assert set(disk.checkpoints) == {"writes"}


async def test_database_file_shrinks_after_compaction(tmp_path: Path) -> None:
    engine = RaftEngine(tmp_path, randbelow, cluster_id="test")
    await engine.start()
    keys = [Key("pods", "", f"a{number}") for number in range(600)]
    await engine.commit(Commit(b"", [StoreWrite(key, bytes(20_000), ABSENT) for key in keys]))
    await engine.commit(Commit(b"", [StoreWrite(key, None, ANY) for key in keys]))
    size_before = (tmp_path / "store.db").stat().st_size
    await engine.compact(engine.revision)
    await until(lambda: (tmp_path / "store.db").stat().st_size <= size_before // 2, most_s=30)
    await engine.stop()


async def test_snapshot_connection_cannot_run_a_checkpoint(tmp_path: Path) -> None:
    engine = RaftEngine(tmp_path, randbelow, cluster_id="test")
    await engine.start()
    await engine.stop()
    disk = FileDisk(tmp_path)
    writer = await disk.connect(1 << 20)
    await writer.transact(_write)
    before, reader = disk.wal_bytes(), await disk.open_snapshot()
    await reader.run(sqlite3.Connection.rollback)
    with pytest.raises(FatalStoreError, match="disk I/O error"):
        await reader.run(image.checkpoint)
    await reader.close()
    assert disk.wal_bytes() == before > 0
    await writer.close()
    assert disk.wal_bytes() == 0


def _write(connection: sqlite3.Connection) -> None:
    connection.execute("UPDATE meta SET swept = swept + 1")
