"""Tests for `RaftEngine` with one member: the conformance suite, restarts, files and failures.

`put` and `drop` build a write and a deletion, and `batch` combines them into a commit.
`execute_sql` runs a statement directly on a data directory's database, and `read_tables` reads it.
"""

from __future__ import annotations

import asyncio
import gc
import os
import shutil
import stat
import time
from collections.abc import AsyncIterator
from itertools import chain, pairwise
from pathlib import Path
from secrets import randbelow
from typing import Any

import pytest

from holdfast.control.store import retries
from holdfast.control.store.commands import ABSENT
from holdfast.control.store.engine import FatalStoreError, StoreError, UnknownOutcomeError
from holdfast.control.store.raft_engine import RaftEngine
from tests.control.store.conformance import (
    PODS,
    Conformance,
    RecordingListener,
    batch,
    drop,
    key,
    put,
)
from tests.control.store.directories import (
    crashed_copy,
    create_crashed_store,
    execute_sql,
    read_tables,
    reopen,
)
from tests.support.async_waiting import until


@pytest.fixture
def listener() -> RecordingListener:
    """Return the listener that records the engine's changes for the conformance suite."""
    return RecordingListener()


@pytest.fixture
async def engine(tmp_path: Path, listener: RecordingListener) -> AsyncIterator[RaftEngine]:
    engine = RaftEngine(tmp_path / "data", randbelow, cluster_id="test")
    engine.listen(listener)
    await engine.start()
    yield engine
    await engine.stop()


class TestRaftEngine(Conformance):
    """The conformance suite, run on `RaftEngine`."""


async def test_state_survives_a_restart(engine: RaftEngine, tmp_path: Path) -> None:
    await engine.commit(batch(put("a"), put("b"), put("c", b"")))
    await engine.commit(batch(drop("b"), put("a", b"w")))
    await engine.compact(2)
    rows, revision, status = engine.rows(PODS), engine.revision, engine.status()
    history = await engine.history(2, 100)
    await engine.stop()
    reopened = RaftEngine(tmp_path / "data", randbelow, cluster_id="test")
    listener = RecordingListener()
    reopened.listen(listener)
    await reopened.start()
    assert (reopened.rows(PODS), reopened.revision) == (rows, revision)
    assert reopened.status()._replace(term=0, database_bytes=0) == status._replace(
        term=0, database_bytes=0
    )
    assert reopened.status().term > status.term
    assert await reopened.history(2, 100) == history
    assert [(change.key, change.value, change.created) for change in listener.changes] == [
        (row.key, row.value, row.created) for row in sorted(rows, key=lambda row: row.revision)
    ]
    await reopened.stop()


async def test_unsaved_rows_are_replayed_from_the_log(engine: RaftEngine, tmp_path: Path) -> None:
    for n in range(5):
        await engine.commit(batch(put(f"a{n}"), commit_id=b"%016d" % n))
        copy = await crashed_copy(engine, tmp_path / "data")
        rows, revision, _ = await reopen(copy)
        assert (rows, revision) == (engine.rows(PODS), engine.revision)


async def test_commit_retried_after_a_crash_is_applied_once(
    engine: RaftEngine, tmp_path: Path
) -> None:
    commit = batch(put("a", expect=ABSENT), commit_id=b"0123456789abcdef")
    first = await engine.commit(commit)
    copy = await crashed_copy(engine, tmp_path / "data")
    await asyncio.sleep(0.1)  # Let the change move from the log into the database tables.
    later = shutil.copytree(tmp_path / "data", tmp_path / "later")
    for path in (copy, later):
        reopened = RaftEngine(path, randbelow)
        await reopened.start()
        assert await reopened.commit(commit) == first
        await reopened.stop()


async def test_commit_ids_older_than_the_retry_table_have_an_unknown_outcome(
    engine: RaftEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The engine remembers the results of the last 3 commits, and only the IDs of the 4 before them.
    monkeypatch.setattr(retries, "RESULTS_MAX", 3)
    monkeypatch.setattr(retries, "IDS_WITHOUT_RESULT_MAX", 4)
    for n in range(10):
        await engine.commit(batch(put("a"), commit_id=b"%016d" % n))
        await asyncio.sleep(0.03 if n % 3 == 0 else 0)
    await engine.stop()
    reopened = RaftEngine(tmp_path / "data", randbelow)
    await reopened.start()
    for n in range(3, 7):
        with pytest.raises(UnknownOutcomeError):
            await reopened.commit(batch(put("a"), commit_id=b"%016d" % n))
    revision = reopened.revision
    for n in range(7, 10):
        assert (await reopened.commit(batch(put("a"), commit_id=b"%016d" % n))).outcomes
    assert reopened.revision == revision
    await reopened.stop()


async def test_the_full_result_of_a_large_batch_is_remembered(engine: RaftEngine) -> None:
    writes = [put(f"{n:05}") for n in range(600)]
    commit = batch(*writes, commit_id=b"0123456789abcdef")
    first = await engine.commit(commit)
    assert await engine.commit(commit) == first
    with pytest.raises(UnknownOutcomeError, match="part of the batch"):
        await engine.commit(batch(*writes, put("more"), commit_id=commit.id))


async def test_reusing_a_commit_id_for_other_writes_raises_an_error(engine: RaftEngine) -> None:
    await engine.commit(batch(put("a"), commit_id=b"0123456789abcdef"))
    with pytest.raises(UnknownOutcomeError):
        await engine.commit(batch(put("a"), put("b"), commit_id=b"0123456789abcdef"))


async def test_compaction_leaves_state_and_drops_history(
    engine: RaftEngine, tmp_path: Path
) -> None:
    writes = [(put("a", b"%d" % n), put(f"b{n}"), drop(f"b{n}")) for n in range(200)]
    await engine.commit(batch(*chain.from_iterable(writes)))
    await engine.compact(engine.revision - 3)
    await engine.commit(batch(put("c")))

    def is_compacted() -> bool:
        changes: Any = read_tables(tmp_path / "data")["changes"]
        return len(changes) <= 6 and changes != [] and changes[-1][0] == engine.revision

    await until(is_compacted)
    rows = engine.rows(PODS)
    await engine.stop()
    contents = read_tables(tmp_path / "data")
    assert len(contents["changes"]) <= 6
    assert len(contents["log"]) == 1
    assert (await reopen(tmp_path / "data"))[0] == rows


async def test_files_are_private(engine: RaftEngine, tmp_path: Path) -> None:
    await engine.commit(batch(put("a")))
    data = tmp_path / "data"
    assert stat.S_IMODE(data.stat().st_mode) == 0o700
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in data.iterdir()}
    assert set(modes.values()) == {0o600}, modes
    assert "store.db-wal" in modes


async def test_a_second_process_is_refused(engine: RaftEngine, tmp_path: Path) -> None:
    with pytest.raises(StoreError, match=f"in use by process {os.getpid()}"):
        await RaftEngine(tmp_path / "data", randbelow).start()
    await engine.commit(batch(put("a")))


async def test_an_empty_directory_needs_a_cluster_id(tmp_path: Path) -> None:
    with pytest.raises(StoreError, match="no cluster id"):
        await RaftEngine(tmp_path / "new", randbelow).start()


async def test_large_batch_does_not_block_the_event_loop(engine: RaftEngine) -> None:
    """Stalls are measured in the event loop thread's CPU time, with garbage collection off.

    As a result, neither a busy machine nor other tests' objects affect the measurement.
    """
    ticks: list[float] = []

    async def record_ticks() -> None:
        while True:
            ticks.append(time.thread_time())
            await asyncio.sleep(0)

    gc.disable()
    try:
        task = asyncio.create_task(record_ticks())
        await engine.commit(batch(*(put(str(n), b"v" * 100) for n in range(10_000))))
        task.cancel()
    finally:
        gc.enable()
    longest = max(after - before for before, after in pairwise(ticks))
    assert longest < 0.03


# Failures after which the state of the disk is unknown.


async def test_listener_exception_is_fatal(engine: RaftEngine) -> None:
    def broken(_changes: object) -> None:
        raise RuntimeError("broken listener")

    engine.listen(broken)
    with pytest.raises(UnknownOutcomeError, match="may or may not"):
        await engine.commit(batch(put("a")))
    with pytest.raises(FatalStoreError, match="broken listener"):
        await engine.until_failed()
    with pytest.raises(StoreError):
        await engine.commit(batch(put("b")))


async def test_damaged_database_is_fatal(engine: RaftEngine, tmp_path: Path) -> None:
    await engine.commit(batch(put("a")))
    execute_sql(tmp_path / "data", "DROP TABLE log")
    with pytest.raises(UnknownOutcomeError):
        await engine.commit(batch(put("b")))
    with pytest.raises(FatalStoreError, match=r"store.db failed"):
        await engine.until_failed()
    assert engine.row(key("b")) is None


@pytest.mark.parametrize("loop_iterations", [0, 1, 3, 7, 20, 60])
async def test_stop_during_writes_loses_no_acknowledged_write(
    tmp_path: Path, loop_iterations: int
) -> None:
    engine = RaftEngine(tmp_path, randbelow, cluster_id="test")
    await engine.start()
    commits = []
    for n in range(40):
        commits.append(asyncio.create_task(engine.commit(batch(put(f"a{n}"), put(f"b{n}")))))
        for _ in range(loop_iterations):
            await asyncio.sleep(0)
    await engine.stop()
    results = await asyncio.gather(*commits, return_exceptions=True)
    rows, revision, _ = await reopen(tmp_path)
    revisions = {row.key.name: row.revision for row in rows}
    assert revision == len(rows)
    for n, result in enumerate(results):
        assert isinstance(result, tuple | StoreError)
        if isinstance(result, tuple):
            assert [outcome.revision for outcome in result[0]] == [
                revisions[f"a{n}"],
                revisions[f"b{n}"],
            ]


async def test_a_listener_that_raises_at_the_start_leaves_nothing_open(tmp_path: Path) -> None:
    path = await create_crashed_store(tmp_path)
    engine = RaftEngine(path, randbelow)
    engine.listen(lambda _changes: 1 / 0)  # type: ignore[arg-type]
    with pytest.raises(ZeroDivisionError):
        await engine.start()
    assert len((await reopen(path))[0]) == 3


async def test_write_larger_than_a_raft_message_is_rejected(engine: RaftEngine) -> None:
    with pytest.raises(StoreError, match="too large: at most 3 MiB"):
        await engine.commit(batch(put("a", bytes(4 << 20))))
    assert (await engine.commit(batch(put("b", bytes(2 << 20))))).outcomes[0].rejection is None
