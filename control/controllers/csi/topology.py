"""Copies the topology that CSI drivers report for a node into the labels of its Node.

The scheduler needs these labels to find the nodes that can reach a volume. Existing labels are not
overwritten, and labels that a node may not set on itself are skipped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.objects.storage import csi
from holdfast.api.values import names
from holdfast.control.access.node_authorizer import may_label
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate


class CsiTopologyLabeler:
    """Labels nodes with their CSI topology. A key names a node."""

    name = "csi-node-places"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {csi.NODES: own_key, "nodes": _node_added}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Add the topology labels that the node lacks."""
        entry, csi_node = view.get("nodes", "", key.name), view.get(csi.NODES, "", key.name)
        if entry is None or csi_node is None:
            return NOTHING
        wanted: dict[str, str] = {}
        for annotation in csi_node.message.metadata.annotations:
            if annotation.startswith(csi.CAPABILITIES_PREFIX):
                capabilities = csi.node_capabilities(
                    csi_node.message, annotation.removeprefix(csi.CAPABILITIES_PREFIX)
                )
                wanted.update(capabilities.topology if capabilities else {})

        def add_labels(copy: Any) -> None:
            """Add the valid, permitted labels.

            The validators in the `names` module return an error, or an empty value for valid input.
            """
            for name, value in wanted.items():
                valid = not names.qualified(name) and not names.label_value(value)
                if valid and may_label(name) and name not in copy.metadata.labels:
                    copy.metadata.labels[name] = value

        return updates.update_object(entry, add_labels)


def _node_added(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.new is None or update.old is not None:
        return ()
    return (ReconcileKey("", update.new.key.name),)


REGISTRATION = ControllerRegistration(
    create=lambda _: CsiTopologyLabeler(), runs_in_plan=False, order=320
)
