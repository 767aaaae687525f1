"""Labels the node of each control machine, for the constraint `node.role == manager` of stacks.

A value that an administrator has given to the label stays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.machines import machines
from holdfast.api.objects.labels import MANAGER_LABEL
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    own_key,
)
from holdfast.control.controllers.updates import update_object

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate


class ManagerLabelController:
    """Adds `MANAGER_LABEL` to nodes. A key names a Machine and its Node."""

    name = "manager-label-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            machines.RESOURCE: own_key,
            "nodes": _if_new,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Label the node if its machine runs a control node too."""
        machine, node = view.get(machines.RESOURCE, "", key.name), view.get("nodes", "", key.name)
        roles = {*machine.message.status.roles} if machine else set()
        if node is None or roles != {machines.CONTROL, machines.NODE}:
            return NOTHING
        if MANAGER_LABEL in node.message.metadata.labels:
            return NOTHING
        return update_object(
            node, lambda copy: copy.metadata.labels.update({MANAGER_LABEL: "true"})
        )


def _if_new(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return own_key(view, update) if update.old is None else ()
