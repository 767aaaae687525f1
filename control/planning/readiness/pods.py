"""Whether a pod is ready, and which of its problems will not heal.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.backups import restores
from holdfast.api.features.volumes.snapshots import read_snapshot
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.features.volumes.snapshots import health as snapshots
from holdfast.control.planning import pod_problems
from holdfast.control.planning.diagnosis import pods as pod_diagnosis
from holdfast.control.planning.diagnosis import storage
from holdfast.control.planning.readiness.context import (
    GRACE_S,
    READY,
    ObjectReadiness,
    ReadinessContext,
    failed,
    in_progress,
)
from holdfast.control.scheduler import intents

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
_BLOCKED = (*pod_problems.IMAGES, "CreateContainerConfigError", "CreateContainerError")


def evaluate(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a pod that the caller may read."""
    pod: core.Pod = entry.message
    if pod.status.phase == "Succeeded" or is_stable(context, pod):
        return READY
    state = failed if pod.status.phase == "Failed" or is_stuck(context, entry) else in_progress
    return state(describe(context, entry), entry.key.name)


def is_stable(context: ReadinessContext, pod: core.Pod) -> bool:
    """Return whether a pod is ready, and has run for long enough to trust that."""
    if not readiness.pod_ready(pod):
        return False
    probed = {item.name for item in pod.spec.containers if item.HasField("readinessProbe")}
    for status in pod.status.containerStatuses:
        needed_s = 0.0 if status.name in probed else STABLE_S
        needed_s = STABLE_AFTER_RESTART_S if status.restartCount else needed_s
        if needed_s and context.caller.now - status.state.running.startedAt.seconds < needed_s:
            return False
    return True


def is_stuck(context: ReadinessContext, entry: CacheEntry, *, may_crash: bool = False) -> bool:
    """Return whether a pod will stay unready. With `may_crash`, its owner handles crashes."""
    pod: core.Pod = entry.message
    if not pod.spec.nodeName:
        return _is_unschedulable(context, entry)
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    may_crash = may_crash or pod.spec.restartPolicy == "Never"
    if not may_crash and any(_is_crash_looping(context, pod, status) for status in statuses):
        return True
    mount_error = pod_problems.mount_error(pod)
    is_blocked = any(status.state.waiting.reason in _BLOCKED for status in statuses) or any(
        words in mount_error for words in ('" not found', "non-existent")
    )
    return is_blocked and context.has_lasted(pod.status.startTime.seconds)


def describe(context: ReadinessContext, entry: CacheEntry) -> str:
    """Return why a pod is not ready."""
    pod: core.Pod = entry.message
    if pod.spec.nodeName or readiness.pod_finished(pod):
        problems = pod_diagnosis.on_node(context.caller, entry).problems
        return "; ".join(problems) or "it has only just started"
    scheduled = readiness.condition(pod.status.conditions, "PodScheduled")
    if reason := intents.skip_reason(pod):
        return reason
    if scheduled is None or not scheduled.message:
        return "the scheduler is about to place it"
    return f"no node can take it: {scheduled.message}"


def _is_crash_looping(
    context: ReadinessContext, pod: core.Pod, status: core.ContainerStatus
) -> bool:
    if status.restartCount < RESTARTS_MAX or status.state.HasField("running"):
        return False
    is_terminated = status.state.HasField("terminated")
    last_run = (status.state if is_terminated else status.lastState).terminated
    if pod_problems.was_stopped(last_run):
        return False
    runs_forever = pod.spec.restartPolicy == "Always" and status in pod.status.containerStatuses
    # A crash from before the wait may have the very cause that the caller has just removed.
    is_recent = last_run.finishedAt.seconds + 1 > context.caller.now - context.waited_s
    return is_recent and (runs_forever or last_run.exitCode != 0)


def _is_unschedulable(context: ReadinessContext, entry: CacheEntry) -> bool:
    """Return whether no node fits a pod, and nothing under way can change that."""
    pod: core.Pod = entry.message
    cluster, namespace = context.caller.cluster, entry.key.namespace
    scheduled = readiness.condition(pod.status.conditions, "PodScheduled")
    if (
        scheduled is None
        or scheduled.reason != "Unschedulable"
        or pod.status.nominatedNodeName
        or not context.has_lasted(scheduled.lastTransitionTime.seconds, 1.5 * GRACE_S)
        or context.has_terminating_pods(namespace)
        or any(event.reason == "TriggeredScaleUp" for event in context.caller.events(entry))
    ):
        return False
    for name in claims.used_by(pod):
        claim = cluster.get(claims.CLAIMS, namespace, name)
        if claim is not None and _is_being_provisioned(claim.message):
            return False
    joined_after = context.caller.now - NODE_JOINING_S
    return not any(
        node.message.metadata.creationTimestamp.seconds > joined_after
        and not readiness.node_ready(node.message)
        for node in cluster.list("nodes")
    )


def _is_being_provisioned(claim: core.PersistentVolumeClaim) -> bool:
    is_awaited = claims.PROVISIONER in claim.metadata.annotations or restores.is_incomplete(claim)
    return is_awaited and not claims.is_bound(claim)


def evaluate_snapshot(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a VolumeSnapshot. An error is no failure, because the snapshot is tried again."""
    if read_snapshot(entry.message).is_ready:
        return READY
    return in_progress("; ".join(snapshots.diagnose(context.caller, entry).problems))


def evaluate_claim(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a PersistentVolumeClaim. One that waits for its first consumer is ready."""
    claim: core.PersistentVolumeClaim = entry.message
    is_filling = claims.is_copy(claim) and data_sources.awaits_data(context.caller.cluster, claim)
    if claim.status.phase == "Bound" and not (is_filling or restores.is_incomplete(claim)):
        return READY
    problems = "; ".join(storage.diagnose_blockers(context.caller, entry).problems)
    if claim.status.phase == "Lost" or restores.state(claim) == restores.RestoreReason.FAILED:
        return failed(problems)
    class_name = class_of(claim)
    if class_name and context.caller.cluster.get(claims.CLASSES, "", class_name) is None:
        return context.failed_after_grace(problems or "it is being bound")
    return in_progress(problems) if problems else READY
