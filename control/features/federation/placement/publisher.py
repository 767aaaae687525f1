"""The coordinator's controller that keeps one record for each template and each Placement.

A record outlives its template until every reader has confirmed the removal. After a takeover, the
records of the earlier coordinator are the truth, and their templates are restored from them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.objects import events, template_namespaces
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.placements.v1.placements_pb2 import PlacedObject, PlacedObjectSpec
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.federation.placement import manifests, records, state
from holdfast.control.features.federation.placement.records import PublishContext
from holdfast.control.features.federation.placement.state import PeerKnowledge
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

RETRY_S = 5.0
"""How often a template is tried again that cannot be restored yet."""
SOURCE = events.EventSource("placement-publisher")

_WAITS, _DEPLOYED, _LEAVES = "waits", "deployed", "leaves"
_Group = tuple[str, str, str]
"""One of the three relations above, and the namespace and name of a Placement."""


class PlacementPublisher:
    """Publishes templates. A key names a template or a Placement, and has its resource."""

    name = SOURCE.component
    interval_s = 0.0
    handles_templates = True

    def __init__(self, peers: PeerKnowledge) -> None:
        self._peers = peers
        self._groups: dict[_Group, dict[str, dict[ReconcileKey, None]]] = {}
        """The templates that have a relation to a cluster. No dictionary in it is empty."""
        self.event_handlers: Mapping[str, EventHandler] = {
            **state.handlers_for_templates(_template_changed),
            placements.RESOURCE: _placement_changed,
            placements.PLACED: self._record_changed,
            placements.REPORTS: lambda view, update: self.report_changed(
                view, state.changed_entry(update).key.name
            ),
        }

    def report_changed(self, view: ClusterView, name: str) -> Iterable[ReconcileKey]:
        """Return the template of a report, if its rollout or a removal may be waiting for it."""
        record = view.get(placements.PLACED, "", name)
        if record is None:
            return ()
        spec: PlacedObjectSpec = record.message.spec
        waits = spec.waitingFor or spec.removal or any(item.leaving for item in spec.clusters)
        return (state.template_key(spec),) if waits else ()

    def members_changed(self, view: ClusterView) -> Iterable[ReconcileKey]:
        """Return all templates, because any may depend on a member's labels or state."""
        return [state.template_key(entry.message.spec) for entry in view.list(placements.PLACED)]

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Bring a template's record up to date."""
        record, template = state.record_of(view, key), view.get(key.resource, *key[:2])
        if record is not None and not self._peers.is_current(record.message.spec):
            return self._inherit(view, record, template, now)
        namespace = template_namespaces.target_namespace(view, key.namespace)
        if not namespace or (template and template.message.metadata.HasField("deletionTimestamp")):
            template = None
        if record is None and template is None:
            return NOTHING
        spec = PlacedObjectSpec(
            resource=key.resource, templateNamespace=key.namespace, name=key.name
        )
        if record is not None:
            spec.CopyFrom(record.message.spec)
        context = self._context(view, key, record)
        if template is None or (record and spec.namespace != namespace):
            return self._remove(record, spec, context)
        spec.namespace = namespace
        kind = served_kinds.by_resource(view, key.resource)
        if key.resource == placements.RESOURCE:
            records.set_content(spec, kind, template)
            return Decision(self._write(record, spec))
        if self._is_being_restored(view, key.namespace, spec.placement):
            return Decision(requeue_at=now + RETRY_S)
        placement = placements.placement_of(view, template.message, spec.placement)
        members = self._peers.member_labels
        weights = placements.selected_clusters(placement, members) if placement else {}
        if _changes_owner(spec, template, weights):
            return self._remove(record, spec, context)
        records.set_content(spec, kind, template)
        records.place(spec, placement, weights, context)
        info = events.EventInfo(events.EventSeverity.WARNING, "FailedPublish", "{error}")
        failure = RecordedEvent(events.object_reference(kind, template.message), info, SOURCE)
        return Decision(self._write(record, spec, failure))

    def _context(
        self, view: ClusterView, key: ReconcileKey, record: CacheEntry[PlacedObject] | None
    ) -> PublishContext:
        name = placements.placed_name(key.resource, key.namespace, key.name)
        placement = record.message.spec.placement if record else ""
        waiting = self._groups.get((_WAITS, key.namespace, placement), {})
        deployed = self._groups.get((_DEPLOYED, key.namespace, placement), {})
        identity = (record.message.metadata.uid, str(record.revision)) if record else ()
        return PublishContext(
            peers=self._peers,
            report_of=lambda cluster: self._peers.report(view, cluster, name),
            token=placements.digest(*identity),
            is_awaited=lambda cluster: any(other != key for other in waiting.get(cluster, ())),
            has_deployments=deployed.__contains__,
        )

    def _remove(
        self, record: CacheEntry | None, spec: PlacedObjectSpec, context: PublishContext
    ) -> Decision:
        assert record is not None, "only a published template can be removed"
        readers = records.readers_of(spec, self._peers)
        if spec.removal and all(context.has_removed(name, spec.removal) for name in readers):
            return _deletion(record)
        records.mark_deleted(spec, context.token)
        return Decision(self._write(record, spec))

    def _is_being_restored(self, view: ClusterView, namespace: str, placement: str) -> bool:
        key = ReconcileKey(namespace, placement, resource=placements.RESOURCE)
        record = state.record_of(view, key) if placement else None
        return record is not None and not self._peers.is_current(record.message.spec)

    def _inherit(
        self,
        view: ClusterView,
        record: CacheEntry[PlacedObject],
        template: CacheEntry | None,
        now: float,
    ) -> Decision:
        """Make an earlier coordinator's record this one's, and restore its template with it."""
        spec = PlacedObjectSpec()
        spec.CopyFrom(record.message.spec)
        if spec.removal or spec.resource not in (*template_namespaces.KINDS, placements.RESOURCE):
            return _deletion(record)  # The removal may be outdated, so the objects stay.
        if view.get("namespaces", "", spec.templateNamespace) is None:
            namespace = core.Namespace()
            namespace.metadata.labels[template_namespaces.TEMPLATES_FOR] = spec.namespace
            create = Intent(IntentVerb.CREATE, "namespaces", "", spec.templateNamespace, namespace)
            return Decision([WriteAction(create)], now)
        is_leaving = template is not None and template.message.metadata.HasField(
            "deletionTimestamp"
        )
        if (
            is_leaving
            or template_namespaces.target_namespace(view, spec.templateNamespace) != spec.namespace
        ):
            return _postponed(record, "its name or its namespace is in use for something else", now)
        records.inherit(spec)
        actions = self._write(record, spec)
        if template is None:
            try:
                message = manifests.template_of(served_kinds.by_resource(view, spec.resource), spec)
            except ApiError as error:
                return _postponed(record, error.message, now)
            create = Intent(IntentVerb.CREATE, spec.resource, "", "", message)
            actions.insert(0, WriteAction(create, failure_event=_not_restored(record, "{error}")))
        return Decision(actions, atomic=True)

    def _write(
        self,
        record: CacheEntry[PlacedObject] | None,
        spec: PlacedObjectSpec,
        failure: RecordedEvent | None = None,
    ) -> list[WriteAction]:
        spec.author, spec.epoch = self._peers.federation.name, self._peers.federation.epoch
        message = PlacedObject(spec=spec)
        labels = {
            placements.READER_PREFIX + name: "" for name in records.readers_of(spec, self._peers)
        }
        message.metadata.labels.update(labels)
        codec.normalize(message)
        if record is None:
            intent = Intent(IntentVerb.CREATE, placements.PLACED, "", state.name_of(spec), message)
        elif (record.message.spec, dict(record.message.metadata.labels)) != (message.spec, labels):
            intent = Intent.update_of(record, message)
        else:
            return []
        return [WriteAction(intent, failure_event=failure)]

    def _record_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Index a record, and return its template and those that were waiting for it."""
        key = state.template_key(state.changed_entry(update).message.spec)
        before, after = _relations(update.old), _relations(update.new)
        keys = [key]
        for group, cluster in after:
            self._groups.setdefault(group, {}).setdefault(cluster, {})[key] = None
        for group, cluster in (relation for relation in before if relation not in after):
            clusters = self._groups[group]
            del clusters[cluster][key]
            if clusters[cluster]:
                continue
            del clusters[cluster]
            if not clusters:
                del self._groups[group]
            if group[0] != _LEAVES:
                blocked = (_WAITS if group[0] == _WAITS else _LEAVES, group[1], group[2])
                keys += (item for items in self._groups.get(blocked, {}).values() for item in items)
        return keys


def _relations(record: CacheEntry | None) -> dict[tuple[_Group, str], None]:
    """Return the groups and clusters under which a record is indexed."""
    if record is None:
        return {}
    spec: PlacedObjectSpec = record.message.spec
    pairs = [(_WAITS, spec.waitingFor)] if spec.waitingFor else []
    if spec.resource == placements.DEPLOYMENTS:
        pairs += [(_DEPLOYED, cluster.name) for cluster in spec.clusters]
    else:
        pairs += [(_LEAVES, cluster.name) for cluster in spec.clusters if cluster.leaving]
    placement = (spec.templateNamespace, spec.placement)
    return {((relation, *placement), cluster): None for relation, cluster in pairs}


def _changes_owner(
    spec: PlacedObjectSpec, template: CacheEntry, weights: Mapping[str, int]
) -> bool:
    """Return whether a new Job or CronJob belongs in another cluster than the one it replaces."""
    if spec.resource not in placements.SINGLE_CLUSTER or not spec.clusters:
        return False
    return records.is_replaced(spec, template) and (
        not weights
        or placements.choose_owner(weights, state.name_of(spec)) != spec.clusters[0].name
    )


def _deletion(record: CacheEntry) -> Decision:
    delete = Intent(IntentVerb.DELETE, *record.key, expect_revision=record.revision)
    return Decision([WriteAction(delete)])


def _not_restored(record: CacheEntry, cause: str) -> RecordedEvent:
    message = f"The template cannot be restored after the takeover: {cause}"
    return event_about(SOURCE, record, "FailedRestore", message, warning=True)


def _postponed(record: CacheEntry, cause: str, now: float) -> Decision:
    return Decision(requeue_at=now + RETRY_S, events=[_not_restored(record, cause)])


def _template_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    resource, namespace, name = state.changed_entry(update).key
    key = ReconcileKey(namespace, name, resource=resource)
    if update.new is None:  # Its namespace may be gone as well.
        return (key,) if state.record_of(view, key) else ()
    if not template_namespaces.is_template(view, resource, namespace, name):
        return ()
    return () if update.old and _has_same_content(update.old, update.new) else (key,)


def _has_same_content(old: CacheEntry, new: CacheEntry) -> bool:
    before, after = old.message.metadata, new.message.metadata
    return (
        (old.created, records.version_of(old)) == (new.created, records.version_of(new))
        and before.labels == after.labels
        and before.annotations == after.annotations
    )


def _placement_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.old and update.new and _has_same_content(update.old, update.new):
        return ()
    resource, namespace, name = state.changed_entry(update).key
    own = ReconcileKey(namespace, name, resource=resource)
    return (own, *state.selected_templates(view, update))
