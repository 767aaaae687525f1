"""The FlowSchema controller: reports whether the priority level of each FlowSchema exists.

A FlowSchema whose priority level is missing is "dangling" and matches no request.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.flowcontrol import LEVELS, SCHEMAS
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


class FlowSchemaController:
    """Maintains the Dangling condition. A key names a FlowSchema."""

    name = "flow-schema-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {SCHEMAS: own_key, LEVELS: _every_schema}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Update the FlowSchema's Dangling condition."""
        entry = view.get(SCHEMAS, "", key.name)
        if entry is None:
            return NOTHING
        level = entry.message.spec.priorityLevelConfiguration.name

        def set_dangling(copy: Any) -> None:
            if view.get(LEVELS, "", level) is None:
                message = f'there is no PriorityLevelConfiguration "{level}"'
                set_condition(copy.status.conditions, "Dangling", "True", now, "NotFound", message)
            else:
                set_condition(copy.status.conditions, "Dangling", "False", now, "Found")

        return updates.update_object(entry, set_dangling, "status")


def _every_schema(view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
    return map(updates.key_of, view.list(SCHEMAS))


REGISTRATION = ControllerRegistration(
    create=lambda _: FlowSchemaController(), runs_in_plan=True, order=230
)
