"""Builds the helper claim and the helper pod through which a backup reaches a volume.

A volume that is not a built-in directory can only be written where a pod has it mounted. As with
Kubernetes' volume populators, a helper claim gets the volume and a helper pod mounts it. Both are
in kube-system, so they use no quota of the claim's namespace, and its users cannot change them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.backups import restores
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.volumes import helper_pods

NAMESPACE, PREFIX = restores.HELPER_NAMESPACE, restores.HELPER_PREFIX
TARGET = "holdfast.dev/restores-claim"
"""The annotation of a helper: the claim that it works for, as NAMESPACE/NAME."""


def name_for(uid: str) -> str:
    """Return the name of both helpers of the claim with this UID."""
    return PREFIX + uid


def target_of(metadata: ObjectMeta) -> ReconcileKey | None:
    """Return the claim that an object is a helper of, or None if it is no helper."""
    if not restores.is_helper(metadata.namespace, metadata.name):
        return None
    namespace, _, name = metadata.annotations.get(TARGET, "").partition("/")
    return ReconcileKey(namespace, name, metadata.name.removeprefix(PREFIX)) if name else None


def build_claim(claim: core.PersistentVolumeClaim) -> core.PersistentVolumeClaim:
    """Return a claim for the same kind of volume as `claim`, but an empty one."""
    helper = core.PersistentVolumeClaim(spec=claim.spec)
    _set_metadata(helper.metadata, claim)
    helper.spec.ClearField("dataSource")
    helper.spec.ClearField("dataSourceRef")
    helper.spec.storageClassName = class_of(claim)
    if node := claim.metadata.annotations.get(claims.SELECTED_NODE):
        helper.metadata.annotations[claims.SELECTED_NODE] = node
    return helper


def build_pod(claim: core.PersistentVolumeClaim, users: Iterable[core.Pod]) -> core.Pod:
    """Return an idle pod with the helper claim. It tolerates what the claim's `users` do."""
    metadata = ObjectMeta()
    _set_metadata(metadata, claim)
    pod = helper_pods.build_idle_pod(metadata, metadata.name)
    spec = pod.spec
    for user in users:
        for toleration in user.spec.tolerations:
            if toleration not in spec.tolerations:
                spec.tolerations.append(toleration)
    return pod


def _set_metadata(metadata: ObjectMeta, claim: core.PersistentVolumeClaim) -> None:
    metadata.namespace, metadata.name = NAMESPACE, name_for(claim.metadata.uid)
    metadata.annotations[TARGET] = f"{claim.metadata.namespace}/{claim.metadata.name}"
