"""Finds a workload's present revision, its pods and how far its rollout is.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness
from holdfast.api.rollout import status as rollout_status
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import history
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

_STATUS_FUNCTIONS: dict[str, Any] = {
    workloads.DEPLOYMENTS: rollout_status.deployment_status,
    workloads.STATEFUL_SETS: rollout_status.stateful_set_status,
    workloads.DAEMON_SETS: rollout_status.daemon_set_status,
}


def progress_of(entry: CacheEntry) -> str:
    """Return what the rollout waits for, or "" if it is complete. Raises ApiError if it failed."""
    resource, workload = entry.key.resource, entry.message
    if resource in _STATUS_FUNCTIONS:
        try:
            text, done = _STATUS_FUNCTIONS[resource](workload, brief=True)
        except ApiError as error:
            if error.reason is not Reason.BAD_REQUEST:  # With OnDelete there is no rollout.
                raise
        else:
            return "" if done else str(text[:1].lower() + text[1:].removesuffix("..."))
    if resource == workloads.DAEMON_SETS:
        ready, wanted = workload.status.numberAvailable, workload.status.desiredNumberScheduled
    else:
        ready, wanted = workload.status.availableReplicas, workload.spec.replicas
    return f"{ready} of {wanted} pods are available" if ready < wanted else ""


def has_failed(entry: CacheEntry) -> bool:
    """Return whether `holdfast rollout status` would give up on a workload."""
    try:
        progress_of(entry)
    except ApiError:
        return True
    return False


def current_revision(
    context: DiagnosisContext, entry: CacheEntry
) -> tuple[CacheEntry, list[CacheEntry]]:
    """Return the object that creates the present revision's pods, and its active suspects."""
    newest = next(reversed(revisions_of(context.cluster, entry)), entry)
    creator = newest if entry.key.resource == workloads.DEPLOYMENTS else entry
    active = [pod for pod in context.suspects_of(creator) if readiness.pod_active(pod.message)]
    if newest is not creator:
        hashes = (newest.key.name, _hash(newest))
        active = [pod for pod in active if _hash(pod) in hashes]
    return creator, active


def revisions_of(cluster: ClusterView, entry: CacheEntry) -> list[CacheEntry]:
    """Return a workload's ReplicaSets or ControllerRevisions, oldest first."""
    uid = entry.message.metadata.uid
    if entry.key.resource == workloads.DEPLOYMENTS:
        replica_sets = cluster.by_index(workloads.SETS, OWNER, uid)
        return sorted(replica_sets, key=lambda item: rollout_status.revision_of(item.message))
    revisions = cluster.by_index("controllerrevisions.apps", OWNER, uid)
    return sorted(revisions, key=lambda item: item.message.revision)


def undo_step(cluster: ClusterView, entry: CacheEntry) -> RecoveryStep | None:
    """Return the way back from a Deployment's unfinished rollout, or None if it has none.

    It leads to the newest revision that has ready pods, because the previous one may be broken too.
    """
    workload, (resource, namespace, name) = entry.message, entry.key
    if resource != workloads.DEPLOYMENTS or (
        workload.status.updatedReplicas >= workload.status.replicas
    ):
        return None
    earlier = revisions_of(cluster, entry)[:-1]
    if not earlier:
        return None
    target = f"deployment/{name} -n {namespace}"
    commands = [f"holdfast rollout resume {target}"] if workload.spec.paused else []
    serving = [item for item in earlier if item.message.status.readyReplicas]
    text, undo = "go back to the previous revision", f"holdfast rollout undo {target}"
    if serving and serving[-1] is not earlier[-1]:
        number = rollout_status.revision_of(serving[-1].message)
        text, undo = "go back to the revision that still serves", f"{undo} --to-revision={number}"
    return RecoveryStep(text, (*commands, undo))


def _hash(entry: CacheEntry) -> str:
    return str(entry.message.metadata.labels.get(history.LABEL, ""))


def last_transition(entry: CacheEntry) -> float:
    """Return when the conditions of a workload last changed, in Unix seconds."""
    times = [entry.message.metadata.creationTimestamp.seconds]
    for condition in entry.message.status.conditions:
        times.append(condition.lastTransitionTime.seconds)
        if condition.type == "Progressing":
            times.append(condition.lastUpdateTime.seconds)
    return float(max(times))
