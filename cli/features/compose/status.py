"""Describe a project's pods as Compose describes containers, and tell whether they have started.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.features.applications import names
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.short_forms import ALL_ADDRESSES

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.features.applications.inventory import ApplicationObject
    from holdfast.api.messages import ApiObject

COLUMNS = ("Name", "Image", "Command", "Service", "Created", "Status", "Ports")
_COMMAND_SHOWN_MAX = 20
_REVISION = "deployment.kubernetes.io/revision"
_CANNOT_START = {
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "RunContainerError",
}
_AGES = (("day", 86400), ("hour", 3600), ("minute", 60), ("second", 1))


def service_of(message: ApiObject) -> str:
    """Return the Compose service of an object or pod, or "" if the whole project shares it."""
    return message.metadata.labels.get(names.SERVICE_LABEL, "")


def has_started(pod: Pod) -> bool:
    """Return whether a pod's container runs or has run."""
    return any(
        status.restartCount
        or status.state.HasField("running")
        or status.state.HasField("terminated")
        for status in pod.status.containerStatuses
    )


def has_finished(pod: Pod) -> bool:
    """Return whether a pod's container has exited for good."""
    return pod.status.phase in ("Succeeded", "Failed")


def start_failure(pod: Pod) -> str:
    """Return why a pod cannot start without the user's help, or ""."""
    for status in (*pod.status.initContainerStatuses, *pod.status.containerStatuses):
        if status.state.waiting.reason in _CANNOT_START:
            return status.state.waiting.message or status.state.waiting.reason
    return ""


def has_workload_started(
    workload: ApplicationObject, replica_sets: Sequence[ReplicaSet], pods: Sequence[Pod]
) -> bool:
    """Return whether the current revision of a workload has started a container, or needs none.

    Raises ApiError if a pod of that revision cannot start, or if a Job has failed.
    """
    message, key = workload.message, f"services.{workload.service}"
    if workload.kind == "Job":
        for condition in message.status.conditions:
            if condition.type == "Failed" and condition.status == "True":
                raise invalid(key, f"it failed; see `holdfast compose logs {workload.service}`")
        owners, wanted = {message.metadata.uid}, message.spec.parallelism
    else:
        wanted = message.spec.replicas
        is_observed = message.status.observedGeneration >= message.metadata.generation
        revision = message.metadata.annotations.get(_REVISION) if is_observed else None
        owners = {
            replica_set.metadata.uid
            for replica_set in replica_sets
            if _is_owned(replica_set, {message.metadata.uid})
            and revision == replica_set.metadata.annotations.get(_REVISION, "")
        }
    own_pods = [
        pod
        for pod in pods
        if _is_owned(pod, owners) and not pod.metadata.HasField("deletionTimestamp")
    ]
    if failure := next(filter(None, map(start_failure, own_pods)), ""):
        raise invalid(key, f"it cannot start: {failure}")
    waiting = {pod.metadata.name for pod in own_pods if not has_started(pod)}
    return not wanted or any(pod.metadata.name not in waiting for pod in own_pods)


def _is_owned(message: ApiObject, owner_uids: Collection[str]) -> bool:
    return any(owner.uid in owner_uids for owner in message.metadata.ownerReferences)


def row(pod: Pod, services: Iterable[Service], now: float) -> dict[str, Any]:
    """Return a pod's entry in `ps`. `services` are the project's Services."""
    container = pod.spec.containers[0]
    state, text, health, exit_code = _state(pod, now)
    ports = [
        f"{port.hostIP or ALL_ADDRESSES}:{port.hostPort}"
        f"->{port.containerPort}/{port.protocol.lower()}"
        for port in container.ports
        if port.hostPort
    ] + [
        f"{ALL_ADDRESSES}:{port.nodePort}->{port.port}/{port.protocol.lower()}"
        for service in services
        for port in service.spec.ports
        if port.nodePort and service_of(service) == service_of(pod)
    ]
    return {
        "Name": pod.metadata.name,
        "Image": container.image,
        "Command": shlex.join([*container.command, *container.args]),
        "Service": service_of(pod),
        "Created": f"{_age(now - pod.metadata.creationTimestamp.seconds)} ago",
        "Status": text,
        "Ports": ", ".join(ports),
        "State": state,
        "Health": health,
        "ExitCode": exit_code,
        "Node": pod.spec.nodeName,
    }


def table(rows: Sequence[dict[str, Any]]) -> str:
    """Return the table that `ps` prints."""
    lines = [[column.upper() for column in COLUMNS]]
    for entry in rows:
        command = " ".join(entry["Command"].split())
        if len(command) > _COMMAND_SHOWN_MAX:
            command = command[: _COMMAND_SHOWN_MAX - 1] + "…"
        lines.append([(entry | {"Command": f'"{command}"'})[column] for column in COLUMNS])
    widths = [max(map(len, cells)) for cells in zip(*lines, strict=True)]
    return "\n".join("   ".join(map(str.ljust, line, widths)).rstrip() for line in lines)


def _state(pod: Pod, now: float) -> tuple[str, str, str, int]:
    """Return Docker's state, status text, health and exit code."""
    for status in pod.status.containerStatuses:
        state = status.state
        if state.HasField("running"):
            probe, health = pod.spec.containers[0].readinessProbe, ""
            up_s = now - state.running.startedAt.seconds
            if probe.periodSeconds:
                is_early = up_s < probe.periodSeconds * probe.failureThreshold
                health = "healthy" if status.ready else "starting" if is_early else "unhealthy"
            note = {"": "", "starting": " (health: starting)"}.get(health, f" ({health})")
            return "running", f"Up {_age(up_s)}{note}", health, 0
        ended = (state if state.HasField("terminated") else status.lastState).terminated
        if has_started(pod):
            word = "exited" if has_finished(pod) else "restarting"
            text = f"{word.title()} ({ended.exitCode}) {_age(now - ended.finishedAt.seconds)} ago"
            return word, text, "", ended.exitCode
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    reasons = [status.state.waiting.reason for status in statuses]
    reasons += [c.message or c.reason for c in pod.status.conditions if c.status == "False"]
    reason = next(filter(None, reasons), "")
    return "created", f"Created ({reason})" if reason else "Created", "", 0


def _age(seconds: float) -> str:
    for unit, length_s in _AGES:
        if seconds >= 2 * length_s:
            return f"{int(seconds // length_s)} {unit}s"
    return "1 second"
