"""Gateway API objects as JSON trees: their keys, and the errors in their specs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway import gateway
from holdfast.control.controllers.reconcile import ReconcileKey

if TYPE_CHECKING:
    from collections.abc import Container

    from holdfast.control.cache import CacheEntry

Tree = dict[str, Any]

KIND_NAMES = {
    gateway.GATEWAY_CLASSES: "GatewayClass",
    gateway.GATEWAYS: "Gateway",
    gateway.LISTENER_SETS: "ListenerSet",
    gateway.HTTP_ROUTES: "HTTPRoute",
    gateway.GRPC_ROUTES: "GRPCRoute",
    gateway.TLS_ROUTES: "TLSRoute",
    gateway.REFERENCE_GRANTS: "ReferenceGrant",
}
ROUTES = (gateway.HTTP_ROUTES, gateway.GRPC_ROUTES, gateway.TLS_ROUTES)
UNSUPPORTED_VALUE = "UnsupportedValue"
_PARENT_RESOURCES = {"Gateway": gateway.GATEWAYS, "ListenerSet": gateway.LISTENER_SETS}


class SpecError(Exception):
    """A part of a spec cannot be served. It holds the message and reason for a condition."""

    def __init__(self, message: str, reason: str = UNSUPPORTED_VALUE) -> None:
        super().__init__(message)
        self.message = message
        self.reason = reason


def check_fields(tree: Tree, known: Container[str], path: str) -> None:
    """Raise SpecError if the tree at `path` has a field that is not known."""
    for name in tree:
        if name not in known:
            raise SpecError(f"The field {path}.{name} is not supported")


def spec_of(entry: CacheEntry) -> Tree:
    """Return a new tree with the object's spec."""
    return content_of(entry.message).get("spec") or {}


def object_key(entry: CacheEntry) -> ReconcileKey:
    """Return the reconcile key of an object."""
    return ReconcileKey(entry.key.namespace, entry.key.name, resource=entry.key.resource)


def parent_key(reference: Tree, namespace: str) -> ReconcileKey | None:
    """Return the Gateway or ListenerSet that a parentRef in `namespace` names, or else None."""
    resource = _PARENT_RESOURCES.get(reference.get("kind", "Gateway"))
    if resource is None or reference.get("group", gateway.GROUP) != gateway.GROUP:
        return None
    namespace = reference.get("namespace") or namespace
    return ReconcileKey(namespace, reference.get("name", ""), resource=resource)


def seniority(entry: CacheEntry) -> str:
    """Return a text that sorts first for the object that wins a conflict: by age, then by name."""
    created_s = entry.message.metadata.creationTimestamp.seconds
    # "!" sorts before every character of a name, so what follows it never affects the order.
    return f"{created_s:012}{entry.key.namespace}/{entry.key.name}!"
