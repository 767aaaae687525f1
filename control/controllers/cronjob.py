"""The CronJob controller: creates a Job at each scheduled time.

A Job is named after its scheduled time and is created in the same commit that records that time in
the status, so it is never created twice, even after a crash. Only these scheduled Jobs count as
active. One that you create with `create job --from=cronjob/NAME` neither blocks the schedule nor is
replaced by it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo

from holdfast.api import kinds
from holdfast.api.batch.v1 import batch_pb2 as batch
from holdfast.api.messages import copy_of
from holdfast.api.objects import cron_jobs, events, owners, readiness
from holdfast.api.values import cron
from holdfast.control.controllers.ownership import OrphanIndex, PodOwner, controller_keys
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.control.cache import CacheEntry, CacheUpdate

RESOURCE = "cronjobs.batch"
JOBS = "jobs.batch"
SOURCE = events.EventSource("cronjob-controller")
TIME = "batch.kubernetes.io/cronjob-scheduled-timestamp"
"""The annotation that holds the time for which a Job was scheduled."""
DELETIONS_MAX = 90
"""The most Jobs deleted in one decision, which is an atomic commit of at most 100 writes."""
_FORBIDDEN = "Not starting job because prior execution is running and concurrency policy is Forbid"


class CronJobController:
    """Reconciles CronJobs. Between reconciles it keeps only an index of orphaned Jobs."""

    name = "cronjob-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self._orphans = OrphanIndex(JOBS)
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: own_key,
            JOBS: self._job_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Update the status from the CronJob's Jobs, delete old ones and create the one due."""
        entry = view.get(RESOURCE, key.namespace, key.name)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            return NOTHING
        cron_job: batch.CronJob = entry.message
        # Despite its name, `PodOwner` serves here to adopt Jobs and to create Events.
        owner = PodOwner(kinds.by_resource(RESOURCE), cron_job, SOURCE)
        if adoptions := self._adoptions(view, owner, entry):
            return Decision(adoptions)
        jobs = list(view.by_index(JOBS, "owner", cron_job.metadata.uid))
        status = compute_status(cron_job, jobs)
        actions = [
            _deletion(owner, job) for job in _beyond_history_limits(cron_job, jobs)[:DELETIONS_MAX]
        ]
        pending_events = _no_longer_active_events(owner, status, jobs)
        requeue_at = None
        if not cron_job.spec.suspend:
            schedule = cron.parse(cron_job.spec.schedule)
            zone = cron.zone(cron_job.spec.timeZone)
            last_scheduled = cron.counted_from(cron_jobs.due_after(cron_job), now)
            due = schedule.latest(last_scheduled, now, zone)
            requeue_at = schedule.after((due or last_scheduled) if schedule.every_s else now, zone)
            if due and _is_in_time(cron_job, due, now) and accepts_new_objects(view, key.namespace):
                if cron_job.spec.concurrencyPolicy == "Forbid" and status.active:
                    pending_events.append(
                        owner.event(events.EventSeverity.NORMAL, "JobAlreadyActive", _FORBIDDEN)
                    )
                else:
                    actions += _start_job(view, owner, status, jobs, due, zone)
        if status != cron_job.status:
            actions.append(WriteAction(Intent.status_of(RESOURCE, cron_job, status)))
        return Decision(actions, requeue_at, pending_events, atomic=len(actions) > 1)

    def _adoptions(
        self, view: ClusterView, owner: PodOwner, entry: CacheEntry
    ) -> list[WriteAction]:
        """Adopt the Jobs that an earlier CronJob of this name orphaned.

        A Job that is newer than the CronJob was detached from it on purpose, and is left alone.
        """
        return [
            WriteAction(owner.adopt(job))
            for job in self._orphans.in_namespace(view, entry.key.namespace)
            if job.created < entry.created and _is_scheduled(entry.message, job.message)
        ][:WRITES_MAX]

    def _job_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the CronJobs that control the Job before and after the change."""
        self._orphans.observe(update)
        return controller_keys(update, "CronJob")


def compute_status(cron_job: batch.CronJob, jobs: Iterable[CacheEntry]) -> batch.CronJobStatus:
    """Return the CronJob's status for its existing Jobs."""
    status = copy_of(cron_job.status)
    del status.active[:]
    kind = kinds.by_resource(JOBS)
    for entry in jobs:
        job: batch.Job = entry.message
        running = not _outcome(job) and not job.metadata.HasField("deletionTimestamp")
        if running and _is_scheduled(cron_job, job):
            reference = status.active.add(
                kind=kind.kind,
                namespace=entry.key.namespace,
                name=entry.key.name,
                uid=job.metadata.uid,
            )
            reference.apiVersion = kind.api_version
        completed_at = job.status.completionTime.seconds
        if completed_at > status.lastSuccessfulTime.seconds:
            status.lastSuccessfulTime.seconds = completed_at
    return status


def _no_longer_active_events(
    owner: PodOwner, status: batch.CronJobStatus, jobs: Iterable[CacheEntry]
) -> list[RecordedEvent]:
    """Return an Event for each Job that is active in the stored status, but not in `status`."""
    active = {reference.uid for reference in status.active}
    outcomes = {job.message.metadata.uid: _outcome(job.message) for job in jobs}
    pending_events = []
    for job in owner.message.status.active:
        if job.uid in active:
            continue
        reason, message = "MissingJob", f"Active job went missing: {job.name}"
        if outcome := outcomes.get(job.uid):
            reason = "SawCompletedJob"
            message = f"Saw completed job: {job.name}, condition: {outcome}"
        pending_events.append(owner.event(events.EventSeverity.NORMAL, reason, message))
    return pending_events


def _is_in_time(cron_job: batch.CronJob, due: float, now: float) -> bool:
    """Return whether the starting deadline still allows the Job that is scheduled for `due`."""
    spec = cron_job.spec
    return not spec.HasField("startingDeadlineSeconds") or now <= due + spec.startingDeadlineSeconds


def _start_job(
    view: ClusterView,
    owner: PodOwner,
    status: batch.CronJobStatus,
    jobs: Iterable[CacheEntry],
    due: float,
    zone: ZoneInfo,
) -> list[WriteAction]:
    """Return the writes that create the Job scheduled for `due`, and update `status` to match."""
    actions = []
    if owner.message.spec.concurrencyPolicy == "Replace":
        active = {reference.uid for reference in status.active}
        actions = [_deletion(owner, job) for job in jobs if job.message.metadata.uid in active]
        del status.active[:]
    status.lastScheduleTime.seconds = int(due)
    job = build_job(owner.message, due, zone)
    job_key = (JOBS, job.metadata.namespace, job.metadata.name)
    if view.get(*job_key) is None:
        actions.append(
            WriteAction(
                Intent(IntentVerb.CREATE, *job_key, job),
                owner.event(events.EventSeverity.NORMAL, "SuccessfulCreate", "Created job {name}"),
                owner.event(
                    events.EventSeverity.WARNING, "FailedCreate", "Error creating job: {error}"
                ),
            )
        )
    return actions


def build_job(cron_job: batch.CronJob, due: float, zone: ZoneInfo) -> batch.Job:
    """Return the Job for the scheduled time `due`."""
    job = batch.Job(spec=cron_job.spec.jobTemplate.spec)
    meta, template = job.metadata, cron_job.spec.jobTemplate.metadata
    meta.name = f"{cron_job.metadata.name}-{int(due) // 60}"
    meta.namespace = cron_job.metadata.namespace
    meta.labels.update(dict(template.labels))
    meta.annotations.update(dict(template.annotations))
    meta.annotations[TIME] = datetime.fromtimestamp(due, zone).isoformat()
    meta.ownerReferences.append(owners.controller_reference(kinds.by_resource(RESOURCE), cron_job))
    return job


def _is_scheduled(cron_job: batch.CronJob, job: batch.Job) -> bool:
    """Return whether the Job has the name and annotation that `build_job` would give it."""
    name, _, minute = job.metadata.name.rpartition("-")
    return name == cron_job.metadata.name and minute.isdigit() and TIME in job.metadata.annotations


def _outcome(job: batch.Job) -> str:
    """Return "Complete" or "Failed", or "" if the Job has not finished."""
    for condition_type in ("Complete", "Failed"):
        if readiness.is_true(job.status.conditions, condition_type):
            return condition_type
    return ""


def _beyond_history_limits(cron_job: batch.CronJob, jobs: Iterable[CacheEntry]) -> list[CacheEntry]:
    """Return the oldest finished Jobs beyond the history limits."""
    surplus: list[CacheEntry] = []
    for condition_type, limit in (
        ("Complete", cron_job.spec.successfulJobsHistoryLimit),
        ("Failed", cron_job.spec.failedJobsHistoryLimit),
    ):
        finished = [
            job for job in jobs if readiness.is_true(job.message.status.conditions, condition_type)
        ]
        finished.sort(key=lambda job: (job.message.status.startTime.seconds, job.key.name))
        surplus += finished[: max(0, len(finished) - limit)]
    return [job for job in surplus if not job.message.metadata.HasField("deletionTimestamp")]


def _deletion(owner: PodOwner, job: CacheEntry) -> WriteAction:
    return WriteAction(
        Intent.deletion_of(job),
        owner.event(events.EventSeverity.NORMAL, "SuccessfulDelete", "Deleted job {name}"),
    )


REGISTRATION = ControllerRegistration(
    create=lambda _: CronJobController(), runs_in_plan=False, order=90
)
