"""Decides whether the pool can spare a node, for drains, reboots, upgrades and removals alike.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool.pools import COPIES, DECLARED_LOST, PoolDiskState, PoolPhase

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool

FAILED = (PoolDiskState.DOWN, PoolDiskState.LOST)
IN_SERVICE = (PoolPhase.HEALTHY, PoolPhase.DEGRADED, PoolPhase.UNAVAILABLE)
"""The phases in which the pool can hold data."""


def members(pool: StoragePool | None) -> set[str]:
    """Return the nodes with a monitor, or with a disk that may hold data."""
    if pool is None or pool.status.phase not in IN_SERVICE:
        return set()
    used = (item for item in pool.status.disks if item.state in (PoolDiskState.UP, *FAILED))
    return {item.disk.node for item in used} | {monitor.node for monitor in pool.status.monitors}


def stop_obstacle(pool: StoragePool | None, name: str, nodes: Iterable[Node]) -> str:
    """Return why a node may not stop now, or "". `nodes` must include the pool's members."""
    if pool is None or name not in (names := members(pool)):
        return ""
    start = f"the storage pool cannot spare {name}"
    reported = {node.name: node for node in pool.status.nodes if node.name in names}
    if not (own := reported.pop(name, None)) or not own.okToStop:
        return f"{start} {_weakness(pool, name)}"
    # A machine can be back from a reboot before the pool has even noticed that it was gone.
    for node in nodes:
        other = reported.get(node.metadata.name)
        if other and other.bootID not in ("", node.status.nodeInfo.bootID):
            return f"{start} until {other.name} has rejoined it after its reboot"
    return ""


def _weakness(pool: StoragePool, name: str) -> str:
    status = pool.status
    for item in status.disks:
        if item.state in FAILED and item.disk.node != name and not item.removing:
            return f"while {item.disk.name} on {item.disk.node} is {item.state.lower()}"
    if status.phase == PoolPhase.UNAVAILABLE:
        return "while it is unavailable"
    for monitor in status.monitors:
        if not monitor.inQuorum and monitor.node != name:
            return f"while the monitor on {monitor.node} is down"
    if status.data.degradedPercent:
        return f"until all data has {COPIES} copies again"
    return "until it has confirmed that the other nodes have all data"


def leave_obstacle(pool: StoragePool | None, name: str) -> str:
    """Return why a node may not leave the cluster and what would free it, or ""."""
    if pool is None or name not in members(pool):
        return ""
    if has_disk(pool, name):
        command = freeing_command(pool, name)
        return f"{name} has a disk of the storage pool: move its data with `{command}`"
    return (
        f"the storage pool is still moving off {name}: follow that with `holdfast storage status`"
    )


def has_disk(pool: StoragePool, name: str) -> bool:
    """Return whether a node has a disk that is not being removed."""
    return any(disk.node == name for disk in pool.spec.disks)


def needs_successor(pool: StoragePool, name: str) -> bool:
    """Return whether too few nodes would be left without a disk, or without all disks of a node."""
    return len({d.node for d in pool.spec.disks if name not in (d.name, d.node)}) < COPIES


def freeing_command(pool: StoragePool, name: str) -> str:
    """Return the command that takes a disk, or all disks of a node, out of the pool."""
    if needs_successor(pool, name):
        return f"holdfast storage replace {name} NODE=DISK"
    return f"holdfast storage remove {name}"


def may_be_lost(pool: StoragePool) -> bool:
    """Return whether some volumes do not work, so that the pool may be declared lost."""
    status = pool.status
    failed = {item.disk.node for item in status.disks if item.state in FAILED}
    # Ceph learns of a failed disk from the others, so it can overlook that the last one has failed.
    is_stalled = len(failed) >= COPIES - 1 or not status.data.sharedVolumesAvailable
    return status.phase == PoolPhase.UNAVAILABLE or (
        status.phase == PoolPhase.DEGRADED and is_stalled
    )


def is_declared_lost(pool: StoragePool) -> bool:
    """Return whether the pool's volumes are to be given up when it is deleted."""
    return pool.metadata.annotations.get(DECLARED_LOST) == pool.metadata.uid
