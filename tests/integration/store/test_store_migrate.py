"""Tests for `holdfast store migrate` from a data directory to a real etcd and back."""

from __future__ import annotations

import asyncio
import secrets
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from holdfast.control.access.ca import open_ca
from holdfast.control.cluster import marker
from holdfast.control.cluster.marker import StoreMarker
from holdfast.control.store.commands import ABSENT, StoreRow
from holdfast.control.store.engine import Engine, ExpiredError, StoreError
from holdfast.control.store.etcd.control_nodes import read_cluster
from holdfast.control.store.etcd.engine import EtcdEngine
from holdfast.control.store.etcd.importer import create_store
from holdfast.control.store.etcd.revisions import GAP
from holdfast.control.store.etcd.target import parse
from holdfast.control.store.raft_engine import RaftEngine
from tests.control.store.conformance import PODS, RecordingListener, batch, drop, key, put

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("long_lease")]


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    """Return a data directory whose subdirectory `control` contains the cluster's CA."""
    open_ca(tmp_path / "control", time.time, Random(1))
    return tmp_path


async def migrate(source: object, target: object) -> tuple[int, str]:
    """Run the command and return its exit code and output."""
    program = (sys.executable, "-m", "holdfast.cli.main", "store", "migrate")
    process = await asyncio.create_subprocess_exec(
        *program, "--from", str(source), "--to", str(target),
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    output, _ = await process.communicate()
    return process.returncode or 0, output.decode()


async def populate(engine: Engine) -> tuple[list[StoreRow], int, str]:
    """Start the engine, write objects and stop. Return the objects, revision and cluster ID."""
    await engine.start()
    await engine.commit(batch(*(put(f"p{n:03}", b"%d" % n) for n in range(300))))
    await engine.commit(batch(drop("p000"), put("p001", b"again"), put("n", namespace="")))
    contents = engine.rows(PODS), engine.revision, engine.status().cluster_id
    await engine.stop()
    return contents


async def check_migrated(engine: Engine, rows: list[StoreRow], revision: int, old_id: str) -> None:
    """Assert that the engine has the same objects, but a new cluster ID and a new history.

    The new history starts at `status.floor`, which is at least GAP above the old `revision`.
    """
    listener = RecordingListener()
    engine.listen(listener)
    await engine.start()
    try:
        status = engine.status()
        assert engine.rows(PODS) == rows
        assert {change.key for change in listener.changes} == {row.key for row in rows}
        assert status.cluster_id not in ("", old_id)
        assert status.floor == engine.revision >= revision + GAP
        with pytest.raises(ExpiredError):
            await engine.history(revision, 10)
        assert await engine.history(status.floor, 10) == []
        assert await engine.page(PODS, "", status.floor, None, 1000) == rows
        p001 = next(row for row in rows if row.key.name == "p001")
        result = await engine.commit(batch(put("p001", b"new", p001.revision)))
        (change,) = await engine.history(status.floor, 10)
        assert change.revision == result.outcomes[0].revision > status.floor
        assert (change.previous, change.replaced) == (p001.value, p001.revision)
        assert change.created == p001.created
        await engine.commit(batch(drop("p001")))
        assert engine.row(key("p001")) is None
    finally:
        await engine.stop()


async def test_migration_to_etcd_and_back(data_dir: Path, address: str, tmp_path: Path) -> None:
    control = data_dir / "control"
    raft = RaftEngine(control, secrets.randbelow, cluster_id="old")
    rows, revision, old_id = await populate(raft)
    code, output = await migrate(data_dir, address)
    assert (code, output.splitlines()[0]) == (
        0, f"moved {len(rows)} objects at revision {revision} to {parse(address)}",
    )  # fmt: skip
    await check_migrated(EtcdEngine(parse(address), new_cluster_id=""), rows, revision, old_id)
    assert marker.read_for_etcd(control) == StoreMarker(
        (await read_cluster(parse(address))).cluster_id
    )
    with pytest.raises(StoreError, match="that uses etcd"):
        marker.check_raft_store(control)

    etcd_engine = EtcdEngine(parse(address), new_cluster_id="")
    await etcd_engine.start()
    await etcd_engine.commit(batch(put("p001")))
    rows, revision, old_id = (
        etcd_engine.rows(PODS),
        etcd_engine.revision,
        etcd_engine.status().cluster_id,
    )
    await etcd_engine.stop()
    code, output = await migrate(address, data_dir)
    assert code == 1
    assert "there is a store in" in output
    for file in control.glob("store.db*"):
        file.unlink()
    code, output = await migrate(address, data_dir)
    assert code == 0, output
    marker.check_raft_store(control)
    await check_migrated(RaftEngine(control, secrets.randbelow), rows, revision, old_id)


async def test_invalid_migrations_are_rejected(
    data_dir: Path, address: str, tmp_path: Path
) -> None:
    control, empty = data_dir / "control", tmp_path / "empty"
    engine = EtcdEngine(parse(address), new_cluster_id="test")
    await engine.start()
    for source, target, message in (
        (address, data_dir, "a control node is running on etcd at"),
        (data_dir, address, f"there is no store in {control}"),
        (address, empty, f"{empty} holds no cluster CA"),
        (data_dir, control, "both are data directories"),
        (address, address, "source and target are the same"),
        (f"{address}-none", data_dir, "holds no cluster under"),
        ("etcd://", data_dir, "no host is given"),
    ):
        code, output = await migrate(source, target)
        assert (code, output.count("\n")) == (1, 1), output
        assert message in output
    await engine.stop()
    raft = RaftEngine(control, secrets.randbelow, cluster_id="old")
    await populate(raft)
    code, output = await migrate(data_dir, address)
    assert code == 1
    assert "has keys under" in output


async def test_unfinished_migration_prevents_start(address: str) -> None:
    def rows() -> Iterator[StoreRow]:
        yield from (StoreRow(key(f"n{n}"), b"v", n + 1, n + 1) for n in range(200))
        raise StoreError("the source broke")

    with pytest.raises(StoreError, match="the source broke"):
        await create_store(parse(address), "half", 200, rows())
    with pytest.raises(StoreError, match="whose migration did not finish"):
        await EtcdEngine(parse(address), new_cluster_id="x").start()
    with pytest.raises(StoreError, match="has keys under"):
        await create_store(parse(address), "again", 0, ())


async def test_empty_cluster_can_be_migrated(address: str) -> None:
    assert await create_store(parse(address), "none", 7, ()) >= (0, 7 + GAP)
    engine = EtcdEngine(parse(address), new_cluster_id="")
    await engine.start()
    assert engine.rows(PODS) == []
    ((created,), _) = await engine.commit(batch(put("a", expect=ABSENT)))
    assert created.revision > engine.status().floor
    await engine.stop()
