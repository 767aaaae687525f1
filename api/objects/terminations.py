"""Distinguishes a container's crashes from the ends that its node or a user caused.

Both increase `restartCount`, so whatever blames a container for its restarts must ask here.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness
from holdfast.api.objects.application_labels import application_in

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

NODE_SHUTDOWN = "Terminated"
"""The reason of a pod that has failed because its node stopped."""
STATUS_UNKNOWN = "ContainerStatusUnknown"
"""The reason for an exit that the agent did not observe, as after `down --grace-period 0`."""
_LOST_BY_RUNTIME = "Unknown"
"""The runtime's reason for a container whose process is gone after a reboot."""
RESTARTED_BY_OPERATION = "RestartedByOperation"
"""The reason in the terminated state of a container that an Operation restarted."""
_STOPS = (RESTARTED_BY_OPERATION, readiness.NODE_STOPPED, STATUS_UNKNOWN, _LOST_BY_RUNTIME)

RECYCLED_AFTER_S = 10
"""The shortest run after which an exit with 0 is not repeated at once. Docker counts the same."""

_EXEC_FAILURE = re.compile(
    r"(exec /.{1,256}|\S{1,64} exec user process caused|.{0,8}exec container process .{1,300}"
    r"|(/usr)?(/bin/)?env: .{1,256})"
    r": (exec format error|no such file or directory|permission denied).{0,80}"
    r"(\n.{0,20}env: use -.{1,80})?",
    re.IGNORECASE,
)
"""The words of the OCI runtimes, and of `env` in a script's first line."""


def was_stopped(termination: core.ContainerStateTerminated) -> bool:
    """Return whether a container ended with its node or on request, and not by its own fault."""
    return termination.reason in _STOPS


def has_recycled(pod: core.Pod, status: core.ContainerStatus) -> bool:
    """Return whether a service of an application has ended a run with 0 in order to start again.

    Workers do that after some jobs, to free their memory.
    """
    last_run = status.lastState.terminated
    return (
        last_run.reason == "Completed"
        and last_run.finishedAt.seconds >= last_run.startedAt.seconds + RECYCLED_AFTER_S
        and pod.spec.restartPolicy == "Always"
        and application_in(pod.metadata.labels) is not None
    )


def restarted_without_fault(pod: core.Pod, status: core.ContainerStatus) -> bool:
    """Return whether a container's last restart has another cause than a crash.

    That includes an init container which runs again because its pod has started over.
    """
    last_run, ended = status.lastState.terminated, status.state.terminated
    if was_stopped(last_run) or was_stopped(ended) or has_recycled(pod, status):
        return True
    init = next((item for item in pod.spec.initContainers if item.name == status.name), None)
    if init is None:
        return False
    is_sidecar = init.restartPolicy == "Always"
    return not (status.lastState.HasField("terminated") if is_sidecar else last_run.exitCode)


def statuses_to_blame(pod: core.Pod) -> list[core.ContainerStatus]:
    """Return the statuses of the containers that can be why a pod fails, init containers first.

    The sidecars of a finished pod were stopped after the others, so their exit codes mean nothing.
    """
    sidecars = {item.name for item in pod.spec.initContainers if item.restartPolicy == "Always"}
    excused = sidecars if readiness.pod_finished(pod) else set()
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    return [status for status in statuses if status.name not in excused]


def ended_with_node(pod: core.Pod) -> bool:
    """Return whether a pod has failed only because its node stopped."""
    if pod.status.phase != "Failed":
        return False
    ends = (status.state.terminated for status in pod.status.containerStatuses)
    return pod.status.reason == NODE_SHUTDOWN or (
        not pod.status.reason and any(map(was_stopped, ends))
    )


def is_exec_failure(output: str) -> bool:
    """Return whether a container's whole output says that its command could not be executed.

    A runtime reports a start as successful before it calls execve. If that call fails, as for a
    foreign architecture or a missing interpreter, the reason appears only in the container's log.
    """
    return _EXEC_FAILURE.fullmatch(output.strip()) is not None
