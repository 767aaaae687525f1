"""The time limits of the pod rule: when a pod counts as stable, as failing or as stuck.

A stuck pod will not become ready. A failing one is stuck, stays unready for too long or restarts
again and again. These tests build no sentences, so they can run on many pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import first_request, readiness, terminations
from holdfast.api.objects.storage import claims
from holdfast.control.planning import pod_problems
from holdfast.control.planning.diagnosis import storage
from holdfast.control.planning.diagnosis.context import GRACE_S, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

RESTARTS_MAX = 2
"""A container that ends again after this many restarts is in a crash loop."""
STABLE_S = 3.0
"""How long a container without a readiness probe must run. It is ready even just before a crash."""
STABLE_AFTER_RESTART_S = 10.0
NODE_JOINING_S = 300.0
"""How long a new node that is not ready yet is expected to bring room for pods."""
UNREADY_S = 30.0
"""How long a running container may fail its readiness probe, after the probe's initial delay."""
UNSCHEDULED_S = 60.0
"""How long a pod may wait for a node while something under way may make room for it."""
START_S = 300.0
"""How long a pod may take to become ready, or to go away, if nothing reports an error."""
RECOVERY_S = 60.0
"""How long a container that was in a crash loop must run to count as recovered."""
SHORT_RUN_S = 600.0
"""A container that ends after a longer run than this is not in a crash loop."""
_BLOCKED = (*pod_problems.IMAGES, "CreateContainerConfigError", "CreateContainerError")


def is_stable(context: DiagnosisContext, pod: core.Pod) -> bool:
    """Return whether a pod is ready, and has run for long enough to trust that."""
    if not readiness.pod_ready(pod):
        return False
    probed = {item.name for item in pod.spec.containers if item.HasField("readinessProbe")}
    for status in pod.status.containerStatuses:
        is_probed = status.name in probed or first_request.of_container(pod, status.name)
        needed_s = 0.0 if is_probed or context.trusts_starts else STABLE_S
        if status.restartCount and not terminations.has_recycled(pod, status):
            needed_s = STABLE_AFTER_RESTART_S
        if needed_s and context.now - status.state.running.startedAt.seconds < needed_s:
            return False
    return True


def is_stuck(context: DiagnosisContext, entry: CacheEntry, *, may_crash: bool = False) -> bool:
    """Return whether a pod will stay unready. With `may_crash`, its owner handles crashes."""
    pod: core.Pod = entry.message
    if not pod.spec.nodeName:
        return _is_unschedulable(context, entry)
    if pod.status.reason == "UnkillableProcesses":
        return True
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    may_crash = may_crash or pod.spec.restartPolicy == "Never"
    if not may_crash and any(_is_crash_looping(context, pod, status) for status in statuses):
        return True
    is_blocked = any(status.state.waiting.reason in _BLOCKED for status in statuses)
    is_blocked = is_blocked or pod_problems.mount_failure(pod).is_source_missing
    return is_blocked and context.has_lasted(pod.status.startTime.seconds)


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
            return bool(status.reason) or pod.metadata.HasField("deletionTimestamp")
    return status.phase != "Succeeded"


def failing_since(context: DiagnosisContext, entry: CacheEntry) -> float | None:
    """Return since when a pod has been failing, in Unix seconds, or None if it is not failing."""
    pod: core.Pod = entry.message
    ready = readiness.condition(pod.status.conditions, "Ready")
    since: float = pod.metadata.creationTimestamp.seconds
    since = max(since, ready.lastTransitionTime.seconds if ready else 0)
    if readiness.pod_finished(pod):
        # A controller replaces its failed pods, or fails itself. Evictions may repeat unnoticed.
        is_evicted = pod.status.reason == "Evicted" and not context.has_lasted(since, START_S)
        return since if pod.status.phase == "Failed" and (is_evicted or not entry.owner) else None
    if pod.status.reason in ("OrphanedProcesses", "UnkillableProcesses"):
        return since
    if deleted_at := pod.metadata.deletionTimestamp.seconds:
        return deleted_at if context.has_lasted(deleted_at, START_S) else None
    if pod.spec.schedulingGates:
        return None
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    blamed = (item for item in statuses if not terminations.restarted_without_fault(pod, item))
    if any(_has_just_crashed(status, context.now) for status in blamed):
        return since
    if readiness.pod_ready(pod):
        return None
    is_failing = (
        is_on_lost_node(context, pod)
        or is_stuck(context, entry)
        or _is_overdue(context, pod, since)
    )
    return since if is_failing else None


def is_on_lost_node(context: DiagnosisContext, pod: core.Pod) -> bool:
    """Return whether a pod's node is not ready."""
    node = context.cluster.get("nodes", "", pod.spec.nodeName)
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
    return last_run.reason == "OOMKilled" or (is_short and status.restartCount >= RESTARTS_MAX)


def _is_overdue(context: DiagnosisContext, pod: core.Pod, since: float) -> bool:
    """Return whether an unready pod has had enough time to become ready."""
    if not pod.spec.nodeName:  # Other pods may be terminating all the time without making room.
        return context.has_lasted(since, UNSCHEDULED_S)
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


def _is_crash_looping(
    context: DiagnosisContext, pod: core.Pod, status: core.ContainerStatus
) -> bool:
    if status.restartCount < RESTARTS_MAX or status.state.HasField("running"):
        return False
    is_terminated = status.state.HasField("terminated")
    last_run = (status.state if is_terminated else status.lastState).terminated
    if pod_problems.was_stopped(last_run) or terminations.has_recycled(pod, status):
        return False
    runs_forever = pod.spec.restartPolicy == "Always" and status in pod.status.containerStatuses
    # A crash from before the wait may have the very cause that the caller has just removed.
    is_recent = last_run.finishedAt.seconds + 1 > context.now - context.waited_s
    return is_recent and (runs_forever or last_run.exitCode != 0)


def _is_unschedulable(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether no node fits a pod, and nothing under way can change that."""
    pod: core.Pod = entry.message
    cluster, namespace = context.cluster, entry.key.namespace
    scheduled = readiness.condition(pod.status.conditions, "PodScheduled")
    if (
        scheduled is None
        or scheduled.reason != "Unschedulable"
        or pod.status.nominatedNodeName
        or not context.has_lasted(scheduled.lastTransitionTime.seconds, 1.5 * GRACE_S)
        or context.has_terminating_pods(namespace)
        or any(event.reason == "TriggeredScaleUp" for event in context.events(entry))
    ):
        return False
    for name in claims.used_by(pod):
        claim = cluster.get(claims.CLAIMS, namespace, name)
        if claim is not None and storage.is_being_provisioned(context, claim):
            return False
    return not context.once(_has_joining_node)


def _has_joining_node(context: DiagnosisContext) -> bool:
    joined_after = context.now - NODE_JOINING_S
    return any(
        node.message.metadata.creationTimestamp.seconds > joined_after
        and not readiness.node_ready(node.message)
        for node in context.cluster.list("nodes")
    )
