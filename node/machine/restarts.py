"""Apply the restart policy to a container that exited or failed to start.

The functions read and update a `ContainerRecord`, which is the agent's state of one container.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import application_helpers, replica_timing, run_states
from holdfast.api.objects.application_labels import is_application_pod
from holdfast.api.objects.pods.restarts import RESTART_ALL, action
from holdfast.api.objects.readiness import NODE_STOPPED
from holdfast.api.objects.storage import fencing
from holdfast.api.objects.terminations import RECYCLED_AFTER_S, STATUS_UNKNOWN
from holdfast.node.machine.backoff import RetryBackoff, crash_delay
from holdfast.node.machine.containers import (
    RESTARTING_ALL,
    UNKNOWN_CODE,
    ContainerExit,
    ContainerRecord,
    ContainerStage,
)
from holdfast.node.machine.events import ContainerFailed
from holdfast.node.machine.state import PodState

START_ERROR_CODE = 128  # The exit code reported for a container whose command could not be run.
FAILURES_MAX = 1000
"""How many failures within a window are remembered. A higher limit is never reached."""


def policy(container: core.Container, pod: core.PodSpec) -> str:
    """Return a container's restart policy: its own, or else the pod's."""
    return container.restartPolicy or pod.restartPolicy or "Always"


def runs_again(record: ContainerRecord, pod: core.PodSpec, exit_code: int) -> bool:
    """Return whether a container restarts after this exit code.

    A matching restart rule takes precedence over the policy. A completed init container restarts
    only together with all other containers.
    """
    rule_action = action(record.spec, exit_code)
    if record.init and not record.sidecar and exit_code == 0:
        return rule_action == RESTART_ALL
    if rule_action:
        return True
    restart_policy = policy(record.spec, pod)
    return restart_policy == "Always" or (restart_policy == "OnFailure" and exit_code != 0)


def runs_once(record: ContainerRecord, pod: core.PodSpec) -> bool:
    """Return whether a container stays stopped if a run ends with an unknown exit code."""
    return not runs_again(record, pod, UNKNOWN_CODE)


def completes(record: ContainerRecord, state: PodState, exit_code: int, now: float) -> bool:
    """Return whether the exit of a running container ends it for good, whatever its policy is.

    Do not call it for an exit that the agent did not witness, because a server that was stopped
    with its machine may have exited with 0 too.
    """
    if not run_states.may_complete(state.pod):
        return False
    if record.init and not (exit_code and application_helpers.is_hook(record.name)):
        return False
    limit = run_states.max_restarts(state.pod)
    timing = replica_timing.restart_timing(state.pod.metadata.annotations)
    used = len(_in_window(record, timing.window_s, now)) if timing.window_s else record.failures
    if (exit_code or timing.after_success) and (limit is None or used < limit):
        return False
    return not is_interrupted(record, state)


def count_exit(record: ContainerRecord, state: PodState, exit_code: int, now: float) -> None:
    """Count an exit toward the limit on restarts, if it is one that the limit is about."""
    timing = replica_timing.restart_timing(state.pod.metadata.annotations)
    if (exit_code or timing.after_success) and not is_interrupted(record, state):
        record.failures += 1
        if timing.window_s:
            record.failed_at = (*_in_window(record, timing.window_s, now), now)[-FAILURES_MAX:]


def _in_window(record: ContainerRecord, window_s: int, now: float) -> list[float]:
    return [each for each in record.failed_at if each > now - window_s]


def is_interrupted(record: ContainerRecord, state: PodState) -> bool:
    """Return whether Holdfast or the host may have asked a running container to exit."""
    was_stopped = record.stopping is not None or state.suspend_grace_s is not None
    # The fencing watchdog stops containers without notifying the agent.
    return was_stopped or record.disrupted or fencing.asks_for_fencing(state.pod)


def cannot_start_over(state: PodState) -> bool:
    """Return whether a `restartPolicy: Never` pod has started, which rules out a new sandbox."""
    spec = state.pod.spec
    return spec.restartPolicy == "Never" and any(
        (record.has_run or record.busy) and runs_once(record, spec)
        for record in (*state.inits, *state.containers)
    )


def after_node_stop(record: ContainerRecord, now: float) -> None:
    """Let a container that `holdfast down` stopped wait for the node's next start."""
    record.replace, record.interrupted = False, True
    record.mark_stopped_with_node()
    record.attempt += 1
    record.wait(NODE_STOPPED, "The container starts again when its node does.", now)


def restarts_all(record: ContainerRecord) -> bool:
    """Return whether a container's last exit matches a RestartAllContainers rule."""
    return record.ended is not None and action(record.spec, record.ended.exit_code) == RESTART_ALL


def wait_for_restart_of_all(record: ContainerRecord, now: float) -> None:
    """Let a container that has exited run again with all others, whatever its policy is."""
    record.replace, record.interrupted = False, True
    record.attempt = max(record.attempt, record.restarts + 1)
    record.wait(RESTARTING_ALL, "The container restarts with all containers of its pod.", now)


def after_end(record: ContainerRecord, pod: core.Pod, now: float) -> str:
    """Move a container whose exit was just recorded to its next stage: waiting, or stopped.

    Return the message for the BackOff Event if it has to wait, or else "".
    """
    last_exit = record.ended
    assert last_exit is not None
    if record.replace:  # its spec changed, so it restarts whatever the policy
        record.replace = False
        record.attempt += 1
        record.wait("", "", now)
        return ""
    if not runs_again(record, pod.spec, last_exit.exit_code):
        record.stage = ContainerStage.STOPPED
        record.wait_reason = record.wait_message = ""
        return ""
    record.attempt += 1
    if _has_recycled(last_exit, pod):
        record.crash_delay_s = -1.0
    delay_s = crash_delay(
        record.crash_delay_s, last_exit.ran_s, record.crash_max_s, record.crash_first_s
    )
    record.crash_delay_s = delay_s
    delay_s = max(delay_s, replica_timing.restart_timing(pod.metadata.annotations).delay_s)
    if delay_s == 0.0:
        record.wait("", "", now)
        return ""
    name = f"{pod.metadata.name}_{pod.metadata.namespace}({pod.metadata.uid})"
    message = f"back-off {delay_s:.0f}s restarting failed container={record.name} pod={name}"
    record.wait("CrashLoopBackOff", message, max(last_exit.finished_at + delay_s, now))
    # For the first retries, show why the postStart hook failed instead of CrashLoopBackOff.
    if record.hook_failure and delay_s <= record.crash_first_s:
        record.wait("PostStartHookError", record.hook_failure, record.next_at)
    return f"Back-off restarting failed container {record.name} in pod {name}"


def _has_recycled(last_exit: ContainerExit, pod: core.Pod) -> bool:
    """Return whether a service of an application has exited in order to start again."""
    is_service = is_application_pod(pod.metadata.labels, pod.metadata.annotations)
    return is_service and not last_exit.exit_code and last_exit.ran_s >= RECYCLED_AFTER_S


def after_failed_start(
    record: ContainerRecord, event: ContainerFailed, pod: core.Pod, now: float
) -> None:
    """Move a container that could not be created or started to its next stage.

    If it was created, this counts as a run that exited at once. Otherwise the same attempt is
    retried.
    """
    if event.id:
        lost = event.reason == STATUS_UNKNOWN
        code, reason = (UNKNOWN_CODE, STATUS_UNKNOWN) if lost else (START_ERROR_CODE, "StartError")
        record.record_exit(ContainerExit(event.id, code, reason, event.message, now, now))
        # A negative delay means "never restarted", which would make the next restart immediate.
        record.crash_delay_s = max(record.crash_delay_s, 0.0)
        after_end(record, pod, now)
        if record.stage is ContainerStage.WAITING and record.crash_delay_s <= record.crash_first_s:
            record.wait(event.reason, event.message, record.next_at)
        return
    if record.start_retry is None:
        record.start_retry = RetryBackoff()
    record.start_retry.fail(now)
    record.wait(event.reason, event.message, record.start_retry.at)
