"""Leads from a claim whose data is lost to the backup that has it (I17).

The loss shows in the claim or in its pods, so both get the step. A workload inherits its pods'.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore import choice
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.kinds.indexes import CLAIM
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, deleted, directories
from holdfast.api.objects.storage.deleted import ReclaimOutcome
from holdfast.control.features.backups.lost_objects import offer_steps
from holdfast.control.planning import pod_problems

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis
    from holdfast.control.planning.diagnosis.rules import HealthRules

_CLAIM_REASONS = ("Lost", "DataNodeGone", "FailedMount")


def register(rules: HealthRules) -> None:
    """Extend the rules of claims, and of their pods."""
    rules.extend([claims.CLAIMS], _add_to_claim)
    rules.extend(["pods"], _add_to_pod)


def _add_to_claim(
    context: DiagnosisContext, entry: CacheEntry[core.PersistentVolumeClaim], diagnosis: Diagnosis
) -> None:
    if not diagnosis.problems:
        return
    if _is_lost(context, entry):
        offer_steps(diagnosis, _replacement_steps(context, entry), *_CLAIM_REASONS)
    volume = context.cluster.get(claims.VOLUMES, "", entry.message.spec.volumeName)
    if volume is not None and (period := directories.lost_period(volume.message)):
        # Later backups have the data that went back in time.
        offer_steps(diagnosis, _replacement_steps(context, entry, period), "VolumeRewound")


def _add_to_pod(
    context: DiagnosisContext, entry: CacheEntry[core.Pod], diagnosis: Diagnosis
) -> None:
    if not diagnosis.problems or not readiness.pod_active(entry.message):
        return
    namespace, reason = entry.key.namespace, diagnosis.problems[0].reason
    for name in claims.used_by(entry.message):
        claim = context.cluster.get(claims.CLAIMS, namespace, name)
        if claim is None:
            # This comes last, because a deleted volume that can be taken back is newer.
            if steps := _return_steps(context, namespace, name):
                diagnosis.propose(reason, *steps)
                diagnosis.hints.sort(key=lambda hint: not hint.command)  # An empty claim is last.
        elif _is_lost(context, claim):
            offer_steps(diagnosis, _replacement_steps(context, claim), reason)


def _is_lost(context: DiagnosisContext, entry: CacheEntry[core.PersistentVolumeClaim]) -> bool:
    """Return whether a claim's volume, the node of that volume, or its directory is gone."""
    view, (_, namespace, name) = context.cluster, entry.key
    volume = view.get(claims.VOLUMES, "", entry.message.spec.volumeName)
    if volume is None or entry.message.status.phase == "Lost":
        return entry.message.status.phase == "Lost"
    if (node := node_of(volume.message)) and view.get("nodes", "", node) is None:
        return True
    pods = view.by_index("pods", CLAIM, f"{namespace}/{name}")
    errors = (pod_problems.mount_error(pod.message) for pod in pods)
    return any(directories.missing_text(volume.key.name) in error for error in errors)


def _replacement_steps(
    context: DiagnosisContext,
    entry: CacheEntry[core.PersistentVolumeClaim],
    period: tuple[float, float] | None = None,
) -> list[RecoveryStep]:
    """Return the step that gives a claim the files of a backup, which is from `period` if any."""
    claim, (_, namespace, name) = entry.message, entry.key
    volume = context.cluster.get(claims.VOLUMES, "", claim.spec.volumeName)
    if entry.is_deleting or (volume is not None and not _is_replaceable(volume.message)):
        return []
    start, end = period or (claim.metadata.creationTimestamp.seconds, context.now)
    # A restored claim has its first data in the backup that it came from.
    is_own_source = restores.source_claim(claim) == (namespace, name) and period is None
    source = claims.backup_of(claim) if is_own_source else ""
    backup = _backup_with(context, namespace, name, (start, end), source)
    return _steps(context, backup, namespace, name, restores.REPLACE_FLAG) if backup else []


def _is_replaceable(volume: core.PersistentVolume) -> bool:
    return claims.is_builtin(volume) and deleted.outcome_of(volume) is not ReclaimOutcome.ERASED


def _return_steps(context: DiagnosisContext, namespace: str, name: str) -> list[RecoveryStep]:
    """Return the step that brings back a deleted claim."""
    backup = _backup_with(context, namespace, name, (0, context.now), "")
    return _steps(context, backup, namespace, name) if backup else []


def _backup_with(
    context: DiagnosisContext, namespace: str, claim: str, period: tuple[float, float], source: str
) -> Backup | None:
    """Return the best backup of a claim among this cluster's from a period, and `source`."""
    if not context.may("list", claims.CLAIMS, namespace):  # as for `backup list`
        return None
    cluster, (start, end) = backups.cluster_uid(context.cluster), period
    candidates = (
        entry.message
        for entry in context.cluster.list(backups.BACKUPS)
        if entry.key.name == source
        or (
            entry.message.status.cluster == cluster
            and start <= backups.taken_at(entry.message) <= end
        )
    )
    return choice.newest_of_claim(candidates, namespace, claim)


def _steps(
    context: DiagnosisContext, backup: Backup, namespace: str, claim: str, *flags: str
) -> list[RecoveryStep]:
    name, age = backup.metadata.name, context.ago(backups.taken_at(backup))
    text = f"restore the files of the claim {claim} as they were {age}"
    if backups.shortcoming(backup, [claim]):
        text += ", although no backup has them as of one moment"
    command = shell_line("holdfast", "restore", name, "-n", namespace, "--claim", claim, *flags)
    return [RecoveryStep(text, (command,))]
