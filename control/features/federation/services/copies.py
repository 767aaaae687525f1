"""Keeps the local copies of the other members' ExportedServices up to date.

A copy changes only on the word of its member. While that member's list is not known, because it is
silent or this leader is new, the copy stays as it is.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation, multicluster
from holdfast.api.features.federation.multicluster import CLUSTER_INDEX, EXPORTED_SERVICES
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    own_key,
)
from holdfast.control.features.federation.multicluster import exports, writes

if TYPE_CHECKING:
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
    from holdfast.control.cache import CacheUpdate

COPIES_MAX = 5000
"""The most Services that are imported from one member."""
RECHECK_S = 60.0
"""How soon an export that exceeds `COPIES_MAX` is considered again."""


class ExportCopyController:
    """Creates, updates and deletes copies. A key names a copy, as SERVICE.CLUSTER."""

    name = "exported-service-controller"
    interval_s = 0.02

    def __init__(self) -> None:
        # What each member publishes, by namespace and name, if its complete list is known.
        self._published: dict[str, dict[str, dict[str, ExportedService]]] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            EXPORTED_SERVICES: own_key,
            "namespaces": self._namespace_changed,
        }

    def observe(
        self,
        view: ClusterView,
        cluster: str,
        changes: Mapping[tuple[str, str], ExportedService | None],
    ) -> list[ReconcileKey]:
        """Record changes by namespace and name, with None for a deletion, and return their keys.

        The first call for a member, and the first after `forget`, must have its complete list.
        """
        keys = []
        if cluster not in self._published:
            stored = view.by_index(EXPORTED_SERVICES, CLUSTER_INDEX, cluster)
            keys += [ReconcileKey(entry.key.namespace, entry.key.name) for entry in stored]
        namespaces = self._published.setdefault(cluster, {})
        for (namespace, name), published in changes.items():
            if "." in name:  # It is the member's copy of another member's export.
                continue
            in_namespace = namespaces.setdefault(namespace, {})
            if published is None:
                in_namespace.pop(name, None)
            else:
                in_namespace[name] = published
            if not in_namespace:
                del namespaces[namespace]
            keys.append(ReconcileKey(namespace, multicluster.copy_name(name, cluster)))
        return keys

    def forget(self, cluster: str) -> None:
        """Stop changing a member's copies until its complete list is known again."""
        self._published.pop(cluster, None)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Make one copy match what its member publishes."""
        name, _, cluster = key.name.partition(".")
        member = view.get(federation.RESOURCE, "", cluster)
        if member is None or cluster not in self._published:
            return NOTHING
        published = self._published[cluster].get(key.namespace, {}).get(name)
        stored = view.get(EXPORTED_SERVICES, key.namespace, key.name)
        if published is None:
            return Decision(writes.delete(stored))
        if (
            not stored
            and len(view.by_index(EXPORTED_SERVICES, CLUSTER_INDEX, cluster)) >= COPIES_MAX
        ):
            return Decision(requeue_at=now + RECHECK_S)
        copy = exports.copy_from_peer(published, cluster, tuple(member.message.spec.podCIDRs))
        return Decision(writes.put(view, EXPORTED_SERVICES, copy))

    def _namespace_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.old is not None or update.new is None:
            return ()
        namespace = update.new.key.name
        return [
            ReconcileKey(namespace, multicluster.copy_name(name, cluster))
            for cluster, namespaces in self._published.items()
            for name in namespaces.get(namespace, ())
        ]
