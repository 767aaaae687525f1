"""Finds the state of each workload from its status and its suspect pods, and lists workloads."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness, run_states
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import pods as pod_rule
from holdfast.control.planning.diagnosis import revisions, signals
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem
from holdfast.control.planning.overview.scope import (
    HEALTH_ORDER,
    HealthState,
    OverviewScope,
    health_of,
    search_of,
    texts_of,
    window,
)
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key


@dataclass(slots=True)
class SuspectPods:
    """What the suspect pods of one workload show. A pod without a workload stands for itself."""

    failing: dict[CacheEntry, float] = field(default_factory=dict)
    """Each failing pod, and since when it fails in Unix seconds."""
    unready: list[CacheEntry] = field(default_factory=list)
    """The pods that are not ready or are terminating, whether or not they fail."""


@dataclass(slots=True)
class ApplicationState:
    """A workload and its health."""

    entry: CacheEntry
    health: HealthState
    pods: SuspectPods
    fault: HealthProblem | None
    """The problem that makes it degraded."""
    diagnosis: Diagnosis = field(default_factory=Diagnosis)


async def examine_pods(scope: OverviewScope) -> dict[Key, SuspectPods]:
    """Show the rules the suspect pods that the caller may list, and group them by workload."""
    await scope.tracker.sync(scope.caller.now)
    candidates = dict(scope.tracker.pods)
    for event in [*scope.tracker.events.values()]:
        await scope.slices.pause()
        if affected := signals.affected_pod(scope.caller, event):
            candidates[affected.key] = affected
    suspects, scope.caller.suspects = [], {}
    for pod in candidates.values():
        await scope.slices.pause()
        if scope.includes("pods", pod.key.namespace):
            suspects.append(pod)
            for owner in {pod.owner, ""}:
                scope.caller.suspects.setdefault((pod.key.namespace, owner), []).append(pod)
    groups: dict[Key, SuspectPods] = {}
    for pod in suspects:
        await scope.slices.pause()
        group = groups.setdefault((scope.workload_of(pod) or pod).key, SuspectPods())
        if not (readiness.pod_ready(pod.message) and readiness.pod_active(pod.message)):
            group.unready.append(pod)
        if (since := scope.caller.once(pod_rule.lasting_since, pod)) is not None:
            group.failing[pod] = since
    return groups


async def examine_workloads(
    scope: OverviewScope, groups: dict[Key, SuspectPods]
) -> list[ApplicationState]:
    """Return the state of each workload that no other workload controls."""
    return [
        state_of(scope, entry, groups.get(entry.key) or SuspectPods())
        for resource in workloads.OWNERS
        async for entry in scope.entries(resource)
        if scope.workload_of(entry) is None
    ]


def state_of(scope: OverviewScope, entry: CacheEntry, pods: SuspectPods) -> ApplicationState:
    """Return the health of one workload. Call `examine_pods` first."""
    diagnosis = scope.examine(entry)
    health, problem = health_of(diagnosis)
    if health is not HealthState.DEGRADED:
        health, problem = HealthState.SUSPENDED if _suspension(entry) else health, None
    return ApplicationState(entry, health, pods, problem, diagnosis)


def progress_of(entry: CacheEntry) -> str:
    """Return what a workload's rollout waits for or why it failed, or "" if it is complete."""
    if entry.key.resource == workloads.CRON_JOBS:
        return ""
    if entry.key.resource == workloads.JOBS:
        return "" if _job_outcome(entry) else "it has not completed yet"
    try:
        return revisions.progress_of(entry)
    except ApiError as failure:
        return failure.message


def _suspension(entry: CacheEntry) -> str:
    spec = entry.message.spec
    if getattr(spec, "suspend", False):
        return "suspended"
    if getattr(spec, "replicas", None) == 0 and not (_has_completed(entry) or _has_failed(entry)):
        return "scaled to 0"
    return "paused" if getattr(spec, "paused", False) else ""


def _has_completed(entry: CacheEntry) -> bool:
    return entry.key.resource == workloads.DEPLOYMENTS and run_states.has_completed(entry.message)


def _has_failed(entry: CacheEntry) -> bool:
    is_deployment = entry.key.resource == workloads.DEPLOYMENTS
    return is_deployment and run_states.failure_of(entry.message) is not None


def _job_outcome(entry: CacheEntry) -> str:
    conditions = entry.message.status.conditions
    return next((end for end in ("Complete", "Failed") if readiness.is_true(conditions, end)), "")


def describe(entry: CacheEntry) -> str:
    """Return a workload's state in a few words."""
    resource, suspension = entry.key.resource, _suspension(entry)
    desired, ready, _ = workloads.pod_counts(entry)
    if _has_completed(entry):
        return "Complete"
    if _has_failed(entry) and not desired:
        return "Failed"
    if suspension and not desired:
        return suspension
    if resource == workloads.CRON_JOBS:
        active = len(entry.message.status.active)
        return f"{format_count(active, 'Job')} running" if active else entry.message.spec.schedule
    if resource == workloads.JOBS:
        return _job_outcome(entry) or f"{format_count(desired, 'pod')} active"
    return f"{ready} of {format_count(desired, 'pod')} ready{suspension and f', {suspension}'}"


def images_of(entry: CacheEntry) -> list[str]:
    """Return the images of a workload's containers, without duplicates."""
    containers = workloads.template_of(entry).spec.containers
    return [*dict.fromkeys(container.image for container in containers)]


def summarize(scope: OverviewScope, state: ApplicationState) -> wire.ApplicationSummary:
    """Return the message for one workload."""
    entry = state.entry
    desired, ready, updated = workloads.pod_counts(entry)
    incidents = (part.problems[0].label.lower() for part in state.diagnosis.shared.values())
    summary = ", ".join([describe(entry), *dict.fromkeys(incidents)])
    return wire.ApplicationSummary(
        object=scope.health(entry.key, state.health, summary),
        desired_pods=desired,
        ready_pods=ready,
        updated_pods=updated,
        images=images_of(entry),
        creation_time=entry.message.metadata.creationTimestamp.seconds,
    )


def searched_texts(scope: OverviewScope, state: ApplicationState) -> Iterator[str]:
    """Yield what a list shows of a workload. It is summarized only if a search reads on."""
    yield state.entry.key.name
    summary = summarize(scope, state)
    yield from (*texts_of(summary.object), *summary.images)


async def list_applications(
    scope: OverviewScope, request: wire.OverviewRequest
) -> wire.ApplicationsReply:
    """Return the requested part of the list of workloads."""
    search, states = search_of(request), []
    for state in await examine_workloads(scope, await examine_pods(scope)):
        await scope.slices.pause()
        if search.matches(searched_texts(scope, state), [state.entry.labels]):
            states.append(state)
    states.sort(key=lambda state: (HEALTH_ORDER[state.health], state.entry.key[1:]))
    reply = wire.ApplicationsReply(total=len(states))
    for state in window(request, states):
        await scope.slices.pause()
        reply.applications.append(summarize(scope, state))
    return reply
