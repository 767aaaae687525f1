"""Decides when a pod or a workload counts as failing, rather than as starting or rolling out.

A pod that `apply --wait` would give up on is failing. So is one that stays unready for too long, or
that restarts again and again, although waiting for those may still succeed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.objects import configuration, dependencies, readiness
from holdfast.control.cache.indexes import OWNER
from holdfast.control.planning import pod_problems, workloads
from holdfast.control.planning.readiness import pods, rollouts
from holdfast.control.planning.readiness.context import (
    GRACE_S,
    ROLLING,
    ReadinessContext,
    ReadinessState,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

UNREADY_S = 30.0
"""How long a running container may fail its readiness probe, after the probe's initial delay."""
START_S = 300.0
"""How long a pod may take to become ready, or to go away, if nothing reports an error."""
RECOVERY_S = 60.0
"""How long a container that was in a crash loop must run to count as recovered."""
SHORT_RUN_S = 600.0
"""A container that ends after a longer run than this is not in a crash loop."""


class WorkloadFault(NamedTuple):
    """A failure of a workload that none of its active pods shows."""

    cause: str
    since: float
    """In Unix seconds, or 0 if it is unknown."""
    pod: CacheEntry | None = None
    """A failed pod that explains more."""
    is_effect: bool = False
    """Whether a failing pod, if there is one, is the real cause."""


def is_suspect(pod: core.Pod, now: float) -> bool:
    """Return whether a pod is worth a closer look. It is called for every pod, so it is cheap."""
    status = pod.status
    for condition in status.conditions:
        if condition.type == "Ready":
            if condition.status != "True":
                break
            for container in status.containerStatuses:
                if container.restartCount and _has_just_crashed(container, now):
                    return True
            return pod.metadata.HasField("deletionTimestamp")
    return status.phase != "Succeeded"


def failing_since(context: ReadinessContext, entry: CacheEntry) -> float | None:
    """Return since when a pod has been failing, in Unix seconds, or None if it is not failing."""
    pod: core.Pod = entry.message
    ready = readiness.condition(pod.status.conditions, "Ready")
    since: float = pod.metadata.creationTimestamp.seconds
    since = max(since, ready.lastTransitionTime.seconds if ready else 0)
    if readiness.pod_finished(pod):
        # A controller replaces its failed pods, or fails itself. Evictions may repeat unnoticed.
        is_evicted = pod.status.reason == "Evicted" and not context.has_lasted(since, START_S)
        return since if pod.status.phase == "Failed" and (is_evicted or not entry.owner) else None
    if deleted_at := pod.metadata.deletionTimestamp.seconds:
        return deleted_at if context.has_lasted(deleted_at, START_S) else None
    if pod.spec.schedulingGates:
        return None
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    if any(_has_just_crashed(status, context.caller.now) for status in statuses):
        return since
    if readiness.pod_ready(pod):
        return None
    is_failing = (
        is_on_lost_node(context, pod)
        or pods.is_stuck(context, entry)
        or _is_overdue(context, pod, since)
    )
    return since if is_failing else None


def is_on_lost_node(context: ReadinessContext, pod: core.Pod) -> bool:
    """Return whether a pod's node is not ready."""
    node = context.caller.cluster.get("nodes", "", pod.spec.nodeName)
    return node is not None and not readiness.node_ready(node.message)


def _has_just_crashed(status: core.ContainerStatus, now: float) -> bool:
    """Return whether a container is between two crashes of a loop, or just ran out of memory."""
    last_run = status.lastState.terminated
    ended_at = last_run.finishedAt.seconds
    resumed_at = max(ended_at, status.state.running.startedAt.seconds)
    if not ended_at or resumed_at < now - RECOVERY_S or pod_problems.was_stopped(last_run):
        return False
    if status.state.terminated.reason == "Completed":
        return False
    is_short = ended_at - last_run.startedAt.seconds < SHORT_RUN_S
    return last_run.reason == "OOMKilled" or (is_short and status.restartCount >= pods.RESTARTS_MAX)


def _is_overdue(context: ReadinessContext, pod: core.Pod, since: float) -> bool:
    """Return whether an unready pod has had enough time to become ready."""
    if pod_problems.mount_error(pod):
        return context.has_lasted(since, UNREADY_S)
    specs = {container.name: container for container in pod.spec.containers}
    for status in pod.status.containerStatuses:
        if status.ready or not status.state.HasField("running") or status.name not in specs:
            continue
        if not status.started:  # The startup probe has its own limit.
            return False
        delay_s = specs[status.name].readinessProbe.initialDelaySeconds
        probed_since = max(since, status.state.running.startedAt.seconds + delay_s)
        return context.has_lasted(probed_since, UNREADY_S)
    return context.has_lasted(since, START_S)


def workload_fault(
    context: ReadinessContext, entry: CacheEntry, *, has_changing_pods: bool
) -> WorkloadFault | None:
    """Return what the status of a workload reports as failed, or None.

    `has_changing_pods` says whether some of its pods are starting or terminating.
    """
    resource, workload = entry.key.resource, entry.message
    if workload.metadata.HasField("deletionTimestamp"):
        return None
    if resource == workloads.CRON_JOBS:
        return _cron_job_fault(context, entry)
    if resource == workloads.JOBS and readiness.is_true(workload.status.conditions, "Failed"):
        return _failed_job(context, entry, "")
    if rejected := workloads.rejection_reason(context.caller, entry):
        # A rolling update at the edge of a quota is rejected at every step, and still advances.
        since = _last_transition(entry)
        wait_s = GRACE_S + getattr(workload.spec, "minReadySeconds", 0)
        if not has_changing_pods and context.has_lasted(since, wait_s):
            return WorkloadFault(f"its pods cannot be created: {rejected}", since)
    if dependencies.is_waiting(workload):
        waiting = rollouts.dependency_state(context, entry)
        if waiting is not None and waiting.state is ReadinessState.FAILED:
            return WorkloadFault(waiting.reason, _last_transition(entry))
    if resource not in ROLLING:
        return None
    if error := configuration.record_of(workload).error:
        return WorkloadFault(f"changes of its configuration are not rolled out: {error}", 0)
    try:
        rollouts.progress_of(entry)
    except ApiError as failure:
        return WorkloadFault(failure.message, _last_transition(entry), is_effect=True)
    return None


def _cron_job_fault(context: ReadinessContext, entry: CacheEntry) -> WorkloadFault | None:
    """Report the newest finished Job if it failed, or an active Job whose pods are rejected."""
    if entry.message.spec.suspend:
        return None
    jobs = context.caller.by_index(workloads.JOBS, OWNER, entry.message.metadata.uid)
    for job in sorted(jobs, key=lambda job: -job.created):
        conditions = job.message.status.conditions
        if readiness.is_true(conditions, "Complete"):
            return None
        if readiness.is_true(conditions, "Failed"):
            fault = _failed_job(context, job, f"job/{job.key.name}: ")
            # The successful Job may have been deleted already.
            return fault if entry.message.status.lastSuccessfulTime.seconds < fault.since else None
        if rejection := workload_fault(context, job, has_changing_pods=False):
            return rejection._replace(cause=f"job/{job.key.name}: {rejection.cause}")
    return None


def _failed_job(context: ReadinessContext, job: CacheEntry, prefix: str) -> WorkloadFault:
    owned: Sequence[CacheEntry] = context.caller.by_index("pods", OWNER, job.message.metadata.uid)
    pod = next((pod for pod in reversed(owned) if pod.message.status.phase == "Failed"), None)
    cause = prefix + "; ".join(workloads.describe(context.caller, job))
    return WorkloadFault(cause, _last_transition(job), pod)


def _last_transition(entry: CacheEntry) -> float:
    times = [entry.message.metadata.creationTimestamp.seconds]
    for condition in entry.message.status.conditions:
        times.append(condition.lastTransitionTime.seconds)
        if condition.type == "Progressing":
            times.append(condition.lastUpdateTime.seconds)
    return float(max(times))
