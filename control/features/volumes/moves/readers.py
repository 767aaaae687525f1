"""Finds the snapshots, clones and backups that a move would break by switching its volumes now.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupHookState
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import data_sources

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.volumes.moves.move_rules import MoveGroup


def copy_obstacle(view: ClusterView, namespace: str, group: MoveGroup) -> str:
    """Return which copy needs the volumes to stay on their node, or "".

    No snapshot or clone begins while a move holds its volume.
    """
    for name in group.volumes:
        claim = view.get(claims.CLAIMS, namespace, name)
        if claim and snapshots.CLAIM_FINALIZER in claim.message.metadata.finalizers:
            return f'waiting for a snapshot of claim "{name}"'
        if clones := data_sources.clones_in_progress(view, namespace, name):
            return f'waiting for the clone "{clones[0].key.name}" of claim "{name}"'
    return ""


def backup_obstacle(view: ClusterView, namespace: str, group: MoveGroup) -> str:
    """Return what a backup still needs from the volumes or their pods, or "".

    The backup is not named, because the users of a namespace may not be allowed to see it.
    """
    pods = {pod.metadata.name for pod in group.pods}
    for entry in view.by_index(backups.BACKUPS, backups.BY_WORK, backups.UNFINISHED):
        spec, status = entry.message.spec, entry.message.status
        for volume in status.volumes:
            is_moving = volume.namespace == namespace and volume.claim in group.volumes
            if is_moving and not volume.snapshot:
                return f'waiting for a backup of claim "{volume.claim}"'
        local = {h.name for h in spec.hooks if backups.hook_namespace(spec, h) == namespace}
        for hook in status.hooks:
            is_owed = hook.name in local and hook.state != BackupHookState.FINISHED
            if is_owed and (targets := pods.intersection(hook.pods)):
                return f'waiting for the after command of a backup in pod "{min(targets)}"'
    return ""
