"""Printer columns of Pods, including the one-word status that `kubectl get` shows.

The logic follows kubectl's printer step by step (printPod in pkg/printers/internalversion). The
status comes from the first unfinished init container, otherwise from the first container that has a
reason, otherwise from the phase.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.columns import waiting
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

GATED = "SchedulingGated"
"""The reason of a pod that is waiting for its scheduling gates to be removed."""


class _Totals:
    """The ready and restart counts of a pod's containers, for the Ready and Restarts columns.

    `last_exit_at` is when a restarted container last exited, in Unix seconds.
    """

    def __init__(self) -> None:
        self.ready = self.restarts = self.last_exit_at = 0

    def restarted(self, status: core.ContainerStatus) -> None:
        """Add a container's restart count and last exit time to the totals."""
        self.restarts += status.restartCount
        self.last_exit_at = max(self.last_exit_at, status.lastState.terminated.finishedAt.seconds)


def _termination_reason(state: core.ContainerStateTerminated) -> str:
    if state.reason:
        return state.reason
    return f"Signal:{state.signal}" if state.signal else f"ExitCode:{state.exitCode}"


def _is_condition_true(pod: core.Pod, name: str) -> bool:
    """Return whether the pod's condition of type `name` has the status "True"."""
    return any(c.type == name and c.status == "True" for c in pod.status.conditions)


def _sidecars(pod: core.Pod) -> frozenset[str]:
    """Return the names of the sidecars: init containers that keep running with the pod."""
    return frozenset(c.name for c in pod.spec.initContainers if c.restartPolicy == "Always")


def _init_status(pod: core.Pod, init_totals: _Totals, sidecar_totals: _Totals) -> str:
    """Return the status while init containers run, or "" once all have finished.

    `init_totals` accumulates the totals of the init containers so far, and `sidecar_totals` those
    of the sidecars.
    """
    sidecars = _sidecars(pod)
    for index, status in enumerate(pod.status.initContainerStatuses):
        init_totals.restarted(status)
        if status.name in sidecars:
            sidecar_totals.restarted(status)
        state = status.state
        if state.HasField("terminated") and state.terminated.exitCode == 0:
            continue
        if status.name in sidecars and status.started:
            sidecar_totals.ready += status.ready
            continue
        if state.HasField("terminated"):
            return "Init:" + _termination_reason(state.terminated)
        if state.waiting.reason not in ("", "PodInitializing"):
            return "Init:" + state.waiting.reason
        return f"Init:{index}/{len(pod.spec.initContainers)}"
    return ""


def _initialized_status(pod: core.Pod, summary: str, totals: _Totals) -> str:
    """Return the status of an initialized pod. `summary` is used if no container has a reason."""
    has_running, failure = False, ""
    for status in reversed(pod.status.containerStatuses):
        totals.restarted(status)
        state = status.state
        if state.waiting.reason:
            summary = state.waiting.reason
        elif state.HasField("terminated"):
            summary = _termination_reason(state.terminated)
            failure = summary if state.terminated.exitCode else failure
        elif status.ready and state.HasField("running"):
            has_running = True
            totals.ready += 1
    if summary != "Completed":
        return summary
    if has_running and _is_condition_true(pod, "Ready"):
        return "Running"
    return failure or ("NotReady" if has_running else summary)


def _summarize(pod: core.Pod) -> tuple[str, _Totals]:
    """Return the pod's status, and the totals for the Ready and Restarts columns."""
    status, init_totals, totals = pod.status, _Totals(), _Totals()
    summary = status.reason or status.phase
    if any(c.type == "PodScheduled" and c.reason == GATED for c in status.conditions):
        summary = waiting.POD_STATUS if waiting.is_gated(pod) else GATED
    init_status = _init_status(pod, init_totals, totals)
    if init_status and not _is_condition_true(pod, "Initialized"):
        init_totals.ready = totals.ready
        summary, totals = init_status, init_totals
    else:
        summary = _initialized_status(pod, init_status or summary, totals)
    if pod.metadata.HasField("deletionTimestamp"):
        if status.reason == "NodeLost":
            summary = "Unknown"
        elif status.phase not in ("Succeeded", "Failed"):
            summary = "Terminating"
    return summary, totals


def status(pod: core.Pod) -> str:
    """Return the pod's status in one word, such as Running, CrashLoopBackOff or Init:0/1."""
    return _summarize(pod)[0]


def ready(pod: core.Pod) -> str:
    """Format the number of ready containers out of all containers, such as "1/2"."""
    return f"{_summarize(pod)[1].ready}/{len(_sidecars(pod)) + len(pod.spec.containers)}"


def restarts(pod: core.Pod, now: float) -> str:
    """Format the number of container restarts, and how long ago the last one happened."""
    totals = _summarize(pod)[1]
    if totals.restarts and totals.last_exit_at:
        return f"{totals.restarts} ({cells.duration(now - totals.last_exit_at)} ago)"
    return str(totals.restarts)


def _ip(pod: core.Pod, _now: float) -> str:
    return pod.status.podIP or cells.NONE


def _node(pod: core.Pod, _now: float) -> str:
    return pod.spec.nodeName or cells.NONE


def _nominated_node(pod: core.Pod, _now: float) -> str:
    return pod.status.nominatedNodeName or cells.NONE


def _gates(pod: core.Pod, _now: float) -> str:
    gates = pod.spec.readinessGates
    passed = sum(_is_condition_true(pod, gate.conditionType) for gate in gates)
    return f"{passed}/{len(gates)}" if gates else cells.NONE


PODS = (
    NAME,
    Column("Ready", "string", 0, lambda pod, _now: ready(pod)),
    Column("Status", "string", 0, lambda pod, _now: status(pod)),
    Column("Restarts", "string", 0, restarts),
    AGE,
    Column("IP", "string", 1, _ip),
    Column("Node", "string", 1, _node),
    Column("Nominated Node", "string", 1, _nominated_node),
    Column("Readiness Gates", "string", 1, _gates),
)
