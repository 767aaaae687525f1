"""The metrics of backup schedules, repositories and standbys. Only the leader serves them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from prometheus_client.metrics_core import Metric

from holdfast.api.features.backups import backups, standbys
from holdfast.api.objects import conditions
from holdfast.control.monitoring.families import gauge

if TYPE_CHECKING:
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.control.features.backups.component import BackupInventory


def families(inventory: BackupInventory) -> Iterator[Metric]:
    """Yield the `holdfast_backup_*` metrics, or nothing if backups are not used."""
    if not (inventory.repositories or inventory.schedules):
        return
    ready = {
        (item.metadata.name,): conditions.is_true(item.status.conditions, backups.READY)
        for item in inventory.repositories
    }
    text = "Whether the repository could be opened and listed."
    yield gauge("holdfast_backup_repository_ready", text, ("repository",), ready)
    label = ("schedule",)
    healthy = {
        (item.metadata.name,): conditions.is_true(item.status.conditions, backups.HEALTHY)
        for item in inventory.schedules
        if not item.spec.suspend
    }
    text = "Whether the last backup is good and none is overdue. Absent while suspended."
    yield gauge("holdfast_backup_schedule_healthy", text, label, healthy)
    newest = {(backup.spec.schedule,): backup for backup in inventory.newest}
    yield gauge(
        "holdfast_backup_last_success_timestamp_seconds",
        "When the newest good backup started.",
        label,
        {key: backups.taken_at(backup) for key, backup in newest.items()},
    )
    yield gauge(
        "holdfast_backup_last_success_duration_seconds",
        "How long the newest good backup took.",
        label,
        {key: b.status.completionTime.seconds - backups.taken_at(b) for key, b in newest.items()},
    )
    yield gauge(
        "holdfast_backup_last_success_bytes",
        "Size of the files in the newest good backup.",
        label,
        {key: backups.size_bytes(backup) for key, backup in newest.items()},
    )
    yield gauge(
        "holdfast_backup_last_success_skipped_claims",
        "Claims whose data the newest completed backup lacks, although they are not excluded.",
        label,
        {(item.spec.schedule,): len(backups.unprotected(item)) for item in inventory.completed},
    )


def standby_families(existing: Sequence[Standby]) -> Iterator[Metric]:
    """Yield the `holdfast_standby_*` metrics, or nothing if there is no standby."""
    if not existing:
        return
    yield gauge(
        "holdfast_standby_healthy",
        "Whether restoring and promoting work, and the restored backup is recent enough.",
        ("standby",),
        {(item.metadata.name,): not standbys.problem(item) for item in existing},
    )
    yield gauge(
        "holdfast_standby_backup_timestamp_seconds",
        "When the restored backup started. Absent after the promotion.",
        ("standby",),
        {
            (item.metadata.name,): item.status.backup.startTime.seconds
            for item in existing
            if item.status.backup.name and item.status.phase == standbys.StandbyPhase.FOLLOWING
        },
    )
