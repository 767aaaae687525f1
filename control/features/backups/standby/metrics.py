"""The metrics of Standbys. Only the leader serves them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from prometheus_client.metrics_core import Metric

from holdfast.api.features.backups import standbys
from holdfast.control.monitoring.families import gauge

if TYPE_CHECKING:
    from holdfast.api.standbys.v1.standbys_pb2 import Standby


def families(existing: Sequence[Standby]) -> Iterator[Metric]:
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
