"""Admits a ServiceLevelObjective only from a caller who may scale what it will scale.

A selector also matches workloads that are created later, so the caller needs the permission for the
whole namespace. The `edit` role has it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.objectives import slo
from holdfast.api.identity import ADMINS
from holdfast.control.access.authorization import decide
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, StatefulSet
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective


class ObjectiveStrategy(Strategy):
    """Checks the caller's permissions, and warns about likely mistakes."""

    def admit(
        self, new: ServiceLevelObjective, old: ServiceLevelObjective | None, context: RequestContext
    ) -> None:
        if not slo.is_acting(new) or (old is not None and old.spec == new.spec):
            return
        namespace = new.metadata.namespace
        for resource in slo.SCALABLE:
            if not _may_scale(context, resource, namespace):
                message = (
                    f'user "{context.caller.name}" may not write {resource}/scale in the '
                    f'namespace "{namespace}", which this objective would do: ask for that '
                    "permission, or set spec.mode to Report"
                )
                raise ApiError(Reason.FORBIDDEN, message, slo.RESOURCE, new.metadata.name)

    def content_warnings(
        self, new: ServiceLevelObjective, _context: RequestContext
    ) -> tuple[str, ...]:
        ratio = slo.service_level(new).ratio
        if ratio >= 0.01:
            return ()
        return (f"spec.percent: this means {ratio * 100:g}%; did you mean {ratio * 10_000:g}%?",)


def _may_scale(context: RequestContext, resource: str, namespace: str) -> bool:
    caller, view = context.caller, context.view
    return ADMINS in caller.groups or any(
        decide(caller, verb, resource, subresource="scale", namespace=namespace, view=view).allowed
        for verb in ("update", "patch")
    )


def _keep_replicas(
    new: Deployment | StatefulSet, old: Deployment | StatefulSet, context: RequestContext
) -> None:
    if not new.spec.HasField("replicas") and slo.scaling(context.view, old) is not None:
        new.spec.replicas = old.spec.replicas


STRATEGIES = {slo.RESOURCE: ObjectiveStrategy()}


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy of objectives, and protect the replica counts that they set."""
    admission.add_strategies(STRATEGIES)
    admission.add_plugin(slo.SCALABLE, AdmissionPlugin(before_update=_keep_replicas))
