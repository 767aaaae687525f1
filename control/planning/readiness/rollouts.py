"""Whether a workload is ready, and whether the rollouts that a ConfigMap or Secret starts are.

Only the pods of the present revision count. The caller's permissions decide whether pods are
examined for failures.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import configuration, dependencies, readiness, rollouts
from holdfast.api.rollout import status as rollout_status
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import history
from holdfast.control.planning import workloads
from holdfast.control.planning.readiness import pods
from holdfast.control.planning.readiness.context import (
    GRACE_S,
    READY,
    ROLLING,
    ObjectReadiness,
    ReadinessContext,
    ReadinessState,
    failed,
    in_progress,
)

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

_STATUS_FUNCTIONS: dict[str, Any] = {
    workloads.DEPLOYMENTS: rollout_status.deployment_status,
    workloads.STATEFUL_SETS: rollout_status.stateful_set_status,
    workloads.DAEMON_SETS: rollout_status.daemon_set_status,
}


def evaluate(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a Deployment, StatefulSet, DaemonSet, ReplicaSet or ReplicationController."""
    if entry.key not in context.rollouts:
        context.rollouts[entry.key] = _evaluate(context, entry)
    return context.rollouts[entry.key]


def _evaluate(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    workload, cluster = entry.message, context.caller.cluster
    is_rolling = entry.key.resource in ROLLING
    if workload.status.observedGeneration < workload.metadata.generation:
        return in_progress("its controller has not seen the change yet")
    is_paused = entry.key.resource == workloads.DEPLOYMENTS and workload.spec.paused
    get = partial(_message, cluster, entry.key.namespace)
    if is_rolling and not is_paused and not configuration.is_current(workload, get):
        if (record := configuration.record_of(workload)) and record.error:
            return failed(record.error)
        return in_progress("its new configuration is about to be rolled out")
    try:
        progress = progress_of(entry)
    except ApiError as error:
        return failed(error.message)
    if progress and (waiting := dependency_state(context, entry)):
        return waiting
    creator, current = _current_revision(cluster, entry)
    unstable = [pod for pod in current if not pods.is_stable(context, pod.message)]
    if not progress and not unstable:
        return READY
    if progress and is_paused and not unstable:
        return context.failed_after_grace("; ".join(workloads.describe(context.caller, entry)))
    result = (
        _pod_problem(context, unstable)
        or _rejection(context, creator, current)
        or in_progress(progress or "its pods have only just started")
    )
    if result.state is ReadinessState.FAILED and is_rolling and _rolls_back(cluster, entry):
        return in_progress(f"{result.reason}; waiting for its automatic rollback", result.pod)
    return result


def evaluate_job(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a Job, which is ready once it is complete. Its backoff limit handles crashes."""
    conditions = entry.message.status.conditions
    if readiness.is_true(conditions, "Complete"):
        return READY
    owned = context.caller.cluster.by_index("pods", OWNER, entry.message.metadata.uid)
    problems = "; ".join(workloads.describe(context.caller, entry))
    if readiness.is_true(conditions, "Failed"):
        crashed = [pod for pod in owned if pod.message.status.phase == "Failed"]
        if not crashed or not context.caller.may("list", "pods", entry.key.namespace):
            return failed(problems.removeprefix("it failed: "))
        return failed(problems.removeprefix("it failed: "), crashed[-1].key.name)
    active = [pod for pod in owned if readiness.pod_active(pod.message)]
    unready = [pod for pod in active if not readiness.pod_ready(pod.message)]
    return (
        dependency_state(context, entry)
        or _pod_problem(context, unready, may_crash=True)
        or (None if active else _rejection(context, entry, owned))
        or in_progress(problems or "it has not completed yet")
    )


def evaluate_configuration(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a ConfigMap or Secret, which is as ready as the workloads that roll with it."""
    resource, namespace, name = entry.key
    if namespace not in context.configuration_users:
        index = context.configuration_users[namespace] = {}
        for workload_resource in ROLLING:
            for workload in context.caller.cluster.list(workload_resource, namespace):
                for source in configuration.compared_objects(workload.message):
                    index.setdefault(source, []).append(workload)
    result = READY
    for workload in context.configuration_users[namespace].get((resource, name), ()):
        state, reason, pod = evaluate(context, workload)
        if state is ReadinessState.READY:
            continue
        if context.caller.may_read(*workload.key):
            subject = f"{kinds.by_resource(workload.key.resource).singular}/{workload.key.name}"
            result = ObjectReadiness(state, f"{subject}: {reason}", pod)
        else:
            result = ObjectReadiness(state, "a workload that you may not read has not rolled out")
        if state is ReadinessState.FAILED:
            break
    return result


def progress_of(entry: CacheEntry) -> str:
    """Return what the rollout waits for, or "" if it is complete. Raises ApiError if it failed."""
    resource, workload = entry.key.resource, entry.message
    if resource in _STATUS_FUNCTIONS:
        try:
            text, done = _STATUS_FUNCTIONS[resource](workload)
        except ApiError as error:
            if error.reason is not Reason.BAD_REQUEST:  # With OnDelete there is no rollout.
                raise
        else:
            text = text.partition("to finish: ")[2] or text[:1].lower() + text[1:]
            return "" if done else str(text.removesuffix("..."))
    if resource == workloads.DAEMON_SETS:
        ready, wanted = workload.status.numberAvailable, workload.status.desiredNumberScheduled
    else:
        ready, wanted = workload.status.availableReplicas, workload.spec.replicas
    return f"{ready} of {wanted} pods are available" if ready < wanted else ""


def dependency_state(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness | None:
    """Return the state of a workload that waits for its dependencies, or else None."""
    if not dependencies.is_waiting(entry.message):
        return None
    get = partial(_message, context.caller, entry.key.namespace)
    if failure := dependencies.failure(entry.message, get):
        return failed(failure)
    return in_progress(dependencies.waiting_message(entry.message))


def _current_revision(
    cluster: ClusterView, entry: CacheEntry
) -> tuple[CacheEntry, list[CacheEntry]]:
    """Return the object that creates the present revision's pods, and the active ones."""
    newest = next(reversed(_revisions(cluster, entry)), entry)
    creator = newest if entry.key.resource == workloads.DEPLOYMENTS else entry
    owned = cluster.by_index("pods", OWNER, creator.message.metadata.uid)
    active = [pod for pod in owned if readiness.pod_active(pod.message)]
    if newest is not creator:
        hashes = (newest.key.name, _hash(newest))
        active = [pod for pod in active if _hash(pod) in hashes]
    return creator, active


def _rolls_back(cluster: ClusterView, entry: CacheEntry) -> bool:
    """Return whether the workload's controller will return to a good revision if this one fails."""
    if rollouts.policy_of(entry.message) is None:
        return False
    revisions = _revisions(cluster, entry)
    records = [rollouts.record_of(revision.message) for revision in revisions]
    phases = [record and record.phase for record in records]
    stable, forced = rollouts.RevisionPhase.STABLE, rollouts.RevisionPhase.FORCED
    return stable in phases[:-1] and phases[-1] is not forced


def _revisions(cluster: ClusterView, entry: CacheEntry) -> list[CacheEntry]:
    """Return a workload's ReplicaSets or ControllerRevisions, oldest first."""
    uid = entry.message.metadata.uid
    if entry.key.resource == workloads.DEPLOYMENTS:
        replica_sets = cluster.by_index(workloads.SETS, OWNER, uid)
        return sorted(replica_sets, key=lambda item: rollout_status.revision_of(item.message))
    revisions = cluster.by_index("controllerrevisions.apps", OWNER, uid)
    return sorted(revisions, key=lambda item: item.message.revision)


def _hash(entry: CacheEntry) -> str:
    return str(entry.message.metadata.labels.get(history.LABEL, ""))


def _pod_problem(
    context: ReadinessContext, unready: Sequence[CacheEntry], *, may_crash: bool = False
) -> ObjectReadiness | None:
    """Return the state that the worst of these pods gives its owner, or None if it says nothing."""
    if not unready or not context.caller.may("list", "pods", unready[0].key.namespace):
        return None
    stuck = next((pod for pod in unready if pods.is_stuck(context, pod, may_crash=may_crash)), None)
    pod = stuck or min(unready, key=lambda pod: (readiness.pod_ready(pod.message), pod.created))
    reason = f"pod {pod.key.name}: {pods.describe(context, pod)}"
    return (failed if stuck else in_progress)(reason, pod.key.name)


def _rejection(
    context: ReadinessContext, creator: CacheEntry, current: Sequence[CacheEntry]
) -> ObjectReadiness | None:
    """Return the state of a workload whose pods a quota or policy rejects, or else None."""
    rejected = workloads.rejection_reason(context.caller, creator)
    if not rejected:
        return None
    reason = f"its pods cannot be created: {rejected}"
    if context.has_terminating_pods(creator.key.namespace):
        return in_progress(reason)
    # A rolling update at the edge of a quota is rejected at every step, and still advances.
    changed_at = max(_transitions(current), default=0)
    min_ready_s = getattr(creator.message.spec, "minReadySeconds", 0)
    is_starting = any(
        readiness.pod_active(pod.message) and not readiness.pod_ready(pod.message)
        for pod in current
    )
    is_stalled = not is_starting and context.has_lasted(changed_at + min_ready_s, 1.5 * GRACE_S)
    return (failed if is_stalled else in_progress)(reason)


def _transitions(entries: Sequence[CacheEntry]) -> Iterator[int]:
    for pod in entries:
        yield from (item.lastTransitionTime.seconds for item in pod.message.status.conditions)


def _message(view: ClusterView, namespace: str, resource: str, name: str) -> Any:
    entry = view.get(resource, namespace, name)
    return None if entry is None else entry.message
