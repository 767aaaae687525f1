"""The coordinator's controllers that write the statuses of templates and of Placements.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.event_correlator import RecordedEvent
from holdfast.api.features.federation import placements
from holdfast.api.objects import conditions, events, template_namespaces
from holdfast.api.placements.v1.placements_pb2 import Placement, PlacementStatus, UnreadyTemplate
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
from holdfast.control.features.federation.placement import state, summaries
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.messages import Workload
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.features.federation.placement.state import PeerKnowledge

UNREADY_MAX = 20
"""The most templates that a Placement's status names."""
BATCH_MAX = 25
"""The most templates that are summarized, or Placements that are written, in one reconcile."""
SOURCE = events.EventSource("placement-status")
_CLUSTER_FIELDS = ("objects", "readyObjects", "replicas", "availableReplicas")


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
        return [key for key in templates if key.resource in summaries.WITH_STATUS]

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Write the template's status if it has changed."""
        template = view.get(key.resource, key.namespace, key.name)
        if template is None or not template_namespaces.is_template(view, *template.key):
            return NOTHING
        summary = summaries.summarize(view, self._peers, template)
        workload = summaries.with_status(template, summary, now)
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
        summary = summaries.summarize(view, self._peers, template) if template else None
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
                count = max(0, min(totals.counts[name, field_name], summaries.COUNT_MAX))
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
