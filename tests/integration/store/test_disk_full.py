"""Tests on a real full disk: commits fail with a clear error, and resume once space is freed."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from pathlib import Path
from secrets import randbelow

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError
from holdfast.control.store import reserve
from holdfast.control.store.commands import ABSENT, ANY, Commit, Key, StoreWrite
from holdfast.control.store.disk import FileDisk
from holdfast.control.store.engine import DiskFullError, StoreError
from holdfast.control.store.raft_engine import RaftEngine
from tests.machines.claims import claim
from tests.machines.light.disks import fill, small_disk
from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace
from tests.support.async_waiting import until

pytestmark = pytest.mark.integration


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    with small_disk(tmp_path / "disk", 6) as path:
        yield path


def commit(name: str, size: int = 200_000) -> Commit:
    """Return a commit that creates one object of `size` bytes."""
    return Commit(b"", [StoreWrite(Key("pods", "", name), bytes(size), ABSENT)])


async def test_a_full_disk_refuses_commits_until_there_is_space(disk: Path) -> None:
    engine = RaftEngine(disk / "data", randbelow, cluster_id="test")
    await engine.start()
    ballast = disk / "ballast"
    ballast.write_bytes(bytes(3 << 20))
    committed = 0
    with pytest.raises(DiskFullError, match=f"the disk of {disk / 'data'} is full"):
        for _ in range(100):
            await engine.commit(commit(f"a{committed}"))
            committed += 1
    assert 0 < committed < 50
    await asyncio.sleep(0.1)  # Let the store's background write run and fail too.
    revision = engine.revision
    for _ in range(3):
        with pytest.raises(StoreError):
            await engine.commit(commit("refused"))
    assert engine.revision == revision == committed
    assert len(await engine.history(0, 100)) == committed
    ballast.unlink()
    result = await engine.commit(commit("b", 1000))
    assert result.outcomes[0].rejection is None
    await engine.stop()
    reopened = RaftEngine(disk / "data", randbelow)
    await reopened.start()
    names = {row.key.name for row in reopened.rows("pods")}
    assert names == {f"a{n}" for n in range(committed)} | {"b"}
    await reopened.stop()


async def test_the_reserve_outlasts_a_program_that_takes_all_free_space(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", 24) as disk:
        size_bytes, path = 4 << 20, disk / "data" / reserve.FILE
        for start in range(2):  # The second start finds the disk full.
            engine = RaftEngine(FileDisk(disk / "data", size_bytes), randbelow, cluster_id="test")
            await engine.start()
            for number in range(8):
                fill(disk)
                await engine.commit(commit(f"{start}-{number}", 1000))
            await engine.stop()
            ballast = fill(disk)
        assert 0 < path.stat().st_size < size_bytes
        ballast.unlink()
        reserve.DiskReserve(path.parent, size_bytes).refill(now=0)
        assert path.stat().st_blocks * 512 == size_bytes


def config_map(name: str, size: int = 10) -> core.ConfigMap:
    message = core.ConfigMap(data={"text": "x" * size})
    message.metadata.name = name
    return message


@pytest.fixture
def endpoint(disk: Path, tmp_path: Path) -> Iterator[Endpoint]:
    """Yield the endpoint of a control node whose data and log file are on the small disk.

    The test runs in the control node's network namespace.
    """
    config = tmp_path / "kubeconfig"
    with claim() as directory:  # a private temporary directory, not a volume claim
        network_namespace = Namespace(directory.name, "control")
        network_namespace.make()
        flags = ("--data-dir", str(disk / "data"), "--kubeconfig", str(config))
        argv = (sys.executable, "-m", "holdfast.control", *flags)
        control = Program(network_namespace, argv, disk / "control.log", announces=True)
        control.start()
        try:
            control.wait_ready()
            with network_namespace.entered():
                yield kubeconfig.load((config,))
            assert control.runs, control.log
        finally:
            control.stop()


async def test_control_node_survives_a_full_disk_that_also_holds_its_log(
    disk: Path, endpoint: Endpoint
) -> None:
    async with Client.connect(endpoint) as client:
        await client.create("configmaps", config_map("before"), "default")
        await wait_for_established_crds(client)
        ballast = fill(disk)
        with pytest.raises(ApiError, match="is full"):
            for n in range(100):
                await client.create("configmaps", config_map(f"a{n}", 50_000), "default")
        assert await client.get("configmaps", "before", "default")
        with pytest.raises(ApiError, match="is full"):
            await client.create("configmaps", config_map("refused", 500_000), "default")
        assert await client.get("configmaps", "before", "default")
        ballast.unlink()
        async with asyncio.timeout(60):
            # The control node must recover by itself, without a write that triggers a retry.
            # Poll, because there is no event to wait on.
            while not (await client.status()).members[0].leader:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            await client.create("namespaces", namespace("after"))
            async for batch in client.watch("serviceaccounts", "after"):
                if batch:
                    break  # The controllers work too.


async def wait_for_established_crds(client: Client) -> None:
    """Wait for the large writes with which a new cluster's controllers update the shipped CRDs."""

    async def are_established() -> bool:
        definitions = (await client.list(CRD_RESOURCE)).objects
        return bool(definitions) and all(each.status.conditions for each in definitions)

    await until(are_established, "the CRDs are established", 60)


def namespace(name: str) -> core.Namespace:
    message = core.Namespace()
    message.metadata.name = name
    return message


async def test_a_store_opens_and_reads_on_a_full_disk(disk: Path) -> None:
    engine = RaftEngine(disk / "data", randbelow, cluster_id="test")
    await engine.start()
    await engine.commit(commit("a", 1000))
    await engine.stop()
    ballast = fill(disk)
    engine = RaftEngine(disk / "data", randbelow)
    try:
        await engine.start()
    except DiskFullError as error:
        assert "is full" in str(error)
        ballast.unlink()
        await engine.start()
    assert engine.row(Key("pods", "", "a")) is not None
    ballast.unlink(missing_ok=True)
    await engine.commit(Commit(b"", [StoreWrite(Key("pods", "", "a"), None, ANY)]))
    await engine.stop()
