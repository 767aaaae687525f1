"""Decides where the data of each restored claim comes from, and which volumes come back.

A claim gets the files that the backup holds. Without them, it is bound to its old volume if that is
outside the cluster, as built-in and replicated volumes are not. Otherwise it starts empty, and the
plan says so (I12).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore.objects import (
    BackupContents,
    JsonObject,
    RestoreScope,
    annotation,
    owners,
    value_at,
)
from holdfast.api.features.backups.restore.rewriting import discard, replace_storage_class
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, directories, replicated

_BINDING_ANNOTATIONS = (
    claims.BIND_COMPLETED,
    claims.BOUND_BY_CONTROLLER,
    claims.PROVISIONER,
    claims.BETA_PROVISIONER,
    claims.SELECTED_NODE,
    claims.NODE_EXPANSION_PENDING,
    directories.ACCEPT_LOSS,
    claims.RESTORED_FOR,
    claims.REBOUND_TO,
    "volume.kubernetes.io/storage-resizer",
)


class ClaimData(StrEnum):
    """Where a restored claim's data comes from."""

    BACKUP = "backup"
    OLD_VOLUME = "old volume"
    LOST = "lost"
    """It had a volume, whose data is out of reach."""
    NONE_YET = "none yet"
    """It had no volume yet, or was still waiting for the data of an earlier backup."""


class StoragePlanner:
    """Completes the claims and volumes of one restore."""

    def __init__(self, contents: BackupContents, scope: RestoreScope) -> None:
        self._contents = contents
        self._scope = scope
        self._awaited = set() if scope.claim else _claims_of_returning_pods(contents)

    def data_of(self, key: BulkKey) -> ClaimData:
        """Return where the data of a claim in the backup comes from."""
        saved = self._contents.objects[key]
        if key not in self._contents.volume_bytes and is_being_restored(saved):
            return ClaimData.NONE_YET
        name = value_at(saved, "spec", "volumeName") or ""
        volume = self._contents.objects.get(BulkKey(claims.VOLUMES, "", name))
        if volume is None:  # Only a volume that the user has named is known to be no directory.
            is_external = bool(name) and not annotation(saved, claims.BOUND_BY_CONTROLLER)
        else:
            is_external = annotation(volume, claims.PROVISIONED_BY) != claims.LOCAL
            is_external = is_external and not self._is_replicated(name)
        # A copy under another name must not share the original's volume.
        can_reuse = is_external and self._scope.target_of(key) == key
        if key in self._contents.volume_bytes and not (can_reuse and self._scope.reuse_volumes):
            return ClaimData.BACKUP
        if can_reuse:
            return ClaimData.OLD_VOLUME
        return ClaimData.LOST if name else ClaimData.NONE_YET

    def complete_claim(self, key: BulkKey, tree: JsonObject) -> str:
        """Give a rewritten claim its source. Return a note for the user, or ""."""
        data, saved = self.data_of(key), self._contents.objects[key]
        annotations, spec = tree["metadata"]["annotations"], tree["spec"]
        discard(annotations, *_BINDING_ANNOTATIONS, restores.WAIT_FOR_POD)
        if data is ClaimData.OLD_VOLUME:
            discard(spec, "dataSource", "dataSourceRef")
            return f'it is bound to its old volume "{spec["volumeName"]}", with the data now on it'
        replace_storage_class(tree, self._scope)
        if (
            annotation(saved, claims.BOUND_BY_CONTROLLER)
            or self._scope.target_of(key) != key
            or self._is_replicated(spec.get("volumeName", ""))
        ):
            discard(spec, "volumeName")
        if data is ClaimData.NONE_YET:
            if is_being_restored(saved):
                annotations.setdefault(restores.SOURCE_CLAIM, f"{key.namespace}/{key.name}")
            return ""
        discard(spec, "dataSource", "dataSourceRef")
        if data is ClaimData.LOST:
            discard(spec, "volumeName")
            return "it comes back EMPTY, because the backup does not hold its data"
        (group, kind), backup = claims.FROM_BACKUP, self._contents.origin_of(key)
        spec["dataSourceRef"] = {"apiGroup": group, "kind": kind, "name": backup}
        annotations[restores.SOURCE_CLAIM] = f"{key.namespace}/{key.name}"
        if key in self._awaited:
            annotations[restores.WAIT_FOR_POD] = "true"
        return ""

    def restores_volume(self, key: BulkKey) -> bool:
        """Return whether a PersistentVolume comes back, because no provisioner replaces it."""
        saved, claim = self._contents.objects[key], self._claim_of(key)
        provisioner = annotation(saved, claims.PROVISIONED_BY)
        if self._is_replicated(key.name):
            return False
        if claim is None:
            return provisioner != claims.LOCAL
        if self._scope.target_of(claim) != claim:
            return False
        return not provisioner or self.data_of(claim) is ClaimData.OLD_VOLUME

    def complete_volume(self, key: BulkKey, tree: JsonObject) -> str:
        """Reserve a rewritten volume for its claim. Return a note for the user, or ""."""
        discard(tree["metadata"]["annotations"], *_BINDING_ANNOTATIONS)
        reference = tree["spec"].get("claimRef")
        # A released volume keeps the old UID, so that no new claim gets somebody else's data.
        if self._claim_of(key) is not None:
            discard(reference, "uid", "resourceVersion")
        if tree["spec"].get("persistentVolumeReclaimPolicy") != "Delete":
            return ""
        tree["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
        return "its reclaim policy becomes Retain, because another cluster may still use the data"

    def _is_replicated(self, volume: str) -> bool:
        saved = self._contents.objects.get(BulkKey(claims.VOLUMES, "", volume))
        return bool(value_at(saved, "spec", "csi", "driver") == replicated.DRIVER)

    def _claim_of(self, volume: BulkKey) -> BulkKey | None:
        """Return the claim in the backup that is bound to a volume."""
        reference = value_at(self._contents.objects[volume], "spec", "claimRef") or {}
        key = BulkKey(claims.CLAIMS, reference.get("namespace", ""), reference.get("name", ""))
        is_bound = value_at(self._contents.objects.get(key), "spec", "volumeName") == volume.name
        return key if is_bound else None


def is_being_restored(claim: JsonObject) -> bool:
    """Return whether a claim still waits for the data of a backup."""
    return any(
        condition["type"] == restores.CONDITION and condition.get("reason") not in restores.FINAL
        for condition in value_at(claim, "status", "conditions") or ()
    )


def _claims_of_returning_pods(contents: BackupContents) -> set[BulkKey]:
    """Return the claims of the pods that come back, unlike those of Jobs or paused Deployments."""
    paused = {
        (key.namespace, key.name)
        for key, tree in contents.objects.items()
        if key.resource == "deployments.apps" and value_at(tree, "spec", "paused")
    }
    return {
        BulkKey(claims.CLAIMS, key.namespace, name)
        for key, pod in contents.objects.items()
        if key.resource == "pods"
        and value_at(pod, "status", "phase") not in readiness.FINISHED
        and not value_at(pod, "metadata", "deletionTimestamp")
        and not any(
            owner["kind"] == "Job" or (key.namespace, owner["name"].rpartition("-")[0]) in paused
            for owner in owners(pod)
        )
        for volume in value_at(pod, "spec", "volumes") or ()
        if (name := value_at(volume, "persistentVolumeClaim", "claimName"))
    }
