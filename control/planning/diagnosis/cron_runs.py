"""Finds the runs of a CronJob that did not start, or whose Jobs are gone without a success.

It reads the CronJob's status, which outlasts the Jobs that a TTL or a history limit removes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.objects import cron_jobs, readiness
from holdfast.api.values import cron
from holdfast.control.cache.indexes import OWNER
from holdfast.control.planning import event_history, workloads
from holdfast.control.planning.diagnosis import controllers
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import CronJob, CronJobSpec
    from holdfast.control.cache import CacheEntry

LATE_S = 2.0
"""A run of a CronJob that has not started after this time counts as missed."""
MISSED_S = 45.0
"""How long after its time a missed run is a problem."""
BLOCKED_S = 86400.0
"""The same, while an earlier Job holds it back under the concurrencyPolicy Forbid."""


def check_runs(context: DiagnosisContext, entry: CacheEntry[CronJob], diagnosis: Diagnosis) -> None:
    """Add to the diagnosis of a CronJob that is not suspended, after the problems of its Jobs."""
    owned = context.cluster.by_index(workloads.JOBS, OWNER, entry.message.metadata.uid)
    jobs, status = [job.message for job in owned], entry.message.status
    completions = (job.status.completionTime.seconds for job in jobs)
    succeeded_at = max([status.lastSuccessfulTime.seconds, *completions])
    starts = [
        job.metadata.creationTimestamp.seconds
        for job in jobs
        if not any(readiness.is_true(job.status.conditions, end) for end in ("Complete", "Failed"))
    ]
    can_start = not starts and not controllers.creation_error(context, entry)
    steps = [_run_step(entry, {job.key.name for job in owned})] if can_start else []
    _check_schedule(context, entry, succeeded_at, steps, diagnosis)
    scheduled_at = status.lastScheduleTime.seconds
    if succeeded_at >= scheduled_at or diagnosis.lasting():
        return
    if not starts:
        diagnosis.report(
            "RunFailed",
            f"the run that was due {context.ago(scheduled_at)} did not succeed",
            "read what its pods logged",
            f"holdfast logs cronjob/{entry.key.name} --search -n {entry.key.namespace}",
            steps=steps,
            since=scheduled_at,
            blocks=False,
        )
    elif (
        not status.active
        or _next_run(entry.message, succeeded_at) < min(scheduled_at, *starts) - MISSED_S
    ):
        diagnosis.unmeasured = "its previous run did not succeed, and the next one has not ended"


def _next_run(cron_job: CronJob, after: float) -> float:
    """Return when the first run was due after a time, and after the latest change of the spec."""
    meta, spec = cron_job.metadata, cron_job.spec
    edits = (item.time.seconds for item in meta.managedFields if not item.subresource)
    start = max(after, meta.creationTimestamp.seconds, *edits)
    return cron.parse(spec.schedule).after(start, cron.zone(spec.timeZone)) or float("inf")


def _check_schedule(
    context: DiagnosisContext,
    entry: CacheEntry[CronJob],
    succeeded_at: float,
    steps: list[RecoveryStep],
    diagnosis: Diagnosis,
) -> None:
    spec, status = entry.message.spec, entry.message.status
    last_at = cron_jobs.due_after(entry.message)
    due = cron.parse(spec.schedule).latest(last_at, context.now - LATE_S, cron.zone(spec.timeZone))
    if not due:
        return
    since, limit_s = _next_run(entry.message, max(last_at, succeeded_at)), MISSED_S
    if spec.concurrencyPolicy == "Forbid" and status.active:
        job, limit_s = f"job/{status.active[0].name}", BLOCKED_S
        command = shell_line("holdfast", "delete", job, "-n", entry.key.namespace)
        steps = [RecoveryStep("if it hangs, end it", (command,), erases=f"{job} and its progress")]
    is_lasting = context.has_lasted(since, limit_s)
    diagnosis.report(
        "RunMissed",
        f"the run that was due {context.ago(due)} {_missed_reason(context, entry, due)}",
        state=ProblemState.LASTING if is_lasting else ProblemState.NOTICE,
        steps=steps if is_lasting else (),
        since=min(since, due),
        blocks=False,
    )


def _run_step(entry: CacheEntry[CronJob], taken: set[str]) -> RecoveryStep:
    _, namespace, name = entry.key
    names = (f"{name}-again-{number + 1}" for number in range(len(taken) + 1))
    job = next(candidate for candidate in names if candidate not in taken)
    command = shell_line(
        "holdfast", "create", "job", job, f"--from=cronjob/{name}", "-n", namespace
    )
    return RecoveryStep("run it now", (command,))


def _missed_reason(context: DiagnosisContext, entry: CacheEntry, due: float) -> str:
    """Return the end of a sentence that says why the CronJob's run at `due` has not started."""
    spec: CronJobSpec = entry.message.spec
    active = format_names(job.name for job in entry.message.status.active)
    if spec.concurrencyPolicy == "Forbid" and active:
        return f"has not started, because {active} still runs and its concurrencyPolicy is Forbid"
    for event in context.events(entry):
        if event.reason == "FailedCreate" and event_history.seen_at(event) >= int(due):
            return f"has not started: {event_history.message_of(event)}"
    if error := controllers.creation_error(context, entry):
        return f"has not started: {error}"
    deadline_s = spec.startingDeadlineSeconds
    if spec.HasField("startingDeadlineSeconds") and due + deadline_s < context.now:
        return f"was skipped: it could not start within {deadline_s} s (startingDeadlineSeconds)"
    return "has not started"
