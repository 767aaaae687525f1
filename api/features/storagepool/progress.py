"""Says what a change of the pool still waits for.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import disks, disruption
from holdfast.api.features.storagepool.pools import COPIES, PoolDiskState, PoolPhase
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDiskStatus, StoragePool

REJECTION_HINT = "it is untouched, but will be taken as soon as it is usable, unless you drop it"


def disk_state(item: PoolDiskStatus) -> str:
    """Return a clause with a disk, its state and the reason for that."""
    state = "being prepared" if item.state == PoolDiskState.PREPARING else item.state.lower()
    return f"{disks.title(item.disk)} is {state}{item.message and f': {item.message}'}"


def data_state(pool: StoragePool) -> str:
    """Return a clause about the copies of the data."""
    data = pool.status.data
    if not any(monitor.inQuorum for monitor in pool.status.monitors):
        return "the monitors have no quorum"
    if not data.space:
        return "the storage engine is starting"
    if data.unavailablePercent:
        return f"{data.unavailablePercent}% of the data has too few working copies"
    if data.degradedPercent:
        text = f"{data.degradedPercent}% of the data has fewer than {COPIES} copies"
        text += " and is being rebuilt" if data.rebuilding else ""
    elif data.movingPercent:
        text = f"{data.movingPercent}% of the data is moving to other disks"
    else:
        return f"all data has {COPIES} copies"
    return text + (
        ", but the disks lack the room for more copies" if data.rebuildNeedsSpace else ""
    )


def of_additions(pool: StoragePool, names: Collection[str]) -> Iterator[str]:
    """Yield what keeps these disks from being up."""
    problems = {node.name: node.problem for node in pool.status.nodes}
    for item in pool.status.disks:
        if item.disk.name in names and item.state != PoolDiskState.UP and not item.removing:
            problem = problems.get(item.disk.node)
            yield f"{item.disk.node}: {problem}" if problem else disk_state(item)


def of_removals(pool: StoragePool) -> Iterator[str]:
    """Yield the disks and monitors that have yet to leave. A dead node need not erase its disk."""
    status, alive = pool.status, {node.name for node in pool.status.nodes if node.bootID}
    for item in status.disks:
        if item.removing and item.state != PoolDiskState.RELEASED:
            yield f"{disks.title(item.disk)} stays until the other disks have all data"
        elif item.removing and item.disk.node in alive:
            yield f"{disks.title(item.disk)} is being erased"
    for monitor in status.monitors:
        if monitor.removing or not disruption.has_disk(pool, monitor.node):
            yield f"the monitor on {monitor.node} is moving to another node"
    if status.data.degradedPercent or status.data.movingPercent or status.data.unavailablePercent:
        yield data_state(pool)


def of_creation(pool: StoragePool) -> Iterator[str]:
    """Yield what keeps a new pool from taking volumes."""
    if pool.status.phase not in ("", PoolPhase.CREATING):
        return
    waits = [] if pool.status.initialized else ["the monitors are starting"]
    waits += of_additions(pool, [disk.name for disk in pool.spec.disks])
    yield from waits or ["the disks are up, and the storage engine is setting them up"]


def of_deletion(pool: StoragePool) -> str:
    """Return what keeps a deleted pool from being gone."""
    nodes = join_first(sorted({item.disk.node for item in pool.status.disks}), disks.NAMED_MAX)
    return f"the disks on {nodes} are not erased yet" if nodes else "the monitors are stopping"


def rejected(pool: StoragePool) -> list[PoolDiskStatus]:
    """Return the rejected disks, except for devices that their predecessor is about to free."""
    items = pool.status.disks
    freed = [(i.disk.node, i.disk.device) for i in items if i.state == PoolDiskState.RELEASED]
    return [
        item
        for item in items
        if item.state == PoolDiskState.REJECTED and not item.removing
        if (item.disk.node, item.disk.device) not in freed
    ]
