"""The output of `describe` and of `storage status` for the StoragePool.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeTable, Fields
from holdfast.api.features.storagepool import disks, pools, progress
from holdfast.api.kinds import cells
from holdfast.api.objects.storage import replicated
from holdfast.system.text.phrases import join_first, size_text

if TYPE_CHECKING:
    from holdfast.api.describe.hooks import Describers
    from holdfast.api.describe.related import RelatedObjects
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDiskStatus, StoragePool

_SPACE: dict[str, str] = {
    replicated.PoolSpace.NEARLY_FULL: " (nearly full)",
    replicated.PoolSpace.FULL: " (full)",
}


def space_text(pool: StoragePool) -> str:
    """Return a phrase such as "1.0Gi used, 41.5Gi available"."""
    data = pool.status.data
    text = f"{size_text(data.usedBytes)} used, {size_text(data.availableBytes)} available"
    return text + _SPACE.get(data.space, "") if data.space else cells.UNKNOWN


def versions_text(pool: StoragePool) -> str:
    """Return the version of Ceph that the nodes run, and their names if they differ."""
    nodes: dict[str, list[str]] = {}
    for node in pool.status.nodes:
        if node.runningVersion:
            nodes.setdefault(node.runningVersion, []).append(node.name)
    if len(nodes) <= 1:
        return next(iter(nodes), cells.UNKNOWN)
    return "; ".join(f"{v} on {join_first(nodes[v], disks.NAMED_MAX)}" for v in sorted(nodes))


def state_fields(pool: StoragePool, now: float) -> Fields:
    """Describe the pool's data, monitors and disks."""
    status = pool.status
    monitors = (
        monitor.node + (" (moving)" if monitor.removing else "" if monitor.inQuorum else " (down)")
        for monitor in status.monitors
    )
    header = ("Name", "Node", "Source", "State", "For", "Size", "Used")
    return [
        ("Phase", status.phase or pools.PoolPhase.CREATING),
        ("Data", progress.data_state(pool)),
        ("Space", space_text(pool)),
        ("Reserve", f"{pool.spec.reservePercent}% of each disk"),
        ("Monitors", ", ".join(monitors) or cells.NONE),
        ("Ceph", versions_text(pool)),
        ("Disks", DescribeTable(header, [_row(item, now) for item in status.disks])),
        *_recovery_fields(pool, now),
    ]


def _recovery_fields(pool: StoragePool, now: float) -> Fields:
    shown = pool.status.keys
    fields: Fields = []
    if shown.generation and not shown.message:
        age = cells.age(shown.stepTime, now)
        fields.append(("Keys", f"generation {shown.generation}, for {age}"))
    rows = [
        [
            item.handle,
            item.claim or cells.UNKNOWN,
            size_text(item.sizeBytes) if item.sizeBytes else "-",
        ]
        for item in pool.status.unknownVolumes
    ]
    if rows:
        fields.append(("Unknown volumes", DescribeTable(("Handle", "Former claim", "Size"), rows)))
    return fields


def _row(item: PoolDiskStatus, now: float) -> list[str]:
    used, size = item.usedBytes, item.capacityBytes
    return [
        item.disk.name,
        item.disk.node,
        disks.source(item.disk),
        item.state + (",Removing" if item.removing else ""),
        cells.age(item.stateTime, now),
        size_text(size) if size else "-",
        f"{size_text(used)} ({used / size:.0%})" if size else "-",
    ]


def _describe(pool: StoragePool, related: RelatedObjects, now: float) -> Fields:
    status = pool.status
    messages = [progress.disk_state(item) for item in status.disks if item.message]
    messages += (f"{node.name}: {node.problem}" for node in status.nodes if node.problem)
    messages += (f"{warning.code}: {warning.message}" for warning in status.data.warnings)
    return [
        *parts.metadata_fields(pool),
        *state_fields(pool, now),
        ("Messages", messages),
        ("Events", parts.events_table(related.events, now)),
    ]


def register(describers: Describers) -> None:
    """Add the pool's page."""
    describers.pages[replicated.POOLS] = _describe
