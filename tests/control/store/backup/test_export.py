"""Tests for exporting all objects at one revision during writes, and creating a store from them.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.control.store.backup.export import (
    SLICE_BYTES,
    SLICE_ROWS_MAX,
    next_limit,
    read_chunks,
)
from holdfast.control.store.backup.restore import GAP, create_store
from holdfast.control.store.commands import ANY, Commit, Key, StoreRow, StoreWrite
from holdfast.control.store.engine import Engine, ExpiredError, StoreError
from holdfast.control.store.replicated.loader import InitialState
from tests.support.registry import RegistryLab, registry_lab

INITIAL_STATE = InitialState("test", 5, (5,))  # The cluster ID that `registry_lab` expects.
ROW = StoreRow(Key("pods", "default", "a"), b"v", 3, 2)


@pytest.fixture
async def env(tmp_path: Path) -> AsyncIterator[RegistryLab]:
    async with registry_lab(tmp_path / "data") as env:
        yield env


def put(name: str, value: bytes = b"v", resource: str = "~pods") -> StoreWrite:
    """Return an unconditional write. A resource that starts with "~" holds no API objects."""
    return StoreWrite(Key(resource, "default", name), value, ANY)


async def commit(engine: Engine, *writes: StoreWrite) -> int:
    return (await engine.commit(Commit(b"", writes))).revision


async def read(engine: Engine, revision: int, *resources: str) -> list[StoreRow]:
    return [row async for _, rows in read_chunks(engine, revision, resources) for row in rows]


async def test_export_is_unaffected_by_concurrent_writes(env: RegistryLab) -> None:
    engine = env.engine
    revision = await commit(engine, *(put(f"pod-{n:04}") for n in range(500)))
    before = engine.rows("~pods")
    all_rows: list[StoreRow] = []
    async for _, rows in read_chunks(engine, revision, ["~pods"]):
        all_rows += rows
        deletion = StoreWrite(
            Key("~pods", "default", f"pod-{499 - len(all_rows) % 400:04}"), None, ANY
        )
        await commit(engine, deletion, put(f"new-{len(all_rows)}"), put("pod-0400", b"changed"))
    assert all_rows == before
    assert engine.rows("~pods") != before


async def test_resources_are_exported_in_order(env: RegistryLab) -> None:
    writes = [put(f"{n}", resource=resource) for resource in ("~a", "~b", "~c") for n in range(40)]
    revision = await commit(env.engine, *writes)
    rows = await read(env.engine, revision, "~a", "~b", "~c", "~none")
    assert rows == [row for name in ("~a", "~b", "~c") for row in env.engine.rows(name)]


async def test_export_fails_if_its_revision_is_compacted(env: RegistryLab) -> None:
    engine = env.engine
    revision = await commit(engine, *(put(f"{n:03}") for n in range(100)))
    reading = read_chunks(engine, revision, ["~pods"])
    await anext(reading)
    await commit(engine, put("000", b"later"))
    await engine.compact(engine.revision)
    with pytest.raises(ExpiredError):
        await anext(reading)


@given(st.lists(st.integers(0, 2_000_000), min_size=1, max_size=40))
def test_slices_are_bounded(sizes: list[int]) -> None:
    """A slice is one chunk of an export. `next_limit` sizes it from the previous chunk's rows."""
    blob = bytes(max(sizes))
    limit = next_limit([ROW._replace(value=blob[:size]) for size in sizes])
    assert 1 <= limit <= SLICE_ROWS_MAX
    assert limit == 1 or limit * (sum(sizes) // len(sizes)) <= SLICE_BYTES


async def test_a_store_restored_from_rows_is_a_new_cluster(tmp_path: Path) -> None:
    rows = [
        ROW._replace(key=Key("~pods", "default", f"{n:04}"), revision=n + 5) for n in range(3000)
    ]
    store_dir = tmp_path / "made"
    store_dir.mkdir()
    count, new_revision = create_store(store_dir, INITIAL_STATE, 9_000, [rows[:1000], rows[1000:]])
    assert (count, new_revision) == (3000, 9_000 + GAP)
    async with registry_lab(store_dir, booted=False) as env:
        engine = env.engine
        assert engine.rows("~pods") == rows
        assert engine.status().cluster_id == "test"
        assert engine.status().floor == new_revision == engine.revision
        for old in (0, 8_999, 9_000, 9_500, new_revision - 1):
            with pytest.raises(ExpiredError):
                await engine.history(old, 10)
            with pytest.raises(ExpiredError):
                await engine.page("~pods", "", old, None, 10)
        assert await engine.page("~pods", "", new_revision, None, 5000) == rows
        assert await commit(engine, put("more")) > new_revision
    async with registry_lab(store_dir, booted=False) as env:
        assert len(env.engine.rows("~pods")) == 3001


async def test_rows_that_share_a_revision_get_distinct_revisions(tmp_path: Path) -> None:
    """An engine may give all writes of one commit the same revision."""
    store_dir = tmp_path / "made"
    store_dir.mkdir()
    keys = [Key(resource, "", name) for resource in ("pods.x", "~ips") for name in "ab"]
    rows = [StoreRow(key, b"v", 7, 7) for key in keys]
    create_store(store_dir, INITIAL_STATE, 7, [rows])
    async with registry_lab(store_dir, booted=False) as env:
        assert env.engine.rows("pods.x")[0] == rows[0]
        stored_rows = [*env.engine.rows("pods.x"), *env.engine.rows("~ips")]
        assert [row.key for row in stored_rows] == keys
        assert len({row.revision for row in stored_rows}) == 4
        assert max(row.revision for row in stored_rows) < 7 + GAP


def test_source_error_is_propagated(tmp_path: Path) -> None:
    def broken() -> list[list[StoreRow]]:
        raise StoreError("nothing comes")

    with pytest.raises(StoreError, match="nothing comes"):
        create_store(tmp_path, INITIAL_STATE, 7, (rows for _ in "x" for rows in broken()))
