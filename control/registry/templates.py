"""Admission in template namespaces, whose objects are only copied to the members of a federation.

A template is defaulted and validated like any object, but gets nothing that depends on this
cluster: no address, default class or finalizer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import holdfast.control.registry.plugins as plugins
from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.objects import stable_addresses, template_namespaces
from holdfast.api.objects.field_errors import FieldErrors

if TYPE_CHECKING:
    from holdfast.control.registry.drafts import RequestContext
    from holdfast.control.registry.strategies import Strategy
    from holdfast.control.store.commands import StoreWrite

_LOCAL_RESOURCES = (
    "events",
    "limitranges",
    "placements.holdfast.dev",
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
    """Call `strategy.allocate` and the mutating plugins, or admit a template. Raises ApiError."""
    meta = new.metadata
    if not template_namespaces.is_template(context.view, resource, meta.namespace, meta.name):
        writes = strategy.allocate(new, old, context)
        for plugin in plugins.for_resource(resource):
            plugin.mutate(new, old, context)
        return writes
    for plugin in plugins.for_resource(resource):
        plugin.admit_template(resource, new, context)
    if resource == "services" and {new.spec.clusterIP, *new.spec.clusterIPs} - {"", "None"}:
        errors = FieldErrors()
        errors.forbidden("spec.clusterIP", "each cluster allocates the address of a placed Service")
        raise invalid("Service", new.metadata.name, errors)
    if resource == "services":  # Each cluster allocates its own.
        new.metadata.annotations.pop(stable_addresses.ALLOCATED_ANNOTATION, None)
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
