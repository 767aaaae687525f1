"""The state metrics of the StoragePool."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool.pools import PoolDiskState, PoolPhase
from holdfast.api.objects.storage.replicated import POOLS, PoolSpace
from holdfast.control.monitoring.state.samples import StateFamily, StateKind, labels, number, one_of

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDiskStatus


def _of_disks(name: str, text: str, read: Callable[[PoolDiskStatus], int]) -> StateFamily:
    return StateFamily(
        name,
        text,
        lambda pool: [
            (labels(disk=item.disk.name, node=item.disk.node), int(read(item)))
            for item in pool.status.disks
        ],
    )


STORAGE_POOLS = StateKind(
    POOLS,
    "holdfast_storagepool",
    "storagepool",
    (
        one_of("status_phase", "phase", "status.phase", [*map(str, PoolPhase)]),
        one_of("space", "space", "status.data.space", [*map(str, PoolSpace)]),
        number("used_bytes", "status.data.usedBytes"),
        number("available_bytes", "status.data.availableBytes"),
        number("degraded_percent", "status.data.degradedPercent"),
        number("unavailable_percent", "status.data.unavailablePercent"),
        StateFamily(
            "monitors_in_quorum",
            "The number of monitors that are part of a majority.",
            lambda pool: (("", sum(monitor.inQuorum for monitor in pool.status.monitors)),),
        ),
        _of_disks("disk_up", "1 if the disk is up.", lambda item: item.state == PoolDiskState.UP),
        _of_disks("disk_capacity_bytes", "The disk's size.", lambda item: item.capacityBytes),
        _of_disks("disk_used_bytes", "The space in use on the disk.", lambda item: item.usedBytes),
    ),
)


def register(kinds: list[StateKind]) -> None:
    """Add the kind to /metrics/state."""
    kinds.append(STORAGE_POOLS)
