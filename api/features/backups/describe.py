"""The `describe` output for Backups.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeTable, Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.backups import backups
from holdfast.api.objects import conditions
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupVolumeStatus
    from holdfast.api.describe.hooks import Describers


def describe_backup(obj: Backup, related: RelatedObjects, now: float) -> Fields:
    """Describe a Backup with each claim's result."""
    spec, status = obj.spec, obj.status
    verified = conditions.condition(status.conditions, backups.VERIFIED)
    skipped = [list(row) for row in backups.left_out(obj)]
    hooks = [[hook.name, hook.state, str(len(hook.pods))] for hook in status.hooks]
    header = ("Claim", "Node", "Snapshot", "Size", "Added", "Point In Time", "Paused")
    return [
        *parts.metadata_fields(obj),
        ("Repository", spec.repository),
        ("Namespaces", backups.scope_text(spec)),
        ("Schedule", spec.schedule),
        ("Creator", status.creator.username),
        ("Phase", backups.grade(obj)),
        ("Message", status.message),
        *parts.run_times(status),
        ("Verified", verified.message if verified else "never"),
        ("Objects", str(status.objects)),
        ("Objects Snapshot", status.objectsSnapshot[:8]),
        ("Cluster Snapshot", status.clusterSnapshot[:8]),
        ("Volumes", DescribeTable(header, list(map(_volume_row, status.volumes)))),
        ("Skipped", DescribeTable(("Data", "Reason"), skipped)),
        ("Hooks", DescribeTable(("Name", "State", "Pods"), hooks)),
        ("Warnings", backups.warnings(obj)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _volume_row(volume: BackupVolumeStatus) -> list[str]:
    return [
        f"{volume.namespace}/{volume.claim}",
        volume.node,
        volume.snapshot[:8] or "<none>",
        size_text(volume.bytes),
        size_text(volume.addedBytes),
        f"by hook {volume.hook}" if volume.hook else parts.format_bool(volume.pointInTime),
        f"{volume.pausedMilliseconds / 1000:g}s",
    ]


def register(describers: Describers) -> None:
    """Add the pages of this feature."""
    describers.pages[backups.BACKUPS] = describe_backup
