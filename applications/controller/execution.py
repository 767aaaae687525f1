"""Carries out a release that has a number, and takes it back if it fails (I20, I22).

    Releasing (each step) -> Watching -> Succeeded
    Releasing or Watching -> RollingBack -> Failed, or at once Failed if nothing has served

Every write is committed together with the release's progress, and as the release's author, who must
still be allowed to make it (I15). A rollback needs no permission, and never touches a claim. In
both directions, a workload gets a volume only after its previous writer has stopped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.messages import copy_of
from holdfast.api.objects import configuration, events, rollouts
from holdfast.api.values import times
from holdfast.applications.controller import (
    authorship,
    backup_step,
    previous_writers,
    release_writes,
    stranded_data,
    surroundings,
)
from holdfast.applications.controller.authorship import CONTROLLER
from holdfast.applications.controller.evaluation import StepResult
from holdfast.applications.controller.release_writes import POLL_S, set_message, with_phase
from holdfast.applications.model import descriptions, kinds, objects, records
from holdfast.applications.model.records import (
    ObjectChange,
    PlannedStep,
    ReleasePhase,
    ReleaseRecord,
    StepPurpose,
)
from holdfast.applications.model.service_workloads import has_ended
from holdfast.applications.planner import rollbacks, steps
from holdfast.control.controllers.reconcile import Decision, WriteAction
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.backups import team_rules
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import load_rules
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store.commands import ATOMIC_BYTES_MAX, ATOMIC_WRITES_MAX

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseStatus
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.controller.evaluation import ReleaseEvaluator
    from holdfast.applications.model.names import ObjectName
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

WRITES_MAX = ATOMIC_WRITES_MAX - 1
"""The most writes in one commit, which also has the release's status."""
WRITE_S_MAX = 120.0
"""How long one commit is repeated while it loses races or, in a rollback, is rejected."""
RETRY_S = 5.0
ROLLBACK_S = 120.0
"""How long a rollback waits for the earlier pods."""
RECORD_S = 10.0
"""How long a release that awaits no pods waits for the configuration controller."""
STEP_MARGIN_S = 3900.0
"""How long a step may last beyond the start times of its pods. A release command has an hour."""
SOURCE = events.EventSource(records.CONTROLLER)


@dataclass(slots=True)
class ExecutionMemory:
    """What the leader remembers about the release that it carries out."""

    record: ReleaseRecord | None = None
    keepable: frozenset[str] = frozenset()
    """The result of `rollbacks.keepable_services`."""
    rollback: Sequence[PlannedStep] = ()
    """The last steps in the status, if this leader has planned them."""
    amended: records.StoredRecord | None = None
    """The record with what a rollback that keeps images has left in effect."""
    rejection: str = ""
    """Why its last commit was rejected."""
    attempt: tuple[int, int, float] = (-1, -1, 0.0)
    """The step and the position of the present commit, and when that was first tried."""
    is_careful: bool = False
    """Whether the rollback writes one object at a time, in order to find one that is rejected."""
    retry_at: float = 0.0
    """When a rejected write of the rollback is tried again, or 0."""
    reported_at: int = 0
    """The second in which the status last got a new list of what the step waits for."""


class Execution:
    """One reconcile of an unfinished release that has a number."""

    def __init__(
        self,
        view: ClusterView,
        entry: CacheEntry[ApplicationRelease],
        memory: ExecutionMemory,
        evaluator: ReleaseEvaluator,
        now: float,
    ) -> None:
        self._view, self._entry, self._memory = view, entry, memory
        self._evaluator, self._now = evaluator, now
        self._release, self._status = entry.message, entry.message.status
        self._namespace, self._since = entry.key.namespace, self._status.since.seconds
        self._author = authorship.identity_of(self._release.spec.author)

    @property
    def _record(self) -> ReleaseRecord:
        assert self._memory.record is not None, "it is loaded first"
        return self._memory.record

    def run(self, history: Sequence[ApplicationRelease], *, is_followed: bool) -> Decision:
        """Return the next step. `is_followed` says whether a later release waits."""
        if self._memory.record is None:
            return self._load()
        if self._now < self._memory.retry_at:
            return Decision(requeue_at=self._memory.retry_at)
        rejection, self._memory.rejection = self._memory.rejection, ""
        if self._status.phase == ReleasePhase.ROLLING_BACK:
            if records.is_busy(self._release):
                return self._roll_back(rejection)
            waiting = self._await_rollback(is_followed=is_followed)
            return self._end_rollback(history, rejection) if waiting is None else waiting
        if rejection:
            return self._fail(rejection)
        try:
            with release_writes.as_api_error():
                return self._advance(self._record.steps[self._status.step], is_followed=is_followed)
        except ApiError as error:
            return self._fail(error.message)

    def holds_queue(self) -> bool:
        """Return whether the next release must wait.

        It does not interrupt a database that starts on a new image, because a rollback must know
        whether that has converted its files.
        """
        phase = self._status.phase
        is_upgrading = not self._memory.keepable <= {*self._status.keptServices}
        return (
            records.is_busy(self._release)
            or phase == ReleasePhase.ROLLING_BACK
            or (phase == ReleasePhase.RELEASING and is_upgrading)
        )

    def _load(self) -> Decision:
        secrets = surroundings.secrets_of(self._view, self._namespace, self._status.recordSecrets)

        def load() -> Decision:
            load_rules()  # The evaluator needs them, and their import takes too long for the loop.
            try:
                with release_writes.as_api_error():
                    record = records.load(self._release, secrets)
                    self._memory.keepable = rollbacks.keepable_services(record)
            except ApiError as error:
                return self._end_in_place(self._status, error.message)
            self._memory.record = record
            return Decision(requeue_at=self._now)

        return Decision(deferred=load)

    def _advance(self, step: PlannedStep, *, is_followed: bool) -> Decision:
        if step.purpose is StepPurpose.BACKUP:
            return self._back_up()
        is_written = records.is_written(self._release)
        if (writer := self._previous_writer(self._record.steps, self._status.step)) is not None:
            if self._is_overdue(writer):
                return self._fail(f"pod/{writer.metadata.name} has not stopped using its volume")
            status = copy_of(self._status)
            set_message(
                status, f"waiting for pod/{writer.metadata.name} to stop and free its volume"
            )
            return self._progress(status)
        if not is_written:
            return self._write_step(step)
        if step.purpose is StepPurpose.STOP:
            is_over = self._has_stopped(step)
            return self._progress(self._next_step(self._status) if is_over else self._status)
        return self._await_step(step, is_followed=is_followed)

    def _back_up(self) -> Decision:
        if self._status.backup:
            is_complete = backup_step.is_complete(self._view, self._release)
            return self._progress(self._next_step(self._status) if is_complete else self._status)
        status = copy_of(self._status)
        if (backup := backup_step.backup_for(self._view, self._release, self._now)) is None:
            set_message(status, "waiting for another backup of the namespace")
            return self._progress(status)
        if expired := team_rules.displaced_by(self._view, backup)[:WRITES_MAX]:
            deletions = [Intent.deletion_of(each)._replace(caller=CONTROLLER) for each in expired]
            return self._commit(deletions, status)
        status.backup, status.since.seconds = backup.metadata.name, int(self._now)
        status.written = len(status.steps[status.step].objects)
        set_message(status, f"waiting for the backup {status.backup}")
        creation = Intent(IntentVerb.CREATE, backups.BACKUPS, "", status.backup, backup)
        return self._commit([creation], status)

    def _next_step(self, previous: ApplicationReleaseStatus) -> ApplicationReleaseStatus:
        status = copy_of(previous)
        status.step, status.since.seconds = status.step + 1, int(self._now)
        status.ClearField("written")
        if status.phase == ReleasePhase.RELEASING:
            status.ClearField("message")
        return status

    def _previous_writer(self, planned: Sequence[PlannedStep], index: int) -> Pod | None:
        """Return a pod that must stop before a step is written, or before a Stop step ends."""
        if planned[index].purpose is StepPurpose.STOP:
            waiting = planned[index + 1].changes if records.is_written(self._release) else ()
        else:
            waiting = () if self._status.written else planned[index].changes
        return previous_writers.find(self._view, self._namespace, waiting)

    def _has_stopped(self, step: PlannedStep) -> bool:
        """Return whether a step has scaled its workloads down, or has waited long enough.

        A ReplicaSet that has not been scaled yet may be about to create a pod.
        """
        return self._now >= self._since + previous_writers.STOP_MARGIN_S or all(
            previous_writers.is_scaled_down(self._view, entry)
            for entry in filter(None, map(self._live, step.awaited))
        )

    def _is_overdue(self, writer: Pod) -> bool:
        return self._now >= self._since + previous_writers.patience_s(writer)

    def _has_tried_for_long(self) -> bool:
        position = self._status.step, self._status.written
        if self._memory.attempt[:2] != position:
            self._memory.attempt = *position, self._now
        return self._now >= self._memory.attempt[2] + WRITE_S_MAX

    def _write_step(self, step: PlannedStep) -> Decision:
        batch = step.changes[self._status.written :][:WRITES_MAX]
        if self._has_tried_for_long():
            return self._fail("its objects keep changing, or cannot be deleted")
        entries = [self._live(change.key) for change in batch]
        needed = [access for change in batch for access in release_writes.access_of(change)]
        needed += [
            (IntentVerb.UPDATE if entry else IntentVerb.CREATE, change.resource, change.name)
            for change, entry in zip(batch, entries, strict=True)
            if change.after not in (None, change.before) and change.kind != "Job"
        ]
        authorship.authorize(self._view, self._author, self._namespace, needed)
        status = copy_of(self._status)
        status.since.seconds = int(self._now)
        status.ClearField("message")
        is_owned = step.purpose in records.TASKS
        return Decision(deferred=lambda: self._write(batch, entries, status, is_owned=is_owned))

    def _write(
        self,
        batch: Sequence[ObjectChange],
        entries: Sequence[CacheEntry | None],
        status: ApplicationReleaseStatus,
        *,
        is_owned: bool = False,
    ) -> Decision:
        """Return the commit of as many changes as fit into one, counted in a copy of the status."""
        intents: list[Intent] = []
        size_bytes, writes = self._entry.size, 0
        for change, entry in zip(batch, entries, strict=True):
            try:
                with release_writes.as_api_error():
                    intent = release_writes.intent_of(change, entry, status.spec, self._namespace)
            except ApiError as error:
                self._memory.rejection = error.message
                return Decision(requeue_at=self._now)
            if intent is not None and intent.message is None and change.after is not None:
                # The deletion of an object cannot share a commit with its creation.
                return self._commit([intent], None)
            # The managed fields may be as large as the object.
            size_bytes += 2 * intent.message.ByteSize() if intent and intent.message else 0
            writes += release_writes.store_writes_max(intent, entry) if intent else 0
            if (size_bytes > ATOMIC_BYTES_MAX * 0.9 or writes > WRITES_MAX) and intents:
                break
            if intent is not None:
                intent = release_writes.in_maintenance(self._view, self._release, intent)
                if is_owned or objects.assets_of(change.after):
                    intent = release_writes.owned_by(self._release, intent)
                intents.append(intent)
            status.written += 1
        if len(intents) > 1 or size_bytes <= ATOMIC_BYTES_MAX * 0.9:
            return self._commit(intents, status)
        # It is too large for an atomic commit, so it must not lose a race while the status wins.
        for intent in intents:
            if intent.message is not None:
                intent.message.metadata.ClearField("resourceVersion")
        unpinned = [intent._replace(expect_revision=None) for intent in intents]
        return replace(self._commit(unpinned, status), atomic=False)

    def _await_step(self, step: PlannedStep, *, is_followed: bool) -> Decision:
        # `compose up` awaits nothing, so no crash may fail it, however soon that comes.
        awaits = any(s.awaited for s in self._record.steps if s.purpose is not StepPurpose.STOP)
        awaits |= self._record.is_watched
        result = self._evaluate(step.awaited) if awaits else StepResult(self._has_begun(step))
        status = copy_of(self._status)
        self._note_ready(status, result)
        if result.failure:
            return self._fail(_describe_failure(step, result), result, status)
        is_last = self._status.step == len(self._record.steps) - 1
        # The next release may be the repair, and can take over only once the workers are written.
        rest = [each.purpose for each in self._record.steps[self._status.step :]]
        is_cut_short = is_followed and rest == [StepPurpose.ROLLOUT] * 2
        if (result.is_ready and not is_last) or is_cut_short:
            return self._progress(self._next_step(status))
        is_watched = status.phase == ReleasePhase.WATCHING
        if result.is_ready and self._record.is_watched and not is_watched:
            return self._progress(with_phase(status, ReleasePhase.WATCHING, self._now, ""))
        is_timed = is_watched and not result.is_promoted
        ends_at = self._since + self._window_s(step.awaited) if is_timed else 0.0
        if result.is_ready and self._now >= ends_at and not result.must_wait:
            return self._progress(with_phase(status, ReleasePhase.SUCCEEDED, self._now, ""))
        waited_s = self._now - max(ends_at, self._since)
        if waited_s >= STEP_MARGIN_S and waited_s >= STEP_MARGIN_S + self._start_s(step.awaited):
            return self._fail(f"it has taken too long: {result.waiting}", result, status)
        # The list changes with each service, and each write has the whole description.
        if not (status.message and result.waiting) or self._memory.reported_at != int(self._now):
            set_message(status, result.waiting)
            if status.message != self._status.message:
                self._memory.reported_at = int(self._now)
        return self._progress(status)

    def _has_begun(self, step: PlannedStep) -> bool:
        """Return whether the Deployments show the step's variables and files in their generation.

        Until then, a client could take the old pods for the result.
        """
        lookup = partial(workloads.message_of, self._view, self._namespace)
        written = (self._live(each.key) for each in step.changes if each.kind == "Deployment")
        return self._now >= self._since + RECORD_S or all(
            configuration.is_current(entry.message, lookup)
            or configuration.record_of(entry.message).error
            for entry in filter(None, written)
        )

    def _note_ready(self, status: ApplicationReleaseStatus, result: StepResult) -> None:
        kept = {*status.keptServices} | (result.ready_services & self._memory.keepable)
        status.keptServices[:] = sorted(kept)

    def _evaluate(self, awaited: Sequence[ObjectName]) -> StepResult:
        return self._evaluator.evaluate(self._view, self._release, awaited, self._since, self._now)

    def _window_s(self, awaited: Sequence[ObjectName]) -> float:
        """Return how long new pods are watched. An edit of a Deployment's annotation counts."""
        default_s, windows = descriptions.watch_s(self._status.spec), []
        for entry in filter(None, (self._live(key) for key in awaited if key[0] == "Deployment")):
            windows.append(default_s)
            with contextlib.suppress(ValueError):
                text = entry.message.metadata.annotations.get(rollouts.ROLLBACK_WINDOW, "")
                windows[-1] = times.parse_field_duration_s(text) if text else default_s
        return max(windows, default=0.0)

    def _start_s(self, awaited: Sequence[ObjectName]) -> float:
        """Return how long the pods of some workloads may take to be replaced, one by one."""
        spec, keys = self._status.spec, {*awaited}
        return sum(
            (
                max(service.update.startSeconds, descriptions.START_S)
                + service.pod.terminationGracePeriodSeconds
            )
            * descriptions.replicas_of(service)
            for service in spec.services
            if descriptions.workload_of(spec, service) in keys
        )

    def _fail(
        self,
        message: str,
        result: StepResult | None = None,
        latest: ApplicationReleaseStatus | None = None,
    ) -> Decision:
        status = with_phase(latest or self._status, ReleasePhase.ROLLING_BACK, self._now, message)
        status.failedStep = status.step
        if result is not None:
            status.failedService, status.failedPods = result.failed_service, result.failed_pods
            if result.crash is not None:
                status.crash.CopyFrom(result.crash)
        ready = {*status.keptServices} - {status.failedService}
        status.keptServices[:] = rollbacks.kept_services(self._record, ready)
        if self._record.is_first:
            return self._end_in_place(status, "")
        return self._plan_rollback(status)

    def _plan_rollback(self, status: ApplicationReleaseStatus) -> Decision:
        """Append the steps of the rollback to a copy of the status, as the objects are now."""
        observe, first = surroundings.observer(self._view, self._release), len(self._record.steps)
        # It keeps the list of what it has stopped, and nothing else of an earlier attempt.
        stops = [copy_of(each) for each in status.steps[first:] if each.purpose == StepPurpose.STOP]

        def plan() -> Decision:
            release = ApplicationRelease(metadata=self._release.metadata, status=status)
            try:
                with release_writes.as_api_error():
                    planned = rollbacks.plan_rollback(release, self._record, observe(status.spec))
            except ApiError as error:
                return self._end_in_place(status, f"it could not be rolled back: {error.message}")
            self._memory.rollback = planned.steps
            del status.steps[first:]
            status.steps.extend([*stops, *map(steps.to_message, planned.steps)])
            status.rollbackStep, status.step = first, first + len(stops)
            status.ClearField("written")
            return Decision([release_writes.status_write(self._entry, status)], self._now)

        return Decision(deferred=plan)

    def _roll_back(self, rejection: str) -> Decision:
        memory, status = self._memory, copy_of(self._status)
        index = status.step - len(status.steps) + len(memory.rollback)
        stored = [len(step.objects) for step in status.steps[-len(memory.rollback) :]]
        if index < 0 or stored != [len(step.changes) for step in memory.rollback]:
            return self._plan_rollback(status)
        step, writer = memory.rollback[index], self._previous_writer(memory.rollback, index)
        if writer is not None and not self._is_overdue(writer):
            return Decision(requeue_at=self._now + POLL_S)
        if records.is_written(self._release):
            if not self._has_stopped(step):
                return Decision(requeue_at=self._now + POLL_S)
            following = self._next_step(status)
            following.since.CopyFrom(
                status.since
            )  # The next step must not wait for that pod again.
            return self._progress(following)
        is_overdue = self._has_tried_for_long()
        if memory.is_careful and is_overdue:
            status.written += 1
            cause = rejection or f"{step.changes[self._status.written].name} keeps changing"
            set_message(status, f"{status.message}; a part could not be rolled back: {cause}")
            memory.retry_at = 0.0
            return self._progress(status)
        if memory.is_careful and rejection and not memory.retry_at:
            memory.rejection, memory.retry_at = rejection, self._now + RETRY_S
            return Decision(requeue_at=memory.retry_at)
        memory.is_careful, memory.retry_at = memory.is_careful or bool(rejection) or is_overdue, 0.0
        changes = step.changes[status.written :][: 1 if memory.is_careful else WRITES_MAX]
        batch = [self._without_rival(change, status) for change in changes]
        entries = [self._live(change.key) for change in batch]
        return Decision(deferred=lambda: self._write(batch, entries, status))

    def _without_rival(
        self, change: ObjectChange, status: ApplicationReleaseStatus
    ) -> ObjectChange:
        """Return a change that starts no second writer, and say so in a copy of the status."""
        if change.kind != "Deployment" or change.after is None:
            return change
        if (writer := previous_writers.find(self._view, self._namespace, [change])) is None:
            return change
        set_message(
            status,
            f"{status.message}; {change.name} stays stopped. When pod/{writer.metadata.name} is"
            f" gone, run `holdfast scale deployment/{change.name}"
            f" --replicas={change.after['spec'].get('replicas', 1)} -n {self._namespace}`",
        )
        return change._replace(after=objects.scaled(change.after, 0))

    def _await_rollback(self, *, is_followed: bool) -> Decision | None:
        """Wait for the earlier pods, and bring back an image whose data they cannot open."""
        awaited = [
            (each.kind, each.name) for each in self._status.steps[-1].objects if each.awaited
        ]
        spec, kept = self._status.spec, {*self._status.keptServices}
        downgraded = {
            each.name
            for each in spec.services
            if each.name in self._memory.keepable - kept
            if descriptions.workload_of(spec, each) in awaited
        }
        stranded = stranded_data.find(self._view, self._release, downgraded)
        if {*(keeping := rollbacks.kept_services(self._record, kept | stranded))} > kept:
            status = with_phase(self._status, ReleasePhase.ROLLING_BACK, self._now)
            status.keptServices[:] = keeping
            return self._plan_rollback(status)
        # The Job goes with the release, so even a later release waits for it.
        is_restoring = not all(map(has_ended, self._asset_jobs()))
        if is_restoring and self._now < self._since + ROLLBACK_S:
            return Decision(requeue_at=self._now + POLL_S)
        if (downgraded or not is_followed) and self._now < self._since + ROLLBACK_S:
            result = self._evaluate(awaited)
            is_over = is_followed or result.is_ready or bool(result.failure)
            if not (is_over and downgraded <= result.ready_services | stranded):
                return Decision(requeue_at=self._now + POLL_S)
        return None

    def _asset_jobs(self) -> list[Job]:
        """Return the Jobs with which the rollback takes assets back."""
        awaited = (each for each in self._status.steps[-1].objects if each.awaited)
        entries = (self._live((each.kind, each.name)) for each in awaited if each.kind == "Job")
        return [entry.message for entry in entries if entry is not None]

    def _end_rollback(self, history: Sequence[ApplicationRelease], rejection: str) -> Decision:
        status = with_phase(self._status, ReleasePhase.FAILED, self._now)
        status.warnings.extend(
            f"the assets may still be this release's: see `holdfast why job/{job.metadata.name}"
            f" -n {self._namespace}`"
            for job in self._asset_jobs()
            if not job.status.succeeded
        )
        # If a policy or a quota rejects the rest, the release ends without it.
        if rejection:
            status.warnings.append(f"the rollback could not be recorded in full: {rejection}")
            return self._end(status, [])
        if status.keptServices:
            if (amended := self._memory.amended) is None:
                return self._amend()
            with contextlib.suppress(ApiError):
                if creation := release_writes.missing_secret(self._view, amended.secrets):
                    return self._commit([creation._replace(caller=CONTROLLER)], None)
                status.recordSecrets[:] = [each.metadata.name for each in amended.secrets]
                status.recordDigest = amended.digest
            status.warnings.extend(
                f"{name} keeps its new image and command, because it has used its data with them"
                for name in status.keptServices
            )
        status.warnings.extend(
            f"{name} keeps its new value, because the earlier one may no longer work. To return to"
            f" that: holdfast app undo {status.fallback} --variables restore"
            f" -a {status.spec.name} -n {self._namespace}"
            for name in status.rotatedVariables
        )
        repeated = _lost_overrides(self._release, history)
        status.warnings.extend(
            f"release {each.status.number} ({each.spec.summary}) is released again"
            for each in repeated
        )
        return self._end(status, [*map(_repetition_of, repeated)])

    def _amend(self) -> Decision:
        observe = surroundings.observer(self._view, self._release)

        def amend() -> Decision:
            try:
                with release_writes.as_api_error():
                    observed = observe(self._status.spec)
                    fallback = rollbacks.plan_rollback(
                        self._release, self._record, observed
                    ).fallback
                    record = self._record._replace(fallback=fallback)
                    self._memory.amended = records.store(record, self._release)
            except ApiError as error:
                self._memory.rejection = error.message
            return Decision(requeue_at=self._now)

        return Decision(deferred=amend)

    def _end_in_place(self, latest: ApplicationReleaseStatus, addition: str) -> Decision:
        """End the release as failed, and leave its objects as they are."""
        has_cause = latest.phase == ReleasePhase.ROLLING_BACK
        message = "; ".join(filter(None, (latest.message * has_cause, addition)))
        status = with_phase(latest, ReleasePhase.FAILED, self._now, message)
        return Decision([self._failure_write(status, self._entry)], self._now)

    def _end(self, status: ApplicationReleaseStatus, creations: Sequence[Intent]) -> Decision:
        subject = self._view.get(
            kinds.APPLICATIONS, self._namespace, self._release.spec.application
        )
        actions = [WriteAction(each, on_failure=self._on_rejected) for each in creations]
        actions.append(self._failure_write(status, subject or self._entry))
        return Decision(actions, self._now, atomic=bool(creations))

    def _failure_write(self, status: ApplicationReleaseStatus, subject: CacheEntry) -> WriteAction:
        text = records.describe_failure(ApplicationRelease(status=status))
        event = event_about(SOURCE, subject, "ReleaseFailed", text, warning=True)
        return replace(release_writes.status_write(self._entry, status), success_event=event)

    def _live(self, key: ObjectName) -> CacheEntry | None:
        return self._view.get(records.resource_of(key[0]), self._namespace, key[1])

    def _on_rejected(self, message: str) -> None:
        self._memory.rejection = message

    def _progress(self, status: ApplicationReleaseStatus) -> Decision:
        return release_writes.progress(self._entry, status, self._now)

    def _commit(
        self, intents: Sequence[Intent], status: ApplicationReleaseStatus | None
    ) -> Decision:
        actions = [WriteAction(intent, on_failure=self._on_rejected) for intent in intents]
        if status is not None:
            actions.append(release_writes.status_write(self._entry, status))
        requeue_at = self._now + POLL_S if status is None else self._now
        return Decision(actions, requeue_at, atomic=True, caller=self._author)


def _describe_failure(step: PlannedStep, result: StepResult) -> str:
    if step.purpose is StepPurpose.ASSETS:
        cause = result.failure.removeprefix(f"job/{step.awaited[0][1]} failed: ")
        return cause if cause == result.failure else f"the update of the assets failed: {cause}"
    if (task := records.TASKS.get(step.purpose)) is None:
        return result.failure
    cause = result.failure.removeprefix(f"job/{step.awaited[0][1]} failed: ")
    is_other = cause == result.failure and step.purpose is StepPurpose.CHECK
    return cause if is_other else f"the {task.noun} failed: {cause}"


def _lost_overrides(
    failed: ApplicationRelease, history: Sequence[ApplicationRelease]
) -> list[ApplicationRelease]:
    """Return the changes of `holdfast app` that a rollback has taken back with a later release.

    An undo was meant to take back those before it.
    """
    lost: list[ApplicationRelease] = []
    for each in reversed(history):
        is_taken_back = each.status.phase == ReleasePhase.SUPERSEDED or each is failed
        if not is_taken_back or each.spec.HasField("undo"):
            break
        if each.spec.HasField("overrides") and each is not failed:
            lost.insert(0, each)
    return [each for each in lost if 0 < failed.status.fallback < each.status.number]


def _repetition_of(release: ApplicationRelease) -> Intent:
    again = ApplicationRelease(spec=release.spec)
    meta = again.metadata
    meta.namespace, meta.generateName = release.metadata.namespace, f"{release.spec.application}-"
    meta.annotations.update({authorship.REPEATS: str(release.status.number)})
    return Intent(IntentVerb.CREATE, kinds.RELEASES, meta.namespace, "", again, caller=CONTROLLER)
