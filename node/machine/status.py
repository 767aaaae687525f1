"""Build a pod's PodStatus from its state, in exactly the shape that the kubelet reports.

Phases follow the kubelet's getPhase, and conditions keep the time of their last transition.
Conditions that others wrote, such as PodScheduled and readiness gates, are carried over.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from operator import attrgetter

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import first_request, listening_ports, requests, terminations
from holdfast.api.objects.conditions import BY_NODE, DISRUPTION, NODE_OWNED, condition
from holdfast.api.objects.readiness import FINISHED
from holdfast.node.machine import pod_resize
from holdfast.node.machine.containers import ContainerExit, ContainerRecord, ContainerStage
from holdfast.node.machine.state import PodLifecycle, PodState, SandboxState

_NOT_READY = "ContainersNotReady"
_NAME = attrgetter("name")
"""The kubelet sorts container statuses by name, and kubectl's STATUS column depends on that."""


def build(
    state: PodState, host_ip: str, now: float, additional_host_ips: tuple[str, ...] = ()
) -> core.PodStatus:
    """Return the status to write. `host_ip` is the node's address, and `now` is in Unix seconds.

    This records the transition time of each condition in `state.conditions`.
    """
    status = core.PodStatus()
    fill(status, state, host_ip, now, additional_host_ips)
    return status


def fill(
    status: core.PodStatus,
    state: PodState,
    host_ip: str,
    now: float,
    additional_host_ips: tuple[str, ...] = (),
) -> None:
    """Like `build`, but write into an empty status, which saves copying it into a Pod."""
    pod = state.pod
    if state.final_phase and _is_final(pod.status):
        status.CopyFrom(pod.status)
        return
    status.phase, status.hostIP = phase(state), host_ip
    status.qosClass = qos_class = pod.status.qosClass or requests.qos_class(pod)
    status.startTime.seconds = int(state.started_at)
    if generation := pod.metadata.generation:
        status.observedGeneration = generation
    host_ips = (host_ip, *additional_host_ips)
    for ip in filter(None, host_ips):
        status.hostIPs.add(ip=ip)
    pod_ips = host_ips if pod.spec.hostNetwork else (state.ip, *state.additional_ips)
    if pod_ips[0]:
        status.podIP = pod_ips[0]
        for ip in pod_ips:
            status.podIPs.add(ip=ip)
    if state.failure is not None and status.phase in FINISHED:
        status.reason, status.message = state.failure.reason, state.failure.message
    elif state.orphans is not None and state.orphans.reason and status.phase not in FINISHED:
        status.reason, status.message = state.orphans
    pod_resize.fill_pod_status(state, status)
    _add_conditions(state, status, int(now))
    message, runtime = state.wait_message, state.runtime_name
    waiting = "PodInitializing" if state.inits else "ContainerCreating"
    if state.port_error:
        waiting = "CreateContainerError"  # Only the user can end this wait.
    for record in state.inits:
        container = status.initContainerStatuses.add()
        _fill_container_status(record, container, runtime, waiting, message)
        pod_resize.fill_container_status(record, container, qos_class)
    for record in sorted(state.containers, key=_NAME):
        container = status.containerStatuses.add()
        _fill_container_status(record, container, runtime, waiting, message)
        pod_resize.fill_container_status(record, container, qos_class)
    for record in state.ephemerals:
        container = status.ephemeralContainerStatuses.add()
        _fill_container_status(record, container, runtime, "ContainerCreating")


def _is_final(status: core.PodStatus) -> bool:
    """Return whether the phase is Succeeded or Failed and no container is reported as running.

    The control plane may have set the phase to Failed while containers were still running.
    """
    statuses = (*status.initContainerStatuses, *status.containerStatuses)
    statuses += tuple(status.ephemeralContainerStatuses)
    return status.phase in FINISHED and not any(
        container.state.HasField("running") for container in statuses
    )


def is_starting(state: PodState) -> bool:
    """Return whether the status only says that containers are being created.

    Such a status is not worth a separate write if the pod is about to run.
    """
    if state.lifecycle is not PodLifecycle.LIVE or state.wait_message or state.orphans is not None:
        return False
    return all(
        not _is_running(record) and not record.wait_reason and record.ended is None
        for record in state.records()
    )


def phase(state: PodState) -> str:
    """Return Pending, Running, Succeeded or Failed."""
    if state.final_phase:
        return state.final_phase
    if state.concluded and not any(map(_has_run, state.records())):
        return state.pod.status.phase if state.failure is None else state.failure.phase
    if state.failure is not None:  # Failed is reported only once nothing is running.
        if not state.busy():
            return state.failure.phase
        return "Running" if any(map(_has_run, state.containers)) else "Pending"
    if any(map(_is_failed_init, state.inits)):
        return (
            "Pending"
            if (state.lifecycle is PodLifecycle.ENDING or state.orphans is not None)
            and not state.concluded
            else "Failed"
        )
    if not all(map(_has_run, state.containers)):
        return "Pending"
    if state.busy() or any(
        record.stage is not ContainerStage.STOPPED for record in state.containers
    ):
        return "Running"
    codes = [record.ended.exit_code for record in state.containers if record.ended is not None]
    if state.lifecycle is PodLifecycle.OVER or state.grace_s is not None:
        return "Failed" if any(codes) else "Succeeded"
    return "Running"


def _has_run(record: ContainerRecord) -> bool:
    """Return whether the container has run at least once."""
    return _is_running(record) or record.ended is not None


def _is_running(record: ContainerRecord) -> bool:
    """Return whether the container is reported as running: it runs and is past its postStart."""
    return record.stage is ContainerStage.RUNNING and not record.in_hook


def _is_failed_init(record: ContainerRecord) -> bool:
    """Return whether an init container, other than a sidecar, has stopped without completing."""
    return record.stage is ContainerStage.STOPPED and not record.done and not record.sidecar


def _add_conditions(state: PodState, status: core.PodStatus, now: int) -> None:
    """Add the node's conditions to `status`, followed by those that others wrote."""
    is_finished = status.phase in FINISHED
    unready = [record.name for record in (*state.sidecars, *state.containers) if not record.ready]
    initialized = state.initialized or any(_is_running(record) for record in state.containers)
    if state.can_restart_all:  # The pod stays initialized while its init containers run again.
        initialized |= any(map(_has_run, state.containers))
    incomplete = [] if initialized else [item.name for item in state.inits if not item.done]
    conditions = _Conditions(state, status.observedGeneration, now)
    add = conditions.add
    add("PodReadyToStartContainers", state.sandbox_state is SandboxState.READY and not is_finished)
    if incomplete and status.phase != "Succeeded":
        add(
            "Initialized",
            False,
            "ContainersNotInitialized",
            _containers_message("incomplete", incomplete),
        )
    else:
        add("Initialized", True, "PodCompleted" if status.phase == "Succeeded" else "")
    if is_finished:
        reason, message = f"Pod{'Completed' if status.phase == 'Succeeded' else 'Failed'}", ""
    else:
        reason = _unready_reason(state) if unready else _NOT_READY
        message = _containers_message(
            "unready", unready or [record.name for record in state.containers]
        )
    ready = not is_finished and state.serves
    gates_message = _readiness_gates_message(state.pod) if ready else ""
    if gates_message:
        add("Ready", False, "ReadinessGatesNotReady", gates_message)
    else:
        add("Ready", ready, "" if ready else reason, "" if ready else message)
    add("ContainersReady", ready, "" if ready else reason, "" if ready else message)
    if state.can_restart_all:
        if state.restarting_all and state.lifecycle is PodLifecycle.LIVE and state.failure is None:
            cause = "container exited with restart policy rule"
            add("AllContainersRestarting", True, "RestartAllContainersStarted", cause)
        else:
            add("AllContainersRestarting", False, reason if is_finished else "")
    owned_types: tuple[str, ...] = NODE_OWNED
    if is_finished and state.failure is not None and state.failure.disrupts:
        add(DISRUPTION, True, BY_NODE, state.failure.message)
        owned_types = (*owned_types, DISRUPTION)
    owned_types += _add_observations(state, conditions)
    for condition_type, reason, message in pod_resize.conditions(state):
        add(condition_type, True, reason, message)
    status.MergeFromString(conditions.serialized)
    for existing in state.pod.status.conditions[:]:  # A slice is faster to iterate over.
        if existing.type not in owned_types:
            status.conditions.add().CopyFrom(existing)


def _add_observations(state: PodState, conditions: _Conditions) -> tuple[str, ...]:
    """Add the conditions that the kubelet lacks, and return the types of those that were added."""
    added: tuple[str, ...] = ()
    if code := max((record.first_status for record in state.containers), default=0):
        conditions.add(first_request.ANSWERED, True, f"{first_request.STATUS_PREFIX}{code}")
        added += (first_request.ANSWERED,)
    if listening := listening_condition(state):
        conditions.add(listening_ports.LISTENING, *listening)
        added += (listening_ports.LISTENING,)
    return added


def listening_condition(state: PodState) -> tuple[bool, str, str] | None:
    """Return the status, reason and message of that condition, or None to leave it as it is.

    A pod that has never listened nor waited does not get it, which saves a write.
    """
    polls = state.containers[0].listener_state if state.containers else None
    if polls is None:
        return None
    if polls.obstacle:
        return False, listening_ports.WAITING, polls.obstacle
    if polls.listeners is None:
        return None
    if ports := polls.listeners.ports:
        return True, "", listening_ports.format_ports(ports)
    stored = condition(state.pod.status.conditions, listening_ports.LISTENING)
    has_condition = stored is not None or listening_ports.LISTENING in state.conditions
    return (False, "", "") if has_condition else None


def _unready_reason(state: PodState) -> str:
    """Return the reason of the condition Ready. Clients wait during a requested restart."""
    is_restarting = any(record.restart_announced for record in state.records())
    return terminations.RESTARTED_BY_OPERATION if is_restarting else _NOT_READY


class _Conditions:
    """Collects conditions as a serialized PodStatus, each with its last transition time."""

    def __init__(self, state: PodState, generation: int, now: int) -> None:
        self.serialized = b""
        self._last_transitions = state.conditions
        self._generation = generation
        self._now = now

    def add(self, kind: str, true: bool, reason: str = "", message: str = "") -> None:
        """Add a condition of the type `kind`, whose status is "True" if `true` is set."""
        value = "True" if true else "False"
        transition = self._last_transitions.get(kind)
        if transition is None or transition[0] != value:
            transition = self._last_transitions[kind] = (value, self._now)
        self.serialized += _with_condition(kind, transition, self._generation, reason, message)


@lru_cache(maxsize=64)  # Pods that change in the same second have equal conditions.
def _with_condition(
    kind: str, transition: tuple[str, int], generation: int, reason: str, message: str
) -> bytes:
    """Return a serialized PodStatus with one condition, which merging appends to another status."""
    status = core.PodStatus()
    condition = status.conditions.add(type=kind, status=transition[0])
    if generation:
        condition.observedGeneration = generation
    condition.lastTransitionTime.seconds = transition[1]
    if reason:
        condition.reason = reason
    if message:
        condition.message = message
    return status.SerializeToString()


def _containers_message(adjective: str, names: Iterable[str]) -> str:
    return f"containers with {adjective} status: [{' '.join(names)}]"


def _readiness_gates_message(pod: core.Pod) -> str:
    """Return the kubelet's message for the readiness gates that are not True, or "" if all are."""
    messages = []
    for gate in pod.spec.readinessGates:
        condition_type = gate.conditionType
        gate_condition = condition(pod.status.conditions, condition_type)
        if gate_condition is None:
            messages.append(
                f'corresponding condition of pod readiness gate "{condition_type}" does not exist.'
            )
        elif gate_condition.status != "True":
            status = f'"{condition_type}" is not "True", but {gate_condition.status}'
            messages.append(f"the status of pod readiness gate {status}")
    return ", ".join(messages)


def _fill_container_status(
    record: ContainerRecord,
    status: core.ContainerStatus,
    runtime: str,
    waiting: str,
    message: str = "",
) -> None:
    """Fill in a container's status. `waiting` and `message` are its default waiting state."""
    running = _is_running(record)
    status.name = record.name
    status.image = record.spec.image
    status.imageID = record.image_ref
    # Leave zero and False unset, so that the status is already in normal form.
    if record.restarts:
        status.restartCount = record.restarts
    if record.target is None:  # Ephemeral containers have no readiness.
        # An init container, unless it is a sidecar, is reported as ready once it has completed.
        if record.done if record.init and not record.sidecar else record.ready:
            status.ready = True
        status.started = record.started
    last_exit, last_state_exit = record.ended, record.ended
    container_id = record.id or (last_exit.id if last_exit is not None else "")
    if container_id:
        status.containerID = f"{runtime}://{container_id}"
        if record.spec.lifecycle.HasField("stopSignal"):
            status.stopSignal = record.spec.lifecycle.stopSignal
    if running:
        status.state.running.startedAt.seconds = int(record.started_at)
    elif record.wait_reason:
        status.state.waiting.reason = record.wait_reason
        status.state.waiting.message = record.wait_message
    elif message and record.stage is not ContainerStage.STOPPED:
        status.state.waiting.reason, status.state.waiting.message = waiting, message
    elif last_exit is not None and (
        record.stage is ContainerStage.STOPPED or not record.interrupted
    ):
        _fill_terminated(last_exit, status.state.terminated, runtime)
        last_state_exit = record.ended_before
    else:
        status.state.waiting.reason = waiting
    if last_state_exit is not None:
        _fill_terminated(last_state_exit, status.lastState.terminated, runtime)


def _fill_terminated(
    container_exit: ContainerExit, state: core.ContainerStateTerminated, runtime: str
) -> None:
    if container_exit.exit_code:
        state.exitCode = container_exit.exit_code
    state.reason = container_exit.reason
    if container_exit.message:
        state.message = container_exit.message
    if container_exit.started_at:
        state.startedAt.seconds = int(container_exit.started_at)
    if container_exit.finished_at:
        state.finishedAt.seconds = int(container_exit.finished_at)
    if container_exit.id:
        state.containerID = f"{runtime}://{container_exit.id}"
