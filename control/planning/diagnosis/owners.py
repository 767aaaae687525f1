"""Diagnoses workloads: what blocks their pods or rollouts, and when a CronJob runs.

The `pods` module examines their pods individually.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api import cron
from holdfast.api.kinds.cells import duration
from holdfast.api.objects import readiness, terminations
from holdfast.api.objects.rollouts import ROLLED_BACK
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.configuration import health as configuration
from holdfast.control.features.objectives import health as objectives
from holdfast.control.features.rollouts import health as rollouts
from holdfast.control.planning import event_history, workloads
from holdfast.control.planning.diagnosis.context import (
    Diagnosis,
    DiagnosisContext,
    format_count,
    format_names,
)

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

LATE_S = 2.0
"""A run of a CronJob that has not started after this time counts as missed."""


def owned_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry | None]:
    """Yield a workload's pods that may have a problem, and None for each pod that is skipped.

    Each None gives the caller a chance to pause a long search. Succeeded pods are skipped, and a
    completed Job yields nothing, because its failed pods no longer matter. Neither do pods that
    ended with their node, unless that made a Job fail.
    """
    conditions = entry.message.status.conditions
    if context.may("list", "pods", entry.key.namespace) and not (
        readiness.is_true(conditions, "Complete")
    ):
        replaces_pods = not readiness.is_true(conditions, "Failed")
        for pod in workloads.pods_of(context.cluster, entry):
            is_replaced = replaces_pods and terminations.ended_with_node(pod.message)
            yield None if is_replaced or pod.message.status.phase == "Succeeded" else pod


def diagnose_workload(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a Deployment, ReplicaSet, ReplicationController, StatefulSet, DaemonSet or Job."""
    diagnosis = Diagnosis(workloads.describe(context, entry))
    message, namespace = entry.message, entry.key.namespace
    if "quota" in workloads.rejection_reason(context, entry):
        command = f"holdfast describe resourcequota -n {namespace}"
        diagnosis.suggest("compare what the pods request with the namespace's quota", command)
    progressing = readiness.condition(message.status.conditions, "Progressing")
    is_late = progressing is not None and progressing.reason == "ProgressDeadlineExceeded"
    if is_late and not readiness.is_true(message.status.conditions, ROLLED_BACK):
        diagnosis.add(f"its rollout made no progress for {message.spec.progressDeadlineSeconds} s")
        if message.status.updatedReplicas < message.status.replicas:
            command = f"holdfast rollout undo deployment/{entry.key.name} -n {namespace}"
            diagnosis.suggest("go back to the previous revision", command)
    if entry.key.resource == workloads.JOBS:
        status = message.status
        diagnosis.summary = f"it has {format_count(status.active, 'active pod')}"
        diagnosis.summary += f", and {status.succeeded} succeeded" if status.succeeded else ""
        if _has_condition(entry, "Failed") and all(pod.is_deleting for pod in pods):
            diagnosis.failed_job = entry
        return diagnosis
    ready, wanted = _replicas(entry)
    diagnosis.summary = (
        f"{ready} of {format_count(wanted, 'pod')} {'is' if wanted == 1 else 'are'} ready"
    )
    rollouts.explain(entry, diagnosis)
    # If a pod is not ready, that pod's own diagnosis explains the shortfall.
    if ready < wanted and not diagnosis.problems and _are_ready(pods):
        diagnosis.add(f"only {diagnosis.summary} so far")
    objectives.add_to_workload(context, entry, diagnosis)
    configuration.explain(entry, diagnosis, is_ready=_are_ready(pods) and ready >= wanted)
    return diagnosis


def _are_ready(pods: Sequence[CacheEntry]) -> bool:
    return all(readiness.pod_ready(pod.message) for pod in pods)


def _replicas(entry: CacheEntry) -> tuple[int, int]:
    """Return the number of ready pods and the desired number."""
    spec, status = entry.message.spec, entry.message.status
    if entry.key.resource == workloads.DAEMON_SETS:
        return status.numberReady, status.desiredNumberScheduled
    return status.readyReplicas, spec.replicas


def cron_job(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a CronJob, its running Jobs, and its last Job if that one failed."""
    diagnosis = Diagnosis(workloads.describe(context, entry))
    spec, status = entry.message.spec, entry.message.status
    jobs = sorted(
        context.by_index(workloads.JOBS, OWNER, entry.message.metadata.uid),
        key=lambda job: job.created,
    )
    finished = [
        job for job in jobs if _has_condition(job, "Complete") or _has_condition(job, "Failed")
    ]
    diagnosis.related = [job for job in finished[-1:] if _has_condition(job, "Failed")]
    diagnosis.related += [job for job in jobs if job not in finished]
    schedule, zone = cron.parse(spec.schedule), cron.zone(spec.timeZone)
    last_run_at = (
        status.lastScheduleTime.seconds or entry.message.metadata.creationTimestamp.seconds
    )
    due = schedule.latest(last_run_at, context.now - LATE_S, zone)
    if due and not spec.suspend:
        diagnosis.add(
            f"the run that was due {context.ago(due)} {_missed_reason(context, entry, due)}"
        )
    upcoming = schedule.after((due or last_run_at) if schedule.every_s else context.now, zone)
    if upcoming is None:
        diagnosis.add(f'its schedule "{spec.schedule}" matches no future date')
        return diagnosis
    diagnosis.summary = f"its next run is in {duration(max(0.0, upcoming - context.now))}"
    if succeeded_at := status.lastSuccessfulTime.seconds:
        diagnosis.summary += f"; it last succeeded {context.ago(succeeded_at)}"
    return diagnosis


def _has_condition(job: CacheEntry, condition: str) -> bool:
    return readiness.is_true(job.message.status.conditions, condition)


def _missed_reason(context: DiagnosisContext, entry: CacheEntry, due: float) -> str:
    """Return the end of a sentence that says why the CronJob's run at `due` has not started."""
    spec: Any = entry.message.spec
    active = format_names(job.name for job in entry.message.status.active)
    if spec.concurrencyPolicy == "Forbid" and active:
        return f"has not started, because {active} still runs and its concurrencyPolicy is Forbid"
    for event in context.events(entry):
        if event.reason == "FailedCreate" and event_history.seen_at(event) >= int(due):
            return f"has not started: {event_history.message_of(event)}"
    deadline_s = spec.startingDeadlineSeconds
    if spec.HasField("startingDeadlineSeconds") and due + deadline_s < context.now:
        return f"was skipped: it could not start within {deadline_s} s (startingDeadlineSeconds)"
    return "has not started"
