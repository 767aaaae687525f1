"""What the conditions of APIServices mean, and the one that they give namespaces. Pure module."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.objects.apiservices.rules import RESOURCE
from holdfast.api.objects.conditions import condition, is_true, set_condition

if TYPE_CHECKING:
    from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService
    from holdfast.api.customs.served import View

AVAILABLE = "Available"
"""Requests are handed on."""
CONTENT = "NamespacedContent"
"""When it last answered, it had kinds whose objects must go with their namespace. Kept in the
status, so that an API that has none (metrics) holds no namespace back while it is down."""
REMAINING = "NamespaceAggregatedContentRemaining"
"""Of a namespace that is being deleted; False = no aggregated API has anything in it."""


def mark_local(item: APIService, now: float) -> bool:
    """Say that the control nodes serve it; whether that is news."""
    why = "Local APIServices are always available"
    return set_condition(item.status.conditions, AVAILABLE, "True", now, "Local", why)


def unavailable(item: APIService) -> str:
    """A sentence on why nothing is handed on to its Service, "" = requests are."""
    found = condition(item.status.conditions, AVAILABLE)
    if found is not None and found.status == "True":
        return ""
    why = "it has not been checked yet" if found is None else found.message
    return f'APIService "{item.metadata.name}" is not available: {why}'


def aggregated(view: View) -> list[APIService]:
    """Those that a Service serves."""
    return [each.message for each in view.list(RESOURCE) if each.message.spec.HasField("service")]


def with_content(view: View) -> list[APIService]:
    """Those of them that may have objects in namespaces."""
    return [each for each in aggregated(view) if is_true(each.status.conditions, CONTENT)]


def is_emptied(namespace: Any) -> bool:
    """Whether those have nothing left in a namespace."""
    found = condition(namespace.status.conditions, REMAINING)
    return found is not None and found.status == "False"
