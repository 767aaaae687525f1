"""Apply each event to a pod's state. `TRANSITIONS` maps every event type to its handler.

Most events report the result of an instruction that the pod's state machine gave to the agent, such
as StartContainer. A result that no longer matches the state arrived late and is ignored. What
happens next is decided in `sync`.

A handler sets `state.dirty` if the pod's status may have changed. The pod's lifecycle is LIVE while
it should run, OVER once its containers have exited for good, and ENDING once it is deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import (
    first_request,
    grace_periods,
    listening_ports,
    owners,
    run_states,
    terminations,
)
from holdfast.node.machine import events, pod_resize, restarts, status, termination
from holdfast.node.machine.containers import (
    OUT_OF_MEMORY,
    RESTARTING_ALL,
    ContainerExit,
    ContainerRecord,
    ContainerStage,
)
from holdfast.node.machine.events import LifecycleHook, ProbeKind
from holdfast.node.machine.instructions import Instruction, RecordPodEvent, RemoveContainer, RunHook
from holdfast.node.machine.probes import FirstRequestState, ListenerState, ProbeState
from holdfast.node.machine.state import (
    EVICTED,
    DrainState,
    PodFailure,
    PodLifecycle,
    PodState,
    SandboxState,
)

FORCED_GRACE_S = 2
"""The grace period of a pod whose API object is already gone. Its processes still get SIGTERM."""

STOP_RETRY_S = 2.0

Out = list[Instruction]
"""The list to which a handler appends instructions for the agent, such as RecordPodEvent."""


def begin_probes(
    record: ContainerRecord,
    pod: core.Pod | None = None,
    *,
    started: bool = False,
    ready: bool = False,
) -> None:
    """Set up the probes of a running container, and the further checks that its `pod` asks for.

    For a container that the agent adopted after a restart, `started` and `ready` restore its state.
    """
    spec, started_at, probe_states = record.spec, record.started_at, []
    record.started = started or not spec.HasField("startupProbe")
    if not record.started:
        probe_states.append(ProbeState(ProbeKind.STARTUP, spec.startupProbe, started_at))
    if spec.HasField("readinessProbe"):
        probe_states.append(
            ProbeState(ProbeKind.READINESS, spec.readinessProbe, started_at, ready=ready)
        )
    if spec.HasField("livenessProbe"):
        probe_states.append(ProbeState(ProbeKind.LIVENESS, spec.livenessProbe, started_at))
    record.listener_state = None if pod is None else _listener_state(record, pod, ready=ready)
    if record.listener_state is not None:
        probe_states.append(record.listener_state)
    if pod is not None and not ready and (request := first_request.of_container(pod, record.name)):
        probe_states.append(FirstRequestState(request, started_at))
    record.probes = tuple(probe_states)


def _listener_state(record: ContainerRecord, pod: core.Pod, *, ready: bool) -> ListenerState | None:
    """Return the polls for the sockets of a service's replica, which its first container has."""
    if not listening_ports.is_observed(pod) or record.name != pod.spec.containers[0].name:
        return None
    if (owner := owners.controller_of(pod.metadata)) is None or owner.kind != "ReplicaSet":
        return None
    wait = None if ready else listening_ports.wait_of(pod)
    if wait and wait.kind is listening_ports.PortWaitKind.INITIALIZING and record.attempt:
        wait = None  # A program that only ever has local sockets would wait at each restart.
    return ListenerState(wait, record.started_at)


def _begin_deletion(state: PodState, grace_s: int) -> None:
    """Begin to terminate a deleted pod (ENDING), or shorten its grace period."""
    state.grace_s = grace_s if state.grace_s is None else min(state.grace_s, grace_s)
    if state.lifecycle in (PodLifecycle.LIVE, PodLifecycle.OVER):
        state.lifecycle = PodLifecycle.ENDING
        state.dirty = True


def _on_pod_changed(state: PodState, event: events.PodChanged, _now: float, _out: Out) -> None:
    pod = event.pod
    if pod.spec.readinessGates and pod.status.conditions != state.pod.status.conditions:
        state.dirty = True
    if pod.metadata.generation != state.pod.metadata.generation:
        state.dirty |= state.lifecycle is PodLifecycle.LIVE
    state.pod = pod_resize.keep_pod_allocated(state, pod)
    specs = {item.name: item for item in (*pod.spec.initContainers, *pod.spec.containers)}
    resize_requested = state.pod is not pod
    for record in state.records():
        spec = specs.get(record.name)
        if spec is not None:
            if spec.image != record.spec.image and record.stage in (
                ContainerStage.STARTING,
                ContainerStage.RUNNING,
            ):
                record.replace = True
            record.spec = pod_resize.keep_allocated(record, spec)
            resize_requested |= record.spec is not spec
    pod_resize.record_desired(state, pod, requested=resize_requested)
    state.add_ephemerals(pod.spec)
    if pod.metadata.HasField("deletionTimestamp"):
        is_killed = grace_periods.requested_s(pod) == 0
        _begin_deletion(state, 0 if is_killed else pod.metadata.deletionGracePeriodSeconds)
    elif run_states.is_halted(pod) and state.lifecycle is PodLifecycle.LIVE:
        _begin_stop(state, grace_periods.requested_s(pod))


def _begin_stop(state: PodState, grace_s: int | None) -> None:
    """Begin to stop a pod that stays, or shorten its grace period."""
    if state.failure is None or state.failure.reason == run_states.HALTED_REASON:
        state.failure = PodFailure(run_states.HALTED_REASON, "The service was stopped.", grace_s)
        state.dirty = True


def _on_pod_removed(state: PodState, _event: events.PodRemoved, _now: float, _out: Out) -> None:
    state.removed = True
    _begin_deletion(state, FORCED_GRACE_S)


def _on_rejected(state: PodState, event: events.PodRejected, _now: float, out: Out) -> None:
    if state.lifecycle is not PodLifecycle.LIVE:
        return
    state.failure = PodFailure(event.reason, f"Pod was rejected: {event.message}")
    state.inits, state.containers, state.ephemerals = [], [], []  # None of them will ever run.
    state.sandbox_state = SandboxState.NONE
    out.append(RecordPodEvent("Warning", event.reason, event.message))


def _on_tick(_state: PodState, _event: events.Ticked, _now: float, _out: Out) -> None:
    """Do nothing: `sync` acts on the new time."""


def _volumes_ready(state: PodState, _event: events.VolumesReady, _now: float, _out: Out) -> None:
    state.mounting = False
    state.volumes_ready = True
    state.dirty |= bool(state.mount_error)
    state.mount_error = ""


def _volumes_failed(state: PodState, event: events.VolumesFailed, now: float, out: Out) -> None:
    state.mounting = False
    state.mount_retry.fail(now)
    state.dirty |= state.mount_error != event.message
    state.mount_error = event.message
    out.append(RecordPodEvent("Warning", "FailedMount", event.message))


def _sandbox_started(state: PodState, event: events.SandboxStarted, _now: float, _out: Out) -> None:
    if state.sandbox_state is not SandboxState.STARTING or event.attempt != state.sandbox_attempt:
        return
    state.sandbox_state, state.sandbox_id, state.ip = SandboxState.READY, event.id, event.ip
    state.additional_ips = event.additional_ips
    state.sandbox_retry.clear()
    state.port_error = ""
    state.dirty = True


def _sandbox_failed(state: PodState, event: events.SandboxFailed, now: float, out: Out) -> None:
    if state.sandbox_state is not SandboxState.STARTING or event.attempt != state.sandbox_attempt:
        return
    state.sandbox_state = SandboxState.NONE
    state.sandbox_attempt += 1
    state.sandbox_retry.fail(now)
    port_error = event.message if event.is_port_in_use else ""
    state.dirty |= state.port_error != port_error
    state.port_error = port_error
    if state.lifecycle is not PodLifecycle.ENDING:
        message = f"Failed to create pod sandbox: {event.message}"
        out.append(RecordPodEvent("Warning", "FailedCreatePodSandBox", message))


def _sandbox_exited(state: PodState, event: events.SandboxExited, _now: float, out: Out) -> None:
    if state.sandbox_state is not SandboxState.READY or event.id != state.sandbox_id:
        return
    state.sandbox_state = SandboxState.DEAD
    state.dirty |= state.lifecycle is not PodLifecycle.OVER
    if state.lifecycle is PodLifecycle.LIVE:
        message = "Pod sandbox changed, it will be killed and re-created."
        out.append(RecordPodEvent("Normal", "SandboxChanged", message))


def _orphans_found(state: PodState, event: events.OrphansFound, _now: float, out: Out) -> None:
    if state.orphans != event:
        state.orphans, state.dirty = event, True
        out.append(RecordPodEvent("Warning", event.reason, event.message))


def _orphans_exited(state: PodState, _event: events.OrphansExited, _now: float, _out: Out) -> None:
    state.orphans, state.dirty = None, True


def _dependencies_pending(
    state: PodState, event: events.DependenciesPending, _now: float, _out: Out
) -> None:
    state.dirty |= state.dependency_wait != event.message
    state.dependency_wait = event.message


def _policies_pending(
    state: PodState, event: events.PoliciesPending, _now: float, _out: Out
) -> None:
    if state.policy_wait is not None and state.waits_for_policies(event.sandbox_id):
        state.dirty |= state.policy_wait.message != event.message
        state.policy_wait.message = event.message


def _policies_applied(
    state: PodState, event: events.PoliciesApplied, _now: float, _out: Out
) -> None:
    if state.policy_wait is not None and state.waits_for_policies(event.sandbox_id):
        state.dirty |= bool(state.policy_wait.message)
        state.policy_wait.applied = True


def _image_ready(state: PodState, event: events.ImageReady, _now: float, out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.stage is not ContainerStage.PULLING:
        return
    record.stage = ContainerStage.PULLED
    record.pull_retry = None
    if record.start_retry is None:
        record.wait_reason = record.wait_message = ""
    out.append(RecordPodEvent("Normal", "Pulled", event.message, record.name))


def _image_failed(state: PodState, event: events.ImageFailed, now: float, out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.stage is not ContainerStage.PULLING:
        return
    state.dirty = True
    if record.pull_failed(event.reason, event.message, now):
        out.append(RecordPodEvent("Warning", "Failed", event.message, record.name))
        out.append(RecordPodEvent("Warning", "Failed", f"Error: {event.reason}", record.name))
    else:
        message = f'Back-off pulling image "{record.spec.image}"'
        out.append(RecordPodEvent("Normal", "BackOff", message, record.name))


def _images_imported(state: PodState, _event: events.ImagesImported, now: float, _out: Out) -> None:
    for record in state.records():
        if record.stage is ContainerStage.WAITING and record.pull_retry is not None:
            record.next_at = now


def _container_started(
    state: PodState, event: events.ContainerStarted, _now: float, out: Out
) -> None:
    record = state.find(event.container)
    if (
        record is None
        or record.attempt != event.attempt
        or record.stage is not ContainerStage.STARTING
    ):
        return
    record.stage = ContainerStage.RUNNING
    record.restarts = record.attempt
    record.id, record.image_ref, record.started_at = event.id, event.image_ref, event.started_at
    record.start_retry = None
    record.hook_failure = record.files_from = ""
    record.wait_reason = record.wait_message = ""
    state.dirty = True
    out.append(
        RecordPodEvent("Normal", "Created", f"Created container: {record.name}", record.name)
    )
    out.append(RecordPodEvent("Normal", "Started", f"Started container {record.name}", record.name))
    if record.spec.lifecycle.HasField("postStart"):
        record.in_hook = True
        handler = record.spec.lifecycle.postStart
        out.append(RunHook(record.name, record.id, LifecycleHook.POST_START, handler, 0))
    else:
        begin_probes(record, state.pod)


def _hook_finished(state: PodState, event: events.HookFinished, now: float, out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.stage is not ContainerStage.RUNNING or record.id != event.id:
        return
    # `why` is the hook's error, or "" if it succeeded. It is left out of the Kubernetes Event,
    # because hook output may be secret, and more users can read Events than pods.
    if event.why:
        reason, message = f"Failed{event.hook}Hook", f"{event.hook}Hook failed"
        out.append(RecordPodEvent("Warning", reason, message, record.name))
    if event.hook is LifecycleHook.PRE_STOP:
        if record.stopping is not None:
            record.stopping.in_hook = False
        return
    record.in_hook = False
    state.dirty = True
    if record.stopping is not None:
        return
    if event.why:
        record.hook_failure = event.why
        grace_s = state.spec_grace_s()
        termination.stop(state, record, "FailedPostStartHook", grace_s, now, out)
    else:
        begin_probes(record, state.pod)


def _start_failed(state: PodState, event: events.ContainerFailed, now: float, out: Out) -> None:
    record = state.find(event.container)
    if (
        record is None
        or record.attempt != event.attempt
        or record.stage is not ContainerStage.STARTING
    ):
        return
    state.dirty = True
    out.append(RecordPodEvent("Warning", "Failed", f"Error: {event.message}", record.name))
    if event.id:
        record.restarts = record.attempt
        if record.ended is not None:
            out.append(RemoveContainer(record.ended.id))
    restarts.after_failed_start(record, event, state.pod, now)
    state.restarting_all |= bool(event.id) and restarts.restarts_all(record)


def _on_exited(state: PodState, event: events.ContainerExited, now: float, out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.stage is not ContainerStage.RUNNING or event.id != record.id:
        return
    if record.ended is not None:
        out.append(RemoveContainer(record.ended.id))
    started_at = event.started_at or record.started_at
    suspended = state.suspend_grace_s is not None and record.stopping is not None
    completes = restarts.completes(record, state, event.exit_code, now)
    restarts.count_exit(record, state, event.exit_code, now)
    restarts_with_all = state.restarting_all and record.target is None
    reason = RESTARTING_ALL if restarts_with_all and record.stopping else event.reason
    record.record_exit(
        ContainerExit(
            event.id, event.exit_code, reason, event.message, started_at, event.finished_at
        )
    )
    state.dirty = True
    is_ending = state.lifecycle is not PodLifecycle.LIVE or state.failure is not None
    if is_ending or completes or (record.sidecar and state.finished):
        record.stage = ContainerStage.STOPPED
        return
    if restarts_with_all:
        restarts.wait_for_restart_of_all(record, now)
        return
    if suspended and not restarts.runs_once(record, state.pod.spec):
        restarts.after_node_stop(record, now)
        return
    state.restarting_all |= not record.replace and restarts.restarts_all(record)
    message = restarts.after_end(record, state.pod, now)
    if message:
        out.append(RecordPodEvent("Warning", "BackOff", message, record.name))


def _out_of_memory(
    state: PodState, event: events.ContainerOutOfMemory, _now: float, _out: Out
) -> None:
    record = state.find(event.container)
    if record is None:
        return
    if record.stage is ContainerStage.RUNNING and record.id == event.id:
        record.out_of_memory = True
    elif record.ended is not None and record.ended.id == event.id:
        record.ended = record.ended._replace(reason=OUT_OF_MEMORY)
        state.dirty = True


def _services_left(state: PodState, _event: events.ServicesLeft, _now: float, _out: Out) -> None:
    """Record that the pod is drained, so that its containers can be stopped."""
    state.drain = DrainState.OVER


def _on_disrupted(
    state: PodState, event: events.ContainerDisrupted, _now: float, _out: Out
) -> None:
    record = state.find(event.container)
    if record is not None and record.stage is ContainerStage.RUNNING and record.id == event.id:
        record.disrupted = True


def _restart_announced(
    state: PodState, event: events.RestartAnnounced, _now: float, _out: Out
) -> None:
    record = state.find(event.container)
    if record is not None and record.stage is ContainerStage.RUNNING and record.id == event.id:
        record.restart_announced = state.dirty = True


def _restart_requested(
    state: PodState, event: events.RestartRequested, now: float, out: Out
) -> None:
    """Stop the container gracefully. Its next run starts without a backoff."""
    record = state.find(event.container)
    if record is None or not record.restart_announced or record.id != event.id:
        return
    if state.lifecycle is PodLifecycle.LIVE and not restarts.runs_once(record, state.pod.spec):
        record.replace, record.files_from = True, event.id if event.keeps_files else ""
        message = f"Container {record.name} will be restarted by an Operation"
        grace_s = grace_periods.requested_s(state.pod)
        grace_s = state.spec_grace_s() if grace_s is None else grace_s
        termination.stop(state, record, message, grace_s, now, out)


def _stop_failed(state: PodState, event: events.StopFailed, now: float, out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.stage is not ContainerStage.RUNNING or record.id != event.id:
        return
    if record.stopping is not None:
        termination.schedule_retry(record.stopping, STOP_RETRY_S, now)
        out.append(RecordPodEvent("Warning", "FailedKillPod", event.message, record.name))


def _probe_finished(state: PodState, event: events.ProbeFinished, now: float, out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.stage is not ContainerStage.RUNNING or record.id != event.id:
        return
    probe_state = next((item for item in record.probes if item.kind is event.kind), None)
    if probe_state is None:
        return
    was_ok = probe_state.ok
    needs_event = probe_state.record_result(event.ok, now)
    needs_event |= event.ok is False and probe_state.is_new_cause(event.message)
    # A container that is shutting down is expected to fail its probe, so that gets no Event.
    if needs_event and record.stopping is None:
        outcome = "failed" if event.ok is False else "errored and resulted in unknown state"
        message = f"{event.kind.label} {outcome}: {event.message}"
        out.append(RecordPodEvent("Warning", "Unhealthy", message, record.name))
    elif event.ok and event.message:
        message = f"{event.kind} probe warning: {event.message}"
        out.append(RecordPodEvent("Warning", "ProbeWarning", message, record.name))
    if probe_state.kind in (ProbeKind.STARTUP, ProbeKind.FIRST_REQUEST) and probe_state.ok:
        record.started = True
        record.first_status = event.http_status or record.first_status
        record.probes = tuple(item for item in record.probes if item is not probe_state)
    state.dirty |= probe_state.ok is not was_ok


def _listeners_read(state: PodState, event: events.ListenersRead, now: float, _out: Out) -> None:
    record = state.find(event.container)
    if record is None or record.id != event.id or (polls := record.listener_state) is None:
        return
    if record.stopping is not None:  # It closes its ports, which says nothing about its successor.
        return
    before, was_in_doubt = (polls.ok, status.listening_condition(state)), polls.follows_health_check
    polls.record_listeners(event.listeners, now)
    if was_in_doubt and not polls.ok:  # The health check must pass against the real server.
        again = ProbeState(ProbeKind.READINESS, record.spec.readinessProbe, record.started_at)
        record.probes = tuple(again if each.kind is again.kind else each for each in record.probes)
    state.dirty |= before != (polls.ok, status.listening_condition(state))


def _on_evicted(state: PodState, event: events.PodEvicted, _now: float, out: Out) -> None:
    if state.lifecycle is PodLifecycle.LIVE and state.failure is None:
        state.failure = PodFailure(EVICTED, event.message, event.grace_s, event.pressure)
        state.dirty = True
        out.append(RecordPodEvent("Warning", EVICTED, event.message))


def _host_shutting_down(
    state: PodState, event: events.HostShuttingDown, _now: float, _out: Out
) -> None:
    if state.lifecycle is PodLifecycle.LIVE:
        _fail_for_node_stop(state, min(event.grace_s, state.spec_grace_s()))
    elif state.lifecycle is PodLifecycle.ENDING:
        _begin_deletion(state, event.grace_s)


def _fail_for_node_stop(state: PodState, grace_s: int) -> None:
    """Fail a pod because its node stops. If it has failed or finished, only set a grace period."""
    if state.failure is not None:
        given_s = state.failure.grace_s
        state.failure = state.failure._replace(
            grace_s=grace_s if given_s is None else min(given_s, grace_s)
        )
    elif state.finished:
        state.suspend_grace_s = grace_s  # Only its sidecars are left.
    else:
        message = "Pod was terminated in response to imminent node shutdown."
        state.failure = PodFailure(terminations.NODE_SHUTDOWN, message, grace_s, disrupts=True)
        state.dirty = True


def _node_stopping(state: PodState, event: events.NodeStopping, _now: float, _out: Out) -> None:
    """Handle `holdfast down`: suspend the pod, or fail it if it could not start again."""
    if state.lifecycle is PodLifecycle.LIVE:
        state.suspend_grace_s = min(event.grace_s, state.spec_grace_s())
        if state.failure is not None or restarts.cannot_start_over(state):
            _fail_for_node_stop(state, state.suspend_grace_s)
    elif state.lifecycle is PodLifecycle.ENDING:
        _begin_deletion(state, event.grace_s)


def _on_cleaned(state: PodState, _event: events.PodCleaned, _now: float, _out: Out) -> None:
    if state.lifecycle is PodLifecycle.CLEANING:
        state.lifecycle = PodLifecycle.GONE


def _clean_failed(state: PodState, event: events.CleanFailed, now: float, out: Out) -> None:
    if state.lifecycle is PodLifecycle.CLEANING:
        state.lifecycle = PodLifecycle.ENDING
        state.clean_retry.fail(now)
        out.append(RecordPodEvent("Warning", "FailedKillPod", event.message))


def _sandbox_stop_failed(
    state: PodState, _: events.SandboxStopFailed, now: float, _out: Out
) -> None:
    state.sandbox_stopped = False
    state.close_retry.fail(now)


TRANSITIONS: dict[type, Callable[[PodState, Any, float, Out], None]] = {
    events.PodChanged: _on_pod_changed,
    events.PodRemoved: _on_pod_removed,
    events.PodRejected: _on_rejected,
    events.Ticked: _on_tick,
    events.VolumesReady: _volumes_ready,
    events.VolumesFailed: _volumes_failed,
    events.SandboxStarted: _sandbox_started,
    events.SandboxFailed: _sandbox_failed,
    events.SandboxExited: _sandbox_exited,
    events.OrphansFound: _orphans_found,
    events.OrphansExited: _orphans_exited,
    events.DependenciesPending: _dependencies_pending,
    events.PoliciesPending: _policies_pending,
    events.PoliciesApplied: _policies_applied,
    events.ImageReady: _image_ready,
    events.ImageFailed: _image_failed,
    events.ImagesImported: _images_imported,
    events.ContainerStarted: _container_started,
    events.ContainerFailed: _start_failed,
    events.ContainerExited: _on_exited,
    events.ContainerOutOfMemory: _out_of_memory,
    events.ResizeEvaluated: pod_resize.on_evaluated,
    events.ContainerResized: pod_resize.on_resized,
    events.ServicesLeft: _services_left,
    events.ContainerDisrupted: _on_disrupted,
    events.RestartAnnounced: _restart_announced,
    events.RestartRequested: _restart_requested,
    events.StopFailed: _stop_failed,
    events.ProbeFinished: _probe_finished,
    events.ListenersRead: _listeners_read,
    events.HookFinished: _hook_finished,
    events.PodEvicted: _on_evicted,
    events.HostShuttingDown: _host_shutting_down,
    events.NodeStopping: _node_stopping,
    events.PodCleaned: _on_cleaned,
    events.CleanFailed: _clean_failed,
    events.SandboxStopFailed: _sandbox_stop_failed,
}
