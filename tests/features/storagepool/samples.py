"""Pools with written-out statuses, and the means to store them as the leader would."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.errors import ApiError
from holdfast.api.features.storagepool import pools
from holdfast.api.identity import Identity, for_controller
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import claim
from tests.support.world import World

LEADER = for_controller("storage-pool")
NODES = ("n1", "n2", "n3")
GI = 1 << 30


def healthy(nodes: Sequence[str] = NODES, **data: Any) -> StoragePool:
    """Return a pool with a device of 10Gi on each node."""
    pool = StoragePool(metadata={"name": replicated.POOL_NAME}, spec={"reservePercent": 15})
    status = pool.status
    status.phase, status.initialized = "Healthy", True
    usual = {"usedBytes": GI, "availableBytes": 7 * GI, "space": "Enough"}
    status.data.CopyFrom(type(status.data)(**usual | {"sharedVolumesAvailable": True} | data))
    for number, node in enumerate(nodes, 1):
        disk = pool.spec.disks.add(name=f"disk-{number}", node=node, device="/dev/sdb")
        status.disks.add(disk=disk, state="Up", formatted=True, capacityBytes=10 * GI, usedBytes=GI)
        status.nodes.add(name=node, bootID="boot", okToStop=True)
        if number <= pools.COPIES:
            status.monitors.add(name=node, node=node, inQuorum=True)
    return pool


def failed(
    *down: str, nodes: Sequence[str] = NODES, state: str = "Down", at: float = 0
) -> StoragePool:
    """Return a pool in which the disks of these nodes have failed."""
    pool = healthy(nodes, degradedPercent=100, unavailablePercent=100 * (len(down) > 1))
    pool.status.phase = "Unavailable" if len(down) > 1 else "Degraded"
    for item, node in zip(pool.status.disks, pool.status.nodes, strict=True):
        node.okToStop = node.name in down
        if node.name in down:
            item.state, item.stateTime.seconds = state, int(at)
    return pool


async def send(world: Any, intent: Intent, caller: Identity = LEADER) -> None:
    (result,) = await world.registry.commit([intent], caller)
    if isinstance(result, ApiError):
        raise result


async def add_nodes(world: Any, names: Sequence[str] = NODES) -> None:
    for name in names:
        if not world.cache.get("nodes", "", name):
            await send(world, Intent(IntentVerb.CREATE, "nodes", "", name, Node()))
        node = Node(
            status={"declaredFeatures": [pools.NODE_FEATURE], "nodeInfo": {"bootID": "boot"}}
        )
        node.status.conditions.add(type="Ready", status="True")
        await send(world, Intent(IntentVerb.UPDATE, "nodes", "", name, node, "status"))


async def store(world: Any, pool: StoragePool) -> None:
    """Write the pool's status. The first call also creates the pool and its nodes."""
    if not world.cache.get(*replicated.POOL_KEY):
        await add_nodes(world, [disk.node for disk in pool.spec.disks])
        await send(
            world, Intent(IntentVerb.CREATE, *replicated.POOL_KEY, StoragePool(spec=pool.spec))
        )
    entry, new = world.cache.get(*replicated.POOL_KEY), StoragePool(status=pool.status)
    new.status.observedGeneration = entry.message.metadata.generation
    await send(world, Intent.update_of(entry, new, "status"))


async def world_with(pool: StoragePool) -> World:
    await store(world := await World().boot(), pool)
    return world


async def add_volume(world: World, name: str) -> None:
    """Create a replicated volume and its claim."""
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    spec["csi"] = {"driver": replicated.DRIVER, "volumeHandle": name}
    await world.create(claims.VOLUMES, {"metadata": {"name": name}, "spec": spec})
    await world.create(claims.CLAIMS, claim(name, volumeName=name, storageClassName=""))
