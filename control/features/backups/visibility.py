"""What a user who may not read Backup objects gets to see of a backup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.features.backups import backups

HIDDEN = "ask an administrator for the reason"


def reduce(backup: Backup, may_read: Callable[[str], bool]) -> Backup | None:
    """Return the part of a backup that concerns the readable namespaces, or None if none is."""
    spec, status, meta = backup.spec, backup.status, backup.metadata
    namespaces = [name for name in status.namespaces or spec.namespaces if may_read(name)]
    if not namespaces:
        return None
    reduced = Backup()
    reduced.metadata.name, reduced.metadata.uid = meta.name, meta.uid
    reduced.metadata.creationTimestamp.CopyFrom(meta.creationTimestamp)
    if backups.is_deleted(backup):
        reduced.metadata.deletionTimestamp.CopyFrom(meta.deletionTimestamp)
    labels = (backups.TEAM_LABEL, *backups.GROUP_LABELS)
    reduced.metadata.labels.update({k: v for k, v in meta.labels.items() if k in labels})
    reduced.spec.repository = spec.repository
    reduced.spec.namespaces.extend(namespaces)
    if spec.schedule:
        reduced.spec.schedule = spec.schedule
    visible = reduced.status
    visible.phase, visible.id, visible.cluster = status.phase, status.id, status.cluster
    if status.HasField("startTime"):
        visible.startTime.CopyFrom(status.startTime)
    if status.HasField("completionTime"):
        visible.completionTime.CopyFrom(status.completionTime)
    visible.namespaces.extend(namespaces)
    visible.volumes.extend(item for item in status.volumes if may_read(item.namespace))
    visible.skipped.extend(item for item in status.skipped if may_read(item.namespace))
    visible.omitted.extend(item for item in status.omitted if item.namespace in namespaces)
    # The messages can name the objects of other namespaces, unless the team took the backup.
    if status.phase == backups.BackupPhase.FAILED:
        visible.message = status.message if backups.team_of(backup) in namespaces else HIDDEN
    if backups.damage(backup):
        message = f"the backup is damaged: {HIDDEN}"
        visible.conditions.add(type=backups.VERIFIED, status="False", message=message)
    return reduced
