"""The controller that copies the coordinator's records into a member's own store.

The copies let a member go on, and take over, without the coordinator. Removing a copy never removes
the object that was created from it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.federation import placements
from holdfast.api.objects import template_namespaces
from holdfast.api.placements.v1.placements_pb2 import PlacedObject
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.features.federation.placement import state
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.federation.placement.state import PeerKnowledge

SOURCE = "holdfast.dev/copied-from"
"""The annotation with the store and the resourceVersion from which a record was copied."""


class PlacementMirror:
    """Copies records. A key names a record."""

    name = "placement-mirror"
    interval_s = 0.0

    def __init__(self, peers: PeerKnowledge) -> None:
        self._peers = peers
        self.event_handlers: Mapping[str, EventHandler] = {placements.PLACED: own_key}

    def all_keys(self, view: ClusterView) -> Iterable[ReconcileKey]:
        """Return the keys of the copies and of the coordinator's records."""
        names = [entry.key.name for entry in view.list(placements.PLACED)]
        return [ReconcileKey("", name) for name in (*names, *(self._peers.published or ()))]

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Make the copy equal to the coordinator's record, if that is known."""
        if self._peers.published is None:
            return NOTHING
        original = self._peers.published.get(key.name)
        copy = view.get(placements.PLACED, "", key.name)
        if original is not None and not self._is_newer(original, key.name, copy):
            return NOTHING
        if copy is not None and (template := self._own_template(view, copy)):
            # It would bring back an outdated object if this cluster took over again.
            return Decision([WriteAction(Intent(IntentVerb.DELETE, *template.key))], now)
        if original is None:
            delete = Intent(IntentVerb.DELETE, placements.PLACED, "", key.name)
            return Decision([WriteAction(delete)] if copy else [])
        message = PlacedObject(spec=original.spec)
        message.metadata.annotations[SOURCE] = f"{self._source}/{original.metadata.resourceVersion}"
        verb = IntentVerb.CREATE if copy is None else IntentVerb.UPDATE
        return Decision([WriteAction(Intent(verb, placements.PLACED, "", key.name, message))])

    def _is_newer(self, original: PlacedObject, name: str, copy: CacheEntry | None) -> bool:
        """Return whether a record is valid and newer than its copy.

        A control node of the coordinator that lags behind can show an older version.
        """
        if not self._peers.is_current(original.spec) or state.name_of(original.spec) != name:
            return False
        if copy is None:
            return True
        source, _, copied = copy.message.metadata.annotations.get(SOURCE, "").partition("/")
        offered = original.metadata.resourceVersion
        return source != self._source or (len(offered), offered) > (len(copied), copied)

    @property
    def _source(self) -> str:
        """The coordinator's store, within which resourceVersions can be compared."""
        federation = self._peers.federation
        coordinator = federation.members[federation.coordinator]
        return placements.digest(coordinator.name, coordinator.cluster_id, str(federation.epoch))

    def _own_template(self, view: ClusterView, copy: CacheEntry[PlacedObject]) -> CacheEntry | None:
        """Return the template of a record that this cluster wrote as the coordinator."""
        spec = copy.message.spec
        if (
            spec.author != self._peers.federation.name
            or SOURCE in copy.message.metadata.annotations
        ):
            return None
        template = view.get(spec.resource, spec.templateNamespace, spec.name)
        if template is None or template.message.metadata.HasField("deletionTimestamp"):
            return None
        return (
            template if template_namespaces.target_namespace(view, spec.templateNamespace) else None
        )
