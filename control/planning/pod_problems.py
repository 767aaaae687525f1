"""Explains in sentences why a scheduled pod is not running or not ready.

The checks follow a pod's lifecycle: its node, volumes, images, containers and probes. Recent Events
from the node agent supply what the status does not say. They carry some facts only in the kubelet's
words, which this module turns into reason codes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.messages import copy_of
from holdfast.api.objects import (
    application_helpers,
    first_request,
    intorstring,
    listening_ports,
    probe_failures,
    readiness,
    taints,
    terminations,
)
from holdfast.api.objects.event_correlator import REPEAT_S_MAX
from holdfast.control.planning import event_history
from holdfast.control.planning.diagnosis.result import HealthProblem, reason_code

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

Warnings = Mapping[str, str]
"""The newest warning message for each reason."""

IMAGES = ("ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull")
"""The waiting reasons of a container whose image is not available."""
BEFORE_CONTAINERS = {
    "FailedAttachVolume": "a volume cannot be attached",
    "FailedMount": "its volumes cannot be mounted",
    "FailedCreatePodSandBox": "its sandbox cannot be created",
}
"""The sentence for each warning reason that keeps a pod's containers from being created."""
KILLED = 128
"""An exit code above this is 128 plus the number of the signal that killed the process."""
PROBE_RECENT_S = 60.0
"""A failed liveness probe of a running container is mentioned for this long."""
_STARTING = ("ContainerCreating", "PodInitializing", readiness.NODE_STOPPED, "")
_NO_FAULTS = ("Starting", "Initializing", readiness.NODE_STOPPED)
_PULL_PREFIX = re.compile(
    r'(Back-off pulling image "[^"]*": ErrImagePull: )?'
    r'([Ff]ailed to (pull image|pull and unpack image|resolve reference) "[^"]*": )*'
)
"""What the agent and the runtime put before the cause; each part only repeats the image's name."""


def describe(
    pod: core.Pod,
    node: core.Node | None,
    warnings: Warnings,
    events: Sequence[core.Event] = (),
    now: float = 0.0,
) -> list[HealthProblem]:
    """Return the pod's problems, or [] if it is ready and no container restarted recently.

    `node` is None if the node is gone. `warnings` are those about the pod as a whole. `events` are
    all of the pod's Events, newest first, which say what happened to each container. `now` is in
    Unix seconds.
    """
    if readiness.pod_finished(pod):
        return [*_fatal_probes(pod, events, now), *_exit_problems(pod)]
    if pod.metadata.HasField("deletionTimestamp"):
        return [HealthProblem("Stopping", _describe_deletion(pod, node))]
    if node is None:
        return [HealthProblem("NodeGone", f'its node "{pod.spec.nodeName}" is gone')]
    if taints.is_dead(node) or not readiness.node_ready(node):
        ready = readiness.condition(node.status.conditions, "Ready")
        message = f": {ready.message}" if ready is not None and ready.message else ""
        return [
            HealthProblem("NodeNotReady", f"its node {node.metadata.name} is not ready{message}")
        ]
    problems = [
        *_fatal_probes(pod, events, now),
        *_all_container_problems(pod, warnings, events, now),
    ]
    if readiness.pod_ready(pod):
        return problems
    if error := mount_error(pod):
        return [HealthProblem("FailedMount", f"{BEFORE_CONTAINERS['FailedMount']}: {error}")]
    problems += _readiness_gate_problems(pod)
    if problems := problems or [*_before_containers(warnings)]:
        return problems
    image = _image_being_pulled(pod, events)
    activity = f'is pulling the image "{image}"' if image else "is starting it"
    return [HealthProblem("Starting", f"{node.metadata.name} {activity}")]


def _image_being_pulled(pod: core.Pod, events: Sequence[core.Event]) -> str:
    """Return the image of a container whose newest Event says that its pull has begun, or ""."""
    for container in (*pod.spec.initContainers, *pod.spec.containers):
        newest = next(_container_events(container.name, events), None)
        if newest is not None and newest.reason == "Pulling":
            return container.image
    return ""


def status_problem(pod: core.Pod) -> HealthProblem | None:
    """Return the first fault that the status of a pod shows, or None.

    The text goes into other objects, so it omits termination messages, which may quote secrets.
    """
    if pod.status.phase == "Succeeded":
        return None
    scheduled = readiness.condition(pod.status.conditions, "PodScheduled")
    if scheduled is not None and scheduled.status == "False":
        return HealthProblem("Unscheduled", scheduled.message or scheduled.reason)
    if any(_terminations_with_message(pod)):
        pod = copy_of(pod)
        for termination in _terminations_with_message(pod):
            termination.ClearField("message")
    now = float("inf") if readiness.pod_ready(pod) else 0.0  # A ready pod's restarts are over.
    problems = _all_container_problems(pod, {}, (), now)
    found = next((problem for problem in problems if problem.reason not in _NO_FAULTS), None)
    return found and HealthProblem(found.reason, application_helpers.reword(pod, found.cause))


def _terminations_with_message(pod: core.Pod) -> Iterator[core.ContainerStateTerminated]:
    for status in (*pod.status.initContainerStatuses, *pod.status.containerStatuses):
        for termination in (status.state.terminated, status.lastState.terminated):
            if termination.message and termination.reason != "StartError":
                yield termination


def _exit_problems(pod: core.Pod) -> list[HealthProblem]:
    status = pod.status
    if status.phase == "Succeeded":
        return [
            HealthProblem("Completed", "it has completed: every container ended with exit code 0")
        ]
    if status.reason:
        text = f"it ended as {status.reason}{status.message and f': {status.message}'}"
        return [HealthProblem(reason_code(status.reason, "PodFailed"), text)]
    statuses = terminations.statuses_to_blame(pod)
    failed = [container for container in statuses if container.state.terminated.exitCode]
    return [_describe_exit(container.name, container.state.terminated) for container in failed] or [
        HealthProblem("PodFailed", "it failed")
    ]


def _describe_deletion(pod: core.Pod, node: core.Node | None) -> str:
    if node is not None and taints.is_dead(node):
        return f"it is being deleted, but its node {node.metadata.name} does not answer"
    if pod.metadata.finalizers and not _is_running(pod):
        names = ", ".join(pod.metadata.finalizers)
        return f"it is being deleted, and waits for these finalizers to be removed: {names}"
    grace_s = pod.metadata.deletionGracePeriodSeconds
    return f"it is being deleted: its containers have {grace_s} s to end"


def _is_running(pod: core.Pod) -> bool:
    return any(status.state.HasField("running") for status in pod.status.containerStatuses)


def _all_container_problems(
    pod: core.Pod, warnings: Warnings, events: Sequence[core.Event], now: float
) -> Iterator[HealthProblem]:
    inits = {item.name: item for item in pod.status.initContainerStatuses}
    for container in pod.spec.initContainers:
        status = inits.get(container.name)
        if status is None:
            return
        sidecar = container.restartPolicy == "Always"
        if sidecar and readiness.pod_finished(pod):
            continue  # It was stopped after the others, so its exit code means nothing.
        if sidecar or status.state.terminated.reason != "Completed":
            role = "sidecar" if sidecar else "init container"
            yield from _container_problems(status, container, warnings, role, events, now)
            if not (sidecar and (status.started or status.ready)):
                return
    mains = {item.name: item for item in pod.status.containerStatuses}
    for container in pod.spec.containers:
        if (status := mains.get(container.name)) is not None:
            problems = _container_problems(status, container, warnings, "container", events, now)
            has_request = status.started and first_request.of_container(pod, status.name)
            obstacle = listening_ports.obstacle(pod, status.name)
            for problem in problems:
                if has_request and problem.reason == "ProbeNotPassed":
                    yield _unanswered(status, container, events) or problem
                elif obstacle and problem.reason == "ProbeNotPassed":
                    text = f"container {status.name} runs, but {obstacle}"
                    yield HealthProblem("ProbeNotPassed", text)
                else:
                    yield problem


def _unanswered(
    status: core.ContainerStatus, container: core.Container, events: Sequence[core.Event]
) -> HealthProblem | None:
    """Describe an unready container that has a first request, unless its readiness probe fails."""
    name, message = f"container {status.name}", unready_message(status, events)
    if message.startswith(probe_failures.FIRST_REQUEST_LABEL):
        outcome = message.removeprefix(probe_failures.FIRST_REQUEST_LABEL)
        return HealthProblem("ProbeNotPassed", f"{name} runs, but its first request{outcome}")
    if message:
        return None
    probe = " or passed its readiness probe" if container.HasField("readinessProbe") else ""
    text = f"{name} runs, and has not answered its first request{probe} yet"
    return HealthProblem("ProbeNotPassed", text)


def unready_message(status: core.ContainerStatus, events: Sequence[core.Event]) -> str:
    """Return the newest failure that keeps a container from becoming ready, or "".

    That is one of its first request, or of its readiness or startup probe, in its present run. If
    it is between two runs, or waits for its startup probe, failures of the last run count too.
    """
    labels = ("Readiness probe", probe_failures.FIRST_REQUEST_LABEL)
    since = status.state.running.startedAt.seconds
    if not status.started:
        since = status.lastState.terminated.startedAt.seconds
    for event in _container_events(status.name, events):
        message = event_history.message_of(event)
        is_about_it = message.startswith(labels if status.started else "Startup probe")
        if event.reason == "Unhealthy" and is_about_it and event_history.seen_at(event) >= since:
            return message
    return ""


def unready_cause(pod: core.Pod, events: Sequence[core.Event]) -> str:
    """Return what the node found out about an unready container, or "".

    The text goes into other objects, so it omits the output of probes, which may quote secrets.
    """
    for status in pod.status.containerStatuses:
        message = "" if status.ready else unready_message(status, events)
        if message.startswith(probe_failures.FIRST_REQUEST_LABEL):
            return f"its {message[0].lower()}{message[1:]}"
        if sentence := probe_failures.listeners_in(message):
            return sentence
    return ""


def _container_problems(
    status: core.ContainerStatus,
    container: core.Container,
    warnings: Warnings,
    role: str,
    events: Sequence[core.Event],
    now: float,
) -> Iterator[HealthProblem]:
    """Yield the problems of one container."""
    name, state = f"{role} {status.name}", status.state
    if state.HasField("waiting"):
        # A failed pull is reported twice: with its cause, and as "Error: ErrImagePull".
        own_events = (
            e
            for e in _container_events(status.name, events)
            if not e.message.startswith("Error: Err")
        )
        yield from _waiting_problems(
            name, status, container, {**warnings, **event_history.by_reason(own_events)}
        )
        return
    if state.HasField("terminated"):
        yield _describe_exit(name, state.terminated)
        return
    if is_restarting(status, now):
        exit_text = _describe_exit(name, status.lastState.terminated)
        times = format_times(status.restartCount)
        text = f"{exit_text.cause}; it is running again, and was restarted {times}"
        yield HealthProblem(exit_text.reason, text)
    if role == "init container":
        yield HealthProblem("Initializing", f"{name} is running; the others start when it is done")
    elif not status.ready:
        probe_type = "readiness" if status.started else "startup"
        failure = _probe_failure(probe_type, status.name, events)
        probe_message = (
            event_history.message_of(failure)
            if failure is not None
            else warnings.get("Unhealthy", "")
        )
        fatal = find_fatal_probe(status, container, events, now)
        if not probe_message.lower().startswith(f"{probe_type} probe"):
            yield HealthProblem(
                "ProbeNotPassed", f"{name} runs, and has not passed its {probe_type} probe yet"
            )
        elif fatal is None or fatal.reason != f"{probe_type.title()}ProbeFailed":
            action = _describe_action(getattr(container, f"{probe_type}Probe"))
            outcome = probe_message[len(f"{probe_type} probe") :]
            text = f"{name} runs, but its {probe_type} probe{action}{outcome}"
            yield HealthProblem("ProbeNotPassed", text)


def was_stopped(termination: core.ContainerStateTerminated) -> bool:
    """Return whether a container ended because it was asked to, and not by a fault of its own."""
    return terminations.was_stopped(termination)


def is_restarting(status: core.ContainerStatus, now: float) -> bool:
    """Return whether a container failed, and waits to restart or did in the last few minutes."""
    if not status.lastState.HasField("terminated") or was_stopped(status.lastState.terminated):
        return False
    ended_at = status.lastState.terminated.finishedAt.seconds
    return status.state.HasField("waiting") or ended_at >= now - event_history.RECENT_S


def _container_events(container: str, events: Sequence[core.Event]) -> Iterator[core.Event]:
    """Return the Events that refer to one container of the pod."""
    suffix = f"{{{container}}}"
    return (event for event in events if event.involvedObject.fieldPath.endswith(suffix))


def _probe_failure(
    probe_type: str, container: str, events: Sequence[core.Event]
) -> core.Event | None:
    for event in _container_events(container, events):
        if event.reason == "Unhealthy" and event_history.message_of(event).lower().startswith(
            f"{probe_type} probe"
        ):
            return event
    return None


def _fatal_probes(
    pod: core.Pod, events: Sequence[core.Event], now: float
) -> Iterator[HealthProblem]:
    specs = {item.name: item for item in (*pod.spec.initContainers, *pod.spec.containers)}
    for status in (*pod.status.initContainerStatuses, *pod.status.containerStatuses):
        container = specs.get(status.name)
        if container is not None and (text := find_fatal_probe(status, container, events, now)):
            yield text


def find_fatal_probe(
    status: core.ContainerStatus,
    container: core.Container,
    events: Sequence[core.Event],
    now: float,
) -> HealthProblem | None:
    """Describe a probe failure that stops the container, or return None if there is none.

    That is a liveness or startup probe that failed during the container's last run, or a liveness
    probe that is failing now.
    """
    is_terminated = status.state.HasField("terminated")
    termination = status.state.terminated if is_terminated else status.lastState.terminated
    for probe_type in ("liveness", "startup"):
        event = _probe_failure(probe_type, status.name, events)
        if event is None:
            continue
        seen_at = event_history.seen_at(event)
        if was_stopped(termination) and seen_at <= termination.finishedAt.seconds:
            continue
        # The Event for a repeating failure is updated only every few seconds, so allow for that.
        in_last_run = seen_at >= termination.startedAt.seconds - REPEAT_S_MAX
        stopped = (is_terminated or is_restarting(status, now)) and in_last_run
        if probe_type == "startup":  # startup probes fail for a while during most starts
            killings = (e for e in _container_events(status.name, events) if e.reason == "Killing")
            stopped = stopped and any("startup probe" in killing.message for killing in killings)
        failing = probe_type == "liveness" and not is_terminated and seen_at >= now - PROBE_RECENT_S
        if (stopped and termination.reason != "OOMKilled") or failing:
            probe = getattr(container, f"{probe_type}Probe")
            outcome = event_history.message_of(event)[len(f"{probe_type} probe") :].rstrip(": \n")
            limit = f"{probe.failureThreshold} failures in a row"
            limit = "one failure" if probe.failureThreshold == 1 else limit
            return HealthProblem(
                f"{probe_type.title()}ProbeFailed",
                f"the {probe_type} probe{_describe_action(probe)} of container "
                f"{status.name}{outcome}; the container is stopped after {limit}",
            )
    return None


def _describe_action(probe: core.Probe) -> str:
    """Return a probe's action in parentheses, or "" if the container has no such probe."""
    handler = probe.handler
    if handler.HasField("exec"):
        return f" (command {handler.exec.command[0]})"
    if handler.HasField("grpc"):
        return f" (gRPC port {handler.grpc.port})"
    if not (handler.HasField("httpGet") or handler.HasField("tcpSocket")):
        return ""
    http = handler.HasField("httpGet")
    port = handler.httpGet.port if http else handler.tcpSocket.port
    port_text = port.strVal if intorstring.is_text(port) else port.intVal
    return (
        f" (GET {handler.httpGet.path} on port {port_text})" if http else f" (TCP port {port_text})"
    )


def pull_error(waiting: core.ContainerStateWaiting) -> str:
    """Return the cause of the last failed image pull from the container's status, or ""."""
    if waiting.reason == "ImagePullBackOff" and "ErrImagePull: " not in waiting.message:
        return ""
    return _PULL_PREFIX.sub("", waiting.message, count=1)


def _waiting_problems(
    name: str, status: core.ContainerStatus, container: core.Container, warnings: Warnings
) -> Iterator[HealthProblem]:
    waiting = status.state.waiting
    is_starting = waiting.reason in _STARTING
    if waiting.reason in IMAGES:
        reason = pull_error(waiting) or _PULL_PREFIX.sub("", warnings.get("Failed", ""), count=1)
        yield HealthProblem(
            "ImagePullFailed",
            f'the image "{container.image}" of {name} cannot be pulled{reason and f": {reason}"}',
        )
    elif waiting.reason == "CrashLoopBackOff" or (is_starting and is_restarting(status, 0)):
        exit_text = _describe_exit(name, status.lastState.terminated)
        restart_text = f"it was restarted {format_times(status.restartCount)} and will be again"
        yield HealthProblem(
            exit_text.reason,
            f"{exit_text.cause}; {restart_text if status.restartCount else 'it will be restarted'}",
        )
    elif is_starting and waiting.message:
        yield HealthProblem("Starting", f"{name} has not started: {waiting.message}")
    elif not is_starting:
        message = f": {waiting.message}" if waiting.message else ""
        yield HealthProblem(
            reason_code(waiting.reason, "CreateContainerError"),
            f"{name} cannot be created ({waiting.reason}){message}",
        )


def _before_containers(warnings: Warnings) -> Iterator[HealthProblem]:
    """Yield the newest warning about volumes or the sandbox. Older ones no longer apply."""
    for reason, message in warnings.items():
        if reason in BEFORE_CONTAINERS:
            yield HealthProblem(reason, f"{BEFORE_CONTAINERS[reason]}: {message}")
            return


def mount_error(pod: core.Pod) -> str:
    """Return the volume mount error in the pod's status, or "" if there is none."""
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    messages = (each.state.waiting.message for each in statuses)
    return next((each for each in messages if each.startswith("MountVolume.")), "")


class MountFailure(NamedTuple):
    """What a mount error says. A pod's status has it only as text, in the kubelet's words."""

    volumes: Sequence[str]
    is_source_missing: bool
    """Whether a ConfigMap, a Secret or one of their keys does not exist."""


def mount_failure(pod: core.Pod) -> MountFailure:
    """Classify the mount error of a pod. Without one, the result names no volume."""
    error = mount_error(pod)
    is_missing = '" not found' in error or "non-existent" in error
    return MountFailure(re.findall(r'volume "([^"]+)" :', error), is_missing)


def _describe_exit(name: str, termination: core.ContainerStateTerminated) -> HealthProblem:
    """Return a sentence that says how a container terminated."""
    reason, text = "ContainerExited", f"{name} ended with exit code {termination.exitCode}"
    if termination.reason == "OOMKilled":
        reason = termination.reason
        text = f"{name} was killed because it used more memory than its limit allows"
    elif termination.reason == "StartError":
        text = f"{name} could not be started: {termination.message.strip()}"
        return HealthProblem(termination.reason, text)
    elif termination.reason == readiness.NODE_STOPPED:
        return HealthProblem(termination.reason, f"{name} was stopped with its node")
    elif termination.exitCode > KILLED:
        text += f" (signal {termination.exitCode - KILLED})"
    message = termination.message.strip()
    return HealthProblem(reason, f'{text}; its last message: "{message}"' if message else text)


def format_times(count: int) -> str:
    """Return how often something happened, as in "once" or "2 times"."""
    return "once" if count == 1 else f"{count} times"


def _readiness_gate_problems(pod: core.Pod) -> Iterator[HealthProblem]:
    for gate in pod.spec.readinessGates:
        condition = readiness.condition(pod.status.conditions, gate.conditionType)
        if condition is None or condition.status != "True":
            yield HealthProblem(
                "ReadinessGateNotMet",
                f"it waits for a controller to set its condition {gate.conditionType}",
            )
