"""Pods that stay after they have ended, because a Compose service needs their files again.

Docker keeps a container that has stopped, with its logs and the files outside its volumes. Here the
pod finishes instead, and its node keeps the exited containers. When the service starts, its new pod
goes to that node and takes their files over, and the finished pod is deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects import completion, readiness
from holdfast.api.objects.labels import COMPOSE_PROJECT

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import Pod

KEEP_PODS = "holdfast.dev/keep-pods"
"""On a Deployment without replicas, with the value "true": its pods are stopped, not deleted."""
STOP = "holdfast.dev/stop"
"""On a pod, with the value "true": its node stops the containers, and the pod succeeds."""
FILES_FROM = "holdfast.dev/files-from"
"""On a pod: the UID of the finished pod, in the same namespace, whose files its containers get."""
CHANGED_CONTAINERS = "holdfast.dev/changed-containers"
"""On such a pod: the containers that begin with their image's files nonetheless, with commas."""
CONFIG_HASH = "holdfast.dev/config-hash"
"""On the pod template of a service's Job: a hash that also covers the values of its variables."""
RESTARTED_AT = "holdfast.dev/restartedAt"
"""On a pod template: the time of a restart that replaces the pods, and changes no container."""
STOPPED = "Stopped"
"""The status reason of a pod that has finished because of `STOP`."""


def keeps_files(pod: Pod) -> bool:
    """Return whether a pod's containers find their own files again whenever they restart."""
    return COMPOSE_PROJECT in pod.metadata.labels


def keeps_pods(deployment: Deployment) -> bool:
    """Return whether a Deployment is stopped, and its pods are to stay."""
    is_marked = deployment.metadata.annotations.get(KEEP_PODS) == "true"
    return is_marked and not deployment.spec.replicas


def is_stopped(pod: Pod) -> bool:
    """Return whether a pod has been told to stop. It may still be running."""
    return pod.metadata.annotations.get(STOP) == "true"


def mark_stopped(pod: Pod) -> None:
    """Change a replica so that its node stops it, and its replacement gets its files."""
    pod.metadata.annotations.update({STOP: "true", completion.COMPLETED: "true"})


def was_shut_down(pod: Pod) -> bool:
    """Return whether a pod that keeps its files was terminated because its machine shut down."""
    from holdfast.api.objects import terminations

    return pod.status.reason == terminations.NODE_SHUTDOWN and keeps_files(pod)


def is_kept(pod: Pod) -> bool:
    """Return whether a pod was stopped, has ended and been counted, or went down with its host."""
    return (
        (completion.COMPLETED in pod.metadata.annotations or was_shut_down(pod))
        and readiness.pod_finished(pod)
        and not pod.metadata.HasField("deletionTimestamp")
    )


def is_of_earlier_run(pod: Pod) -> bool:
    """Return whether a finished pod has outlived its Job, so that the next run gets its files."""
    is_orphan = CONFIG_HASH in pod.metadata.annotations and not pod.metadata.ownerReferences
    return is_orphan and readiness.pod_finished(pod)


def has_run(pod: Pod) -> bool:
    """Return whether a pod has got its own files: all of them, or all that it ever will."""
    started = [bool(status.containerID) for status in pod.status.containerStatuses]
    return any(started) and (all(started) or readiness.pod_finished(pod))


def seniority(pod: Pod) -> tuple[bool, int, int, str]:
    """Return the key that orders a service's replicas. A smaller scale keeps the first ones."""
    metadata, number = pod.metadata, pod.spec.hostname.rpartition("-")[2]
    is_new = FILES_FROM not in metadata.annotations
    created_s = metadata.creationTimestamp.seconds
    return is_new, int(number) if number.isdecimal() else 0, created_s, metadata.name


def superseded(pods: Iterable[Pod]) -> set[str]:
    """Return the UIDs of the pods whose files one of these pods has taken over, or is about to."""
    return {
        uid
        for pod in pods
        if (uid := pod.metadata.annotations.get(FILES_FROM))
        if readiness.pod_active(pod) or has_run(pod)
    }
