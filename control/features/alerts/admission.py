"""Ties receivers to the permissions of their writers, and lets only Holdfast write alerts.

A receiver uses a Secret and passes on alerts, so its writer must be allowed to read both.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.alerts import alerts
from holdfast.api.features.alerts.alerts import ALERTS, RECEIVERS, SILENCES
from holdfast.api.identity import ADMINS
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.access.authorization import decide
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject

CLUSTER_RECEIVERS_MAX = 16
NAMESPACE_RECEIVERS_MAX = 4
SILENCES_MAX = 100
_ONLY_HOLDFAST = "only Holdfast writes it"


class _LimitedStrategy(Strategy):
    """Limits the number of an audience's objects, unless `count_max` is 0."""

    def __init__(self, resource: str, count_max: int = 0) -> None:
        self._resource = resource
        self._count_max = count_max

    def admit(self, new: ApiObject, old: ApiObject | None, context: RequestContext) -> None:
        if old is not None:
            return
        if 0 < self._count_max <= len(context.view.list(self._resource, new.metadata.namespace)):
            message = f"there can be at most {self._count_max} {self._resource}: remove one first"
            raise ApiError(Reason.FORBIDDEN, message, self._resource, new.metadata.name)

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if ADMINS not in context.caller.groups:  # Its members can impersonate anyone anyway.
            errors.forbidden("status", _ONLY_HOLDFAST)
        return errors


class _ReceiverStrategy(_LimitedStrategy):
    checks_permissions = True

    def before_update(self, new: alerts.AnyReceiver, old: alerts.AnyReceiver) -> None:
        super().before_update(new, old)
        if new.spec.secretName != old.spec.secretName:  # The old URL's failure no longer counts.
            new.ClearField("status")

    def admit(  # type: ignore[override]
        self, new: alerts.AnyReceiver, old: alerts.AnyReceiver | None, context: RequestContext
    ) -> None:
        super().admit(new, old, context)
        if old is not None and new.spec == old.spec:
            return
        audience, caller, view = new.metadata.namespace, context.caller, context.view
        for verb, resource, namespace, name in (
            ("get", "secrets", alerts.secret_namespace(audience), new.spec.secretName),
            ("list", ALERTS.of(audience), audience, ""),
        ):
            decision = decide(caller, verb, resource, namespace=namespace, name=name, view=view)
            if not decision.allowed:
                message = "a receiver needs the permission to read its Secret and the alerts: "
                raise ApiError(
                    Reason.FORBIDDEN, message + decision.reason, self._resource, new.metadata.name
                )


class _AlertStrategy(_LimitedStrategy):
    """Lets the leader write an alert together with its status."""

    checks_permissions = True

    def before_create(self, new: alerts.AnyAlert, context: RequestContext) -> None:
        if not context.caller.is_controller:
            super().before_create(new, context)

    def before_update(self, new: alerts.AnyAlert, old: alerts.AnyAlert) -> None:
        if not new.status.phase:
            super().before_update(new, old)

    def admit(self, new: ApiObject, old: ApiObject | None, context: RequestContext) -> None:
        super().admit(new, old, context)
        if ADMINS not in context.caller.groups:
            raise ApiError(Reason.FORBIDDEN, _ONLY_HOLDFAST, self._resource, new.metadata.name)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategies of this feature's kinds."""
    admission.add_strategies(
        {
            **{resource: _AlertStrategy(resource) for resource in ALERTS},
            **{resource: _LimitedStrategy(resource, SILENCES_MAX) for resource in SILENCES},
            RECEIVERS.cluster: _ReceiverStrategy(RECEIVERS.cluster, CLUSTER_RECEIVERS_MAX),
            RECEIVERS.namespaced: _ReceiverStrategy(RECEIVERS.namespaced, NAMESPACE_RECEIVERS_MAX),
            alerts.CONFIGURATIONS: _LimitedStrategy(alerts.CONFIGURATIONS),
        }
    )
