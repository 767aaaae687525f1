"""The ClusterRole aggregation controller.

It keeps the rules of each ClusterRole with an `aggregationRule` equal to the rules of the
ClusterRoles that it selects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.rbac_subjects import CLUSTER_ROLES
from holdfast.control.access.rbac.aggregation import aggregate
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate


class ClusterRoleAggregationController:
    """Aggregates rules. A key names a ClusterRole that has an aggregation rule."""

    name = "clusterrole-aggregation-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {CLUSTER_ROLES: _aggregated_roles}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Update the ClusterRole's rules if they are out of date."""
        entry = view.get(CLUSTER_ROLES, "", key.name)
        if entry is None:
            return NOTHING
        new = aggregate(
            entry.message, [candidate.message for candidate in view.list(CLUSTER_ROLES)]
        )
        if new is entry.message:
            return NOTHING
        return Decision([WriteAction(Intent.update_of(entry, new))])


def _aggregated_roles(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:  # noqa: ARG001
    """Yield every aggregated ClusterRole. There are few, and any may select the changed role."""
    for entry in view.list(CLUSTER_ROLES):
        if entry.message.HasField("aggregationRule"):
            yield ReconcileKey("", entry.key.name)


REGISTRATION = ControllerRegistration(
    create=lambda _: ClusterRoleAggregationController(), runs_in_plan=True, order=180
)
