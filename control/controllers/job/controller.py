"""Reconciles a Job: counts its finished pods, decides its outcome and manages its active pods.

It also deletes finished Jobs after their `ttlSecondsAfterFinished`.

The tally (`PodTally`) is the index of pods by owner that the workload controllers share. A pod is
"uncounted" while it still has the tracking finalizer and the Job's status does not include it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds, selectors
from holdfast.api.batch.v1 import batch_pb2 as batch
from holdfast.api.messages import copy_of
from holdfast.api.objects import dependencies, events, owners, readiness
from holdfast.api.objects.conditions import set_count
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers.job import completion, earlier_runs, parallelism, pods, tracking
from holdfast.control.controllers.job.tracking import JobSnapshot
from holdfast.control.controllers.ownership import PodOwner, pod_event_handler
from holdfast.control.controllers.pod_tally import PodTally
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
from holdfast.control.controllers.updates import update_object
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate

RESOURCE = "jobs.batch"
PODS = "pods"
SOURCE = events.EventSource("job-controller")
MANAGER = "kubernetes.io/job-controller"
"""This controller's value of `spec.managedBy`. Jobs with another value are ignored."""
CREATIONS_MAX = 100
"""The most indexed pods created in one decision. Each needs its own protobuf message."""
RECORDING_S_MAX = 60.0
"""How long a Job may outlast its TTL, so that its CronJob can record its success."""
FINAL = {tracking.SUCCESS: "Complete", tracking.FAILURE: "Failed"}
"""The final condition that follows SuccessCriteriaMet or FailureTarget once the pods are gone."""


class JobBackoff(NamedTuple):
    """A Job's pod failures since its last success."""

    uid: str
    """That of the Job. One that replaces it at once has the same key, but no failures."""
    number: int = 0
    """How many pods have failed since the last success."""
    last: int = 0
    """The time of the last failure, in Unix seconds."""
    counted: frozenset[str] = frozenset()
    """The UIDs of the pods that were counted last, so that a retried write counts none twice."""

    @property
    def not_before(self) -> float:
        """Return the earliest time at which another pod may be created."""
        return self.last + parallelism.delay_s(self.number)


class JobController:
    """Reconciles Jobs. It replaces failed pods with an exponential backoff for each Job."""

    name = "job-controller"
    interval_s = 0.025
    """The minimum time between two reconciles of one key."""

    def __init__(self, tally: PodTally | None = None) -> None:
        """Create the controller. `tally` may be shared with other controllers."""
        self._tally = tally or PodTally()
        self._failures: dict[ReconcileKey, JobBackoff] = {}
        self._uncounted: dict[str, dict[str, None]] = {}  # pod names by their owner's uid
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: own_key,
            "pods": self._pod_changed,
        }
        self._owner_keys = pod_event_handler(self._tally, RESOURCE)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step for a Job, or remove the finalizer of a pod whose Job is gone."""
        if key.resource == PODS:
            pod = view.get(PODS, key.namespace, key.name)
            if pod is None or not _is_orphaned(view, pod):
                return NOTHING
            return Decision([WriteAction(_remove_tracking_finalizer(pod))])
        entry = view.get(RESOURCE, key.namespace, key.name)
        if entry is None:
            self._failures.pop(key, None)
            return NOTHING
        job: batch.Job = entry.message
        if job.spec.managedBy not in ("", MANAGER):
            return NOTHING
        final_condition = _final_condition(job.status)
        if useless := earlier_runs.useless(view, job, has_ended=final_condition is not None):
            deletions = [WriteAction(Intent.deletion_of(pod)) for pod in useless[:WRITES_MAX]]
            return Decision(deletions, now)
        if final_condition is not None or job.metadata.HasField("deletionTimestamp"):
            self._failures.pop(key, None)
            owned = view.by_index(PODS, "owner", job.metadata.uid)
            removals = [
                WriteAction(_remove_tracking_finalizer(pod_entry))
                for pod_entry in owned
                if pods.is_tracked(pod_entry.message)
            ]
            if not removals:
                return _apply_ttl(view, entry, final_condition, now)
            return Decision(removals[:WRITES_MAX], now if len(removals) > WRITES_MAX else None)
        owner = PodOwner(kinds.by_resource(RESOURCE), job, SOURCE)
        selector = selectors.from_message(job.spec.selector)
        actions = owner.claim_pods(
            view, self._tally, selector, finished=True, finalizer=pods.TRACKED
        )
        if actions:
            return Decision(actions)
        uid, namespace = job.metadata.uid, key.namespace
        names = self._uncounted.get(uid, ())
        uncounted = (cached for name in names if (cached := view.get(PODS, namespace, name)))
        list_pods = partial(view.by_index, PODS, "owner", uid)
        snapshot = JobSnapshot(job, self._tally.groups_of(uid), uncounted, list_pods, now)
        count_result = tracking.count(snapshot)
        if count_result.pods:
            self._record_failures(key, job, count_result.pods)
            actions = [
                _write_status(job, count_result.status),
                *(WriteAction(_remove_tracking_finalizer(e)) for e in count_result.pods),
            ]
            return Decision(actions, now, atomic=True)
        status = _status_with_counts(snapshot)
        if snapshot.decided is None and (result := completion.evaluate(snapshot)):
            tracking.set_outcome(status, *result, now)
            return Decision([_write_status(job, status)], now)
        if snapshot.decided is not None:
            return self._finish(view, owner, snapshot, status)
        return self._manage_pods(view, key, owner, snapshot, status)

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        is_tracked = update.new is not None and pods.is_tracked(update.new.message)
        if is_tracked or self._uncounted:
            self._index_uncounted(update)
        keys = self._owner_keys(view, update)
        if is_tracked and update.new is not None and _is_orphaned(view, update.new):
            pod_key = update.new.key
            return (*keys, ReconcileKey(pod_key.namespace, pod_key.name, resource=PODS))
        job_key = _job_of_restarted_pod(update) if is_tracked else None
        return keys if job_key is None else (*keys, job_key)

    def _index_uncounted(self, update: CacheUpdate) -> None:
        """Update the index of pods that may have finished and have not been counted."""
        old, new = update.old, update.new
        awaits_counting = new is not None and new.owner and _may_have_ended(new.message)
        if awaits_counting and new is not None:
            self._uncounted.setdefault(new.owner, {})[new.key.name] = None
        if old is not None and not (awaits_counting and new is not None and new.owner == old.owner):
            multimaps.discard(self._uncounted, old.owner, old.key.name)

    def _finish(
        self, view: ClusterView, owner: PodOwner, snapshot: JobSnapshot, status: batch.JobStatus
    ) -> Decision:
        """Delete the remaining active pods, and mark the Job as finished once they are gone."""
        decided, job = snapshot.decided, snapshot.job
        assert decided is not None
        actions = [owner.delete_pod(view, pod.metadata.name) for pod in snapshot.active]
        if actions:
            return Decision(actions[:WRITES_MAX])
        if snapshot.terminating_count:
            return Decision(_write_status_if_changed(job, status))
        condition_type = FINAL[decided.type]
        readiness.set_condition(
            status.conditions, condition_type, "True", snapshot.now, decided.reason, decided.message
        )
        if condition_type == "Complete":
            status.completionTime.seconds = int(snapshot.now)
            event = owner.event(events.EventSeverity.NORMAL, "Completed", "Job completed")
        else:
            event = owner.event(events.EventSeverity.WARNING, decided.reason, decided.message)
        has_ttl = job.spec.HasField("ttlSecondsAfterFinished")
        return Decision([_write_status(job, status, event)], snapshot.now if has_ttl else None)

    def _manage_pods(
        self,
        view: ClusterView,
        key: ReconcileKey,
        owner: PodOwner,
        snapshot: JobSnapshot,
        status: batch.JobStatus,
    ) -> Decision:
        """Create and delete pods so that the desired number is active."""
        job = snapshot.job
        pending_events = _sync_suspended(owner, status, job.spec.suspend, snapshot.now)
        not_before = self._backoff_of(key, job).not_before
        can_create = accepts_new_objects(view, job.metadata.namespace)
        limit = owner.creations_max(CREATIONS_MAX if snapshot.indexed else WRITES_MAX - 1)
        steps = parallelism.next_steps(snapshot, not_before, limit if can_create else 0)
        actions = [
            action
            for pod in steps.delete[: WRITES_MAX - 1]
            for action in _end_without_counting(view, owner, pod)
        ]
        if steps.number:  # how many pods without a completion index to create
            template = pods.template(job)
            successors = earlier_runs.successors(view, job, template)[: steps.number]
            actions += (owner.create_pods(each, 1)[0] for each in successors)
            actions += owner.create_pods(template, steps.number - len(successors))
        for index in steps.create:  # the completion indexes that get a new pod
            template = pods.template(job, index)
            if snapshot.by_index:  # the Job has a backoffLimitPerIndex
                _carry_failure_counts(snapshot, index, template)
            actions += owner.create_pods(template, 1, f"-{index}")
        actions += _write_status_if_changed(job, status)
        due = [at for at in (steps.requeue_at, completion.deadline(snapshot)) if at is not None]
        return Decision(actions, min(due, default=None), pending_events)

    def _backoff_of(self, key: ReconcileKey, job: batch.Job) -> JobBackoff:
        backoff, uid = self._failures.get(key), job.metadata.uid
        return backoff if backoff and backoff.uid == uid else JobBackoff(uid)

    def _record_failures(
        self, key: ReconcileKey, job: batch.Job, finished: Iterable[CacheEntry]
    ) -> None:
        """Update the Job's count of failures since its last success."""
        backoff = self._backoff_of(key, job)
        failure_count, last_failure_at = backoff.number, backoff.last
        new_pods = [
            entry.message for entry in finished if entry.message.metadata.uid not in backoff.counted
        ]
        for pod in sorted(new_pods, key=pods.ended_at):
            failed = pod.status.phase != "Succeeded"
            failure_count, last_failure_at = (
                (failure_count + 1, pods.ended_at(pod)) if failed else (0, 0)
            )
        uids = frozenset(entry.message.metadata.uid for entry in finished)
        self._failures[key] = JobBackoff(backoff.uid, failure_count, last_failure_at, uids)


def _end_without_counting(
    view: ClusterView, owner: PodOwner, pod: core.Pod
) -> Sequence[WriteAction]:
    """Delete or stop a pod that the Job no longer wants, without counting it as a failure.

    The write also removes the tracking finalizer. It is rejected if the pod has changed, so a pod
    that finishes at the same moment is still counted.
    """
    entry = view.get(PODS, pod.metadata.namespace, pod.metadata.name)
    assert entry is not None, "the pod came from this view"
    if earlier_runs.must_stay(owner.message, pod):
        return update_object(entry, lambda copy: earlier_runs.halt(view, copy)).actions
    action = owner.delete_pod(view, pod.metadata.name)
    intent = action.intent._replace(drop_finalizer=pods.TRACKED, expect_revision=entry.revision)
    return [replace(action, intent=intent)]


def _job_of_restarted_pod(update: CacheUpdate) -> ReconcileKey | None:
    """Return the key of a tracked pod's Job if one of its containers has restarted.

    Restarts count against `backoffLimit`, but they change nothing in the tally.
    """
    old, new = update.old, update.new
    if old is None or new is None:
        return None
    owner = owners.controller_of(new.message.metadata)
    if owner is None or pods.restart_count(new.message) <= pods.restart_count(old.message):
        return None
    return ReconcileKey(new.key.namespace, owner.name)


def _may_have_ended(pod: core.Pod) -> bool:
    return not readiness.pod_active(pod) and pods.is_tracked(pod)


def _is_orphaned(view: ClusterView, entry: CacheEntry) -> bool:
    """Return whether a pod waits to be counted by a Job that is gone."""
    if not pods.is_tracked(entry.message):
        return False
    owner = owners.controller_of(entry.message.metadata)
    if owner is None or owner.kind != "Job":
        return True
    job = view.get(RESOURCE, entry.key.namespace, owner.name)
    return job is None or job.message.metadata.uid != owner.uid


def _carry_failure_counts(
    snapshot: JobSnapshot, index: int, template: core.PodTemplateSpec
) -> None:
    """Annotate the next pod of an index with the number of earlier failures."""
    failed_pod = snapshot.awaiting_retry.get(index)
    failures = ignored = 0
    if failed_pod is not None:
        counts_as_failure = snapshot.failure_effect(failed_pod).counts
        failures = pods.number(failed_pod, pods.FAILURES) + counts_as_failure
        ignored = pods.number(failed_pod, pods.IGNORED) + (not counts_as_failure)
    template.metadata.annotations[pods.FAILURES] = str(failures)
    if ignored:
        template.metadata.annotations[pods.IGNORED] = str(ignored)


def _status_with_counts(snapshot: JobSnapshot) -> batch.JobStatus:
    """Return a copy of the status with the current pod counts."""
    status = copy_of(snapshot.job.status)
    set_count(status, "active", snapshot.running)
    status.ready = snapshot.ready
    status.terminating = snapshot.terminating_count
    status.uncountedTerminatedPods.SetInParent()
    job = snapshot.job
    if not status.startTime.seconds and not job.spec.suspend and not dependencies.is_waiting(job):
        status.startTime.seconds = int(snapshot.now)
    return status


def _sync_suspended(
    owner: PodOwner, status: batch.JobStatus, suspended: bool, now: float
) -> list[RecordedEvent]:
    """Update the Suspended condition. A resumed Job gets its full deadline again."""
    condition = readiness.condition(status.conditions, "Suspended")
    if condition is None and not suspended:
        return []
    value, word = ("True", "suspended") if suspended else ("False", "resumed")
    if condition is not None and condition.status == value:
        return []
    reason, message = f"Job{word.capitalize()}", f"Job {word}"
    readiness.set_condition(status.conditions, "Suspended", value, now, reason, message)
    status.ClearField("startTime")
    if not suspended:
        status.startTime.seconds = int(now)
    return [owner.event(events.EventSeverity.NORMAL, word.capitalize(), message)]


def _final_condition(status: batch.JobStatus) -> batch.JobCondition | None:
    """Return the Complete or Failed condition, or None if the Job has not finished."""
    for kind in FINAL.values():
        if readiness.is_true(status.conditions, kind):
            return readiness.condition(status.conditions, kind)  # type: ignore[no-any-return]
    return None


def _apply_ttl(
    view: ClusterView, entry: CacheEntry, final: batch.JobCondition | None, now: float
) -> Decision:
    """Delete a finished Job once its `ttlSecondsAfterFinished` has passed."""
    job: batch.Job = entry.message
    if final is None or not job.spec.HasField("ttlSecondsAfterFinished"):
        return NOTHING
    due = final.lastTransitionTime.seconds + job.spec.ttlSecondsAfterFinished
    if due > now:
        return Decision(requeue_at=float(due))
    if final.type == "Complete" and is_awaited(view, job):
        return Decision(requeue_at=now + 1)
    if now < due + RECORDING_S_MAX and _is_unrecorded(view, job):
        return Decision(requeue_at=now + 1)
    return Decision([WriteAction(Intent.deletion_of(entry))])


def _is_unrecorded(view: ClusterView, job: batch.Job) -> bool:
    """Return whether a Job has succeeded, and the status of its CronJob does not say so yet."""
    owner = owners.controller_of(job.metadata)
    entry = view.get("cronjobs.batch", job.metadata.namespace, owner.name) if owner else None
    if entry is None or not owners.is_controlled_by(job.metadata, entry.message.metadata.uid):
        return False
    return bool(entry.message.status.lastSuccessfulTime.seconds < job.status.completionTime.seconds)


def _remove_tracking_finalizer(entry: CacheEntry) -> Intent:
    """Return the update that removes the tracking finalizer from a pod."""
    pod = entry.copy_message()
    pod.metadata.finalizers.remove(pods.TRACKED)
    return Intent(
        IntentVerb.UPDATE, *entry.key, pod, expect_revision=entry.revision, owns_message=True
    )


def _write_status_if_changed(job: batch.Job, status: batch.JobStatus) -> list[WriteAction]:
    """Return the write that sets the Job's status, or no write if the status is unchanged."""
    return [] if status == job.status else [_write_status(job, status)]


def _write_status(
    job: batch.Job, status: batch.JobStatus, event: RecordedEvent | None = None
) -> WriteAction:
    """Return the write that sets the Job's status. `event` is recorded if it succeeds."""
    return WriteAction(Intent.status_of(RESOURCE, job, status), event)


def is_awaited(view: ClusterView, job: batch.Job) -> bool:
    """Return whether a workload that depends on the Job has yet to record its completion."""
    value = dependencies.job_index_value(job.metadata.namespace, job.metadata.name)
    resources = dependencies.WORKLOADS.values()
    return any(view.by_index(resource, dependencies.INDEX, value) for resource in resources)


REGISTRATION = ControllerRegistration(
    create=lambda context: JobController(context.tally), runs_in_plan=True, order=80
)
