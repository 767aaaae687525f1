"""The controller with which each member creates its own objects from its records.

It writes an object when the record has a new revision for this cluster, keeps its replicas at this
cluster's share, and describes it in a PlacementReport. Other changes that people make in this
cluster stay until the next revision.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api import codec
from holdfast.api.autoscaling.v1 import autoscaling_pb2
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import placements
from holdfast.api.features.federation.placements import PlacedPhase
from holdfast.api.features.objectives import slo
from holdfast.api.kinds import held_data
from holdfast.api.kinds.table import declaration_of
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, template_namespaces
from holdfast.api.placements.v1.placements_pb2 import PlacedState, PlacementReport
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.features.federation.placement import (
    acceptance,
    manifests,
    observation,
    shares,
    state,
)
from holdfast.control.features.federation.placement.observation import set_phase
from holdfast.control.registry.intents import ApplyConfiguration, Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, StatefulSet
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.placements.v1.placements_pb2 import PlacedCluster, PlacedObjectSpec
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.features.federation.placement.state import PeerKnowledge

POLL_S = {PlacedPhase.PROGRESSING.value: 1.0, PlacedPhase.FAILED.value: 5.0}
"""How often an object in these phases is examined again, because its pods are not watched."""
AUTOSCALED_POLL_S = 60.0
"""How soon a workload gets its share back after its autoscaler is deleted."""
STARTED_JOBS_MAX = 32
JOB_MEMORY_S = 7 * 86400
"""How long a cluster remembers the Jobs that it has started, once their record is gone."""
_MUTABLE_JOB_FIELDS: Final = (
    "suspend",
    "parallelism",
    "activeDeadlineSeconds",
    "ttlSecondsAfterFinished",
)


@dataclass(slots=True)
class _Subject:
    """One record, and what this cluster has of it."""

    view: ClusterView
    now: float
    name: str
    spec: PlacedObjectSpec
    namespace: CacheEntry | None
    existing: CacheEntry | None
    """The local object with the record's name, whether or not it was placed."""
    stored: CacheEntry[PlacementReport] | None
    """The stored report."""
    previous: PlacedState
    """The content of the stored report, which is empty if there is none."""
    report: PlacedState
    """The next report."""
    is_autoscaled: bool = False
    """Whether an autoscaler keeps the replicas from following this cluster's share."""

    @property
    def is_owned(self) -> bool:
        return self.existing is not None and not self.location_problem

    @property
    def location_problem(self) -> str:
        return acceptance.location_problem(self.spec, self.namespace, self.existing)

    @property
    def local_revision(self) -> str:
        labels = self.existing.message.metadata.labels if self.existing else {}
        return str(labels.get(placements.REVISION, ""))


class PlacementApplier:
    """Writes placed objects and their reports. A key names a record."""

    name = "placement-controller"
    interval_s = 0.02

    def __init__(self, peers: PeerKnowledge) -> None:
        self._peers = peers
        self._with_surplus: set[str] = set()
        """The records of which this cluster keeps replicas until its peers have theirs."""
        self._rejections: dict[str, str] = {}
        """The errors of rejected writes that have not been reported yet, by record."""
        self.event_handlers: Mapping[str, EventHandler] = {
            **state.handlers_for_templates(_object_changed),
            placements.PLACED: own_key,
            placements.REPORTS: _report_added_or_deleted,
        }

    def report_changed(self, _view: ClusterView, name: str) -> Iterable[ReconcileKey]:
        """Return the record of a peer's report, if this cluster's replicas depend on it."""
        return (ReconcileKey("", name),) if name in self._with_surplus else ()

    def members_changed(self, view: ClusterView) -> Iterable[ReconcileKey]:
        """Return the records whose shares depend on who is silent."""
        return [
            ReconcileKey("", entry.key.name)
            for entry in view.list(placements.PLACED)
            if entry.message.spec.divided or entry.key.name in self._with_surplus
        ]

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step for one record."""
        self._with_surplus.discard(key.name)
        rejection = self._rejections.pop(key.name, "")
        record = view.get(placements.PLACED, "", key.name)
        stored = view.get(placements.REPORTS, "", key.name)
        clusters = record.message.spec.clusters if record else ()
        own = next((item for item in clusters if item.name == self._peers.federation.name), None)
        if record is None or (own is None and not record.message.spec.removal):
            return _forget(view, stored, now) if stored else NOTHING
        subject = _subject(view, record, stored, now)
        try:
            if rejection:
                raise ApiError(Reason.FORBIDDEN, rejection)
            if own is None or subject.spec.removal:
                return self._remove(subject, subject.spec.removal)
            return self._place(subject, own)
        except ApiError as error:
            set_phase(subject.report, PlacedPhase.FAILED, error.message)
            subject.report.startedJobs[:] = subject.previous.startedJobs
            subject.report.removal = subject.previous.removal
            if subject.existing is not None and subject.is_owned:
                observation.set_counts(subject.report, subject.existing)
                subject.report.ClearField("updatedReplicas")
            return self._publish(subject)

    def _place(self, subject: _Subject, own: PlacedCluster) -> Decision:
        """Return the next write for an object that is not deleted everywhere. Raises ApiError."""
        spec, existing = subject.spec, subject.existing
        replicas = self._replicas(subject, own)
        if own.removal and not replicas:
            return self._remove(subject, own.removal)
        if problem := subject.location_problem:
            raise ApiError(Reason.FORBIDDEN, problem)
        if existing is not None and existing.message.metadata.HasField("deletionTimestamp"):
            set_phase(subject.report, PlacedPhase.PROGRESSING, "it is being deleted")
            return self._publish(subject)
        # Scaling comes first, so that a revision that is rejected does not prevent a failover.
        if existing and replicas is not None and replicas != existing.message.spec.replicas:
            return self._attempt(subject, _scaling(existing, replicas))
        is_released = not (own.held or own.leaving)
        if is_released and subject.namespace is None:
            if problem := acceptance.creation_problem(subject.view, spec.namespace):
                raise ApiError(Reason.FORBIDDEN, problem)
            return self._attempt(subject, _namespace_creation(spec), requeue_at=subject.now)
        if spec.resource == placements.JOBS and is_released:
            return self._place_job(subject)
        if is_released and subject.local_revision != spec.revision:
            return self._attempt(subject, self._application(subject, replicas))
        if existing is None:
            subject.report.ClearField("revision")
            set_phase(subject.report, PlacedPhase.PROGRESSING, "the rollout has not reached it")
            return self._publish(subject)
        return self._observe(subject, existing)

    def _replicas(self, subject: _Subject, own: PlacedCluster) -> int | None:
        """Return the replicas that the object should have here, or None to leave them alone."""
        spec = subject.spec
        if spec.resource not in manifests.SCALED:
            return None
        if own.leaving and spec.resource != placements.DEPLOYMENTS:
            return None
        workload = subject.existing.message if subject.existing and subject.is_owned else None
        current: int = workload.spec.replicas if workload else 0
        report_of = partial(self._peers.report, subject.view, name=subject.name)
        share = shares.share_of(spec, own.name, current, self._peers.is_silent, report_of)
        if share.surplus:
            self._with_surplus.add(subject.name)
        if share.replicas == current or workload is None or (own.leaving and not share.replicas):
            return share.replicas
        subject.is_autoscaled = _is_autoscaled(subject.view, workload)
        return current if subject.is_autoscaled else share.replicas

    def _application(self, subject: _Subject, replicas: int | None) -> Intent:
        """Return the server-side apply of the record's revision. Raises ApiError."""
        spec, (tree, _) = subject.spec, self._accepted_object(subject, replicas)
        return Intent(
            IntentVerb.APPLY,
            spec.resource,
            spec.namespace,
            spec.name,
            # No object has the revision 0, so one that has just appeared is not overwritten.
            expect_revision=subject.existing.revision if subject.existing else 0,
            applied=ApplyConfiguration(tree, force=True),
        )

    def _accepted_object(
        self, subject: _Subject, replicas: int | None
    ) -> tuple[manifests.Tree, Any]:
        """Return this cluster's object as a tree and as a message. Raises ApiError."""
        assert subject.namespace is not None, "the namespace is created first"
        kind = served_kinds.by_resource(subject.view, subject.spec.resource)
        tree = manifests.object_for(kind, subject.spec, self._peers.federation.name, replicas)
        message = manifests.decode(kind, tree)
        if problem := acceptance.content_problem(kind.resource, message, subject.namespace):
            raise ApiError(Reason.FORBIDDEN, problem)
        return tree, message

    def _place_job(self, subject: _Subject) -> Decision:
        """Start a Job at most once, in the same commit that records its start. Raises ApiError."""
        spec, report, existing = subject.spec, subject.report, subject.existing
        if spec.instance not in report.startedJobs:
            # After a takeover, a Job that the new coordinator did not know can be applied again.
            has_run = existing is not None or bool(report.startedJobs)
            is_new_run = not has_run or spec.replacement or bool(subject.previous.removal)
            if subject.local_revision == spec.revision:  # Only the report of its start is lost.
                is_new_run = False
            if is_new_run and existing is not None:
                return self._attempt(subject, _deletion(existing))
            report.startedJobs[:] = [*report.startedJobs[1 - STARTED_JOBS_MAX :], spec.instance]
            report.ClearField("removal")
            if is_new_run:
                return self._start_job(subject)
        if existing is None:
            observation.set_deleted_job(report, subject.previous)
            return Decision(self._publish(subject).actions)
        if subject.local_revision != spec.revision:
            _, wanted = self._accepted_object(subject, None)
            return self._attempt(subject, _job_update(existing, wanted))
        return self._observe(subject, existing)

    def _start_job(self, subject: _Subject) -> Decision:
        _, job = self._accepted_object(subject, None)
        set_phase(subject.report, PlacedPhase.PROGRESSING, "it has not started yet")
        create = self._attempt(subject, Intent(IntentVerb.CREATE, placements.JOBS, "", "", job))
        return Decision([*create.actions, *self._publish(subject).actions], atomic=True)

    def _observe(self, subject: _Subject, existing: CacheEntry) -> Decision:
        report, previous = subject.report, subject.previous
        _set_revision(subject, subject.local_revision)
        observation.set_counts(report, existing)
        was_ready = (previous.phase, previous.revision) == (PlacedPhase.READY, report.revision)
        if was_ready and subject.spec.resource in observation.CONFIGURATION:
            set_phase(report, PlacedPhase.READY)
        else:
            observation.set_readiness(report, subject.view, existing, subject.now)
        decision = self._publish(subject)
        if conditions.is_true(report.job.conditions, "Failed"):  # It will not recover.
            return Decision(decision.actions)
        if decision.requeue_at is None and subject.is_autoscaled:
            return Decision(decision.actions, subject.now + AUTOSCALED_POLL_S)
        return decision

    def _remove(self, subject: _Subject, token: str) -> Decision:
        """Delete the object, unless it holds data or was not placed, and confirm the removal."""
        existing = subject.existing
        if existing is not None and subject.is_owned and not _may_hold_data(existing):
            is_deleted = existing.message.metadata.HasField("deletionTimestamp")
            return NOTHING if is_deleted else self._attempt(subject, _deletion(existing))
        subject.report.removal = token
        set_phase(subject.report, PlacedPhase.REMOVED)
        return self._publish(subject)

    def _attempt(
        self, subject: _Subject, intent: Intent, requeue_at: float | None = None
    ) -> Decision:
        on_failure = partial(self._rejections.__setitem__, subject.name)
        return Decision([WriteAction(intent, on_failure=on_failure)], requeue_at)

    def _publish(self, subject: _Subject) -> Decision:
        poll_s = POLL_S.get(subject.report.phase)
        actions = _report_write(subject.name, subject.stored, subject.report)
        return Decision(actions, None if poll_s is None else subject.now + poll_s)


def _subject(
    view: ClusterView, record: CacheEntry, stored: CacheEntry[PlacementReport] | None, now: float
) -> _Subject:
    spec: PlacedObjectSpec = record.message.spec
    previous = stored.message.report if stored else PlacedState()
    report = PlacedState(
        resource=spec.resource,
        namespace=spec.namespace,
        name=spec.name,
        division=shares.division_of(spec),
        startedJobs=previous.startedJobs,
        # A confirmed removal allows the next Job of this name to start.
        removal=previous.removal if previous.startedJobs else "",
    )
    namespace = view.get("namespaces", "", spec.namespace)
    existing = (
        view.get(spec.resource, spec.namespace, spec.name)
        if spec.resource in template_namespaces.KINDS
        else None
    )
    subject = _Subject(
        view, now, record.key.name, spec, namespace, existing, stored, previous, report
    )
    _set_revision(subject, spec.revision)
    return subject


def _set_revision(subject: _Subject, revision: str) -> None:
    is_same = subject.stored is not None and subject.previous.revision == revision
    subject.report.revision = revision
    subject.report.since.seconds = subject.previous.since.seconds if is_same else int(subject.now)


def _forget(view: ClusterView, stored: CacheEntry, now: float) -> Decision:
    """Handle a report whose record is gone, or does not list this cluster. The object stays."""
    previous: PlacedState = stored.message.report
    existing = view.get(previous.resource, previous.namespace, previous.name)
    is_orphan = (
        existing is not None
        and placements.PLACED_FROM in existing.message.metadata.labels
        and not previous.removal
    )
    is_marked = not previous.revision and previous.phase in (
        PlacedPhase.ORPHANED,
        PlacedPhase.REMOVED,
    )
    since = previous.since.seconds if is_marked else int(now)
    if not is_orphan and not (previous.startedJobs and now < since + JOB_MEMORY_S):
        return Decision([WriteAction(_deletion(stored))])
    report = copy_of(previous)
    for field in ("revision", "division"):
        report.ClearField(field)
    report.since.seconds = since
    if is_orphan:
        set_phase(report, PlacedPhase.ORPHANED, "the coordinator does not know this object")
    else:
        set_phase(report, PlacedPhase.REMOVED)
    actions = _report_write(stored.key.name, stored, report)
    return Decision(actions, None if is_orphan else since + JOB_MEMORY_S)


def _report_write(name: str, stored: CacheEntry | None, report: PlacedState) -> list[WriteAction]:
    message = PlacementReport(report=report)
    if report.availableReplicas > 0:
        message.metadata.labels[placements.AVAILABLE] = ""
    codec.normalize(message)
    if stored is None:
        return [WriteAction(Intent(IntentVerb.CREATE, placements.REPORTS, "", name, message))]
    if stored.message.report == message.report:
        return []
    return [WriteAction(Intent.update_of(stored, message))]


def _namespace_creation(spec: PlacedObjectSpec) -> Intent:
    namespace = core.Namespace()
    namespace.metadata.labels[placements.PLACED_FROM] = spec.templateNamespace
    return Intent(IntentVerb.CREATE, "namespaces", "", spec.namespace, namespace)


def _scaling(existing: CacheEntry, replicas: int) -> Intent:
    scale = autoscaling_pb2.Scale()
    scale.spec.replicas = replicas
    return Intent(
        IntentVerb.UPDATE, *existing.key, scale, "scale", uid=existing.message.metadata.uid
    )


def _may_hold_data(entry: CacheEntry) -> bool:
    """Return whether an object must stay. Even an unbound claim does, as its pods may remain."""
    resource = entry.key.resource
    reason = held_data.reason(declaration_of(resource), entry.message)
    return bool(reason) or resource == placements.CLAIMS


def _deletion(entry: CacheEntry) -> Intent:
    return Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)


def _job_update(existing: CacheEntry, wanted: Job) -> Intent:
    """Return an update of a Job's mutable fields. Unlike an apply, it can never create the Job."""
    job = type(wanted)()
    job.CopyFrom(existing.message)
    job.metadata.labels.update(wanted.metadata.labels)
    job.metadata.annotations.update(wanted.metadata.annotations)
    for field in _MUTABLE_JOB_FIELDS:
        job.spec.ClearField(field)
        if wanted.spec.HasField(field):
            setattr(job.spec, field, getattr(wanted.spec, field))
    return Intent.update_of(existing, job)


def _is_autoscaled(view: ClusterView, workload: Deployment | StatefulSet) -> bool:
    autoscalers = view.list(placements.AUTOSCALERS, workload.metadata.namespace)
    wanted = (workload.DESCRIPTOR.name, workload.metadata.name)
    # An autoscaler does not act on a workload without replicas, unless it may scale to zero.
    return slo.sets_replicas(view, workload) or any(
        (spec.scaleTargetRef.kind, spec.scaleTargetRef.name) == wanted
        and (workload.spec.replicas or not spec.minReplicas)
        for spec in (entry.message.spec for entry in autoscalers)
    )


def _object_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the records that an object belongs to before and after a change."""
    return [
        ReconcileKey("", placements.placed_name(entry.key.resource, source, entry.key.name))
        for entry in (update.old, update.new)
        if entry is not None
        and (source := entry.message.metadata.labels.get(placements.PLACED_FROM))
    ]


def _report_added_or_deleted(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return () if update.old and update.new else own_key(view, update)
