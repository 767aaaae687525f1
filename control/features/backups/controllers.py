"""Makes VolumeMoves wait for backups, and reject claims that are being restored.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.backups import BackupHookState
from holdfast.control.controllers.registration import ControllerRegistry, VolumeUser

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.controllers.reconcile import ClusterView


def register(controllers: ControllerRegistry) -> None:
    """Add Backups to the users of volumes."""
    controllers.volume_users[backups.BACKUPS] = VolumeUser(_move_obstacle, restores.is_incomplete)


def _move_obstacle(
    view: ClusterView, namespace: str, claims: Container[str], pods: Iterable[Pod]
) -> str:
    """Return what a backup still needs from the claims or their pods, or "".

    The backup is not named, because the users of a namespace may not be allowed to see it.
    """
    pod_names = {pod.metadata.name for pod in pods}
    for entry in view.by_index(backups.BACKUPS, backups.BY_WORK, backups.UNFINISHED):
        spec, status = entry.message.spec, entry.message.status
        for volume in status.volumes:
            is_moving = volume.namespace == namespace and volume.claim in claims
            if is_moving and not volume.snapshot:
                return f'waiting for a backup of claim "{volume.claim}"'
        local = {h.name for h in spec.hooks if backups.hook_namespace(spec, h) == namespace}
        for hook in status.hooks:
            is_owed = hook.name in local and hook.state != BackupHookState.FINISHED
            if is_owed and (targets := pod_names.intersection(hook.pods)):
                return f'waiting for the after command of a backup in pod "{min(targets)}"'
    return ""
