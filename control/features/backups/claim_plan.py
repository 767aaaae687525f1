"""Decides which claims a backup saves, which node reads each, and which are read together.

Every claim of a backup's namespaces is either in `status.volumes` or, with a reason, in
`status.skipped`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSkippedClaim
from holdfast.api.features.backups import backup_damage, backups, restores
from holdfast.api.features.backups.backups import BackupSkipReason
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.kinds.indexes import CLAIM
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, directories, replicated
from holdfast.api.objects.storage.directories import DirectoryState
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeLocation
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.features.volumes import readers

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSpec
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.reconcile import ClusterView

CLAIMS_MAX = 1500
"""The most claims of one backup, which keeps its status below the size limit of an object."""
PARENTS_SEARCHED_MAX = 5
_MESSAGES = {
    BackupSkipReason.EXCLUDED: "it is excluded",
    BackupSkipReason.NO_DATA: "it has no data yet",
    BackupSkipReason.DELETED: "it was deleted during the backup",
    BackupSkipReason.NOT_MOUNTED: "no running pod has it mounted, so no node can read it",
    BackupSkipReason.BLOCK_DEVICE: "it is a block device",
    BackupSkipReason.POPULATING: "it is still being filled from its data source",
    BackupSkipReason.LOST: "its PersistentVolume is gone",
}


class ClaimGroup(NamedTuple):
    """Claims that one node reads in one task, because they share pods."""

    node: str
    locations: Sequence[VolumeLocation]
    pods: frozenset[str]
    """The UIDs of the node's pods that use the claims."""

    def task_id(self, backup_id: str) -> str:
        """Return the ID of the task, which a new leader computes too."""
        digest = hashlib.sha256(b"".join(item.SerializeToString() for item in self.locations))
        return f"backup-{backup_id}-{digest.hexdigest()[:16]}"


def is_excluded(spec: BackupSpec, claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the backup's spec or the claim's annotation leaves out the claim's data.

    The helper claim of a restore or a move is always left out, because its data is incomplete.
    """
    meta = claim.metadata
    if restores.is_helper(meta.namespace, meta.name):
        return True
    is_listed = f"{meta.namespace}/{meta.name}" in spec.excludedClaims
    return is_listed or meta.annotations.get(backups.CLAIM_ANNOTATION) == "false"


def skipped(namespace: str, name: str, reason: BackupSkipReason) -> BackupSkippedClaim:
    """Return the entry in `status.skipped` for a claim."""
    message = _MESSAGES[reason]
    return BackupSkippedClaim(namespace=namespace, claim=name, reason=reason, message=message)


def plan(
    view: ClusterView, namespace: str, names: Iterable[str]
) -> tuple[list[ClaimGroup], list[BackupSkippedClaim]]:
    """Return the groups in which some claims can be read now, and the claims that cannot."""
    groups: list[ClaimGroup] = []
    unreadable = []
    for name in names:
        group = _locate(view, namespace, name)
        if isinstance(group, BackupSkipReason):
            unreadable.append(skipped(namespace, name, group))
            continue
        for other in [other for other in groups if not other.pods.isdisjoint(group.pods)]:
            groups.remove(other)
            locations = sorted((*other.locations, *group.locations), key=lambda item: item.claim)
            group = ClaimGroup(group.node, locations, other.pods | group.pods)
        groups.append(group)
    return groups, unreadable


def _locate(view: ClusterView, namespace: str, name: str) -> ClaimGroup | BackupSkipReason:
    entry = view.get(claims.CLAIMS, namespace, name)
    if entry is None:
        return BackupSkipReason.DELETED
    claim: core.PersistentVolumeClaim = entry.message
    if not claims.is_bound(claim):
        has_source = claims.source_kind(claim) is not None
        return BackupSkipReason.POPULATING if has_source else BackupSkipReason.NO_DATA
    if claim.spec.volumeMode == "Block":
        return BackupSkipReason.BLOCK_DEVICE
    volume = view.get(claims.VOLUMES, "", claim.spec.volumeName)
    if volume is None or not claims.refers_to(volume.message, claim):
        return BackupSkipReason.LOST
    pods = [pod.message for pod in view.by_index("pods", CLAIM, f"{namespace}/{name}")]
    location = VolumeLocation(namespace=namespace, claim=name)
    if claims.is_builtin(volume.message):
        state = directories.state(volume.message, pods)
        if state is not DirectoryState.CREATED:
            is_new = state is DirectoryState.PENDING
            return BackupSkipReason.NO_DATA if is_new else BackupSkipReason.POPULATING
        node = node_of(volume.message)
        location.directory = volume.message.spec.persistentVolumeSource.local.path
    elif mount := readers.best_mount(view, namespace, name):
        pod, location.pod_volume = mount
        node, location.pod_uid = pod.spec.nodeName, pod.metadata.uid
    else:
        return BackupSkipReason.NOT_MOUNTED
    users = (pod for pod in pods if pod.spec.nodeName == node and not readiness.pod_finished(pod))
    return ClaimGroup(node, [location], frozenset(pod.metadata.uid for pod in users))


def idle_claim(view: ClusterView, namespace: str, name: str) -> core.PersistentVolumeClaim | None:
    """Return a claim if it is replicated, and needs a reader because no pod has it mounted."""
    entry = view.get(claims.CLAIMS, namespace, name)
    volume = data_sources.bound_volume(view, entry.message) if entry else None
    if entry is None or entry.is_deleting or not (volume and replicated.is_replicated(volume)):
        return None
    return entry.message if _locate(view, namespace, name) is BackupSkipReason.NOT_MOUNTED else None


def needs_reader(backup: Backup, namespace: str, name: str) -> bool:
    """Return whether a backup has yet to save a claim."""
    return not backups.is_finished(backup) and any(
        (volume.namespace, volume.claim, volume.snapshot) == (namespace, name, "")
        for volume in backup.status.volumes
    )


def parents(view: ClusterView, backup: Backup, namespace: str) -> dict[str, str]:
    """Return the newest earlier snapshot of each claim of a namespace, by the claim's name.

    A snapshot shares its parent's data without reading it, so none is used that may be damaged.
    """
    entries = view.by_index(backups.BACKUPS, backups.BY_REPOSITORY, backup.spec.repository)
    earlier = [
        other
        for other in backup_damage.trusted([entry.message for entry in entries])
        if other.status.cluster == backup.status.cluster and namespace in other.status.namespaces
    ]
    return {
        volume.claim: volume.baseSnapshot or volume.snapshot
        for other in sorted(earlier, key=backups.age_order)[-PARENTS_SEARCHED_MAX:]
        for volume in other.status.volumes
        if volume.namespace == namespace
    }
