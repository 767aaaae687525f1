"""Rebuild a pod's state machine from the runtime's containers after the agent restarts.

The runtime is the source of truth for what is running, and its attempt numbers are the restart
counts. The pod's last status supplies the rest: readiness, condition transition times, and the
exits of containers that the runtime has lost. Checkpoints on disk record container starts that both
the runtime and the status may have missed. A container that may have run counts as having run. A
failed Job can be retried, but a migration that ran twice cannot be undone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.conditions import NODE_OWNED
from holdfast.api.objects.readiness import NODE_STOPPED
from holdfast.api.objects.terminations import STATUS_UNKNOWN
from holdfast.node.machine import pod_resize, restarts, transitions
from holdfast.node.machine.backoff import CRASH_FIRST_S, CRASH_MAX_S, crash_delay_after
from holdfast.node.machine.containers import (
    RESTARTING_ALL,
    UNKNOWN_CODE,
    ContainerExit,
    ContainerRecord,
    ContainerStage,
    StartCheckpoint,
)
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import SANDBOX_LOST, PodLifecycle, SandboxState
from holdfast.node.specs.builder import fingerprint
from holdfast.runtime import traits
from holdfast.runtime.interface import ANNOTATION_HASH, ContainerState, RuntimeContainer, Sandbox

LOST = (
    "The container could not be located when the pod was deleted.  The container used to be Running"
)
"""The kubelet's message for a container that the runtime has lost."""
INTERRUPTED = "The container's start was interrupted. It may have run, so it is not started again."
_SHUTDOWN_EXITS = ((0, "Completed"), (137, "Error"), (143, "Error"), (128, "StartError"))


def adopt(
    pod: core.Pod,
    sandboxes: Sequence[Sandbox],
    containers: Sequence[RuntimeContainer],
    now: float,
    crash_max_s: float = CRASH_MAX_S,
    crash_first_s: float = CRASH_FIRST_S,
    checkpoints: Mapping[str, StartCheckpoint] = MappingProxyType({}),
) -> PodMachine:
    """Return the state machine for a pod that may already have containers on this node.

    `sandboxes` and `containers` are all those with the pod's UID, with full status. `checkpoints`
    holds the last recorded start of each container by name. Deliver PodChanged next, so that the
    machine starts whatever is missing.
    """
    machine = PodMachine(pod_resize.restore_pod_allocated(pod), now, crash_max_s, crash_first_s)
    for condition in pod.status.conditions:
        if condition.type in NODE_OWNED:
            changed_at = condition.lastTransitionTime.seconds
            machine.conditions[condition.type] = (condition.status, changed_at)
    statuses = {
        container.name: container
        for container in (
            *pod.status.initContainerStatuses,
            *pod.status.containerStatuses,
            *pod.status.ephemeralContainerStatuses,
        )
    }
    _adopt_sandbox(machine, sandboxes)
    missing = []
    for record in machine.records():
        instances = sorted(
            (container for container in containers if container.name == record.name),
            key=lambda container: container.attempt,
        )
        status, checkpoint = statuses.get(record.name), checkpoints.get(record.name)
        _adopt_container(machine, record, instances, status, now)
        if not instances:
            missing.append(record)
        elif checkpoint is not None and not record.id and checkpoint.id == instances[-1].id:
            _adopt_interrupted_start(machine, record, instances[-1], now)
    machine.restarting_all = _is_restarting_all(machine)
    _restore_initialization(machine)
    # Restore the containers that the runtime has lost only now. Otherwise they would count above as
    # proof that the init containers have completed, although that work was lost with them.
    for record in missing:
        if not record.has_run:
            _restore_missing(
                machine, record, statuses.get(record.name), checkpoints.get(record.name)
            )
    if machine.sandbox_state is not SandboxState.READY and restarts.cannot_start_over(machine):
        _fail_without_sandbox(machine)
    _excuse_shutdown(machine, now)
    return machine


def _is_restarting_all(machine: PodMachine) -> bool:
    """Return whether an exit matches a RestartAllContainers rule, and nothing has started since."""
    if not (machine.can_restart_all and _is_active(machine)):
        return False
    records = (*machine.inits, *machine.containers)
    last_start = max(
        record.ended.started_at if record.ended and not record.busy else record.started_at
        for record in records
    )
    return any(
        record.ended is not None
        and record.ended.reason != NODE_STOPPED
        and record.ended.finished_at >= last_start
        and not record.busy
        and restarts.restarts_all(record)
        for record in records
    )


def _restore_initialization(machine: PodMachine) -> None:
    """Work out how many init containers have completed."""
    if machine.can_restart_all and all(
        record.stage is ContainerStage.WAITING for record in machine.containers
    ):
        # The containers may have run before the pod started over, so they prove nothing.
        machine.initialize()
    elif machine.lifecycle is PodLifecycle.LIVE and any(
        record.has_run for record in machine.containers
    ):
        # The init containers have completed, even if the runtime no longer has them.
        for record in machine.inits:
            if not (record.done or record.sidecar) and machine.sandbox_state is SandboxState.READY:
                record.record_exit(ContainerExit("", 0, "Completed", "", 0.0, 0.0))
                record.stage = ContainerStage.STOPPED
        machine.inits_done = len(machine.inits)
    else:
        inits_that_ran = [index for index, record in enumerate(machine.inits) if record.has_run]
        machine.inits_done = max(inits_that_ran, default=0)


def _fail_without_sandbox(machine: PodMachine) -> None:
    """Fail a `restartPolicy: Never` pod that has lost its sandbox."""
    inits_that_ran = [number for number, record in enumerate(machine.inits) if record.has_run]
    machine.inits_done = max(inits_that_ran, default=0)
    if any(record.has_run for record in machine.containers):
        machine.inits_done = len(machine.inits)
    if machine.lifecycle is PodLifecycle.LIVE and not machine.finished:
        machine.failure = SANDBOX_LOST


def _adopt_sandbox(machine: PodMachine, sandboxes: Sequence[Sandbox]) -> None:
    if not sandboxes:
        return
    newest = max(sandboxes, key=lambda sandbox: sandbox.attempt)
    machine.sandbox_attempt = newest.attempt
    machine.sandbox_id, machine.ip = newest.id, newest.ip
    machine.additional_ips = newest.additional_ips
    if newest.ready:
        machine.sandbox_state = SandboxState.READY
    elif machine.lifecycle is PodLifecycle.LIVE:
        machine.sandbox_state = SandboxState.DEAD


def _adopt_container(
    machine: PodMachine,
    record: ContainerRecord,
    instances: Sequence[RuntimeContainer],
    status: core.ContainerStatus | None,
    now: float,
) -> None:
    if status is not None:
        record.spec = pod_resize.restore_allocated(record.spec, status)
    if status is not None and status.containerID:
        record.restarts = status.restartCount
        record.attempt = status.restartCount + 1
    if not instances:
        return
    exited = [
        instance
        for instance in instances
        if instance.state is ContainerState.EXITED and not _was_cancelled(instance)
    ]
    for instance in exited[-2:]:
        record.record_exit(_exit_from_runtime(instance))
        # The runtime does not know why the container was stopped.
        reported = (status or core.ContainerStatus()).lastState.terminated
        if reported.reason == NODE_STOPPED and reported.containerID.endswith(instance.id):
            record.mark_stopped_with_node()
    newest = instances[-1]
    record.attempt = newest.attempt
    record.crash_delay_s = crash_delay_after(
        newest.attempt, record.crash_max_s, record.crash_first_s
    )
    if newest.state is ContainerState.RUNNING:
        _adopt_running(machine.pod, record, newest, status)
    elif newest.state is ContainerState.EXITED and not _was_cancelled(newest):
        record.id, record.image_ref = newest.id, newest.image_ref
        record.restarts = newest.attempt
        if not _is_active(machine):
            record.stage = ContainerStage.STOPPED
        elif _was_interrupted(status, newest):
            record.attempt, record.interrupted = newest.attempt + 1, True
        else:
            restarts.after_end(record, machine.pod, now)
    else:
        # The agent exited between create and start. The next attempt replaces the container.
        record.attempt = newest.attempt + 1


def _was_cancelled(container: RuntimeContainer) -> bool:
    """Return whether the runtime cancelled the start because the requesting agent exited.

    Such a cancellation is not a failure of the container itself.
    """
    return not container.started_at and "context canceled" in container.message


def never_ran(container: RuntimeContainer) -> bool:
    """Return whether the runtime cancelled a container's start before it created its process."""
    return _was_cancelled(container) and traits.PROCESS_START_FAILURE not in container.message


def _is_active(machine: PodMachine) -> bool:
    return machine.lifecycle is PodLifecycle.LIVE and not machine.pod.metadata.HasField(
        "deletionTimestamp"
    )


def _was_interrupted(status: core.ContainerStatus | None, container: RuntimeContainer) -> bool:
    """Return whether the status shows that this container runs again whatever its exit code was.

    Either `holdfast down` stopped it, or a RestartAllContainers rule applies to it.
    """
    reasons = (NODE_STOPPED, RESTARTING_ALL, "ContainerCreating", "PodInitializing")
    return (
        status is not None
        and status.state.waiting.reason in reasons
        and status.lastState.terminated.containerID.endswith(container.id)
    )


def _excuse_shutdown(machine: PodMachine, now: float) -> None:
    """Keep the exits that a shutdown has caused from counting as crashes.

    The shutdown has taken the sandbox too. A container has obeyed SIGTERM, or has died of it or of
    SIGKILL. The previous agent may have seen that, and have failed to start the container again.
    """
    if machine.sandbox_state is SandboxState.READY or machine.restarting_all:
        return
    for record in machine.records():
        ended = record.ended
        is_waiting = record.stage is ContainerStage.WAITING
        if is_waiting and ended and (ended.exit_code, ended.reason) in _SHUTDOWN_EXITS:
            record.mark_stopped_with_node()
            record.wait("", "", now)


def _adopt_interrupted_start(
    machine: PodMachine, record: ContainerRecord, container: RuntimeContainer, now: float
) -> None:
    """Handle a checkpointed start that the runtime has not completed."""
    if container.state is ContainerState.CREATED and machine.sandbox_state is SandboxState.READY:
        # Start the same container again. The runtime lets only one start of it succeed.
        record.attempt = container.attempt
    elif not never_ran(container):
        record.restarts = container.attempt
        record.record_exit(
            ContainerExit(container.id, UNKNOWN_CODE, STATUS_UNKNOWN, INTERRUPTED, 0.0, now)
        )
        record.stage = ContainerStage.STOPPED


def _restore_missing(
    machine: PodMachine,
    record: ContainerRecord,
    status: core.ContainerStatus | None,
    checkpoint: StartCheckpoint | None,
) -> None:
    """Restore what is known about a container that the runtime does not have."""
    spec, status = machine.pod.spec, status or core.ContainerStatus()
    if record.init and _is_active(machine) and spec.restartPolicy != "Never":
        return  # It runs again in the new sandbox.
    record.image_ref = status.imageID
    for state in (status.lastState, status.state):
        if state.HasField("terminated"):
            record.record_exit(_exit_from_status(state.terminated))
    is_waiting = not status.state.HasField("terminated")
    last_id = status.containerID.rpartition("/")[2]
    ended_id = record.ended.id if record.ended is not None else ""
    lost_id = last_id if is_waiting and last_id != ended_id else None
    if checkpoint is not None and checkpoint.attempt >= record.attempt:
        record.restarts, record.attempt = checkpoint.attempt, checkpoint.attempt + 1
        lost_id = checkpoint.id
    if lost_id is not None:
        started_at = float(status.state.running.startedAt.seconds)
        record.record_exit(
            ContainerExit(lost_id, UNKNOWN_CODE, STATUS_UNKNOWN, LOST, started_at, 0.0)
        )
        is_waiting = False
    if record.ended is None:
        return
    if not _is_active(machine):
        record.stage = ContainerStage.STOPPED
    elif is_waiting:
        record.interrupted = True
    elif not restarts.runs_again(record, spec, record.ended.exit_code):
        record.stage = ContainerStage.STOPPED


def _exit_from_status(terminated: core.ContainerStateTerminated) -> ContainerExit:
    """Return the exit that the pod's status reports for a container."""
    times = (float(terminated.startedAt.seconds), float(terminated.finishedAt.seconds))
    container_id = terminated.containerID.rpartition("/")[2]
    return ContainerExit(
        container_id,
        terminated.exitCode,
        terminated.reason or STATUS_UNKNOWN,
        terminated.message,
        *times,
    )


def _adopt_running(
    pod: core.Pod,
    record: ContainerRecord,
    container: RuntimeContainer,
    status: core.ContainerStatus | None,
) -> None:
    record.stage = ContainerStage.RUNNING
    record.disrupted = True  # The previous agent may have sent it the stop signal.
    record.restarts = container.attempt
    record.id, record.image_ref, record.started_at = (
        container.id,
        container.image_ref,
        container.started_at,
    )
    if status is not None and status.containerID.endswith(container.id):
        transitions.begin_probes(record, pod, started=status.started, ready=status.ready)
    else:
        transitions.begin_probes(record, pod)
    started_with_hash = container.annotations.get(ANNOTATION_HASH)
    record.replace = started_with_hash is not None and started_with_hash != fingerprint(record.spec)


def _exit_from_runtime(container: RuntimeContainer) -> ContainerExit:
    """Return the exit that the runtime reports for a container."""
    return ContainerExit(
        container.id,
        container.exit_code,
        container.reason,
        container.message,
        container.started_at,
        container.finished_at,
    )
