"""Parses the listeners of a Gateway or ListenerSet, and decides which routes they allow.

Everything here follows from one spec. A route attaches to a listener even if that has a conflict
or no usable certificate, so routes need not be reconciled when either changes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import GROUP
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.selectors import labels
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    check_fields,
)

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView

ROUTE_KINDS = {
    "HTTP": ("HTTPRoute", "GRPCRoute"),
    "HTTPS": ("HTTPRoute", "GRPCRoute"),
    "TLS": ("TLSRoute",),
}
"""The kinds of routes for each supported protocol."""
CERTIFICATES_MAX = 8
"""The most certificates of one listener."""
_LISTENER_FIELDS = frozenset({"name", "hostname", "port", "protocol", "tls", "allowedRoutes"})


@dataclass(frozen=True, slots=True)
class NamespacePolicy:
    """The namespaces from which routes or ListenerSets may attach."""

    namespace: str = ""
    """The only one, or ""."""
    selector: labels.LabelSelector | None = None
    everything: bool = False

    def allows(self, view: ClusterView, namespace: str) -> bool:
        """Return whether objects of the namespace may attach."""
        if self.selector is None:
            return self.everything or namespace == self.namespace
        entry = view.get("namespaces", "", namespace)
        return entry is not None and self.selector.matches(entry.message.metadata.labels)


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerSpec:
    """One listener, as its Gateway or ListenerSet specifies it."""

    name: str
    port: int
    protocol: str
    hostname: str
    certificate_references: tuple[Tree, ...]
    """Empty unless the listener terminates TLS."""
    route_kinds: tuple[str, ...]
    """The kinds that it allows and that are supported."""
    route_namespaces: NamespacePolicy
    rejection: SpecError | None
    """Why it cannot be accepted."""
    kinds_error: SpecError | None
    """Set if it allows a kind that is not supported."""


def namespace_policy(tree: Tree, namespace: str, default: str, path: str) -> NamespacePolicy:
    """Parse the allowedRoutes or allowedListeners of an object in `namespace`. Raises SpecError."""
    namespaces = tree.get("namespaces", {})
    check_fields(namespaces, ("from", "selector"), f"{path}.namespaces")
    match namespaces.get("from", default):
        case "All":
            return NamespacePolicy(everything=True)
        case "Same":
            return NamespacePolicy(namespace)
        case "None":
            return NamespacePolicy()
        case "Selector":
            message, causes = codec.from_json(meta.LabelSelector, namespaces.get("selector", {}))
            assert isinstance(message, meta.LabelSelector)
            if causes or "selector" not in namespaces:
                raise SpecError(f"The field {path}.namespaces.selector must be a label selector")
            try:
                return NamespacePolicy(selector=labels.from_message(message))
            except ApiError as error:
                problem = f"The field {path}.namespaces.selector is invalid: {error.message}"
                raise SpecError(problem) from None
        case other:
            raise SpecError(f'The value "{other}" of {path}.namespaces.from is not supported')


def parse_listener(tree: Tree, namespace: str, path: str) -> ListenerSpec:
    """Parse a listener of an object in `namespace`."""
    protocol, allowed = tree["protocol"], tree.get("allowedRoutes", {})
    route_kinds, kinds_error = _route_kinds(protocol, allowed.get("kinds", ()))
    namespaces, references, rejection = NamespacePolicy(), [], None
    try:
        namespaces = namespace_policy(allowed, namespace, "Same", f"{path}.allowedRoutes")
        if protocol not in ROUTE_KINDS:
            message = f'The protocol "{protocol}" is not supported; use HTTP, HTTPS or TLS'
            raise SpecError(message, "UnsupportedProtocol")
        check_fields(tree, _LISTENER_FIELDS, path)
        check_fields(allowed, ("kinds", "namespaces"), f"{path}.allowedRoutes")
        if protocol != "HTTP":
            references = _certificate_references(protocol, tree.get("tls", {}), f"{path}.tls")
    except SpecError as error:
        rejection = error.with_traceback(None)
    return ListenerSpec(
        name=tree["name"],
        port=tree["port"],
        protocol=protocol,
        hostname=tree.get("hostname", ""),
        certificate_references=tuple(references),
        route_kinds=route_kinds,
        route_namespaces=namespaces,
        rejection=rejection,
        kinds_error=kinds_error,
    )


def _route_kinds(protocol: str, requested: list[Tree]) -> tuple[tuple[str, ...], SpecError | None]:
    supported = ROUTE_KINDS.get(protocol, ())
    if not requested:
        return supported, None
    kinds, error = {}, None
    for tree in requested:
        group, kind = tree.get("group", GROUP), tree["kind"]
        if group == GROUP and kind in supported:
            kinds[kind] = True
        elif error is None:
            message = f'The kind {kind} of the group "{group}" is not supported for {protocol}'
            error = SpecError(message, "InvalidRouteKinds")
    return tuple(kinds), error


def _certificate_references(protocol: str, tls: Tree, path: str) -> list[Tree]:
    check_fields(tls, ("mode", "certificateRefs", "options"), path)
    check_fields(tls.get("options", {}), (), f"{path}.options")
    mode = tls.get("mode", "Terminate")
    if (protocol, mode) == ("TLS", "Passthrough"):
        return []
    if mode != "Terminate":
        raise SpecError(f'The value "{mode}" of {path}.mode is not supported for {protocol}')
    references: list[Tree] = tls.get("certificateRefs", [])
    if not 1 <= len(references) <= CERTIFICATES_MAX:
        raise SpecError(f"The field {path}.certificateRefs must have 1 to {CERTIFICATES_MAX} items")
    return references
