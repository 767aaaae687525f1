"""What this cluster knows about the other members, which the placement controllers share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.features.federation import placements
from holdfast.api.objects import template_namespaces
from holdfast.control.controllers.reconcile import ClusterView, EventHandler, ReconcileKey
from holdfast.control.features.federation.members import FederationView, PeerState

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import (
        PlacedObject,
        PlacedObjectSpec,
        PlacedState,
    )
    from holdfast.control.cache import CacheEntry, CacheUpdate


@dataclass(slots=True)
class PeerKnowledge:
    """The state outside the cache. Whoever changes it must queue the affected keys."""

    federation: FederationView
    reports: dict[str, dict[str, PlacedState]] = field(default_factory=dict)
    """The peers' reports, by member and name. A member that falls silent loses its entry, so that
    nothing that it reported before an outage counts afterwards."""
    published: dict[str, PlacedObject] | None = None
    """The coordinator's records for this member, or None unless they are known completely."""

    @property
    def member_labels(self) -> dict[str, Mapping[str, str]]:
        """The labels of all members, by name."""
        return {name: member.labels for name, member in self.federation.members.items()}

    def is_silent(self, cluster: str) -> bool:
        """Return whether a cluster does not answer, or is not a member any more."""
        member = self.federation.members.get(cluster)
        return member is None or member.state is PeerState.SILENT

    def is_current(self, spec: PlacedObjectSpec) -> bool:
        """Return whether the present coordinator wrote a record in its present epoch."""
        return (spec.author, spec.epoch) == (self.federation.coordinator, self.federation.epoch)

    def report(self, view: ClusterView, cluster: str, name: str) -> PlacedState | None:
        """Return what a cluster, which may be this one, reports about a record."""
        if cluster != self.federation.name:
            return self.reports.get(cluster, {}).get(name)
        entry = view.get(placements.REPORTS, "", name)
        return None if entry is None else entry.message.report


def name_of(spec: PlacedObjectSpec) -> str:
    """Return the name of a record and of the reports about it."""
    return placements.placed_name(spec.resource, spec.templateNamespace, spec.name)


def template_key(spec: PlacedObjectSpec) -> ReconcileKey:
    """Return the key of a record's template."""
    return ReconcileKey(spec.templateNamespace, spec.name, resource=spec.resource)


def record_of(view: ClusterView, key: ReconcileKey) -> CacheEntry[PlacedObject] | None:
    """Return the record of a template."""
    name = placements.placed_name(key.resource, key.namespace, key.name)
    return view.get(placements.PLACED, "", name)


def changed_entry(update: CacheUpdate) -> CacheEntry:
    """Return the updated object, or its last state if it was deleted."""
    return update.entry


def handlers_for_templates(handler: EventHandler) -> dict[str, EventHandler]:
    """Return `event_handlers` that give `handler` the updates of all kinds of templates."""
    return {
        kinds.CUSTOM if kinds.is_custom(resource) else resource: handler
        for resource in template_namespaces.KINDS
    }


def selected_templates(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the templates that a Placement selects before or after a change of its spec."""
    versions = [entry.message for entry in (update.old, update.new) if entry is not None]
    if len({(item.metadata.uid, item.metadata.generation) for item in versions}) < len(versions):
        return []
    namespace = changed_entry(update).key.namespace
    return [
        ReconcileKey(namespace, entry.key.name, resource=resource)
        for resource in template_namespaces.KINDS
        for entry in view.list(resource, namespace)
        if template_namespaces.is_template(view, *entry.key)
        and any(placements.selects(item, entry.message.metadata.labels) for item in versions)
    ]
