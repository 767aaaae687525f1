"""Which nodes the leader gives keys to, and whose reports it believes."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage import claims, csi, replicated
from holdfast.api.objects.storage.replicated import POOL_NAME, POOLS
from holdfast.api.rpc.v1.storage_reports_pb2 import StorageReport
from holdfast.control.features.storagepool.assignments import (
    GROWTH_PAUSE_S,
)
from holdfast.control.informer import wait_until
from holdfast.system.process.concurrency import in_background
from tests.features.storagepool.pools import leader_of
from tests.features.storagepool.samples import GI, NODES, add_volume


async def test_a_node_gets_a_volumes_key_only_while_that_is_attached_to_it():
    world, keeper = await leader_of("original")
    await add_volume(world, "data")
    pool, name = (
        world.get(POOLS, POOL_NAME),
        csi.attachment_name(world.get(claims.VOLUMES, "data"), "n4"),
    )
    spec = {
        "attacher": replicated.DRIVER,
        "nodeName": "n4",
        "source": {"persistentVolumeName": "data"},
    }
    keys = set()
    for finalizers in ([], [csi.ON_NODE]):
        metadata = {"name": name, "finalizers": finalizers}
        await world.create(csi.ATTACHMENTS, {"metadata": metadata, "spec": spec})
        keys.add(keeper.volume_key("n4", "data", pool).key)
        with pytest.raises(ApiError, match="not attached"):
            keeper.volume_key("n1", "data", pool)
        await world.delete(csi.ATTACHMENTS, name)
        with pytest.raises(ApiError, match="not attached"):
            keeper.volume_key("n4", "data", pool)
    assert len(keys) == 2


async def test_only_a_node_with_a_monitor_describes_and_operates_the_pool():
    world, keeper = await leader_of("original")
    for node, is_believed in (("n4", False), ("n2", True)):
        report = StorageReport(cluster_id="pool", observation={"quorum": NODES})
        assert keeper.receive(node, report, world.get(POOLS, POOL_NAME)).operates == is_believed
        assert (keeper.reports.observation is not None) == is_believed


@pytest.mark.parametrize(("known", "owner"), [("", "original"), ("pool", "restored")])
async def test_a_restored_cluster_runs_the_pool_only_with_its_machines(known, owner):
    world, keeper = await leader_of("restored")
    for node in NODES[:2]:
        with pytest.raises(ApiError, match="does not run the storage pool"):
            keeper.receive(node, StorageReport(cluster_id=known), world.get(POOLS, POOL_NAME))
    async with in_background(keeper.run(world.get(POOLS, POOL_NAME).metadata.uid)):
        await wait_until(
            world.cache, lambda: not world.get(POOLS, POOL_NAME).status.nodes[0].okToStop, POOLS
        )
    assert world.get(POOLS, POOL_NAME).status.ownerID == owner


def may_grow(keeper, pool, index):
    """Report that a disk was enlarged, and return whether its server may restart."""
    disk = pool.status.disks[index]
    disk.uid, disk.growthBytes = disk.disk.name, GI
    report = StorageReport(cluster_id="pool", disks=[disk])
    return keeper.receive(disk.disk.node, report, pool).growing_disk == disk.uid


async def test_an_enlarged_disk_waits_for_one_whose_restart_does_not_show_yet():
    world, keeper = await leader_of("original")
    pool = copy_of(world.get(POOLS, POOL_NAME))
    world.now += GROWTH_PAUSE_S
    assert may_grow(keeper, pool, 1) and may_grow(keeper, pool, 1)
    assert not may_grow(keeper, pool, 0)
    world.now += GROWTH_PAUSE_S
    assert may_grow(keeper, pool, 0) and not may_grow(keeper, pool, 1)


async def test_a_new_leader_waits_for_a_restart_that_the_last_one_may_have_allowed():
    world, keeper = await leader_of("original")
    assert not may_grow(keeper, copy_of(world.get(POOLS, POOL_NAME)), 0)
