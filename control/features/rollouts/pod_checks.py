"""Decides whether the pods of a new revision have failed through a fault of their own.

A pod without a node, or on a node that is not ready, says nothing about its revision.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import readiness, rollouts, terminations
from holdfast.control.planning import event_history
from holdfast.control.planning.pod_problems import status_problem, unready_cause

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.reconcile import ClusterView

RESTARTS_MAX = 2
"""The most restarts of a new container that are tolerated."""
EARLY_RESTARTS_MAX, EARLY_S = 4, 15
"""The limit in a pod's first seconds, in which a container may exit until a sidecar is up."""
START_ERROR_S = 30.0
"""How long a container may fail to be pulled or created, while no new pod is ready."""
START_ERRORS = frozenset(
    (
        "CreateContainerConfigError",
        "CreateContainerError",
        "ErrImageNeverPull",
        "ErrImagePull",
        "ImagePullBackOff",
        "InvalidImageName",
    )
)
MESSAGE_CHARACTERS_MAX = 500

RestartCounts = Mapping[tuple[str, str], int]
"""Numbers of restarts, by a pod's uid and a container's name."""


class PlacedPod(NamedTuple):
    """An active pod on a ready node."""

    pod: core.Pod
    node_ready_at: int


class PodHealth(NamedTuple):
    """The result of examining a revision's pods."""

    failure: str
    """Why the revision has failed, or ""."""
    due_at: float | None
    """When it will fail if nothing changes."""
    start_errors: Mapping[str, float]
    """By uid: when each pod that has not started was first seen with one of `START_ERRORS`."""


def placed_pods(view: ClusterView, pods: Iterable[core.Pod]) -> list[PlacedPod]:
    """Return the pods that say something about their revision."""
    placed = []
    for pod in filter(readiness.pod_active, pods):
        node = view.get("nodes", "", pod.spec.nodeName)
        if node is not None and readiness.node_ready(node.message):
            ready = readiness.condition(node.message.status.conditions, "Ready")
            placed.append(PlacedPod(pod, ready.lastTransitionTime.seconds))
    return placed


def has_node_changed(view: ClusterView, names: Iterable[str], since: float) -> bool:
    """Return whether one of the nodes is gone, or has been lost or has returned since a time."""
    for name in names:
        node = view.get("nodes", "", name)
        if node is None:
            return True
        ready = readiness.condition(node.message.status.conditions, "Ready")
        if ready is not None and ready.lastTransitionTime.seconds >= since:
            return True
    return False


def is_failing(pods: Sequence[PlacedPod]) -> bool:
    """Return whether most of a revision's pods are not ready."""
    return 2 * sum(not readiness.pod_ready(placed.pod) for placed in pods) > len(pods)


def excused_restarts(pods: Sequence[PlacedPod], before: RestartCounts) -> RestartCounts:
    """Return each container's count at its last restart that was no crash.

    `before` is the previous result, because a status describes only the last restart.
    """
    counts = {}
    for pod, _ in pods:
        for status in _container_statuses(pod):
            key = (pod.metadata.uid, status.name)
            if status.restartCount and terminations.restarted_without_fault(pod, status):
                counts[key] = status.restartCount
            elif key in before:
                counts[key] = before[key]
    return counts


def examine(
    pods: Sequence[PlacedPod],
    start_errors: Mapping[str, float],
    deadline_s: float,
    counted_from: float,
    now: float,
    excused: RestartCounts = MappingProxyType({}),
    cause_of: Callable[[core.Pod], str] = lambda _: "",
) -> PodHealth:
    """Examine the new pods. No deadline starts before `counted_from`.

    `start_errors` is that field of the previous result, and `excused` is from `excused_restarts`.
    `cause_of` returns what the node found out about a pod, and is called only for a failure.
    """
    has_ready_pod = any(readiness.pod_ready(placed.pod) for placed in pods)
    first_seen: dict[str, float] = {}
    deadlines: list[tuple[float, str, core.Pod]] = []
    for pod, node_ready_at in pods:
        name, uid = pod.metadata.name, pod.metadata.uid
        for status in _container_statuses(pod):
            ended = status.lastState.terminated
            if terminations.restarted_without_fault(pod, status):
                continue
            is_early = ended.finishedAt.seconds < pod.status.startTime.seconds + EARLY_S
            crashes = status.restartCount - excused.get((uid, status.name), 0)
            if crashes > (EARLY_RESTARTS_MAX if is_early else RESTARTS_MAX):
                cause = f"{ended.reason or 'Error'}, exit code {ended.exitCode}"
                text = f'container "{status.name}" restarted {crashes} times ({cause})'
                return PodHealth(with_cause(f"pod {name}: {text}", cause_of(pod)), None, first_seen)
        if readiness.pod_ready(pod):
            continue
        has_error = any(s.state.waiting.reason in START_ERRORS for s in _container_statuses(pod))
        if has_error or (uid in start_errors and pod.status.phase == "Pending"):
            first_seen[uid] = start_errors.get(uid, now)
        problem = found.cause if (found := status_problem(pod)) else ""
        if has_error and not has_ready_pod:
            deadlines.append((first_seen[uid] + START_ERROR_S, f"pod {name}: {problem}", pod))
        started_at = max(counted_from, starting_since(PlacedPod(pod, node_ready_at), now))
        deadlines.append((started_at + deadline_s, describe_late(pod, deadline_s), pod))
    if not deadlines:
        return PodHealth("", None, first_seen)
    due_at, failure, pod = min(deadlines, key=lambda deadline: deadline[:2])
    if due_at > now:
        return PodHealth("", due_at, first_seen)
    return PodHealth(with_cause(failure, cause_of(pod)), None, first_seen)


def starting_since(placed: PlacedPod, now: float) -> float:
    """Return since when an unready pod has had the chance to become ready."""
    return max(placed.node_ready_at, _unready_since(placed.pod), _resumed_at(placed.pod, now))


def describe_late(pod: core.Pod, deadline_s: float) -> str:
    """Return a sentence about a pod that has missed its deadline."""
    text = f"pod {pod.metadata.name} was not ready within {rollouts.format_duration(deadline_s)}"
    return f"{text}: {problem.cause}" if (problem := status_problem(pod)) else text


def reported_cause(view: ClusterView, pod: core.Pod) -> str:
    """Return what a pod's Events add to its status, such as the port on which it listens, or ""."""
    return unready_cause(pod, event_history.events_for(view, pod.metadata.uid))


def with_cause(failure: str, cause: str) -> str:
    """Return a failure with the result of `reported_cause`, in a length that fits a status."""
    return (f"{failure}; {cause}" if cause else failure)[:MESSAGE_CHARACTERS_MAX]


def _container_statuses(pod: core.Pod) -> Iterator[core.ContainerStatus]:
    yield from pod.status.initContainerStatuses
    yield from pod.status.containerStatuses


def _resumed_at(pod: core.Pod, now: float) -> float:
    """Return when stopped containers started again, `now` if they have yet to, or 0 for none."""
    times = (
        status.state.running.startedAt.seconds or now
        for status in pod.status.containerStatuses
        if terminations.was_stopped(status.lastState.terminated)
    )
    return max(times, default=0.0)


def _unready_since(pod: core.Pod) -> int:
    changes = [
        condition.lastTransitionTime.seconds
        for condition in pod.status.conditions
        if condition.type in ("PodScheduled", "Ready")
    ]
    return max([pod.metadata.creationTimestamp.seconds, *changes])
