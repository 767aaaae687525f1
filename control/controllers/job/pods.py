"""Builds the pods of a Job, and reads their index, failure counts and finish time.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import readiness, requests, terminations

if TYPE_CHECKING:
    from holdfast.api.batch.v1 import batch_pb2 as batch

TRACKED = "batch.kubernetes.io/job-tracking"
"""The tracking finalizer, which a pod has until the Job has counted it."""
INDEX = "batch.kubernetes.io/job-completion-index"
FAILURES = "batch.kubernetes.io/job-index-failure-count"
"""The annotation that counts the earlier failed pods of the same index, except ignored ones."""
IGNORED = "batch.kubernetes.io/job-index-ignored-failure-count"
"""The annotation that counts the earlier pods of the same index whose failure was ignored."""
INDEX_VARIABLE = "JOB_COMPLETION_INDEX"


def template(job: batch.Job, index: int = -1) -> core.PodTemplateSpec:
    """Return the template for a new pod. `index` is -1 if the Job is not indexed."""
    pod_template = copy_of(job.spec.template)
    if TRACKED not in pod_template.metadata.finalizers:
        pod_template.metadata.finalizers.append(TRACKED)
    if index < 0:
        return pod_template
    pod_template.metadata.annotations[INDEX] = pod_template.metadata.labels[INDEX] = str(index)
    pod_template.spec.hostname = f"{job.metadata.name}-{index}"
    for container in (*pod_template.spec.initContainers, *pod_template.spec.containers):
        if all(variable.name != INDEX_VARIABLE for variable in container.env):
            source = container.env.add(name=INDEX_VARIABLE).valueFrom.fieldRef
            source.apiVersion, source.fieldPath = "v1", f"metadata.labels['{INDEX}']"
    return pod_template


def is_tracked(pod: core.Pod) -> bool:
    """Return whether the pod still has the tracking finalizer."""
    return TRACKED in pod.metadata.finalizers


def index_of(pod: core.Pod) -> int:
    """Return the pod's completion index, or -1 if it has none."""
    return number(pod, INDEX, -1)


def number(pod: core.Pod, annotation: str, default: int = 0) -> int:
    """Return an annotation as an integer, or `default` if it is missing or not a number."""
    text = pod.metadata.annotations.get(annotation, "")
    return int(text) if text.isascii() and text.isdigit() else default


def tries(pod: core.Pod) -> int:
    """Return how many earlier pods of this index have failed, including ignored failures."""
    return number(pod, FAILURES) + number(pod, IGNORED)


def has_failed(job: batch.Job, pod: core.Pod) -> bool:
    """Return whether the pod counts as failed.

    A terminating pod does, unless the Job's `podReplacementPolicy` is Failed.
    """
    if pod.status.phase == "Failed":
        return True
    waits_for_termination = job.spec.podReplacementPolicy == "Failed"
    is_deleted = pod.metadata.HasField("deletionTimestamp") and pod.status.phase != "Succeeded"
    return is_deleted and not waits_for_termination


def restart_count(pod: core.Pod) -> int:
    """Return the total number of restarts of the pod's containers.

    A container whose last restart was no crash counts nothing, so that a stop never fails a Job.
    """
    statuses = [*pod.status.initContainerStatuses, *pod.status.containerStatuses]
    return sum(
        status.restartCount
        for status in statuses
        if status.restartCount and not terminations.restarted_without_fault(pod, status)
    )


def ended_at(pod: core.Pod) -> int:
    """Return when the pod's last container finished, or the best estimate, in Unix seconds."""
    sidecars = {
        container.name for container in pod.spec.initContainers if requests.is_sidecar(container)
    }
    statuses = [status for status in pod.status.initContainerStatuses if status.name in sidecars]
    statuses += pod.status.containerStatuses
    times = [status.state.terminated.finishedAt.seconds for status in statuses]
    if times and all(times):
        return int(max(times))
    ready = readiness.condition(pod.status.conditions, "Ready")
    if ready is not None and ready.status == "False" and ready.lastTransitionTime.seconds:
        return int(ready.lastTransitionTime.seconds)
    if pod.metadata.HasField("deletionTimestamp"):
        grace_s = pod.metadata.deletionGracePeriodSeconds
        return int(pod.metadata.deletionTimestamp.seconds - grace_s)
    return int(pod.metadata.creationTimestamp.seconds)
