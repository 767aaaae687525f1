"""Status conditions that describe aggregated APIs.

They are the conditions of APIServices, and a condition that says whether a terminating namespace
still has objects in aggregated APIs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.messages import ObjectView
from holdfast.api.objects.conditions import condition, is_true, set_condition
from holdfast.api.objects.rules.apiservices import RESOURCE

if TYPE_CHECKING:
    from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService

AVAILABLE = "Available"
"""The condition that is True while requests are proxied to the aggregated API."""
CONTENT = "NamespacedContent"
"""An APIService condition: whether its last discovery listed deletable namespaced kinds.

It is stored so that an API without such kinds, such as metrics, does not block the deletion of
namespaces while it is down.
"""
REMAINING = "NamespaceAggregatedContentRemaining"
"""A condition of a terminating namespace. It is False once no aggregated API has objects there."""


def mark_local(item: APIService, now: float) -> bool:
    """Mark an APIService that Holdfast itself serves as available. Return whether it changed."""
    message = "Local APIServices are always available"
    return set_condition(item.status.conditions, AVAILABLE, "True", now, "Local", message)


def unavailable_reason(item: APIService) -> str:
    """Return why an APIService is unavailable, as a sentence, or "" if it is available."""
    available = condition(item.status.conditions, AVAILABLE)
    if available is not None and available.status == "True":
        return ""
    reason = "it has not been checked yet" if available is None else available.message
    return f'APIService "{item.metadata.name}" is not available: {reason}'


def list_aggregated(view: ObjectView) -> list[APIService]:
    """Return the APIServices that are backed by a Service. `view` is the cache of API objects."""
    return [
        entry.message for entry in view.list(RESOURCE) if entry.message.spec.HasField("service")
    ]


def with_content(view: ObjectView) -> list[APIService]:
    """Return the aggregated APIServices that may have namespaced objects."""
    return [
        service for service in list_aggregated(view) if is_true(service.status.conditions, CONTENT)
    ]


def is_emptied(namespace: Any) -> bool:
    """Return whether all aggregated APIs' objects in a namespace have been deleted."""
    remaining = condition(namespace.status.conditions, REMAINING)
    return remaining is not None and remaining.status == "False"
