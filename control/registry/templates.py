"""Admission in template namespaces, whose objects are only copied to the members of a federation.

A template is defaulted and validated like any object, but gets nothing that depends on this
cluster: no address, default class or finalizer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import names
from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.federation import federation, placements
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.access.authorization import decide
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.control.registry.drafts import RequestContext
    from holdfast.control.registry.strategies import Strategy
    from holdfast.control.store.commands import StoreWrite

_LABEL_PATH = f"metadata.labels[{template_namespaces.TEMPLATES_FOR}]"
_LOCAL_RESOURCES = (
    placements.RESOURCE,
    "events",
    "limitranges",
    "resourcequotas",
    "rolebindings.rbac.authorization.k8s.io",
    "roles.rbac.authorization.k8s.io",
)
"""What a template namespace can hold besides templates. These apply to the namespace itself."""


def check_resource(resource: str, namespace: Any) -> None:
    """Raise ApiError Forbidden if a template namespace cannot hold objects of a resource."""
    if template_namespaces.TEMPLATES_FOR not in namespace.metadata.labels:
        return
    if resource not in template_namespaces.KINDS and resource not in _LOCAL_RESOURCES:
        kinds = ", ".join(sorted(template_namespaces.KINDS.values()))
        message = (
            f'{resource} cannot be placed, and "{namespace.metadata.name}" is a template '
            f"namespace; the kinds of templates are {kinds}"
        )
        raise ApiError(Reason.FORBIDDEN, message, resource)


def allocate(
    strategy: Strategy, resource: str, new: Any, old: Any, context: RequestContext
) -> list[StoreWrite]:
    """Call `strategy.allocate`, or admit the object if it is a template. Raises ApiError."""
    if not template_namespaces.is_template(
        context.view, resource, new.metadata.namespace, new.metadata.name
    ):
        return strategy.allocate(new, old, context)
    require_coordinator(resource, new, context)
    if resource == "services" and {new.spec.clusterIP, *new.spec.clusterIPs} - {"", "None"}:
        errors = FieldErrors()
        errors.forbidden("spec.clusterIP", "each cluster allocates the address of a placed Service")
        raise invalid("Service", new.metadata.name, errors)
    return []


def release(
    strategy: Strategy, resource: str, old: Any, context: RequestContext
) -> list[StoreWrite]:
    """Call `strategy.release`, unless the object is a template, which holds no node ports."""
    if template_namespaces.is_template(
        context.view, resource, old.metadata.namespace, old.metadata.name
    ):
        return []
    return strategy.release(old, context)


def require_coordinator(resource: str, new: Any, context: RequestContext) -> None:
    """Raise ApiError Forbidden if another cluster coordinates, so that a write would do nothing."""
    if context.caller.is_controller or new.metadata.HasField("deletionTimestamp"):
        return
    local = federation.local_member(
        entry.message for entry in context.view.list(federation.RESOURCE)
    )
    if local is not None and local.spec.membership.coordinator != local.metadata.name:
        message = (
            "templates and Placements can be written only in the coordinator, "
            f'"{local.spec.membership.coordinator}"'
        )
        raise ApiError(Reason.FORBIDDEN, message, resource, new.metadata.name)


def admit_namespace(new: Any, old: Any, context: RequestContext) -> None:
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


def label_changes(new: Any, old: Any) -> list[Cause]:
    """Return the error for a namespace whose label as a template namespace has changed."""
    errors, label = FieldErrors(), template_namespaces.TEMPLATES_FOR
    if new.metadata.labels.get(label) != old.metadata.labels.get(label):
        detail = "can be set only when the namespace is created, and not changed"
        errors.forbidden(_LABEL_PATH, detail)
    return errors


def _check_delegation(name: str, context: RequestContext) -> None:
    if formats.in_view(context.view) < formats.DATA_PROTECTION:
        message = f"template namespaces are unavailable {formats.until(formats.DATA_PROTECTION)}"
        raise ApiError(Reason.FORBIDDEN, message, "namespaces", name)
    decision = decide(context.caller, "update", federation.RESOURCE, view=context.view)
    if not decision.allowed:
        message = (
            f"only the federation's administrators create template namespaces: {decision.reason}"
        )
        raise ApiError(Reason.FORBIDDEN, message, "namespaces", name)
