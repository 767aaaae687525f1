"""Admits a Placement only where it has an effect: in a template namespace of the coordinator.

PlacedObjects and PlacementReports make controllers create and delete objects with their own rights,
so users cannot write them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import holdfast.control.registry.templates as templates
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import placements
from holdfast.api.objects import template_namespaces
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy


class PlacementStrategy(Strategy):
    """Checks a Placement's namespace and cluster."""

    def admit(self, new: Any, _old: Any, context: RequestContext) -> None:
        namespace = new.metadata.namespace
        if not template_namespaces.target_namespace(context.view, namespace):
            message = (
                f'a Placement belongs in a template namespace, and "{namespace}" was not created '
                f"with the label {template_namespaces.TEMPLATES_FOR}"
            )
            raise ApiError(Reason.FORBIDDEN, message, placements.RESOURCE, new.metadata.name)
        templates.require_coordinator(placements.RESOURCE, new, context)


class PlacementRecordStrategy(Strategy):
    """Lets only controllers write the PlacedObjects or the PlacementReports."""

    checks_permissions = True

    def __init__(self, resource: str) -> None:
        self._resource = resource

    def admit(self, new: Any, _old: Any, context: RequestContext) -> None:
        if not context.caller.is_controller:
            message = f"only Holdfast writes {self._resource}; change a template or its Placement"
            raise ApiError(Reason.FORBIDDEN, message, self._resource, new.metadata.name)


STRATEGIES = {
    placements.RESOURCE: PlacementStrategy(),
    placements.PLACED: PlacementRecordStrategy(placements.PLACED),
    placements.REPORTS: PlacementRecordStrategy(placements.REPORTS),
}
