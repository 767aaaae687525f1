"""Restricts what users may do to FederationMembers.

Only the leader creates them. Labels and permissions are changed in the coordinator, and endpoints
in the member itself, because a change made elsewhere would be overwritten at once.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.federation import federation
from holdfast.api.objects.field_errors import IMMUTABLE, FieldErrors
from holdfast.control.features.federation.multicluster import admission as multicluster
from holdfast.control.features.federation.placement import admission as placement
from holdfast.control.features.federation.routes import admission as routes
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy

_COORDINATOR_FIELDS = ("mayCoordinate", "gracePeriodSeconds")
_OWN_FIELDS = ("endpoints", "fixedEndpoints")


class FederationMemberStrategy(Strategy):
    """Lets users change a FederationMember only in the cluster that decides on the field."""

    checks_permissions = True

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        if context.caller.is_controller:
            return
        if old is None:
            message = "a FederationMember is created by `holdfast federation init` or `join`"
            raise ApiError(Reason.FORBIDDEN, message, federation.RESOURCE, new.metadata.name)
        errors, elsewhere = FieldErrors(), _other_coordinator(context)
        in_coordinator = f'can be changed only in the coordinator, "{elsewhere}"'
        if new.metadata.finalizers != old.metadata.finalizers:
            errors.forbidden("metadata.finalizers", IMMUTABLE)
        if new.metadata.ownerReferences:
            errors.forbidden("metadata.ownerReferences", "a member cannot have an owner")
        if elsewhere and dict(new.metadata.labels) != dict(old.metadata.labels):
            errors.forbidden("metadata.labels", in_coordinator)
        _check_spec(new, old, in_coordinator if elsewhere else "", errors)
        if errors:
            raise invalid("FederationMember", new.metadata.name, errors)

    def validate_status(self, _new: Any, _old: Any, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast writes the status of a FederationMember")
        return errors

    def check_removal(self, old: Any, context: RequestContext) -> None:
        if context.caller.is_controller:
            return
        if federation.is_local(old):
            message = "Holdfast removes this cluster's own member when it has left the federation"
        elif coordinator := _other_coordinator(context):
            message = f'a member can be removed only in the coordinator, "{coordinator}"'
        else:
            return
        raise ApiError(Reason.FORBIDDEN, message, federation.RESOURCE, old.metadata.name)


def _check_spec(new: Any, old: Any, not_coordinator: str, errors: FieldErrors) -> None:
    """Report forbidden changes. `not_coordinator` is the error if another cluster coordinates."""
    for field in new.spec.DESCRIPTOR.fields:
        name, path = field.name, f"spec.{field.name}"
        if getattr(new.spec, name) == getattr(old.spec, name):
            if name == "membership" and federation.is_local(new) != federation.is_local(old):
                errors.forbidden(path, IMMUTABLE)
        elif name in _COORDINATOR_FIELDS:
            if not_coordinator:
                errors.forbidden(path, not_coordinator)
        elif name not in _OWN_FIELDS:
            errors.forbidden(path, IMMUTABLE)
        elif not federation.is_local(old):
            errors.forbidden(path, f'can be changed only in "{old.metadata.name}"')
        elif name == "endpoints" and not new.spec.fixedEndpoints:
            errors.forbidden(path, "set spec.fixedEndpoints to choose them")


def _other_coordinator(context: RequestContext) -> str:
    """Return the name of the coordinator, or "" if that is this cluster."""
    members = (entry.message for entry in context.view.list(federation.RESOURCE))
    local = federation.local_member(members)
    if local is None or local.spec.membership.coordinator == local.metadata.name:
        return ""
    return local.spec.membership.coordinator


STRATEGIES = {federation.RESOURCE: FederationMemberStrategy()}


def register(strategies: dict[str, Strategy]) -> None:
    """Add the strategies of this feature's kinds."""
    strategies.update(STRATEGIES)
    strategies.update(multicluster.STRATEGIES)
    strategies.update(placement.STRATEGIES)
    strategies.update(routes.STRATEGIES)
