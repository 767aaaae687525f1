"""Gateway API objects as JSON trees: their keys, the errors in their specs, and their statuses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway import gateway
from holdfast.control.controllers.custom_status import CustomCondition, condition_trees
from holdfast.control.controllers.reconcile import ReconcileKey

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Sequence

    from holdfast.control.cache import CacheEntry

Tree = dict[str, Any]

KIND_NAMES = {
    gateway.GATEWAY_CLASSES: "GatewayClass",
    gateway.GATEWAYS: "Gateway",
    gateway.LISTENER_SETS: "ListenerSet",
    gateway.HTTP_ROUTES: "HTTPRoute",
    gateway.GRPC_ROUTES: "GRPCRoute",
    gateway.TLS_ROUTES: "TLSRoute",
    gateway.TCP_ROUTES: "TCPRoute",
    gateway.UDP_ROUTES: "UDPRoute",
    gateway.BACKEND_TLS_POLICIES: "BackendTLSPolicy",
    gateway.REFERENCE_GRANTS: "ReferenceGrant",
}
REQUEST_ROUTES = (gateway.HTTP_ROUTES, gateway.GRPC_ROUTES)
HOSTNAME_ROUTES = (*REQUEST_ROUTES, gateway.TLS_ROUTES)
PORT_ROUTES = (gateway.TCP_ROUTES, gateway.UDP_ROUTES)
"""The oldest of these routes gets all the traffic of a listener."""
ROUTES = (*HOSTNAME_ROUTES, *PORT_ROUTES)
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


def parent_keys(spec: Tree, namespace: str) -> list[ReconcileKey]:
    """Return the Gateways and ListenerSets that a route in `namespace` names."""
    return [key for tree in spec.get("parentRefs", ()) if (key := parent_key(tree, namespace))]


def backend_services(spec: Tree, namespace: str) -> Iterator[tuple[str, str, int]]:
    """Yield the namespace, name and port of each Service that a route forwards or mirrors to."""
    for rule in spec.get("rules", ()):
        mirrors = (
            tree.get("requestMirror", {}).get("backendRef") for tree in rule.get("filters", ())
        )
        for backend in (*rule.get("backendRefs", ()), *filter(None, mirrors)):
            if backend.get("kind", "Service") == "Service" and not backend.get("group"):
                yield backend.get("namespace") or namespace, backend["name"], backend.get("port", 0)


def seniority(entry: CacheEntry) -> str:
    """Return a text that sorts first for the object that wins a conflict: by age, then by name."""
    created_s = entry.message.metadata.creationTimestamp.seconds
    # "!" sorts before every character of a name, so what follows it never affects the order.
    return f"{created_s:012}{entry.key.namespace}/{entry.key.name}!"


def outcome(condition_type: str, error: SpecError | None, message: str) -> CustomCondition:
    """Return a condition that is false because of `error`, or else true with `message`."""
    if error is None:
        return CustomCondition(condition_type, True, condition_type, message)
    return CustomCondition(condition_type, False, error.reason, error.message)


def shared_statuses(
    ours: Iterable[tuple[Tree, list[CustomCondition]]],
    previous: Sequence[Tree],
    entry: CacheEntry,
    now: float,
    field: str,
    count_max: int,
) -> list[Tree]:
    """Return new `parents` or `ancestors`. The entries of other controllers stay where they are.

    `ours` has the conditions for each reference, which an entry holds in `field`.
    """
    remaining = list(ours)

    def status(index: int, old: Tree) -> Tree:
        reference, conditions = remaining.pop(index)
        return {
            field: reference,
            "controllerName": gateway.CONTROLLER_NAME,
            "conditions": condition_trees(conditions, old, entry, now),
        }

    statuses = []
    for old in previous:
        references = [reference for reference, _ in remaining]
        if old.get("controllerName") != gateway.CONTROLLER_NAME:
            statuses.append(old)
        elif old[field] in references:
            statuses.append(status(references.index(old[field]), old))
    while remaining and len(statuses) < count_max:
        statuses.append(status(0, {}))
    return statuses
