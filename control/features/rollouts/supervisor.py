"""Supervises the rollouts of workloads that ask for automatic rollbacks or canary steps.

Each workload controller has a `RolloutSupervisor`, and consults it before it touches any pod. If
the supervisor has records to write, the controller writes only those, atomically. A revision's
share of requests is therefore stored before its first pod exists, and nothing is done that a new
leader would not find recorded.

The stable revision is the last good one. Without one there is nothing to return to, so the rollout
is an ordinary one. If another template interrupts an undo, the undo's revision becomes the stable
one at once, so that a failure cannot bring back what the user has undone.

While the release of an application changes a Deployment, the supervisor only measures (I22).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.objects import dependencies, events, first_request, last_good, readiness, rollouts
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.rollouts import RevisionPhase, RevisionRecord, RolloutPolicy
from holdfast.api.rollout import status
from holdfast.control.controllers import history
from holdfast.control.controllers.pod_tally import ready_since
from holdfast.control.controllers.reconcile import (
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.supervision import UNSUPERVISED, Supervision
from holdfast.control.features.rollouts import phases, pod_checks, releases, reports
from holdfast.control.features.rollouts.observation import WorkloadObservation
from holdfast.control.features.rollouts.phases import RolloutFacts
from holdfast.control.registry.intents import Intent
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.supervision import RevisionedWorkload, SeriesKey
    from holdfast.control.sessions.request_metrics import FinishedRequests

ATOMIC_WRITES_MAX = 100
HANG_POLL_S = 2.0
NODE_LOSS_S = 15.0
"""How long before a failed analysis the loss or return of a node still explains the errors."""
REPORT_S = 10.0
"""How long a failed analysis is shown to a release. If that goes on, the analysis starts again."""


_WAITING = Supervision(is_waiting=True)


class RolloutSupervisor:
    """Supervises the workloads of one kind. It keeps nothing for those that have not opted in."""

    def __init__(self, source: events.EventSource) -> None:
        self._source = source
        self._observations: dict[ReconcileKey, WorkloadObservation] = {}
        self._by_series: dict[SeriesKey, ReconcileKey] = {}
        self._by_pod_owner: dict[str, ReconcileKey] = {}
        self._released: dict[str, set[str]] = {}  # the workloads in a release, by namespace

    def supervise(self, view: ClusterView, workload: RevisionedWorkload, now: float) -> Supervision:
        """Advance the workload's rollout, and return what its controller must observe."""
        key = ReconcileKey(*workload.entry.key[1:])
        observation = self.forget(key)
        policy = rollouts.policy_of(workload.entry.message)
        if policy is None:
            return _unsupervised(view, workload)
        observation = self._observations[key] = observation or WorkloadObservation()
        review = _Review(view, workload, policy, observation, self._source, now)
        supervision = review.run()
        if review.release is not None:
            self._released.setdefault(key.namespace, set()).add(key.name)
        self._by_series.update(dict.fromkeys(observation.histories, key))
        self._by_pod_owner.update(dict.fromkeys(observation.pod_owners, key))
        return supervision

    def forget(self, key: ReconcileKey) -> WorkloadObservation | None:
        """Drop and return what is remembered about a workload."""
        observation = self._observations.pop(key, None)
        multimaps.discard(self._released, key.namespace, key.name)
        if observation is not None:
            for series in observation.histories:
                if self._by_series.get(series) == key:
                    del self._by_series[series]
            for uid in observation.pod_owners:
                self._by_pod_owner.pop(uid, None)
        return observation

    def observe_requests(self, finished: FinishedRequests) -> Iterable[ReconcileKey]:
        """Count requests, and return their workload if its rollout is being analyzed."""
        labels = finished.labels
        revision = "" if labels.controller.startswith("ReplicaSet/") else labels.revision
        series = (labels.service_namespace, labels.controller, revision)
        key = self._by_series.get(series)
        if key is None:
            return ()
        observation = self._observations[key]
        observation.add(series, finished)
        return () if observation.rollout is None else (key,)

    def with_pod_changes(self, handler: EventHandler) -> EventHandler:
        """Extend a pod event handler to every change of a pod in a supervised rollout."""

        def changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
            keys = handler(view, update)
            if not self._by_pod_owner:
                return keys
            entry = update.old or update.new
            key = self._by_pod_owner.get(entry.owner) if entry else None
            return keys if key is None else (*keys, key)

        return changed

    def release_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the workloads that wait for the decision of an application's release."""
        old, new, namespace = update.old, update.new, update.entry.key.namespace
        if old and new and old.message.status.phase == new.message.status.phase:
            return ()
        return [ReconcileKey(namespace, name) for name in sorted(self._released.get(namespace, ()))]


def _unsupervised(view: ClusterView, workload: RevisionedWorkload) -> Supervision:
    """Remove the records of a workload that is no longer supervised."""
    writes = [
        write
        for revision in workload.revisions
        if rollouts.RECORD in revision.message.metadata.annotations
        for write in annotate(revision, None, None)
    ]
    if writes:
        return _write_first(writes)
    if dependencies.is_waiting(workload.entry.message):
        return _WAITING
    outdated = _outdated_pods(view, workload, workload.new)
    is_paused = getattr(workload.entry.message.spec, "paused", False)
    return Supervision(outdated=outdated) if outdated and not is_paused else UNSUPERVISED


def _outdated_pods(
    view: ClusterView, workload: RevisionedWorkload, revision: CacheEntry | None
) -> frozenset[str]:
    """Return the names of a revision's pods that do not follow its pins, even terminating ones."""
    if revision is None or not (record := last_good.record_of(revision.message)).was_pinned:
        return frozenset()
    return frozenset(
        pod.metadata.name
        for pod in workload.pods(view)[revision.key.name]
        if record.is_outdated(pod) and not readiness.pod_finished(pod)
    )


def _write_first(writes: Sequence[WriteAction]) -> Supervision:
    return Supervision(Decision(writes[:ATOMIC_WRITES_MAX], atomic=True))


class _Review:
    """One reconcile of a supervised workload."""

    def __init__(
        self,
        view: ClusterView,
        workload: RevisionedWorkload,
        policy: RolloutPolicy,
        observation: WorkloadObservation,
        source: events.EventSource,
        now: float,
    ) -> None:
        self._view, self._workload, self._policy = view, workload, policy
        self._observation, self._source, self._now = observation, source, now
        self._message = workload.entry.message
        self._records = {old: rollouts.record_of(old.message) for old in workload.revisions}
        self._is_waiting = dependencies.is_waiting(self._message)
        self._is_held = self._is_waiting or getattr(self._message.spec, "paused", False)
        is_recorded = any(record and record.release for record in self._records.values())
        self.release = releases.release_of(view, self._message, is_recorded=is_recorded)
        self._stable = self._find_stable()
        self._outdated = _outdated_pods(view, workload, self._stable)

    def run(self) -> Supervision:
        """Return the writes that are due or, if there are none, the instructions."""
        workload, stable, new = self._workload, self._stable, self._workload.new
        self._observation.select(
            workload.series(stable) if stable else None, workload.series(new) if new else None
        )
        self._observation.pod_owners = [
            workload.pod_owner(revision)
            for revision in workload.revisions
            if (revision is new and new is not stable and not self._has_failed(new))
            or (revision is stable and (self._observation.rollout is not None or self._outdated))
            or rollouts.CANARY_TRAFFIC in revision.message.metadata.annotations
        ]
        self._observation.is_stable_affected = bool(self._outdated)
        stored = self._records[new] if new else None
        action = rollouts.action_of(self._message)
        if (release := self.release) is None:
            own = stored and stored._replace(release="", is_promoted=False)
            record, supervision, percent = self._review_new(own, action)
        else:
            record, supervision, percent = self._review_released(stored, action, release)
            condition = reports.in_release(supervision.condition, record, release)
            supervision = supervision._replace(condition=condition if release.is_open else None)
            if action is rollouts.RolloutAction.ABORT and release.is_open:
                action = action if release.has_failed else None  # The release has yet to read it.
        writes = self._new_revision_writes(stored, record, percent)
        writes += self._old_revision_writes(record)
        # A retry stays requested until the status stops reporting the failure, so that
        # `rollout status` never shows that failure as the retry's result.
        awaits_status = (
            action in (rollouts.RolloutAction.RETRY, rollouts.RolloutAction.PROMOTE_FULL)
            and rollouts.true_condition(self._message, rollouts.ROLLED_BACK) is not None
        )
        if action is not None and not awaits_status:
            writes.insert(0, remove_action(workload.entry))
        return _write_first(writes) if writes else supervision._replace(is_waiting=self._is_waiting)

    @cached_property
    def _pods(self) -> Mapping[str, Sequence[core.Pod]]:
        return self._workload.pods(self._view)

    @cached_property
    def _placed(self) -> Mapping[str, Sequence[pod_checks.PlacedPod]]:
        return {name: pod_checks.placed_pods(self._view, pods) for name, pods in self._pods.items()}

    def _ready(self, revision: CacheEntry | None) -> list[core.Pod]:
        pods = self._placed[revision.key.name] if revision else ()
        return [placed.pod for placed in pods if readiness.pod_ready(placed.pod)]

    def _has_failed(self, revision: CacheEntry) -> bool:
        record = self._records[revision]
        return record is not None and (
            record.phase is RevisionPhase.FAILED or self._is_taken_back(revision)
        )

    def _is_taken_back(self, revision: CacheEntry) -> bool:
        """Return whether a release has rolled a revision out, has failed, and has replaced it."""
        record, release = self._records[revision], self.release
        if record is None or release is None or revision is self._workload.new:
            return False
        is_undecided = record.phase is not RevisionPhase.STABLE
        return release.is_rolled_back and bool(record.release) and is_undecided

    def _is_sound_undo(self, revision: CacheEntry) -> bool:
        record = self._records[revision]
        return record is not None and record.is_undo and not record.suspected_at

    def _find_stable(self) -> CacheEntry | None:
        """Return the recorded stable revision, or else the old one that has most ready pods."""
        recorded = [
            revision
            for revision, record in self._records.items()
            if record is not None and record.phase is RevisionPhase.STABLE
        ]
        if recorded:
            stable = max(recorded, key=number_of)
            undos = filter(self._is_sound_undo, self._workload.olds)
            return stable if stable is self._workload.new else next(undos, stable)
        serving = [
            old for old in self._workload.olds if not self._has_failed(old) and self._ready(old)
        ]
        return max(serving, key=lambda old: len(self._ready(old)), default=None)

    def _review_new(
        self, stored: RevisionRecord | None, action: rollouts.RolloutAction | None
    ) -> tuple[RevisionRecord | None, Supervision, int | None]:
        """Return the new revision's next record, the instructions, and its share of requests."""
        new, stable = self._workload.new, self._stable
        ordinary = Supervision(stable=stable)
        if new is None:
            return None, self._before_start(), None
        if new is stable:
            return stored and self._with_first_status(new, stored), self._on_stable(stored), None
        if stable is None:
            is_good = self._facts(new).is_replaced
            return RevisionRecord(RevisionPhase.STABLE) if is_good else None, ordinary, None
        record = stored
        if record is None or record.superseded or record.phase is RevisionPhase.RETIRED:
            if self._is_held and action is None:
                return record, self._before_start(), None
            record = phases.start(record)
        if action is not None:
            record = phases.perform(record, action)
        if self._is_waiting and record.phase is not RevisionPhase.FAILED:
            self._observation.rollout = None
            return record, self._before_start(), None
        if record.phase in phases.CHECKED:
            return self._check(new, record, may_advance=action is None)
        self._observation.rollout = None
        if record.phase is RevisionPhase.FAILED:
            return record, self._on_stable(record)._replace(new_pods=0), self._withdrawn_share(new)
        return phases.advance(record, self._facts(new)), ordinary, None

    def _review_released(
        self,
        stored: RevisionRecord | None,
        action: rollouts.RolloutAction | None,
        release: releases.OwningRelease,
    ) -> tuple[RevisionRecord | None, Supervision, int | None]:
        """Like `_review_new`, for a workload about which a release decides."""
        new, stable, rollout = self._workload.new, self._stable, self._observation.rollout
        ordinary = Supervision(stable=stable)
        if new is None:
            return None, self._before_start(), None
        if not release.is_open:
            summary = rollout.analysis.summary(rollout.before) if rollout else ""
            is_good = not release.has_failed and self._facts(new).is_replaced
            return releases.settle(stored, summary, is_good=is_good), ordinary, None
        record = releases.join(stored, release)
        if action is not None and not release.has_failed:
            has_steps = stable is not None and bool(self._policy.steps)
            record = releases.perform(record, action, has_steps=has_steps)
        if stable is not None and record.phase in phases.CHECKED and not self._is_waiting:
            return self._check(new, record, may_advance=not release.has_failed)
        self._observation.rollout = None
        if new is stable:
            return record, self._on_stable(None), None
        if stable is not None and record.phase is RevisionPhase.FAILED:
            return record, self._on_stable(record)._replace(new_pods=0), self._withdrawn_share(new)
        return record, self._before_start() if self._is_waiting else ordinary, None

    def _with_first_status(self, stable: CacheEntry, record: RevisionRecord) -> RevisionRecord:
        """Keep what the next release compares its pods with, when these may have stopped."""
        if first_request.FIRST_REQUEST not in self._message.spec.template.metadata.annotations:
            return record
        code = first_request.newest_status(self._ready(stable))
        return record._replace(first_status=code or record.first_status)

    def _on_stable(self, record: RevisionRecord | None) -> Supervision:
        """Return the instructions once a rollout has ended, and the stable revision is to run."""
        assert self._stable is not None
        pins = last_good.record_of(self._stable.message).pins
        is_held = self._is_held and self._stable is self._workload.new
        return Supervision(
            stable=self._stable,
            condition=reports.with_pins(reports.result_condition(record), pins),
            outdated=frozenset() if is_held else self._outdated,
        )

    def _before_start(self) -> Supervision:
        """Return the instructions while the new revision's rollout has not begun.

        If it is held, a failed or superseded canary revision gives way to the stable one meanwhile.
        Pods that replaced the stable ones without failing stay. During a release nothing gives way,
        because the stable revision may have a volume that another service is using by now.
        """
        if self.release is not None and self.release.is_open:
            return Supervision(stable=self._stable)
        others = [old for old in self._workload.olds if old is not self._stable]
        abandoned = [
            old
            for old in others
            if self._has_failed(old) or rollouts.CANARY_TRAFFIC in old.message.metadata.annotations
        ]
        if not (self._is_held and self._stable and abandoned):
            return Supervision(stable=self._stable)
        has_successor = any(self._is_in_use(old) for old in others if old not in abandoned)
        return Supervision(stable=self._stable, new_pods=None if has_successor else 0)

    def _is_in_use(self, revision: CacheEntry) -> bool:
        if self._workload.in_place:
            return bool(self._pods[revision.key.name])
        return bool(revision.message.spec.replicas)

    def _facts(self, new: CacheEntry) -> RolloutFacts:
        workload, new_ready = self._workload, len(self._ready(new))
        has_old_pods = any(self._placed[old.key.name] for old in workload.olds)
        return RolloutFacts(
            self._policy,
            self._now,
            workload.replicas,
            workload.in_place,
            new_ready,
            stable_ready=len(self._ready(self._stable)),
            is_replaced=new_ready >= max(1, workload.replicas) and not has_old_pods,
            has_unready_pod=new_ready < len(self._placed[new.key.name]),
            is_held=self._is_held,
        )

    def _check(
        self, new: CacheEntry, record: RevisionRecord, *, may_advance: bool
    ) -> tuple[RevisionRecord, Supervision, int | None]:
        """Examine the new revision's pods and requests. The result is as for `_review_new`."""
        assert self._stable is not None
        now, facts = self._now, self._facts(new)
        side_by_side = facts.stable_ready > 0 and record.percent < 100 and not self._outdated
        rollout = self._observation.analyze(
            self._view, self._workload, record, now, side_by_side=side_by_side
        )
        ready = self._ready(new)
        rollout.analysis.note_pods(len(ready), max(map(ready_since, ready), default=0))
        rollout.nodes.update(pod.spec.nodeName for pod in ready)
        # If the stable revision's pods fail too, the cause is elsewhere and a rollback cannot help.
        # That does not follow from pods that read the release's configuration.
        stable_pods = self._placed[self._stable.key.name]
        is_excused = pod_checks.is_failing(
            [placed for placed in stable_pods if placed.pod.metadata.name not in self._outdated]
        )
        if is_excused:
            rollout.excused_at = now
        pods = () if is_excused or record.release else self._placed[new.key.name]
        restarts = pod_checks.excused_restarts(self._placed[new.key.name], rollout.excused_restarts)
        rollout.excused_restarts = restarts
        examined = pod_checks.examine(
            pods,
            rollout.start_errors,
            self._policy.deadline_s,
            rollout.excused_at,
            now,
            restarts,
            lambda pod: pod_checks.reported_cause(self._view, pod),
        )
        rollout.start_errors = examined.start_errors
        nodes = rollout.nodes | {pod.spec.nodeName for pod in self._pods[new.key.name]} - {""}
        hangs = self._observation.evaluate_hangs(now)
        facts = facts._replace(
            observed_since=rollout.started_at,
            pod_failure=examined.failure,
            request_failure=rollout.analysis.failure or hangs.failure,
            awaits_answers=hangs.must_wait,
            is_overruled=0 < rollout.reported_at <= now - REPORT_S,
            is_doubtful=rollout.analysis.is_doubtful,
            is_node_lost=bool(record.suspected_at)
            and pod_checks.has_node_changed(self._view, nodes, record.suspected_at - NODE_LOSS_S),
        )
        after = phases.advance(record, facts) if may_advance else record
        if after.phase is RevisionPhase.STABLE:
            after = after._replace(message=rollout.analysis.summary(rollout.before))
        elif after.phase in phases.CHECKED and after != self._records[new]:
            before = tuple((name, *share) for name, share in sorted(rollout.before.items()))
            after = after._replace(before=before)
        if record.suspected_at and not after.suspected_at:
            self._observation.rollout = None
        is_canary = phases.is_canary(after, facts)
        percent = phases.canary_percent(after, facts) if is_canary else None
        if after.suspected_at or after.phase is RevisionPhase.FAILED:
            percent = self._withdrawn_share(new)
        poll_at = now + HANG_POLL_S if hangs.must_wait else None
        if after.release and phases.is_confirmed(after, now):
            rollout.reported_at = rollout.reported_at or now
            poll_at = rollout.reported_at + REPORT_S
        deadlines = (examined.due_at, poll_at, phases.due_at(after, facts))
        supervision = Supervision(
            stable=self._stable,
            new_pods=phases.canary_pods(after, facts) if is_canary else None,
            condition=reports.progress_condition(after, facts, rollout.summary(now)),
            requeue_at=min((due for due in deadlines if due and due > now), default=None),
        )
        return after, supervision, percent

    def _withdrawn_share(self, revision: CacheEntry) -> int | None:
        """Return 0 for a revision that still has pods, unless that would overload the others."""
        if not any(map(readiness.pod_active, self._pods[revision.key.name])):
            return None
        is_withdrawn = revision.message.metadata.annotations.get(rollouts.CANARY_TRAFFIC) == "0"
        can_spare = len(self._ready(self._stable)) >= len(self._ready(revision))
        return 0 if is_withdrawn or can_spare else None

    def _new_revision_writes(
        self, stored: RevisionRecord | None, record: RevisionRecord | None, percent: int | None
    ) -> list[WriteAction]:
        new = self._workload.new
        if new is None:
            return []
        writes = annotate(new, record, percent)
        number = number_of(new)
        info = record and reports.transition_event(stored, record, self._policy, number)
        if not info:
            return writes
        kind = kinds.by_resource(self._workload.entry.key.resource)
        event = RecordedEvent(events.object_reference(kind, self._message), info, self._source)
        return [replace(write, success_event=event) for write in writes]

    def _old_revision_writes(self, new_record: RevisionRecord | None) -> list[WriteAction]:
        new_phase = None if new_record is None else new_record.phase
        good_phases = RevisionPhase.STABLE, RevisionPhase.RETIRED
        writes = []
        for old in self._workload.olds:
            record, percent, number = self._records[old], None, 0
            if old is self._stable and new_phase is not RevisionPhase.STABLE:
                if record is None or record.phase is not RevisionPhase.STABLE:
                    record = RevisionRecord(RevisionPhase.STABLE)
                if new_phase is RevisionPhase.FAILED:
                    number = self._undo_number(old)
            elif record is None:
                continue
            elif self.release is not None and self._is_taken_back(old):
                record = releases.taken_back(self.release)
                if rollouts.CANARY_TRAFFIC in old.message.metadata.annotations:
                    percent = self._withdrawn_share(old)
            elif record.phase in good_phases or self._is_sound_undo(old):
                record = RevisionRecord(RevisionPhase.RETIRED)
            else:
                if rollouts.CANARY_TRAFFIC in old.message.metadata.annotations:
                    percent = self._withdrawn_share(old)
                if self._has_failed(old) or percent is not None or self._release_of(old):
                    record = record._replace(superseded=True)
                else:
                    record = None
            record = record and record._replace(release=self._release_of(old), is_promoted=False)
            writes += annotate(old, record, percent, number)
        return writes

    def _release_of(self, old: CacheEntry) -> str:
        """Return the release that an old revision must name, until the new one exists and does."""
        record = self._records[old]
        return record.release if record and self.release and not self._workload.new else ""

    def _undo_number(self, stable: CacheEntry) -> int:
        """Return a new number for the stable revision, or 0 if it needs none.

        `kubectl rollout undo` restores the second highest number, which must not be another failed
        revision. The controller then renumbers the new revision, as it does after any undo.
        """
        if number_of(stable) == max(map(number_of, self._workload.olds)):
            return 0
        return 1 + max(map(number_of, self._workload.revisions))


def number_of(revision: CacheEntry) -> int:
    """Return the number that `rollout history` shows."""
    if revision.key.resource == history.RESOURCE:
        return int(revision.message.revision)
    return status.revision_of(revision.message)


def annotate(
    revision: CacheEntry, record: RevisionRecord | None, percent: int | None, number: int = 0
) -> list[WriteAction]:
    """Return the write, if one is needed, that sets a revision's record and share of requests.

    None removes them. A `number` renumbers the revision.
    """
    values = {
        rollouts.RECORD: None if record is None else record.encode(),
        rollouts.CANARY_TRAFFIC: None if percent is None else str(percent),
    }
    annotations = revision.message.metadata.annotations
    if not number and all(annotations.get(key) == value for key, value in values.items()):
        return []
    changed = revision.copy_message()
    for key, value in values.items():
        if value is None:
            changed.metadata.annotations.pop(key, None)
        else:
            changed.metadata.annotations[key] = value
    if number and revision.key.resource == history.RESOURCE:
        changed.revision = number
    elif number:
        changed.metadata.annotations[status.REVISION] = str(number)
    return [WriteAction(Intent.update_of(revision, changed))]


def remove_action(workload: CacheEntry) -> WriteAction:
    """Return the write that removes a workload's action annotation."""
    changed = workload.copy_message()
    changed.metadata.annotations.pop(rollouts.ACTION, None)
    return WriteAction(Intent.update_of(workload, changed))
