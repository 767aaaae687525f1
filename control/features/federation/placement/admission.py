"""Admits template namespaces, and admits templates and Placements only in the coordinator.

PlacedObjects and PlacementReports make controllers create and delete objects with their own rights,
so users cannot write them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1.core_pb2 import Namespace
from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.federation import federation, placements
from holdfast.api.messages import ApiObject
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.values import names
from holdfast.control.access.authorization import decide
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy

_LABEL_PATH = f"metadata.labels[{template_namespaces.TEMPLATES_FOR}]"


class PlacementStrategy(Strategy):
    """Checks a Placement's namespace and cluster."""

    def admit(self, new: ApiObject, _old: object, context: RequestContext) -> None:
        namespace = new.metadata.namespace
        if not template_namespaces.target_namespace(context.view, namespace):
            message = (
                f'a Placement belongs in a template namespace, and "{namespace}" was not created '
                f"with the label {template_namespaces.TEMPLATES_FOR}"
            )
            raise ApiError(Reason.FORBIDDEN, message, placements.RESOURCE, new.metadata.name)
        require_coordinator(placements.RESOURCE, new, context)


class PlacementRecordStrategy(Strategy):
    """Lets only controllers write the PlacedObjects or the PlacementReports."""

    checks_permissions = True

    def __init__(self, resource: str) -> None:
        self._resource = resource

    def admit(self, new: ApiObject, _old: object, context: RequestContext) -> None:
        if not context.caller.is_controller:
            message = f"only Holdfast writes {self._resource}; change a template or its Placement"
            raise ApiError(Reason.FORBIDDEN, message, self._resource, new.metadata.name)


def other_coordinator(context: RequestContext) -> str:
    """Return the name of the coordinator, or "" if that is this cluster."""
    members = (entry.message for entry in context.view.list(federation.RESOURCE))
    local = federation.local_member(members)
    if local is None or local.spec.membership.coordinator == local.metadata.name:
        return ""
    return local.spec.membership.coordinator


def require_coordinator(resource: str, new: ApiObject, context: RequestContext) -> None:
    """Raise ApiError Forbidden if another cluster coordinates, so that a write would do nothing."""
    if context.caller.is_controller or new.metadata.HasField("deletionTimestamp"):
        return
    if coordinator := other_coordinator(context):
        message = (
            f'templates and Placements can be written only in the coordinator, "{coordinator}"'
        )
        raise ApiError(Reason.FORBIDDEN, message, resource, new.metadata.name)


def admit_namespace(new: Namespace, old: Namespace | None, context: RequestContext) -> None:
    """Raise ApiError unless a namespace's label as a template namespace is valid and allowed."""
    target, name = new.metadata.labels.get(template_namespaces.TEMPLATES_FOR), new.metadata.name
    errors, path = FieldErrors(), _LABEL_PATH
    if old is not None:
        errors += label_changes(new, old)
    elif target is not None:
        errors.rule(path, target, names.label(target))
        if target == name:
            errors.invalid(path, target, "must differ from the template namespace's own name")
        elif placements.is_system_namespace(target):
            errors.invalid(path, target, "must not be a system namespace")
        _check_delegation(name, context)
    if errors:
        raise invalid("Namespace", name, errors)


def label_changes(new: Namespace, old: Namespace) -> list[Cause]:
    """Return the error for a namespace whose label as a template namespace has changed."""
    errors, label = FieldErrors(), template_namespaces.TEMPLATES_FOR
    if new.metadata.labels.get(label) != old.metadata.labels.get(label):
        detail = "can be set only when the namespace is created, and not changed"
        errors.forbidden(_LABEL_PATH, detail)
    return errors


def _check_delegation(name: str, context: RequestContext) -> None:
    decision = decide(context.caller, "update", federation.RESOURCE, view=context.view)
    if not decision.allowed:
        message = (
            f"only the federation's administrators create template namespaces: {decision.reason}"
        )
        raise ApiError(Reason.FORBIDDEN, message, "namespaces", name)


STRATEGIES = {
    placements.RESOURCE: PlacementStrategy(),
    placements.PLACED: PlacementRecordStrategy(placements.PLACED),
    placements.REPORTS: PlacementRecordStrategy(placements.REPORTS),
}
