"""Test `holdfast storage`: its arguments, its edits of the disks, and what it waits for."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from holdfast.api.describe import layout
from holdfast.api.errors import ApiError
from holdfast.api.features.storagepool import describe, disks, progress
from holdfast.api.objects.storage import replicated
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDisk, StoragePool
from holdfast.cli.features.storagepool.changes import PoolChange
from tests.features.storagepool.samples import GI, NODES, failed, healthy, store
from tests.support.hollow_cluster import HollowCluster
from tests.support.rpc_server import site


def _given(text: str) -> list[PoolDisk]:
    return [*map(disks.parse, text.split())]


def _spec(pool: StoragePool) -> str:
    return " ".join(f"{d.name[5:]}:{d.node}={d.device or d.size}" for d in pool.spec.disks)


@pytest.mark.parametrize(
    ("arguments", "code", "error"),
    [
        ("enable", 2, "name the disks"),
        ("enable node-0", 2, "must look like"),
        ("enable node-0=50", 2, "from 2Gi"),
        ("enable --device sdb", 2, "--device must be the path"),
        ("enable --size 2Gi", 1, "at least 3 nodes"),
        ("enable a=2Gi b=2Gi c=2Gi", 1, "no such node"),
        ("reserve 1", 2, "range"),
        ("status", 1, "storage enable"),
        ("remove disk-1", 1, "storage enable"),
    ],
)
def test_mistakes(local_cluster: HollowCluster, arguments: str, code: int, error: str) -> None:
    assert error in local_cluster.refused("storage", *arguments.split(), code=code)


def test_enable_corrects_rejected_disks_and_keeps_all_others() -> None:
    pool = healthy()
    pool.status.disks[2].state = "Rejected"
    for _ in range(2):
        disks.ensure(pool, _given("n2=/dev/sdc n3=2Gi n3=2Gi"))
        assert _spec(pool) == "1:n1=/dev/sdb 2:n2=/dev/sdb 4:n3=2Gi 5:n3=2Gi"


def test_a_replacement_gets_a_new_name_and_can_be_repeated() -> None:
    pool = failed("n3", state="Lost")
    with pytest.raises(ApiError, match="is working"):
        disks.replace(pool, "n1", [])
    with pytest.raises(ApiError, match=r"The pool has disk-1 \(/dev/sdb on n1\)"):
        disks.replace(pool, "n9", [])
    for name in ("n3", "disk-3", "n3"):
        disks.replace(pool, name, [])
        assert _spec(pool) == "1:n1=/dev/sdb 2:n2=/dev/sdb 4:n3=/dev/sdb"


def test_a_node_is_replaced_although_one_of_its_disks_is_already_leaving() -> None:
    pool = healthy((*NODES, "n1"))
    disks.remove(pool, "disk-4")
    disks.add(pool, _given("n4=2Gi"))
    disks.replace(pool, "n1", _given("n4=2Gi"))
    assert "n1" not in _spec(pool)


def test_a_removal_needs_three_nodes_and_room() -> None:
    pool = healthy((*NODES, "n4"), usedBytes=9 * GI)
    disks.remove(pool, "n4")
    with pytest.raises(ApiError, match=r"holds 9.0Gi, but would have room for 8.5Gi"):
        disks.check_room(pool)
    disks.add(pool, _given("n1=100Gi"))
    assert disks.room_shortage(pool), "a node holds only one copy, however large it is"
    disks.add(pool, _given("n2=2Gi n3=2Gi"))
    disks.check_room(pool)
    with pytest.raises(ApiError, match="storage replace n3"):
        disks.remove(pool, "n3")


def test_a_removal_does_not_wait_for_a_dead_node_to_erase_its_disk() -> None:
    pool = healthy((*NODES, "n4"))
    pool.status.disks[3].removing, pool.status.disks[3].state = True, "Released"
    assert [*progress.of_removals(pool)] == ["disk-4 (/dev/sdb on n4) is being erased"]
    pool.status.nodes[3].bootID = ""
    assert [*progress.of_removals(pool)] == []


def test_the_status_shows_copies_space_and_disks() -> None:
    text = " ".join(" ".join(layout.render(describe.state_fields(failed("n2"), 0))).split())
    assert "100% of the data has fewer than 3 copies Space: 1.0Gi used, 7.0Gi available" in text
    assert "disk-2 n2 /dev/sdb Down" in text


async def test_a_rejected_disk_ends_the_wait(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with site(tmp_path) as server:
        await store(server.world, pool := failed("n2"))
        change = PoolChange(server.client, wait=True, timeout=60)
        await change.enable(pool.spec.disks)
        assert "unchanged\nthe pool is degraded" in capsys.readouterr().out
        adding = asyncio.create_task(change.edit(lambda p: disks.add(p, _given("n1=/dev/sdc"))))
        while (
            len(
                (
                    stored := await server.client.get(replicated.POOLS, replicated.POOL_NAME)
                ).spec.disks
            )
            < 4
        ):
            assert not adding.done()
        pool.status.disks.add(disk=stored.spec.disks[3], state="Rejected", message="it has ext4")
        await store(server.world, pool)
        with pytest.raises(ApiError, match=r"sdc on n1\) is rejected: it has ext4.*remove disk-4"):
            await adding
