"""The controller that annotates the Nodes while there is a pool, which starts their daemons.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import pools
from holdfast.api.objects.storage import replicated
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
)
from holdfast.control.controllers.registration import ControllerRegistration, ControllerRegistry

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.control.cache import CacheUpdate


class PoolNodeController:
    """Sets and removes `pools.NODE_ANNOTATION`. A key names a node."""

    name = "storage-pool"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            "nodes": _node_changed,
            replicated.POOLS: _pool_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Correct the node's annotation."""

        def annotate(node: Node) -> None:
            if value := _wanted(view, node):
                node.metadata.annotations[pools.NODE_ANNOTATION] = value
            elif pools.NODE_ANNOTATION in node.metadata.annotations:
                del node.metadata.annotations[pools.NODE_ANNOTATION]

        entry = view.get("nodes", "", key.name)
        return updates.update_object(entry, annotate) if entry else NOTHING


def _wanted(view: ClusterView, node: Node) -> str:
    pool = view.get(*replicated.POOL_KEY)
    is_able = pool and pools.NODE_FEATURE in node.status.declaredFeatures
    return str(pool.message.metadata.uid) if pool and is_able else ""


def _node_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    node = update.entry.message
    if node.metadata.annotations.get(pools.NODE_ANNOTATION, "") != _wanted(view, node):
        yield ReconcileKey("", node.metadata.name)


def _pool_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.old is None or update.new is None:
        yield from (ReconcileKey("", entry.key.name) for entry in view.list("nodes"))


def register(controllers: ControllerRegistry) -> None:
    """Run the controller on the leader."""
    controllers.add(
        ControllerRegistration(create=lambda _: PoolNodeController(), runs_in_plan=False)
    )
