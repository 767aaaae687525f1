"""Reports the built-in objects that are missing and needed, with the command that restores them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.backups.backups import LOST_RESOURCES
from holdfast.api.features.builtin_objects import STORAGE_GROUP
from holdfast.api.features.volumes import snapshots
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects.storage import claims
from holdfast.control.features.backups import lost_objects
from holdfast.control.features.builtin_objects import losses
from holdfast.control.features.builtin_objects.keeper import BuiltinObjectsController
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
    from holdfast.control.cache import CacheEntry

_STANDARD = claims.DEFAULT_CLASS


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.cluster_rules += [_diagnose_rejections, _diagnose_losses]
    rules.extend([claims.CLAIMS], _add_to_claim)
    rules.extend([snapshots.SNAPSHOTS], _add_to_snapshot)


def _restore_step(what: str, *groups: str) -> RecoveryStep:
    command = shell_line("holdfast", "cluster", "restore-builtins", *groups)
    return RecoveryStep(f"as an administrator, create the built-in {what} again", (command,))


def _diagnose_rejections(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report the required objects that admission keeps from returning."""
    keeper, diagnosis = context.find(BuiltinObjectsController), Diagnosis()
    if keeper is None or not keeper.rejections:
        return {}
    first, error = min(keeper.rejections.items())
    since = keeper.missing_since.get(first, context.now)
    names = format_names(f"{k.resource.partition('.')[0]}/{k.name}" for k in keeper.rejections)
    diagnosis.report(
        "BuiltinObjectMissing",
        f"the built-in {names} cannot be created again: {error}",
        "remove the cause of that error; the leader tries again within 30 s",
        state=context.lasting_after(since),
        since=since,
        label="Missing",
        origins=workloads.guards_in(error, first.namespace),
    )
    return {"builtin-objects": diagnosis}


def _diagnose_losses(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report the objects that went with a shipped CRD, until there are some again."""
    if not (lost := sorted(losses.recorded_losses(context.cluster))):
        return {}
    diagnosis, steps = Diagnosis(), []
    undefined = [name for name in lost if not losses.is_defined(context.cluster, name)]
    absent = [name for name in undefined if not context.cluster.get(CRD_RESOURCE, "", name)]
    if absent:
        steps.append(_restore_step("CRDs", *sorted({name.partition(".")[2] for name in absent})))
    elif not undefined:
        steps += lost_objects.restore_steps(context, "", lost)
    cause = f"all {format_names(lost)} were deleted with their CRDs"
    diagnosis.report(
        "CustomResourcesLost",
        cause if undefined else f"{cause}, which exist again but have no objects",
        "apply their manifests again or, if you no longer need them, dismiss this problem",
        f"holdfast annotate namespace kube-system {LOST_RESOURCES}-",
        steps=steps,
        label="Deleted",
    )
    return {"custom-resources": diagnosis}


def _add_to_claim(
    context: DiagnosisContext, entry: CacheEntry[PersistentVolumeClaim], diagnosis: Diagnosis
) -> None:
    claim, reasons = entry.message, ("StorageClassNotFound", "NoStorageClass")
    if not diagnosis.problems or context.cluster.get(claims.CLASSES, "", _STANDARD):
        return
    if class_of(claim) == _STANDARD or not (
        class_of(claim) or claim.spec.HasField("storageClassName")
    ):
        state = context.lasting_after(claim.metadata.creationTimestamp.seconds)
        diagnosis.update("NoStorageClass", state=state)
        lost_objects.offer_steps(
            diagnosis, [_restore_step(f'class "{_STANDARD}"', STORAGE_GROUP)], *reasons
        )


def _add_to_snapshot(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    if not diagnosis.problems or context.cluster.get(snapshots.CLASSES, "", _STANDARD):
        return
    snapshot, get = snapshots.read_snapshot(entry.message), context.cluster.get
    claim = get(claims.CLAIMS, entry.key.namespace, snapshot.claim)
    volume = get(claims.VOLUMES, "", claim.message.spec.volumeName) if claim else None
    provisioner = volume and volume.message.metadata.annotations.get(claims.PROVISIONED_BY)
    if provisioner == claims.LOCAL and snapshot.class_name in ("", _STANDARD):
        state = context.lasting_after(snapshot.metadata.creationTimestamp.seconds)
        diagnosis.update("SnapshotFailed", state=state)
        step = _restore_step(f'class "{_STANDARD}"', snapshots.GROUP)
        lost_objects.offer_steps(diagnosis, [step], "SnapshotFailed")
