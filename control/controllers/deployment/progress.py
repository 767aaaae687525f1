"""Computes a Deployment's status: its counts, its conditions and whether the rollout is stuck.

- Available says whether enough pods are available.
- ReplicaFailure says that pod writes are being rejected, except new pods of a replaced template.
- Progressing says whether the rollout has started, is advancing, has finished or has timed out. Its
  `lastUpdateTime` is the time of the last progress.

The deadline (`spec.progressDeadlineSeconds`) restarts on a new template, more updated or ready
pods, fewer old pods, the end of a pause, or any change to the spec after the rollout has timed out.
The reasons and messages are the same as in Kubernetes. The ReplicaSet name in a condition's message
identifies the rollout that it describes.

The deadline does not run while the Deployment waits for its dependencies, for a canary step or for
the rollback window. A rollback is reported as an exceeded deadline, which is the only failure that
kubectl, Helm, Argo CD and Flux know.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.messages import copy_of
from holdfast.api.objects import readiness, rollouts
from holdfast.api.objects.conditions import remove_conditions, set_count
from holdfast.control.controllers.supervision import (
    CANARY_STARTING,
    UNSUPERVISED,
    Supervision,
    set_rollout_condition,
)

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.deployment.sizes import DesiredScale

NO_DEADLINE = 2**31 - 1
CREATED, FOUND = "NewReplicaSetCreated", "FoundNewReplicaSet"
UPDATED, FINISHED = "ReplicaSetUpdated", "NewReplicaSetAvailable"
TIMED_OUT, CREATE_FAILED = "ProgressDeadlineExceeded", "ReplicaSetCreateError"
PROGRESSING, FAILURE = "Progressing", "ReplicaFailure"
PAUSED, RESUMED = "DeploymentPaused", "DeploymentResumed"
WAITING, ANALYZING = "WaitingForDependencies", "RolloutAnalysis"


class ProgressingCondition(NamedTuple):
    """The status, reason and message to set on the Progressing condition."""

    status: str
    reason: str
    message: str


class DeploymentProgress(NamedTuple):
    """A Deployment's computed status."""

    status: apps.DeploymentStatus
    requeue_at: float | None
    """When the progress deadline expires, or None if it is not running."""
    complete: bool
    """Whether the rollout has finished."""


def compute_status(
    deployment: apps.Deployment,
    new: CacheEntry | None,
    old_sets: Sequence[CacheEntry],
    desired: DesiredScale,
    now: float,
    rejection: str = "",
    supervision: Supervision = UNSUPERVISED,
) -> DeploymentProgress:
    """Compute the status from the ReplicaSets. `now` is in Unix seconds.

    `new` is the ReplicaSet of the current template, if it exists, and `old_sets` are all the
    others. `rejection` is the message for Progressing if the new ReplicaSet could not be created.
    """
    status = _count_replicas(deployment, new, old_sets)
    is_available = status.availableReplicas >= desired.available_min
    readiness.set_condition(
        status.conditions,
        "Available",
        "True" if is_available else "False",
        now,
        "MinimumReplicasAvailable" if is_available else "MinimumReplicasUnavailable",
        f"Deployment {'has' if is_available else 'does not have'} minimum availability.",
    )
    complete = (
        status.updatedReplicas == status.replicas == status.availableReplicas == desired.replicas
        and not any(old.message.spec.replicas for old in old_sets)
    )
    relevant = (old for old in old_sets if not _has_obsolete_failure(deployment, old, supervision))
    _copy_failure_condition(status, [*([new] if new else []), *relevant], now)
    set_rollout_condition(status, supervision.condition, now)
    if held := _held_progressing(deployment, supervision, complete):
        readiness.set_condition(status.conditions, PROGRESSING, held.status, now, *held[1:])
        return DeploymentProgress(status, None, complete)
    if rollouts.true_condition(deployment, rollouts.ROLLED_BACK):
        remove_conditions(status.conditions, [PROGRESSING])  # It reports a rollback that is over.
    requeue_at = _update_progressing(deployment, status, new, complete, now, rejection)
    return DeploymentProgress(status, requeue_at, complete)


def _held_progressing(
    deployment: apps.Deployment, supervision: Supervision, complete: bool
) -> ProgressingCondition | None:
    """Return the Progressing condition of a rollout whose deadline is not running, or None."""
    supervised = supervision.condition
    if supervised is not None and supervised.type == rollouts.ROLLED_BACK:
        return ProgressingCondition("False", TIMED_OUT, supervised.message)
    if deployment.spec.paused:
        return None
    if not complete and supervision.is_waiting:
        return ProgressingCondition("Unknown", WAITING, "Deployment waits for its dependencies")
    if supervised and supervised.status == "True" and supervised.reason != CANARY_STARTING:
        return ProgressingCondition("True", ANALYZING, "The new revision is being analyzed")
    return None


def _count_replicas(
    deployment: apps.Deployment, new: CacheEntry | None, old_sets: Sequence[CacheEntry]
) -> apps.DeploymentStatus:
    all_sets = [*old_sets, *([new] if new else [])]
    requested = sum(entry.message.spec.replicas for entry in all_sets)
    available = sum(entry.message.status.availableReplicas for entry in all_sets)
    status = copy_of(deployment.status)
    status.observedGeneration = deployment.metadata.generation
    set_count(status, "replicas", sum(entry.message.status.replicas for entry in all_sets))
    set_count(status, "updatedReplicas", new.message.status.replicas if new else 0)
    set_count(
        status, "readyReplicas", sum(entry.message.status.readyReplicas for entry in all_sets)
    )
    set_count(status, "availableReplicas", available)
    set_count(status, "unavailableReplicas", max(0, requested - available))
    observed = [
        entry.message.status for entry in all_sets if entry.message.status.observedGeneration
    ]
    if all(entry.HasField("terminatingReplicas") for entry in observed):
        status.terminatingReplicas = sum(entry.terminatingReplicas for entry in observed)
    else:
        status.ClearField("terminatingReplicas")
    return status


def _update_progressing(
    deployment: apps.Deployment,
    status: apps.DeploymentStatus,
    new: CacheEntry | None,
    complete: bool,
    now: float,
    rejection: str,
) -> float | None:
    """Update the Progressing condition, and return the progress deadline if it is running."""
    spec = deployment.spec
    existing = readiness.condition(status.conditions, PROGRESSING)
    reason = existing.reason if existing is not None else ""
    if not spec.HasField("progressDeadlineSeconds") or spec.progressDeadlineSeconds >= NO_DEADLINE:
        remove_conditions(status.conditions, [PROGRESSING])
    elif rejection and new is None:
        if reason != CREATE_FAILED:  # the message may differ on every attempt
            _set_progressing(status, now, ProgressingCondition("False", CREATE_FAILED, rejection))
    elif spec.paused:
        if reason not in (PAUSED, TIMED_OUT):
            _set_progressing(
                status, now, ProgressingCondition("Unknown", PAUSED, "Deployment is paused")
            )
    else:
        condition = _next_progressing(deployment, status, new, complete, now)
        if condition is not None:
            _set_progressing(status, now, condition)
        last = readiness.condition(status.conditions, PROGRESSING)
        if last.reason not in (FINISHED, TIMED_OUT):
            return float(last.lastUpdateTime.seconds + spec.progressDeadlineSeconds)
    return None


def _next_progressing(
    deployment: apps.Deployment,
    status: apps.DeploymentStatus,
    new: CacheEntry | None,
    complete: bool,
    now: float,
) -> ProgressingCondition | None:
    """Return the new Progressing condition, or None if nothing has happened since the last."""
    existing = readiness.condition(status.conditions, PROGRESSING)
    is_about_this_rollout = existing is not None and _describes_rollout(existing, deployment, new)
    if (
        is_about_this_rollout
        and existing.reason == FINISHED
        and status.replicas == status.updatedReplicas
    ):
        return None  # a finished rollout stays finished while pods merely come and go
    subject = f'ReplicaSet "{new.key.name}"' if new else f'Deployment "{deployment.metadata.name}"'
    if complete:
        return ProgressingCondition("True", FINISHED, f"{subject} has successfully progressed.")
    if _has_progressed(deployment.status, status):
        return ProgressingCondition("True", UPDATED, f"{subject} is progressing.")
    if not is_about_this_rollout:
        return _first_progressing(deployment, new, existing, subject)
    if existing.reason in (FINISHED, TIMED_OUT):
        return None
    if existing.lastUpdateTime.seconds + deployment.spec.progressDeadlineSeconds > now:
        return None
    return ProgressingCondition("False", TIMED_OUT, f"{subject} has timed out progressing.")


def _describes_rollout(existing: Any, deployment: apps.Deployment, new: CacheEntry | None) -> bool:
    """Return whether `existing`, the Progressing condition, describes the current rollout.

    A timed-out condition stops describing it as soon as the Deployment's generation changes.
    """
    if existing.reason == RESUMED:
        return new is None or not _was_created_since(new, existing, deployment)
    if existing.reason == TIMED_OUT and (
        deployment.status.observedGeneration != deployment.metadata.generation
    ):
        return False
    name = new.key.name if new else deployment.metadata.name
    return existing.reason != CREATE_FAILED and f'"{name}"' in existing.message


def _first_progressing(
    deployment: apps.Deployment, new: CacheEntry | None, existing: Any, subject: str
) -> ProgressingCondition:
    """Return the first Progressing condition of a new rollout.

    `existing` is the condition from before this rollout, or None.
    """
    is_new = new is not None and _was_created_since(new, existing, deployment)
    if existing is not None and existing.reason == PAUSED and not is_new:
        return ProgressingCondition("Unknown", RESUMED, "Deployment is resumed")
    if new is None or (existing is not None and new.message.status.replicas):
        return ProgressingCondition("True", UPDATED, f"{subject} is progressing.")
    if is_new:
        return ProgressingCondition("True", CREATED, f'Created new replica set "{new.key.name}"')
    return ProgressingCondition("True", FOUND, f'Found new replica set "{new.key.name}"')


def _was_created_since(new: CacheEntry, existing: Any, deployment: apps.Deployment) -> bool:
    """Return whether the ReplicaSet was created since Progressing was last written.

    Without that condition, return whether it was created for a Deployment that has no status yet.
    """
    replica_set_created_at = new.message.metadata.creationTimestamp.seconds
    if existing is not None:
        return bool(replica_set_created_at >= existing.lastUpdateTime.seconds)
    deployment_created_at = deployment.metadata.creationTimestamp.seconds
    return not deployment.status.observedGeneration and bool(
        replica_set_created_at >= deployment_created_at
    )


def _has_obsolete_failure(
    deployment: apps.Deployment, old: CacheEntry, supervision: Supervision
) -> bool:
    """Return whether an old ReplicaSet cannot create pods that the rollout would only replace."""
    if deployment.spec.paused or (old is supervision.stable and supervision.new_pods is not None):
        return False
    failure = readiness.condition(old.message.status.conditions, FAILURE)
    return failure is not None and failure.reason == "FailedCreate"


def _copy_failure_condition(
    status: apps.DeploymentStatus, sets: Sequence[CacheEntry], now: float
) -> None:
    """Copy ReplicaFailure from the first ReplicaSet that has it, or remove it."""
    for replica_set in sets:
        existing = readiness.condition(replica_set.message.status.conditions, FAILURE)
        if existing is not None:
            readiness.set_condition(
                status.conditions, FAILURE, existing.status, now, existing.reason, existing.message
            )
            return
    remove_conditions(status.conditions, [FAILURE])


def _has_progressed(before: apps.DeploymentStatus, after: apps.DeploymentStatus) -> bool:
    """Return whether there are more updated, ready or available pods, or fewer old ones."""
    return (
        after.updatedReplicas > before.updatedReplicas
        or after.readyReplicas > before.readyReplicas
        or after.availableReplicas > before.availableReplicas
        or after.replicas - after.updatedReplicas < before.replicas - before.updatedReplicas
    )


def _set_progressing(
    status: apps.DeploymentStatus, now: float, condition: ProgressingCondition
) -> None:
    """Set Progressing and restart the deadline, even if the condition is otherwise unchanged."""
    readiness.set_condition(status.conditions, PROGRESSING, condition.status, now, *condition[1:])
    readiness.condition(status.conditions, PROGRESSING).lastUpdateTime.seconds = int(now)
