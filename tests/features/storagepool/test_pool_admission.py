"""Tests of what users and nodes may do to the pool, its Secret and its Nodes."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1.core_pb2 import Node, Secret
from holdfast.api.errors import ApiError
from holdfast.api.features.storagepool import pools
from holdfast.api.identity import Identity, for_node
from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.api.objects.storage import replicated
from holdfast.api.objects.storage.replicated import POOL_NAME, POOLS
from holdfast.control.registry import Intent, IntentVerb
from tests.features.storagepool.samples import (
    LEADER,
    NODES,
    add_nodes,
    add_volume,
    healthy,
    send,
    world_with,
)
from tests.support.world import ADMIN


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"size": "1Gi"}, "from 2Gi"),
        ({"size": "big"}, "from 2Gi"),
        ({"device": "/dev/sdc"}, "either a device or a size"),
        ({"size": "", "device": "/dev/../tmp/file"}, "path of a block device"),
        ({"size": "", "device": "/dev/sdb"}, "Duplicate"),
        ({"name": "disk-4"}, "needs a new name"),
        ({"node": "absent"}, "no such node"),
        ({"node": "old"}, "upgrade it"),
        ({"node": "hidden"}, "behind NAT"),
    ],
)
async def test_a_disk_that_cannot_work_is_refused(fields: dict[str, str], error: str) -> None:
    world = await world_with(healthy((*NODES, "n4")))
    await world.change(POOLS, POOL_NAME, lambda pool: pool.spec.disks.pop())
    await world.node("old")
    hidden = Node(metadata={"annotations": {NAT_ADDRESS: "192.0.2.1"}})
    await send(world, Intent(IntentVerb.CREATE, "nodes", "", "hidden", hidden))
    await add_nodes(world, ["hidden"])
    disk = {"name": "new", "node": "n1", "size": "2Gi"} | fields
    with pytest.raises(ApiError, match=error):
        await world.change(POOLS, POOL_NAME, lambda pool: pool.spec.disks.add(**disk))


async def test_the_pool_keeps_three_nodes_its_status_and_its_volumes() -> None:
    await add_volume(world := await world_with(healthy()), "data")
    with pytest.raises(ApiError, match="at least 3 nodes"):
        await world.change(POOLS, POOL_NAME, lambda pool: pool.spec.disks.pop())
    with pytest.raises(ApiError, match="only Holdfast"):
        await world.change(POOLS, POOL_NAME, lambda pool: pool.status.disks.pop(), "status")
    with pytest.raises(ApiError, match="still holds 1 PersistentVolume"):
        await world.delete(POOLS, POOL_NAME)


async def test_the_secret_stays_as_long_as_the_pool() -> None:
    world, key = await world_with(healthy()), ("secrets", "kube-system", replicated.POOL_SECRET)
    await send(world, Intent(IntentVerb.CREATE, *key, Secret(data={"root": b"1"})))
    deletion = Intent(IntentVerb.DELETE, *key)
    for intent in (Intent(IntentVerb.UPDATE, *key, Secret(data={"root": b"2"})), deletion):
        with pytest.raises(ApiError, match="keys of the storage pool"):
            await world.do(intent)
    await world.delete(POOLS, POOL_NAME)
    await world.do(deletion)


@pytest.mark.parametrize(
    ("caller", "subresource"),
    [
        (LEADER, ""),
        (ADMIN, ""),
        (ADMIN, "status"),
        (for_node("n1"), ""),
        (for_node("n1"), "status"),
    ],
)
async def test_only_the_leader_annotates_nodes(caller: Identity, subresource: str) -> None:
    world = await world_with(healthy())
    node = world.copy("nodes", "n1")
    node.metadata.annotations[pools.NODE_ANNOTATION] = "id"
    await send(world, Intent(IntentVerb.UPDATE, "nodes", "", "n1", node, subresource), caller)
    is_set = pools.NODE_ANNOTATION in world.get("nodes", "n1").metadata.annotations
    assert is_set == (caller is LEADER)


async def test_a_member_is_deleted_only_if_it_is_drained_or_down() -> None:
    world = await world_with(healthy())
    with pytest.raises(ApiError, match="holdfast storage replace n1 NODE=DISK"):
        await world.delete("nodes", "n1")
    await world.ready("n1", "Unknown")
    await world.delete("nodes", "n1")
    await world.change(POOLS, POOL_NAME, lambda pool: setattr(pool.spec, "reservePercent", 8))
