"""Keeps a Deployment with a pod for each node (`api.objects.slots`) in step with the nodes.

Its replicas are corrected before any ReplicaSet follows them, so whoever starts it may write any
number above 0.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness, slots
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey, WriteAction, own_key
from holdfast.control.controllers.slots import SlotTable
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.control.cache import CacheEntry, CacheUpdate


class PerNodeIndex:
    """The Deployments that a change of a node concerns. Both methods are event handlers."""

    def __init__(self) -> None:
        self._keys: set[ReconcileKey] = set()

    def deployment_changed(
        self, view: ClusterView, update: CacheUpdate[Deployment]
    ) -> Iterable[ReconcileKey]:
        """Note whether a Deployment is one of them, and return its key."""
        key = ReconcileKey(*update.entry.key[1:])
        if update.new is not None and slots.is_per_node(update.new.message.spec.template):
            self._keys.add(key)
        else:
            self._keys.discard(key)
        return own_key(view, update)

    def node_changed(self, _view: ClusterView, update: CacheUpdate[Node]) -> Iterable[ReconcileKey]:
        """Return all of them, unless the node suits the same pods as before."""
        old, new = update.old, update.new
        if not self._keys or (old and new and _traits(old.message) == _traits(new.message)):
            return ()
        return sorted(self._keys)


def _traits(node: Node) -> object:
    return dict(node.metadata.labels), node.spec, readiness.node_ready(node)


def resize(view: ClusterView, entry: CacheEntry[Deployment]) -> WriteAction | None:
    """Return the write that gives a Deployment a replica for each of its nodes, if it needs one."""
    spec = entry.message.spec
    if not (spec.replicas and slots.is_per_node(spec.template)):
        return None
    count = len(SlotTable(view, entry.message, spec.template).wanted)
    if count in (0, spec.replicas):
        return None
    changed = entry.copy_message()
    changed.spec.replicas = count
    return WriteAction(Intent.update_of(entry, changed))


def remove_strays(
    view: ClusterView, deployment: Deployment, new: CacheEntry[ReplicaSet] | None
) -> list[WriteAction]:
    """Return the deletions of the pods whose nodes no longer count, although as many others do."""
    if new is None or not slots.is_per_node(deployment.spec.template):
        return []
    table = SlotTable(view, deployment, deployment.spec.template)
    wanted = {*table.wanted}
    return [
        WriteAction(Intent.deletion_of(pod))
        for pod in view.by_index("pods", OWNER, new.message.metadata.uid)
        if readiness.pod_active(pod.message)
        if (node := table.slot_of(pod.message)) not in wanted
        or (pod.message.spec.nodeName and not table.matches(node))
    ]
