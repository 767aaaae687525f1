"""Registers the pool's health rule, and tells claims and pods when the pool stops their volumes.

A user who may not read the pool learns only what the volume's own behavior shows: no sizes, disks,
nodes or other claims.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.volumes import snapshots
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, replicated
from holdfast.control.features.storagepool import recovery_health
from holdfast.control.features.storagepool.diagnosis import (
    FILE_SERVER_DOWN,
    FULL,
    POOL,
    UNAVAILABLE,
    diagnose,
)
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    DiagnosisHint,
    HealthProblem,
    ProblemState,
)
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim, Pod
    from holdfast.control.cache import CacheEntry

_REPAIR = "ask an administrator to repair the storage pool"
_OUTAGES = {
    UNAVAILABLE: ("reads and writes wait, because the storage pool is unavailable", _REPAIR),
    FILE_SERVER_DOWN: ("reads and writes wait, because the pool's file server is down", _REPAIR),
    FULL: (
        "writes wait, because the storage pool is full",
        "delete a replicated claim or snapshot, or ask an administrator to add disks",
    ),
}


def register(rules: HealthRules) -> None:
    """Add the rules."""
    rules.add(replicated.POOLS, diagnose, rank=ProblemRank.NODE, condition=None)
    recovery_health.register(rules)
    rules.extend([claims.CLAIMS], _add_to_claim)
    rules.extend([snapshots.SNAPSHOTS], _add_to_snapshot)
    rules.extend(["pods"], _add_to_pod)
    rules.extend(["pods"], _add_broken_mount)
    rules.stand_ins[POOL] = _outage


def _outage(context: DiagnosisContext) -> HealthProblem | None:
    """Return what stops volumes, as their users may see it."""
    entry = context.cluster.get(*replicated.POOL_KEY)
    if not entry:
        return None
    for problem in diagnose(context, entry).problems:
        if problem.reason in _OUTAGES:
            cause, hint = _OUTAGES[problem.reason]
            if context.may_read(*POOL):
                return replace(problem, cause=cause, blocks=False)
            return replace(problem, cause=cause, step=DiagnosisHint(hint), steps=(), blocks=False)
    return None


def outage_of(context: DiagnosisContext, claim: PersistentVolumeClaim) -> HealthProblem | None:
    """Return the problem of the pool that stops this claim, or None."""
    if (outage := context.once(_outage)) is None:
        return None
    if volume := context.cluster.get(claims.VOLUMES, "", claim.spec.volumeName):
        is_affected = replicated.is_replicated(volume.message)
    else:
        wanted = context.cluster.get(claims.CLASSES, "", class_of(claim))
        is_affected = wanted is not None and wanted.message.provisioner == replicated.DRIVER
    if outage.reason == FILE_SERVER_DOWN:
        is_affected &= any(mode.endswith("Many") for mode in claim.spec.accessModes)
    return outage if is_affected else None


def _add_to_claim(
    context: DiagnosisContext, entry: CacheEntry[PersistentVolumeClaim], diagnosis: Diagnosis
) -> None:
    if outage := outage_of(context, entry.message):
        diagnosis.problems.insert(0, outage)
        _blame_pool(diagnosis, outage)


def _add_to_snapshot(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    if diagnosis.problems:
        name = snapshots.read_snapshot(entry.message).claim
        claim = context.get(claims.CLAIMS, entry.key.namespace, name)
        if claim and (outage := outage_of(context, claim.message)):
            _blame_pool(diagnosis, outage)


def _add_to_pod(context: DiagnosisContext, entry: CacheEntry[Pod], diagnosis: Diagnosis) -> None:
    if context.once(_outage) is None or readiness.pod_finished(entry.message):
        return
    for name in claims.used_by(entry.message):
        claim = context.get(claims.CLAIMS, entry.key.namespace, name)
        if claim and (outage := outage_of(context, claim.message)):
            notice = outage.about(context.object_name(claim), state=ProblemState.NOTICE)
            diagnosis.problems.append(notice)
            _blame_pool(diagnosis, outage)
            return


def _add_broken_mount(
    context: DiagnosisContext, entry: CacheEntry[Pod], diagnosis: Diagnosis
) -> None:
    """Report what only an Event shows. The leader itself deletes a pod that has a controller."""
    is_left = not entry.owner and readiness.pod_active(entry.message)
    if is_left and any(event.reason == "VolumeBroken" for event in context.events(entry)):
        cause = "its replicated volume has lost its connection for good"
        command = shell_line("holdfast", "delete", "pod", entry.key.name, "-n", entry.key.namespace)
        loss = "the pod's files outside its persistent volumes"
        step = RecoveryStep("delete the pod and create it again", (command,), erases=loss)
        diagnosis.report("VolumeBroken", cause, steps=[step])


def _blame_pool(diagnosis: Diagnosis, outage: HealthProblem) -> None:
    diagnosis.problems = [replace(p, origins=(*p.origins, POOL)) for p in diagnosis.problems]
    if outage.step:
        diagnosis.hints.insert(0, outage.step)
