"""The coordinator's controllers that write the statuses of templates and of Placements.

They sum up the reports of the members. What a silent cluster last reported does not count.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.features.federation.placements import PlacedPhase
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, events, template_namespaces
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.placements.v1.placements_pb2 import Placement, PlacementStatus, UnreadyTemplate
from holdfast.api.rollout import status as rollout_status
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.federation.placement import records, shares, state
from holdfast.control.features.federation.placement.observation import MESSAGE_CHARACTERS_MAX
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.messages import UnknownObject, Workload
    from holdfast.api.placements.v1.placements_pb2 import PlacedObjectSpec, PlacedState
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.features.federation.placement.state import PeerKnowledge

UNREADY_MAX = 20
"""The most templates that a Placement's status names."""
BATCH_MAX = 25
"""The most templates that are summarized, or Placements that are written, in one reconcile."""
SOURCE = events.EventSource("placement-status")
_CLUSTER_FIELDS = ("objects", "readyObjects", "replicas", "availableReplicas")
COUNT_MAX = 2**31 - 1
_HELD = "the rollout waits for the Placement's other objects in an earlier cluster"
_ROLLOUT_STATUS: Mapping[str, Callable[[Any], rollout_status.RolloutStatus]] = {
    placements.DEPLOYMENTS: rollout_status.deployment_status,
    placements.STATEFUL_SETS: rollout_status.stateful_set_status,
    placements.DAEMON_SETS: rollout_status.daemon_set_status,
}
WITH_STATUS = (*_ROLLOUT_STATUS, *placements.SINGLE_CLUSTER)
"""The resources whose templates get a status."""
_DAEMON_SET_FIELDS = {
    "desiredReplicas": "desiredNumberScheduled",
    "replicas": "currentNumberScheduled",
    "updatedReplicas": "updatedNumberScheduled",
    "readyReplicas": "numberReady",
    "availableReplicas": "numberAvailable",
}
_REPLICA_FIELDS = {name: name for name in _DAEMON_SET_FIELDS if name != "desiredReplicas"}


class _TemplateFollower(ABC):
    """Maps everything that a template's summary depends on to the keys of a controller."""

    handles_templates = True

    def __init__(self, peers: PeerKnowledge) -> None:
        self._peers = peers
        self.event_handlers: Mapping[str, EventHandler] = {
            **state.handlers_for_templates(self._template_changed),
            placements.RESOURCE: self._placement_changed,
            placements.PLACED: self._named_after_record,
            placements.REPORTS: self._named_after_record,
        }

    def report_changed(self, view: ClusterView, name: str) -> Iterable[ReconcileKey]:
        """Return the keys that depend on a record, or on the reports about it."""
        record = view.get(placements.PLACED, "", name)
        return self._keys([state.template_key(record.message.spec)]) if record else ()

    def members_changed(self, view: ClusterView) -> Iterable[ReconcileKey]:
        """Return the keys that depend on the members' labels and states."""
        records = view.list(placements.PLACED)
        return self._keys(state.template_key(entry.message.spec) for entry in records)

    @abstractmethod
    def _keys(self, templates: Iterable[ReconcileKey]) -> Iterable[ReconcileKey]:
        """Return the keys to reconcile after these templates or Placements have changed."""

    def _named_after_record(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return self.report_changed(view, state.changed_entry(update).key.name)

    def _template_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        resource, namespace, name = state.changed_entry(update).key
        key = ReconcileKey(namespace, name, resource=resource)
        is_relevant = template_namespaces.is_template(view, resource, namespace, name) or (
            update.new is None and state.record_of(view, key)
        )
        return self._keys([key]) if is_relevant else ()

    def _placement_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        resource, namespace, name = state.changed_entry(update).key
        own = ReconcileKey(namespace, name, resource=resource)
        return self._keys([own, *state.selected_templates(view, update)])


class TemplateStatusController(_TemplateFollower):
    """Writes the sum of the members' statuses into a workload's template, which a key names."""

    name = "template-status"
    interval_s = 0.1

    def _keys(self, templates: Iterable[ReconcileKey]) -> Iterable[ReconcileKey]:
        return [key for key in templates if key.resource in WITH_STATUS]

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Write the template's status if it has changed."""
        template = view.get(key.resource, key.namespace, key.name)
        if template is None or not template_namespaces.is_template(view, *template.key):
            return NOTHING
        summary = summarize(view, self._peers, template)
        workload = with_status(template, summary, now)
        return Decision(_status_write(template, workload) if workload else [])


@dataclass(slots=True)
class _Totals:
    """The sum of the summaries of one Placement's templates."""

    objects: int = 0
    counts: Counter[tuple[str, str]] = field(default_factory=Counter)
    unready: dict[ReconcileKey, UnreadyTemplate] = field(default_factory=dict)


class PlacementStatusController(_TemplateFollower):
    """Writes the statuses of Placements. A key names a template namespace.

    It keeps running totals, so that a change of one template costs the same in any Placement.
    """

    name = SOURCE.component
    interval_s = 0.2

    def __init__(self, peers: PeerKnowledge) -> None:
        super().__init__(peers)
        self._outdated: dict[str, dict[ReconcileKey, None]] = {}
        """By namespace, the templates to summarize again."""
        self._unwritten: dict[str, dict[str, None]] = {}
        """By namespace, the Placements whose status may have changed."""
        self._counted: dict[ReconcileKey, tuple[str, Counter[tuple[str, str]]]] = {}
        """For each selected template, its Placement and what it has added to the totals."""
        self._totals: dict[tuple[str, str], _Totals] = {}

    def _keys(self, templates: Iterable[ReconcileKey]) -> Iterable[ReconcileKey]:
        namespaces: dict[ReconcileKey, None] = {}
        for key in templates:
            if key.resource == placements.RESOURCE:
                self._unwritten.setdefault(key.namespace, {})[key.name] = None
            else:
                self._outdated.setdefault(key.namespace, {})[key] = None
            namespaces[ReconcileKey("", key.namespace)] = None
        return namespaces

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Summarize some outdated templates, and write the statuses once none is left."""
        namespace = key.name
        outdated = self._outdated.get(namespace, {})
        for template in list(islice(outdated, BATCH_MAX)):
            del outdated[template]
            self._count(view, template)
        if outdated:
            return Decision(requeue_at=now)
        self._outdated.pop(namespace, None)
        unwritten, actions = self._unwritten.get(namespace, {}), []
        for name in list(islice(unwritten, BATCH_MAX)):
            del unwritten[name]
            if entry := view.get(placements.RESOURCE, namespace, name):
                totals = self._totals.get((namespace, name), _Totals())
                actions += _placement_write(entry, self._status(entry.message, totals, now))
        requeue_at = now if unwritten else None
        # A write can fail, so its Placement is compared again in the next reconcile.
        unwritten.update(dict.fromkeys(action.intent.name for action in actions))
        if not unwritten:
            self._unwritten.pop(namespace, None)
        return Decision(actions, requeue_at)

    def _count(self, view: ClusterView, key: ReconcileKey) -> None:
        """Replace a template's part of the totals."""
        unwritten = self._unwritten.setdefault(key.namespace, {})
        if key in self._counted:
            placement, counts = self._counted.pop(key)
            totals, unwritten[placement] = self._totals[key.namespace, placement], None
            totals.objects -= 1
            totals.counts.subtract(counts)
            totals.unready.pop(key, None)
            if not totals.objects:
                del self._totals[key.namespace, placement]
        template = view.get(key.resource, key.namespace, key.name)
        summary = summarize(view, self._peers, template) if template else None
        if summary is None or not summary.placement:
            return
        self._counted[key], unwritten[summary.placement] = (summary.placement, summary.counts), None
        totals = self._totals.setdefault((key.namespace, summary.placement), _Totals())
        totals.objects += 1
        totals.counts.update(summary.counts)
        if summary.unready is not None:
            totals.unready[key] = summary.unready

    def _status(self, placement: Placement, totals: _Totals, now: float) -> PlacementStatus:
        status = PlacementStatus(
            observedGeneration=placement.metadata.generation,
            conditions=placement.status.conditions,
            objects=totals.objects,
            readyObjects=totals.objects - len(totals.unready),
            unready=heapq.nsmallest(
                UNREADY_MAX,
                totals.unready.values(),
                key=lambda item: (not item.failed, item.object),
            ),
        )
        members = self._peers.member_labels
        for name in placements.selected_clusters(placement, members):
            cluster = status.clusters.add(name=name, silent=self._peers.is_silent(name))
            for field_name in _CLUSTER_FIELDS:
                count = max(0, min(totals.counts[name, field_name], COUNT_MAX))
                setattr(cluster, field_name, count)
        named = [choice.name for choice in placement.spec.clusters]
        _set_conditions(status, [name for name in named if name and name not in members], now)
        return status


class InactivePlacementController:
    """Marks the Placements of a cluster that is not the coordinator as having no effect."""

    name = SOURCE.component
    interval_s = 0.0
    handles_templates = True

    def __init__(self, peers: PeerKnowledge) -> None:
        self._peers = peers
        self.event_handlers: Mapping[str, EventHandler] = {placements.RESOURCE: own_key}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Replace the Placement's status."""
        entry = view.get(placements.RESOURCE, key.namespace, key.name)
        if entry is None:
            return NOTHING
        status = PlacementStatus(observedGeneration=entry.message.metadata.generation)
        ready = conditions.condition(entry.message.status.conditions, placements.READY)
        status.conditions.extend([ready] if ready else [])
        message = (
            f'it has no effect here: the coordinator is "{self._peers.federation.coordinator}"'
        )
        conditions.set_condition(
            status.conditions, placements.READY, "False", now, "NotCoordinator", message
        )
        return Decision(_status_write(entry, Placement(status=status)))


def _set_conditions(status: PlacementStatus, unknown: list[str], now: float) -> None:
    """Set Ready, Stalled and Degraded. `unknown` holds the named clusters that are not members."""
    is_stalled = not status.clusters or any(item.failed for item in status.unready)
    if not status.clusters:
        reason, message = "NoClusters", "it selects no member of the federation"
    elif not status.objects:
        reason, message = "NoTemplates", "it selects no template that no other Placement has"
    elif status.unready:
        reason = "Failed" if is_stalled else "Progressing"
        message = placements.unready_text(status.unready[0])
    else:
        reason, message = "Ready", ""
    stalled = (reason, message) if is_stalled else ("NoFailure", "")
    absent = [f'the cluster "{item.name}" is silent' for item in status.clusters if item.silent]
    absent += [f'"{name}" is not a member' for name in unknown]
    degraded = ("ClustersMissing", "; ".join(absent)) if absent else ("AllClustersAnswer", "")
    for condition_type, holds, explanation in (
        (placements.READY, reason == "Ready", (reason, message)),
        (placements.STALLED, is_stalled, stalled),
        (placements.DEGRADED, bool(absent), degraded),
    ):
        conditions.set_condition(status.conditions, condition_type, str(holds), now, *explanation)


def _placement_write(entry: CacheEntry[Placement], status: PlacementStatus) -> list[WriteAction]:
    """Return the write of a status, with an Event if the Placement becomes stalled or degraded."""
    event = None
    for condition in status.conditions:
        is_new = not conditions.is_true(entry.message.status.conditions, condition.type)
        if is_new and condition.status == "True" and condition.type != placements.READY:
            event = event_about(SOURCE, entry, condition.reason, condition.message, warning=True)
    return _status_write(entry, Placement(status=status), event)


def _status_write(
    entry: CacheEntry, message: Placement | Workload, event: RecordedEvent | None = None
) -> list[WriteAction]:
    codec.normalize(message.status)
    if message.status == entry.message.status:
        return []
    uid = entry.message.metadata.uid
    return [WriteAction(Intent(IntentVerb.UPDATE, *entry.key, message, "status", uid=uid), event)]


@dataclass(slots=True)
class TemplateSummary:
    """The state of one template in all of its clusters."""

    placement: str = ""
    """The name of the Placement that selects it, if any."""
    record: PlacedObjectSpec | None = None
    """Its record, if that reflects the present template and Placement."""
    reports: dict[str, PlacedState] = field(default_factory=dict)
    """The reports of its clusters that are not silent."""
    counts: Counter[tuple[str, str]] = field(default_factory=Counter)
    """Its part of the Placement's numbers, by cluster and by field of PlacementClusterStatus."""
    unready: UnreadyTemplate | None = None
    """Why it is not ready, or None if it is."""


def summarize(view: ClusterView, peers: PeerKnowledge, template: CacheEntry) -> TemplateSummary:
    """Return the state of a template."""
    resource, namespace, name = template.key
    record = state.record_of(view, ReconcileKey(namespace, name, resource=resource))
    spec: PlacedObjectSpec | None = record.message.spec if record else None
    placement = placements.placement_of(view, template.message, spec.placement if spec else "")
    summary = TemplateSummary(placement.metadata.name if placement else "")
    problems = [UnreadyTemplate(message="it has not been published yet")]
    generation = placement.metadata.generation if placement else 0
    wanted = (
        template.message.metadata.uid,
        records.version_of(template),
        summary.placement,
        generation,
    )
    if spec is not None and wanted == (
        spec.templateUID,
        spec.templateVersion,
        spec.placement,
        spec.placementGeneration,
    ):
        summary.record = spec
        problems = _add_clusters(summary, spec, view, peers)
    elif spec is not None and spec.removal:
        problems[0].message = "it waits until all clusters have removed the object that it replaces"
    if problems:
        summary.unready = next((problem for problem in problems if problem.failed), problems[0])
        summary.unready.object = placements.object_text(resource, name)
    return summary


def _add_clusters(
    summary: TemplateSummary, spec: PlacedObjectSpec, view: ClusterView, peers: PeerKnowledge
) -> list[UnreadyTemplate]:
    """Add the clusters' reports and numbers to a summary, and return their problems."""
    problems, held = [], []
    name, division = state.name_of(spec), shares.division_of(spec)
    for cluster in spec.clusters:
        summary.counts[cluster.name, "objects"] += not cluster.leaving
        if peers.is_silent(cluster.name):
            continue
        report = peers.report(view, cluster.name, name)
        if report is not None:
            summary.reports[cluster.name] = report
            summary.counts[cluster.name, "replicas"] += report.desiredReplicas
            summary.counts[cluster.name, "availableReplicas"] += report.availableReplicas
        problem = UnreadyTemplate(cluster=cluster.name)
        if cluster.leaving or cluster.held:
            problem.message = "it is being removed" if cluster.leaving else _HELD
            held.append(problem)
        elif report is None or (report.revision, report.division) != (spec.revision, division):
            problem.message = "the cluster has not reported on the change yet"
            problems.append(problem)
        elif report.phase != PlacedPhase.READY:
            problem.failed = report.phase == PlacedPhase.FAILED
            problem.message = report.message[:MESSAGE_CHARACTERS_MAX]
            problems.append(problem)
        else:
            summary.counts[cluster.name, "readyObjects"] += 1
    if all(peers.is_silent(cluster.name) for cluster in spec.clusters):
        names = ", ".join(cluster.name for cluster in spec.clusters)
        message = f"none of its clusters answers ({names})" if names else "it has no cluster"
        problems.append(UnreadyTemplate(message=message))
    return problems + held


def with_status(template: CacheEntry, summary: TemplateSummary, now: float) -> Any:
    """Return a copy of a workload's template with the summed status, or None to keep its status."""
    spec, resource = summary.record, template.key.resource
    if spec is None or not spec.clusters:
        return None
    workload = copy_of(template.message)
    if resource in placements.SINGLE_CLUSTER:
        report = summary.reports.get(spec.clusters[0].name)
        if report is None or report.revision != spec.revision:
            return None
        workload.status.CopyFrom(report.job if resource == placements.JOBS else report.cronJob)
        return workload
    workload.status.observedGeneration = workload.metadata.generation
    fields = _DAEMON_SET_FIELDS if resource == placements.DAEMON_SETS else _REPLICA_FIELDS
    for source, target in fields.items():
        total = sum(
            max(0, getattr(report, source))
            for report in summary.reports.values()
            if source != "updatedReplicas" or report.revision == spec.revision
        )
        conditions.set_count(workload.status, target, min(total, COUNT_MAX))
    if resource == placements.DEPLOYMENTS:
        _set_deployment_conditions(workload, summary.unready, now)
    # The sums can reach the template's replicas early, which would end `rollout status` too soon.
    if summary.unready and _looks_done(resource, workload):
        return workload if _looks_done(resource, template.message) else None
    return workload


def _set_deployment_conditions(
    deployment: Deployment, unready: UnreadyTemplate | None, now: float
) -> None:
    status = deployment.status
    if status.availableReplicas >= min(1, deployment.spec.replicas):
        available = ("True", now, "MinimumReplicasAvailable")
    else:
        available = ("False", now, "MinimumReplicasUnavailable")
    conditions.set_condition(status.conditions, "Available", *available)
    if unready is None:
        progress = ("True", now, "NewReplicaSetAvailable", "All clusters are ready.")
    elif unready.failed:  # Only this reason makes kubectl's `rollout status` fail.
        progress = ("False", now, "ProgressDeadlineExceeded", placements.unready_text(unready))
    else:
        progress = ("True", now, "ReplicaSetUpdated", placements.unready_text(unready))
    conditions.set_condition(status.conditions, "Progressing", *progress)


def _looks_done(resource: str, workload: UnknownObject) -> bool:
    try:
        return _ROLLOUT_STATUS[resource](workload).done
    except ApiError:
        return False
