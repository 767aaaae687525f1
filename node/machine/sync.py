"""Compute a pod's next instructions from its whole state, like the kubelet's syncPod.

`advance` runs after every event and is idempotent: work in progress is marked in the state and not
requested twice. A pod is LIVE while it should run, OVER once it has finished, ENDING once its
deletion has begun, CLEANING while the CleanPod instruction runs, and finally GONE.

Teardown must follow this order: all containers exit, then CleanPod runs, and only after PodCleaned
is the API object deleted. As long as the object exists, the pod may be running here.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math

from holdfast.api.objects import run_states
from holdfast.api.objects.storage.claims import is_claim
from holdfast.node.machine import instructions, pod_resize, restarts, termination
from holdfast.node.machine.containers import ContainerRecord, ContainerStage
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.state import (
    EVICTED,
    SANDBOX_LOST,
    DrainState,
    PodFailure,
    PodLifecycle,
    PodState,
    SandboxState,
)

RESTART_ALL_GRACE_S = 2
"""The time from SIGTERM to SIGKILL for a RestartAllContainers rule: the kubelet's minimum."""

Out = list[Instruction]
"""The list to which a step appends instructions for the agent, such as StartContainer."""


def advance(state: PodState, now: float, out: Out) -> None:
    """Append the instructions that the state calls for, and mark them as in progress."""
    if state.lifecycle is PodLifecycle.LIVE:
        state.initialize()
        _expire(state, now, out)
        if state.pending_resize is not None:
            pod_resize.request_evaluation(state.pending_resize, now, out)
        if state.failure is not None:
            _stop_for_good(state, state.failure, now, out)
        elif state.suspend_grace_s is not None:
            _stop_running(state, now, out, state.suspend_grace_s)
        elif state.restarting_all and _reset_containers(state, now, out):
            pass  # Nothing starts until the last container has exited.
        elif state.finished:
            _stop_all(state, now, out, state.spec_grace_s())  # Only sidecars are left.
        elif state.sandbox_state is SandboxState.DEAD:
            _replace_sandbox(state, now, out)
        else:
            _prepare(state, now, out)
            _run_containers(state, now, out)
        _maybe_finish(state, now, out)
    elif state.lifecycle is PodLifecycle.OVER:
        _stop_sandbox(state, now, out)
    elif state.lifecycle is PodLifecycle.ENDING:
        assert state.grace_s is not None
        if _is_drained(state, state.grace_s, out):
            _stop_all(state, now, out, state.grace_s)
            _maybe_clean(state, now, out)
    elif state.lifecycle is PodLifecycle.GONE and not state.removed and not state.deleting:
        state.deleting = True
        out.append(instructions.DeletePod())


def _expire(state: PodState, now: float, out: Out) -> None:
    """Fail the pod if its activeDeadlineSeconds has passed."""
    if state.failure is None and now >= state.expires_at():
        message = "Pod was active on the node longer than the specified deadline"
        state.failure = PodFailure("DeadlineExceeded", message)
        state.dirty = True
        out.append(instructions.RecordPodEvent("Normal", "DeadlineExceeded", message))


def _stop_for_good(state: PodState, failure: PodFailure, now: float, out: Out) -> None:
    """Stop the containers of a pod that stays. One that was told to stop is drained first."""
    grace_s = state.spec_grace_s() if failure.grace_s is None else failure.grace_s
    if failure.reason != run_states.HALTED_REASON or _is_drained(state, grace_s, out):
        _stop_all(state, now, out, grace_s)


def _is_drained(state: PodState, grace_s: int, out: Out) -> bool:
    """Return whether a terminating pod is drained, and request draining on the first call.

    Drained means that no proxy sends it a new connection that a ready endpoint could take. Draining
    is skipped if the pod is not ready (it receives no traffic), has no grace period, or no longer
    has an API object.
    """
    if not state.serves or not grace_s or state.removed:
        state.drain = DrainState.OVER
    elif state.drain is DrainState.NONE:
        state.drain = DrainState.WAITING
        out.append(instructions.LeaveServices())
    return state.drain is DrainState.OVER


def _prepare(state: PodState, now: float, out: Out) -> None:
    """Request the pod's volumes and its sandbox, if they are missing and not in backoff."""
    if _needs_mount(state) and now >= state.mount_retry.at:
        state.mounting = True
        out.append(instructions.MountVolumes())
    if _needs_sandbox(state) and now >= state.sandbox_retry.at:
        state.sandbox_state = SandboxState.STARTING
        out.append(instructions.RunSandbox(state.sandbox_attempt))


def _needs_mount(state: PodState) -> bool:
    return not state.volumes_ready and not state.mounting and state.orphans is None


def _needs_sandbox(state: PodState) -> bool:
    return state.sandbox_state is SandboxState.NONE and state.orphans is None


def _run_containers(state: PodState, now: float, out: Out) -> None:
    for record in state.active_containers():
        if _awaits_image(state, record) and now >= record.next_at:
            record.stage = ContainerStage.PULLING
            out.append(instructions.EnsureImage(record.spec))
        elif record.stage is ContainerStage.PULLED:
            _maybe_start(state, record, out)
        elif record.stage is ContainerStage.RUNNING:
            _sync_running(state, record, now, out)


def _awaits_image(state: PodState, record: ContainerRecord) -> bool:
    """Return whether a container's next step is to get its image.

    An image that is never pulled is looked up only after the claims are mounted, as by the kubelet.
    The leader takes a helper pod's ErrImageNeverPull as the sign that its volume is mounted.
    """
    return record.stage is ContainerStage.WAITING and (
        state.volumes_ready
        or record.spec.imagePullPolicy != "Never"
        or not any(map(is_claim, state.pod.spec.volumes))
    )


def _maybe_start(state: PodState, record: ContainerRecord, out: Out) -> None:
    """Start a container whose image is pulled, unless it has to wait.

    It waits for the sandbox, the volumes and the NetworkPolicy rules. A regular container also
    waits for the postStart hooks of the containers listed before it, and an ephemeral container
    waits until its target container runs.
    """
    if state.sandbox_state is not SandboxState.READY or not state.volumes_ready:
        return
    if state.orphans is not None or not _policies_applied(state, out):
        return
    if not record.init and record.target is None:
        for earlier in state.containers:
            if earlier is record:
                break
            if earlier.blocks_later_containers:
                return
    target = state.find(record.target) if record.target else None
    if target is not None and target.stage is not ContainerStage.RUNNING:
        message = f'container "{target.name}" is the target container and is not running'
        state.dirty |= record.wait_message != message
        record.wait_reason, record.wait_message = "ContainerCreating", message
        return
    record.stage, record.replace = ContainerStage.STARTING, False
    target_id = "" if target is None else target.id
    sandbox = (state.sandbox_id, state.sandbox_attempt)
    instruction = instructions.StartContainer(
        record.spec, record.attempt, *sandbox, record.init, target_id, _files_from(state, record)
    )
    out.append(instruction)


def _files_from(state: PodState, record: ContainerRecord) -> str:
    """A Compose service finds its own files again after any restart, as it does in Docker."""
    is_kept = run_states.keeps_files(state.pod)
    return record.ended.id if is_kept and record.ended is not None else record.files_from


def _policies_applied(state: PodState, out: Out) -> bool:
    """Return whether NetworkPolicy is in force for the sandbox, and request that on the first call.

    The request comes just before the first container starts, so that it covers the policies that
    were created while volumes and images were being prepared.
    """
    wait = state.policy_wait
    if wait is None:
        return True
    if wait.sandbox_id != state.sandbox_id:
        wait.sandbox_id, wait.applied, wait.message = state.sandbox_id, False, ""
        out.append(instructions.AwaitPolicies(state.sandbox_id, wait.revision))
    return wait.applied


def _sync_running(state: PodState, record: ContainerRecord, now: float, out: Out) -> None:
    if record.stopping is not None:
        termination.advance(record, record.stopping, now, out)
        return
    if record.resize is not None:
        pod_resize.advance(state, record, record.resize, now, out)
    if record.replace:
        message = f"Container {record.name} definition changed, will be restarted"
        termination.stop(state, record, message, state.spec_grace_s(), now, out)
        return
    for probe_state in record.probes:
        if probe_state.fatal:
            will_restart = restarts.policy(record.spec, state.pod.spec) != "Never"
            label = "Init container" if record.init else "Container"
            message = f"{label} {record.name} failed {probe_state.kind.lower()} probe"
            message += ", will be restarted" if will_restart else ""
            grace_s = state.spec_grace_s()
            if probe_state.probe.HasField("terminationGracePeriodSeconds"):
                grace_s = probe_state.probe.terminationGracePeriodSeconds
            termination.stop(state, record, message, grace_s, now, out)
            return
    if record.probes:
        out += record.send_due_probes(now)


def _stop_running(state: PodState, now: float, out: Out, grace_s: int) -> None:
    for record in state.records():
        if record.stage is ContainerStage.RUNNING:
            message, waits_for_others = f"Stopping container {record.name}", state.outlives(record)
            termination.stop(state, record, message, grace_s, now, out, waits_for_others)


def _stop_all(state: PodState, now: float, out: Out, grace_s: int) -> None:
    """Stop the running containers, and mark the idle ones as STOPPED so that they do not start."""
    _stop_running(state, now, out, grace_s)
    for record in state.records():
        if not record.busy:
            record.stage = ContainerStage.STOPPED


def _reset_containers(state: PodState, now: float, out: Out) -> bool:
    """Kill the containers for a RestartAllContainers rule, and return whether any is left.

    The sandbox, the volumes and ephemeral containers stay. The container whose exit matched the
    rule keeps its restart delay, which limits how often the pod starts over.
    """
    records = (*state.inits, *state.containers)
    for record in records:
        if record.stage is ContainerStage.RUNNING:
            message = f"Stopping container {record.name}"
            termination.stop(state, record, message, RESTART_ALL_GRACE_S, now, out)
        elif record.stage is ContainerStage.STOPPED or (
            record.stage is ContainerStage.WAITING and record.has_run and not record.wait_reason
        ):
            restarts.wait_for_restart_of_all(record, now)
    state.inits_done = 0
    state.restarting_all = any(record.busy for record in records)
    state.dirty |= not state.restarting_all
    return state.restarting_all


def _replace_sandbox(state: PodState, now: float, out: Out) -> None:
    """Stop what still runs in a dead sandbox, then start over in a new one."""
    for record in state.records():
        if record.stage is ContainerStage.RUNNING:
            termination.stop(state, record, f"Stopping container {record.name}", 0, now, out)
    if state.busy():
        return
    if restarts.cannot_start_over(state):
        state.failure = SANDBOX_LOST
        _stop_all(state, now, out, 0)
        return
    out.append(instructions.RemoveSandbox(state.sandbox_id))
    state.sandbox_state, state.sandbox_id, state.ip = SandboxState.NONE, "", ""
    state.additional_ips = ()
    state.sandbox_attempt += 1
    state.dirty = True  # Another pod can get the address, so the status must stop claiming it.
    if all(record.stage is ContainerStage.STOPPED for record in state.containers):
        return
    state.inits_done = 0
    for record in state.inits:
        if record.stage is ContainerStage.STOPPED:
            record.attempt += 1
            record.wait("", "", now)
    _prepare(state, now, out)
    _run_containers(state, now, out)


def _maybe_finish(state: PodState, now: float, out: Out) -> None:
    """Move a failed or finished pod to OVER once none of its containers is busy."""
    if (state.failure is None and not state.finished) or state.busy():
        return
    state.lifecycle, state.concluded = PodLifecycle.OVER, True
    state.dirty = True
    if state.failure is not None and state.failure.reason == EVICTED:
        state.sandbox_stopped = True
        out.append(instructions.CleanPod())  # The node needs the pod's disk space.
    else:
        _stop_sandbox(state, now, out)


def _stop_sandbox(state: PodState, now: float, out: Out) -> None:
    """Stop the sandbox of a finished pod.

    Even an exited sandbox may still hold its IP address, if it crashed or the agent was killed
    while stopping it. Stopping it again releases the address.
    """
    if _needs_stop(state) and now >= state.close_retry.at:
        state.sandbox_stopped = True
        out.append(instructions.StopSandbox(state.sandbox_id))


def _needs_stop(state: PodState) -> bool:
    """Return whether StopSandbox is due. Without a sandbox, it only releases the volumes."""
    if state.sandbox_stopped or state.orphans is not None:
        return False
    if state.sandbox_id:
        return True
    is_starting = state.mounting or state.sandbox_state is SandboxState.STARTING
    return not is_starting and any(map(is_claim, state.pod.spec.volumes))


def _maybe_clean(state: PodState, now: float, out: Out) -> None:
    if state.busy() or state.mounting or state.sandbox_state is SandboxState.STARTING:
        return
    if now >= state.clean_retry.at:
        state.lifecycle = PodLifecycle.CLEANING
        out.append(instructions.CleanPod())


def next_deadline(state: PodState) -> float:
    """Return the pod's next deadline in Unix seconds, or infinity if it only waits for events."""
    times = [math.inf]
    if state.lifecycle is PodLifecycle.LIVE:
        paused = state.suspend_grace_s is not None or state.restarting_all
        if state.failure is None and state.sandbox_state is not SandboxState.DEAD and not paused:
            times.append(state.expires_at())
            if _needs_mount(state):
                times.append(state.mount_retry.at)
            if _needs_sandbox(state):
                times.append(state.sandbox_retry.at)
            times.append(pod_resize.next_deadline(state))
            for record in state.active_containers():
                if _awaits_image(state, record):
                    times.append(record.next_at)
                times.append(record.next_probe_at())
    elif state.lifecycle is PodLifecycle.OVER and _needs_stop(state):
        times.append(state.close_retry.at)
    elif state.lifecycle is PodLifecycle.ENDING and not state.busy():
        times.append(state.clean_retry.at or math.inf)
    if state.lifecycle in (PodLifecycle.LIVE, PodLifecycle.ENDING):
        for record in (*state.inits, *state.containers, *state.ephemerals):
            if record.stopping is not None:
                times.append(termination.next_at(record))  # noqa: PERF401 - this is faster
    return min(times)
