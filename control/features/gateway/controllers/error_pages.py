"""Puts the error pages of each namespace that has its own into the routing table.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway import error_pages
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.control.controllers.reconcile import ClusterView, Decision, EventHandler, ReconcileKey
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.gateway.controllers.inventory import SOURCE

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from holdfast.control.cache import CacheUpdate


def _on_config_map(_view: ClusterView, update: CacheUpdate) -> Sequence[ReconcileKey]:
    _, namespace, name = update.entry.key
    return (ReconcileKey(namespace, name),) if name == error_pages.CONFIG_MAP else ()


class ErrorPagesController:
    """A key names a namespace's ConfigMap. Its item neither starts a gateway nor keeps one."""

    name = "error-pages-controller"
    interval_s = 0.0
    event_handlers: Mapping[str, EventHandler] = {"configmaps": _on_config_map}

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Return the item with the usable pages, and an Event for each problem."""
        entry = view.get("configmaps", key.namespace, key.name)
        if entry is None:
            return Decision(routing=())
        pages, problems = error_pages.parse(entry.message)
        item = RoutingItem(key=f"error-pages/{key.namespace}", error_pages=pages)
        return Decision(
            events=[
                event_about(SOURCE, entry, "InvalidErrorPage", text, warning=True)
                for text in problems
            ],
            routing=[item] if pages.error_html or pages.maintenance_html else (),
        )


REGISTRATION = ControllerRegistration(create=lambda _: ErrorPagesController(), runs_in_plan=False)
