"""Describe a project's pods as Compose describes containers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.features.compose import names
from holdfast.api.features.compose.short_forms import ALL_ADDRESSES

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.messages import ApiObject

COLUMNS = ("Name", "Image", "Command", "Service", "Created", "Status", "Ports")
_COMMAND_SHOWN_MAX = 20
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
