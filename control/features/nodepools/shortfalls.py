"""Learns what a pool's machines lack, so that the pool does not buy one after another in vain.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from holdfast.api.messages import copy_of
from holdfast.api.nodepools.v1.nodepools_pb2 import NodeShortfall
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import csi
from holdfast.control.features.network.nodes import is_up
from holdfast.control.features.nodepools.holds import pods_to_move

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.storage.v1.storage_pb2 import CSINodeDriver
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.nodepools.inventory import PoolInventory

WARM_UP_S = 300
"""How long a new Node may lack its CSI drivers and the resources of its device plugins."""
RETRY_S = 6 * 3600
"""How long a shortfall outlives its machine, which may have been the only one with that fault."""


def is_warming_up(node: Node, now: float) -> bool:
    """Return whether a Node is so new that its add-ons may not have started."""
    return now < node.metadata.creationTimestamp.seconds + WARM_UP_S


def is_starting(node: Node, now: float) -> bool:
    """Return whether a new Node is expected to take pods, even if it is tainted or not ready.

    Add-ons taint it until they have started, and it is briefly not ready while WireGuard is set up.
    """
    return is_warming_up(node, now) and is_up(node) and not node.spec.unschedulable


def _is_in_service(node: Node) -> bool:
    return readiness.node_ready(node) and not node.spec.unschedulable


def model_node(view: ClusterView, inventory: PoolInventory) -> Node | None:
    """Return the pool's ready Node that is like a new one, and has the fewest defects."""
    wanted = inventory.template_hash
    names = (each.key.name for each in inventory.claims if each.message.spec.templateHash == wanted)
    nodes = (entry.message for name in names if (entry := view.get("nodes", "", name)))

    def defects(node: Node) -> tuple[int, int]:
        return -len(_resources(node)), len(node.spec.taints)

    return min(filter(_is_in_service, nodes), key=defects, default=None)


def all_drivers(view: ClusterView) -> dict[str, CSINodeDriver]:
    """Return the CSI drivers that any node has, by name."""
    return {
        each.name: each for entry in view.list(csi.NODES) for each in entry.message.spec.drivers
    }


def remembered(view: ClusterView, inventory: PoolInventory, now: float) -> NodeShortfall | None:
    """Return the shortfall in a pool's status, unless its cause may have been repaired since."""
    stored = inventory.pool.status.shortfall
    is_recent = stored.nodeName and not 0 < stored.retryTime.seconds <= now
    return stored if is_recent and stored.setupHash == _setup_hash(view, inventory) else None


def to_store(
    view: ClusterView, inventory: PoolInventory, model: Node | None, now: float
) -> NodeShortfall | None:
    """Return the next value of `status.shortfall`. One that keeps no pod waiting is not stored."""
    if model and not is_warming_up(model, now):
        return _observe(view, inventory, model) if inventory.pool.status.unfitPods else None
    if (stored := remembered(view, inventory, now)) and not stored.HasField("retryTime"):
        stored = copy_of(stored)
        stored.retryTime.seconds = int(now) + RETRY_S
    return stored


def _observe(view: ClusterView, inventory: PoolInventory, model: Node) -> NodeShortfall | None:
    name, spec = model.metadata.name, inventory.pool.spec
    entry = view.get(csi.NODES, "", name)
    drivers = {driver.name for driver in entry.message.spec.drivers} if entry else set()
    found = NodeShortfall(
        resources=sorted(set(spec.allocatable) - _resources(model)),
        drivers=sorted(all_drivers(view).keys() - drivers),
    )
    if not pods_to_move(view, name):
        found.taints.extend(taint for taint in model.spec.taints if taint not in spec.taints)
    if not found.ListFields():
        return None
    found.nodeName, found.setupHash = name, _setup_hash(view, inventory)
    return found


def _resources(node: Node) -> set[str]:
    return {name for name, amount in node.status.allocatable.items() if amount.string != "0"}


def _setup_hash(view: ClusterView, inventory: PoolInventory) -> str:
    daemons = (entry.message.metadata for entry in view.list("daemonsets.apps"))
    versions = [(meta.uid, meta.generation) for meta in daemons]
    setup = inventory.template_hash, sorted(inventory.pool.spec.labels.items()), versions
    return hashlib.sha256(repr(setup).encode()).hexdigest()[:10]
