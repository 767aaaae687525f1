"""Diagnoses the faults of a pod that only Events report, such as a full volume.

These Events repeat while the fault lasts, so one that has not been repeated counts as resolved.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.objects import readiness
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.fault_events import (
    DENIED,
    DENIED_CLIENT,
    EXCESSIVE_CPU,
    EXCESSIVE_MEMORY,
    LOG_FLOOD,
    PID_LIMIT,
    VOLUME_FULL,
    VOLUME_REPLACED,
    full_claim,
)
from holdfast.api.objects.storage import claims
from holdfast.control.cache.indexes import INVOLVED
from holdfast.control.planning import event_history
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    DiagnosisHint,
    HealthProblem,
    ProblemState,
    hint_of,
)
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

GREED_HINTS = {
    PID_LIMIT: "if it needs so many, raise the node's setting pod_max_pids",
    EXCESSIVE_MEMORY: "give it a memory limit, and request what it needs",
    EXCESSIVE_CPU: "give it a CPU limit, or request what it needs",
    LOG_FLOOD: "make it log less, because its lines are soon deleted",
}
"""The reasons for a pod that takes too much of its node, and what ends that for good."""
REASONS = {
    VOLUME_FULL: 45.0,
    VOLUME_REPLACED: 45.0,
    DENIED: 150.0,
    **dict.fromkeys(GREED_HINTS, 45.0),
}
"""For each reason, the seconds for which an Event applies: a little over two repetitions."""
SHOWN_MAX = 3
"""The most Events that are reported for one pod."""


def diagnose(context: DiagnosisContext, entry: CacheEntry, *, as_server: bool = True) -> Diagnosis:
    """Report the faults in a pod's Events. `as_server` includes denied incoming connections."""
    namespace, name = entry.key[1:]
    outgoing = context.by_index("events", DENIED_CLIENT, f"{namespace}/{name}")
    own = [
        event
        for event in context.by_index("events", INVOLVED, entry.message.metadata.uid)
        if event.message.reason in REASONS and (as_server or event.message.reason != DENIED)
    ]
    diagnosis, created_at = Diagnosis(), entry.message.metadata.creationTimestamp.seconds
    current = (
        read(context, event)
        for event in dict.fromkeys((*outgoing, *own))
        if event_history.seen_at(event.message) >= created_at
    )
    problems = sorted(
        filter(None, current), key=lambda problem: (problem.is_quiet, problem.reason == DENIED)
    )
    diagnosis.problems = problems[:SHOWN_MAX]
    diagnosis.hints = [*dict.fromkeys(item.step for item in diagnosis.problems if item.step)]
    return diagnosis


def read(context: DiagnosisContext, entry: CacheEntry) -> HealthProblem | None:
    """Return the fault that an Event reports if it still exists, as far as anyone knows."""
    event: core.Event = entry.message
    if event_history.seen_at(event) < context.now - REASONS[event.reason]:
        return None
    problem = context.rules.events[event.reason](context, entry)
    return replace(problem, since=event.firstTimestamp.seconds) if problem else None


def read_full_volume(context: DiagnosisContext, entry: CacheEntry) -> HealthProblem | None:
    """Return the problem that a VolumeFull Event reports, unless its node has since made room."""
    event, namespace = entry.message, entry.key.namespace
    pod = context.cluster.get("pods", namespace, event.involvedObject.name)
    node = context.cluster.get("nodes", "", pod.message.spec.nodeName) if pod else None
    disk = condition(node.message.status.conditions, "DiskPressure") if node else None
    relieved_at = disk.lastTransitionTime.seconds if disk and disk.status == "False" else 0
    if event_history.seen_at(event) < relieved_at:
        return None  # If the volume is still full, the Event soon repeats.
    claim = full_claim(event)
    return HealthProblem(
        VOLUME_FULL,
        f"its {event_history.message_of(event)}",
        ProblemState.LASTING,
        step=DiagnosisHint("delete files from the volume, or make it larger"),
        subject=Key("pods", namespace, event.involvedObject.name),
        origins=(Key(claims.CLAIMS, namespace, claim),) if claim else (),
    )


def read_greed(context: DiagnosisContext, entry: CacheEntry) -> HealthProblem:
    """Return the problem that an Event with one of the reasons in `GREED_HINTS` reports.

    Other pods keep their share of CPU and their logs, so these two raise no alert.
    """
    reason = entry.message.reason
    subject = Key("pods", entry.key.namespace, entry.message.involvedObject.name)
    hint, pod = GREED_HINTS[reason], context.cluster.get(*subject)
    problem = HealthProblem(
        reason,
        event_history.message_of(entry.message),
        ProblemState.LASTING,
        step=DiagnosisHint(hint),
        subject=subject,
        is_quiet=reason in (EXCESSIVE_CPU, LOG_FLOOD),
    )
    if pod is None or problem.is_quiet:
        return problem
    command = shell_line("holdfast", "delete", "pod", subject.name, "-n", subject.namespace)
    erases = "" if pod.owner else f"the pod {subject.name}, which nothing replaces"
    step = RecoveryStep(f"{hint}; if it has a leak, restart it", (command,), erases=erases)
    return replace(problem, step=hint_of(step), steps=(step,))


def read_replaced_volume(_context: DiagnosisContext, entry: CacheEntry) -> HealthProblem:
    """Return the problem that a VolumeReplaced Event reports."""
    namespace, name = entry.key.namespace, entry.message.involvedObject.name
    step = RecoveryStep(
        "put the directory back, or else replace the pod",
        (shell_line("holdfast", "delete", f"pod/{name}", "-n", namespace),),
        erases="the files that only its containers still see",
    )
    return HealthProblem(
        VOLUME_REPLACED,
        event_history.message_of(entry.message),
        ProblemState.LASTING,
        step=hint_of(step),
        steps=(step,),
        subject=Key("pods", namespace, name),
    )


def affected_pod(context: DiagnosisContext, entry: CacheEntry) -> CacheEntry | None:
    """Return the pod that an Event shows to be failing even if it is ready, or None."""
    problem = read(context, entry) if context.may("list", "events", entry.key.namespace) else None
    if problem is None or problem.subject is None or not problem.needs_attention:
        return None
    pod = context.cluster.get(*problem.subject)
    if pod is None or not readiness.pod_active(pod.message):
        return None
    created_at = pod.message.metadata.creationTimestamp.seconds
    return pod if created_at <= event_history.seen_at(entry.message) else None
