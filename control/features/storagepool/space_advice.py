"""Says who fills the pool, and proposes the steps that make room.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.storagepool import pools
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolMeasurement, PoolVolumeUsage
from holdfast.control.features.storagepool import usage
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.control.planning.diagnosis.context import DiagnosisContext

MARGIN_PERCENT = 3
"""The least room that a lower reserve should give. Writers overshoot before Ceph stops them."""


def largest_user(context: DiagnosisContext) -> str:
    """Return a clause to append to a cause, or "" if that is unknown or hidden from the caller."""
    totals: Counter[str] = Counter()
    for volume in context.once(_volumes):
        totals[volume.namespace] += volume.used_bytes
    name, used = totals.most_common(1)[0] if totals else ("", 0)
    return f"; the namespace {name} uses the most, {size_text(used)}" if name and used else ""


def reserve_step(text: str, percent: int) -> RecoveryStep:
    """Return the step that sets the reserve."""
    return RecoveryStep(text, (f"holdfast storage reserve {percent}",))


def lower_reserve(pool: StoragePool) -> Iterator[RecoveryStep]:
    """Yield the step that lets a full pool take writes at once, if any reserve is left."""
    sized = [item for item in pool.status.disks if item.capacityBytes]
    free = min((100 - 100 * item.usedBytes // item.capacityBytes for item in sized), default=100)
    reserve = pool.spec.reservePercent
    lower = max(pools.RESERVE_PERCENT_MIN, min((reserve + 1) // 2, free - MARGIN_PERCENT))
    if lower < min(reserve, free):
        text = "let writes continue in the reserve, while you delete data or enlarge or add disks"
        yield reserve_step(text, lower)


def more_room(context: DiagnosisContext, pool: StoragePool) -> Iterator[RecoveryStep]:
    """Yield the steps that make room for good. Only the user can name a new device."""
    sizes = {disk.node: disk.size for disk in pool.spec.disks}
    is_changing = pool.status.data.movingPercent or any(
        item.growthBytes or not item.capacityBytes for item in pool.status.disks
    )
    if all(sizes.values()) and not is_changing:
        # With as many nodes as copies, another disk on only one of them adds no room.
        added = (f"{node}={size}" for node, size in sorted(sizes.items()))
        command = shell_line("holdfast", "storage", "add", *added)
        yield RecoveryStep("add a file to the pool on each of its nodes", (command,))
    yield RecoveryStep(
        "see which claims and snapshots you can delete, or else enlarge the disks or use "
        "`holdfast storage add`",
        ("holdfast storage usage",),
    )
    if (volumes := context.once(_volumes)) and volumes[0].used_bytes:
        yield from _delete_oldest_snapshot(context, volumes[0])


def _delete_oldest_snapshot(
    context: DiagnosisContext, volume: PoolVolumeUsage
) -> Iterator[RecoveryStep]:
    entries = [
        entry
        for content in usage.pool_contents(context.cluster)
        if content.is_ready
        and content.deletes_data
        and usage.volume_of(content) == volume.volume_id
        if (entry := context.get(snapshots.SNAPSHOTS, volume.namespace, content.snapshot_name))
        if content.is_bound_to(entry.message.metadata)
    ]
    if entries and not any(entry.is_deleting for entry in entries):
        key = min((e.message.metadata.creationTimestamp.seconds, e.key) for e in entries)[1]
        yield RecoveryStep(
            "delete the oldest snapshot of the largest volume",
            (shell_line("holdfast", "delete", "volumesnapshot", key.name, "-n", key.namespace),),
            erases=f"the snapshot {key.namespace}/{key.name}",
        )


def _volumes(context: DiagnosisContext) -> list[PoolVolumeUsage]:
    measurement = context.find(PoolMeasurement)
    if measurement is None or not context.may("list", claims.CLAIMS):
        return []
    return usage.by_volume(context.cluster, measurement.used_bytes)
