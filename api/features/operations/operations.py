"""What an Operation means: its results and limits, the pods that it selects, and how to show it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.identity import Identity
from holdfast.api.objects import conditions, readiness

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import ObjectView
    from holdfast.api.operations.v1.operations_pb2 import (
        Operation,
        OperationPodStatus,
        OperationSpec,
        OperationStatus,
    )

RESOURCE = "operations.holdfast.dev"
DISRUPTING = "disrupting"
"""The cache index of the unfinished Operations that respect disruption budgets, by namespace."""
DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"

PODS_MAX = 500
OUTPUT_BYTES_MAX = 256 << 10
"""The most output of all pods together. With `PODS_MAX`, it keeps a status below 1 MiB."""
POD_OUTPUT_BYTES_MAX = 16 << 10
MESSAGE_BYTES_MAX = 400

RECONCILING, FINISHED, COMPLETE, FAILED, STALLED = (
    "Reconciling",
    "Finished",
    "Complete",
    "Failed",
    "Stalled",
)
"""The condition types. Complete and Failed are a Job's, and Reconciling and Stalled kstatus'."""
WAITS_FOR_BUDGET = "DisruptionBudget"
"""The reason of the Reconciling condition while a disruption budget holds a pod back."""


class PodResult(StrEnum):
    """The state of an Operation in one pod. In lowercase, it names its count in the status."""

    PENDING = "Pending"
    RUNNING = "Running"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    SKIPPED = "Skipped"
    """Nothing was done."""
    UNKNOWN = "Unknown"
    """It may or may not have run, and is not tried again."""


UNFINISHED = (PodResult.PENDING, PodResult.RUNNING)
FAILURES = (PodResult.FAILED, PodResult.UNKNOWN)


def is_finished(operation: Operation) -> bool:
    """Return whether the Operation has its final phase."""
    return operation.status.HasField("completionTime")


def disrupts(spec: OperationSpec) -> bool:
    """Return whether disruption budgets apply."""
    return spec.restart or bool(spec.signal) or spec.disruptive


def disrupted_namespace(operation: Operation) -> str:
    """Return the Operation's value in the `DISRUPTING` index."""
    is_active = disrupts(operation.spec) and not is_finished(operation)
    return operation.metadata.namespace if is_active else ""


def deadline(operation: Operation) -> int:
    """Return the Unix time after which nothing starts.

    It counts from the creation, so that restoring an old backup does not revive the Operation.
    """
    return operation.metadata.creationTimestamp.seconds + operation.spec.activeDeadlineSeconds


def is_cancelled(operation: Operation) -> bool:
    """Return whether a user has cancelled or deleted the Operation."""
    return operation.spec.cancel or operation.metadata.HasField("deletionTimestamp")


def output_bytes_max(operation: Operation) -> int:
    """Return how much output is kept for each pod."""
    return min(POD_OUTPUT_BYTES_MAX, OUTPUT_BYTES_MAX // max(1, len(operation.status.pods)))


def creator(operation: Operation) -> Identity:
    """Return the identity with whose permissions the Operation runs."""
    user = operation.status.creator
    extra = tuple((key, tuple(values.items)) for key, values in sorted(user.extra.items()))
    return Identity(user.username, tuple(user.groups), user.uid, extra)


def selected_pods(view: ObjectView, operation: Operation) -> list[core.Pod]:
    """Return the pods that match now, by name, without finished and terminating ones."""
    spec, namespace = operation.spec, operation.metadata.namespace
    if spec.podNames:
        entries = [view.get("pods", namespace, name) for name in sorted(set(spec.podNames))]
    else:
        entries = list(view.list("pods", namespace))
    selector = selectors.from_message(spec.selector)
    pods = (entry.message for entry in entries if entry is not None)
    return [
        pod for pod in pods if selector.matches(pod.metadata.labels) and readiness.pod_active(pod)
    ]


def find_pod(view: ObjectView, namespace: str, target: OperationPodStatus) -> core.Pod | None:
    """Return the pod of an entry in the status, or None if it is gone or was replaced."""
    entry = view.get("pods", namespace, target.name)
    return entry.message if entry is not None and entry.message.metadata.uid == target.uid else None


def disrupted_pods(view: ObjectView, namespace: str) -> list[core.Pod]:
    """Return the pods that Operations are disrupting now, each once."""
    pods = {
        target.uid: pod
        for entry in view.by_index(RESOURCE, DISRUPTING, namespace)
        for target in entry.message.status.pods
        if target.result == PodResult.RUNNING and (pod := find_pod(view, namespace, target))
    }
    return list(pods.values())


def container_name(spec: OperationSpec, pod: core.Pod) -> str:
    """Return the name of the container to act on, chosen as `kubectl exec` does."""
    names = [container.name for container in pod.spec.containers]
    default = pod.metadata.annotations.get(DEFAULT_CONTAINER, "")
    return spec.container or (default if default in names else names[0])


def running_container_id(pod: core.Pod, name: str) -> str:
    """Return the runtime's ID of a container, or "" if it is not running."""
    for status in (*pod.status.containerStatuses, *pod.status.initContainerStatuses):
        if status.name == name and status.state.HasField("running"):
            return status.containerID.rpartition("/")[2]
    return ""


def skip_reason(spec: OperationSpec, pod: core.Pod) -> str:
    """Return why the pod's spec rules the Operation out, or ""."""
    name = container_name(spec, pod)
    containers = (*pod.spec.containers, *pod.spec.initContainers)
    container = next((candidate for candidate in containers if candidate.name == name), None)
    if container is None:
        return f'the pod has no container "{name}"'
    if not spec.restart:
        return ""
    if pod.spec.restartPolicy == "Never":
        return "a pod with restartPolicy Never is not restarted"
    if container in pod.spec.initContainers and container.restartPolicy != "Always":
        return "an init container is not restarted"
    # Under OnFailure, a graceful exit could be mistaken for the completion of the pod's work.
    policy = container.restartPolicy or pod.spec.restartPolicy
    return "" if policy == "Always" else f"a container with restartPolicy {policy} is not restarted"


def printable(text: str) -> str:
    """Escape the control characters, except tabs, so that a line cannot control a terminal."""
    return "".join(
        letter if letter.isprintable() or letter == "\t" else ascii(letter)[1:-1] for letter in text
    )


def action_text(spec: OperationSpec) -> str:
    """Return the action in one line, such as "restart" or "run sync"."""
    if spec.command:
        return printable(f"run {shlex.join(spec.command)}")
    return "restart" if spec.restart else f"signal {spec.signal}"


def summary(status: OperationStatus) -> str:
    """Return how the Operation ended, or what it is doing."""
    finished = conditions.condition(status.conditions, FINISHED)
    condition = finished or conditions.condition(status.conditions, RECONCILING)
    return "" if condition is None else printable(condition.message)


def result_text(target: OperationPodStatus) -> str:
    """Return a pod's result with its reason."""
    return printable(f"{target.result}: {target.message}" if target.message else target.result)


def output_lines(target: OperationPodStatus) -> list[str]:
    """Return a pod's output as printable lines, after a note if it was cut."""
    text = target.output or target.binaryOutput.decode(errors="backslashreplace")
    lines = [printable(line) for line in text.removesuffix("\n").split("\n")] if text else []
    note = f"[the first {target.omittedBytes} bytes of the output were cut]"
    return [note, *lines] if target.omittedBytes else lines
