"""Tell from a project's pods whether their containers have started, and are healthy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.applications.model import names
from holdfast.applications.model.reports import DockerHealth

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.messages import ApiObject
    from holdfast.applications.operations.containers import ProjectContainer
    from holdfast.applications.operations.services import DeployedService

_CANNOT_START = {
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "RunContainerError",
}


def service_of(message: ApiObject) -> str:
    """Return the Compose service of an object or pod, or "" if the whole project shares it."""
    return message.metadata.labels.get(names.SERVICE_LABEL, "")


def has_started(pod: Pod) -> bool:
    """Return whether a pod's container runs or has run."""
    return any(
        status.restartCount
        or status.state.HasField("running")
        or status.state.HasField("terminated")
        or status.lastState.HasField("terminated")
        for status in pod.status.containerStatuses
    )


def start_failure(pod: Pod) -> str:
    """Return why a pod cannot start without the user's help, or ""."""
    for status in (*pod.status.initContainerStatuses, *pod.status.containerStatuses):
        if status.state.waiting.reason in _CANNOT_START:
            return status.state.waiting.message or status.state.waiting.reason
    return ""


def waiting_reason(pod: Pod) -> str:
    """Return what a pod that has not started is waiting for, or ""."""
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    reasons = [status.state.waiting.reason for status in statuses]
    reasons += [c.message or c.reason for c in pod.status.conditions if c.status == "False"]
    return next(filter(None, reasons), "")


def health_of(
    container: ProjectContainer, service: DeployedService | None, up_s: float
) -> DockerHealth:
    """Return the health of a container that has been running for `up_s`."""
    probe, reported = container.spec.readinessProbe, container.status
    if not (probe.periodSeconds and reported and reported.state.HasField("running")):
        return DockerHealth.NONE
    if reported.ready:
        return DockerHealth.HEALTHY
    allowed_s = service.described.update.startSeconds if service and service.described else 0
    patience_s = probe.initialDelaySeconds + probe.periodSeconds * probe.failureThreshold
    return DockerHealth.STARTING if up_s < max(allowed_s, patience_s) else DockerHealth.UNHEALTHY
