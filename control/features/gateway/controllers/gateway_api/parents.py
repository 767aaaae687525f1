"""Gateways and ListenerSets, which are the parents of routes, and who is responsible for them.

Each spec is parsed once, when it changes, and not for each route that refers to it. If only its
listeners change, only the routes that may attach to those listeners are outdated.

A route attaches to a listener even if that has a conflict or no usable certificate, so routes need
not be reconciled when either changes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import (
    CONTROLLER_NAME,
    GATEWAY_CLASSES,
    GATEWAYS,
    GROUP,
    LISTENER_SETS,
)
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.selectors import labels
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    KIND_NAMES,
    SpecError,
    Tree,
    check_fields,
    object_key,
    parent_key,
    seniority,
    spec_of,
)
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
        RecordingView,
        Source,
    )

ROUTE_KINDS = {
    "HTTP": ("HTTPRoute", "GRPCRoute"),
    "HTTPS": ("HTTPRoute", "GRPCRoute"),
    "TLS": ("TLSRoute",),
    "TCP": ("TCPRoute",),
    "UDP": ("UDPRoute",),
}
"""The kinds of routes for each supported protocol."""
CERTIFICATES_MAX = 8
"""The most certificates of one listener."""
_LISTENER_FIELDS = frozenset({"name", "hostname", "port", "protocol", "tls", "allowedRoutes"})
_SPEC_FIELDS = {
    GATEWAYS: frozenset(
        {"gatewayClassName", "listeners", "addresses", "infrastructure", "allowedListeners", "tls"}
    ),
    LISTENER_SETS: frozenset({"parentRef", "listeners"}),
}


@dataclass(frozen=True, slots=True)
class AllowedNamespaces:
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
    route_namespaces: AllowedNamespaces
    rejection: SpecError | None
    """Why it cannot be accepted."""
    kinds_error: SpecError | None
    """Set if it allows a kind that is not supported."""

    def is_named_by(self, reference: Tree) -> bool:
        """Return whether it has the sectionName and the port that a parentRef asks for, if any."""
        wanted = reference.get("sectionName", self.name), reference.get("port", self.port)
        return wanted == (self.name, self.port)


def namespace_policy(tree: Tree, namespace: str, default: str, path: str) -> AllowedNamespaces:
    """Parse the allowedRoutes or allowedListeners of an object in `namespace`. Raises SpecError."""
    namespaces = tree.get("namespaces", {})
    check_fields(namespaces, ("from", "selector"), f"{path}.namespaces")
    match namespaces.get("from", default):
        case "All":
            return AllowedNamespaces(everything=True)
        case "Same":
            return AllowedNamespaces(namespace)
        case "None":
            return AllowedNamespaces()
        case "Selector":
            message, causes = codec.from_json(meta.LabelSelector, namespaces.get("selector", {}))
            assert isinstance(message, meta.LabelSelector)
            if causes or "selector" not in namespaces:
                raise SpecError(f"The field {path}.namespaces.selector must be a label selector")
            try:
                return AllowedNamespaces(selector=labels.from_message(message))
            except ApiError as error:
                problem = f"The field {path}.namespaces.selector is invalid: {error.message}"
                raise SpecError(problem) from None
        case other:
            raise SpecError(f'The value "{other}" of {path}.namespaces.from is not supported')


def parse_listener(tree: Tree, namespace: str, path: str) -> ListenerSpec:
    """Parse a listener of an object in `namespace`."""
    protocol, allowed = tree["protocol"], tree.get("allowedRoutes", {})
    route_kinds, kinds_error = _route_kinds(protocol, allowed.get("kinds", ()))
    namespaces, references, rejection = AllowedNamespaces(), [], None
    try:
        namespaces = namespace_policy(allowed, namespace, "Same", f"{path}.allowedRoutes")
        if protocol not in ROUTE_KINDS:
            message = (
                f'The protocol "{protocol}" is not supported; use HTTP, HTTPS, TLS, TCP or UDP'
            )
            raise SpecError(message, "UnsupportedProtocol")
        check_fields(tree, _LISTENER_FIELDS, path)
        check_fields(allowed, ("kinds", "namespaces"), f"{path}.allowedRoutes")
        if protocol in ("TCP", "UDP"):
            check_fields(tree, _LISTENER_FIELDS - {"hostname", "tls"}, path)
        elif protocol != "HTTP":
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


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteParent:
    """The parsed spec of a Gateway or ListenerSet."""

    key: ReconcileKey
    gateway: ReconcileKey
    """The key of the Gateway itself, or of the ListenerSet's parent."""
    uid: str
    seniority: str
    spec: Tree
    listeners: tuple[ListenerSpec, ...]
    listener_set_namespaces: AllowedNamespaces
    rejection: SpecError | None
    """Why its own spec cannot be accepted."""

    def listener_key(self, listener: ListenerSpec) -> str:
        """Return the key of the listener's routing item."""
        prefix = f"listener/{self.gateway.namespace}/{self.gateway.name}"
        if self.key == self.gateway:
            return f"{prefix}/{listener.name}"
        return f"{prefix}/{self.key.namespace}/{self.key.name}/{listener.name}"

    def listener_source(self, field: str = "", value: str = "") -> Source:
        """Return the source for the listeners with this "name" or "hostname", or for all."""
        return (self.key.resource, self.key.namespace, self.key.name, field, value)

    def describe(self) -> str:
        """Return its kind and name, for a message."""
        return f"{KIND_NAMES[self.key.resource]} {self.key.namespace}/{self.key.name}"


class ParentIndex:
    """The specs of all GatewayClasses, Gateways and ListenerSets."""

    def __init__(self) -> None:
        self._classes: dict[str, Tree] = {}
        self._parents: dict[ReconcileKey, RouteParent] = {}
        self._listener_sets: dict[ReconcileKey, dict[ReconcileKey, RouteParent]] = {}

    def update_class(self, name: str, entry: CacheEntry | None) -> None:
        """Store the new spec of a GatewayClass, or remove it."""
        if entry is None:
            self._classes.pop(name, None)
        else:
            self._classes[name] = spec_of(entry)

    def update(
        self, key: ReconcileKey, entry: CacheEntry | None
    ) -> tuple[list[Source], list[ReconcileKey]]:
        """Store the new spec of a parent, or remove it.

        Return the sources that have changed, and its old and new Gateway.
        """
        gateways = []
        if (old := self._parents.pop(key, None)) is not None:
            gateways.append(old.gateway)
            if key != old.gateway:
                multimaps.discard(self._listener_sets, old.gateway, key)
        if entry is not None and (new := _parse(entry)) is not None:
            gateways.append(new.gateway)
            self._parents[key] = new
            if key != new.gateway:
                self._listener_sets.setdefault(new.gateway, {})[key] = new
        return _changed_sources(key, old, self._parents.get(key)), gateways

    def get(self, view: RecordingView, key: ReconcileKey) -> RouteParent | None:
        """Return a Gateway or ListenerSet of any class, or None if it does not exist.

        This records no dependency on its listeners. For that, add a `listener_source`, or read the
        MergedGateway.
        """
        view.sources.add((key.resource, key.namespace, key.name))
        return self._parents.get(key)

    def class_of(self, view: RecordingView, gateway: RouteParent) -> Tree | None:
        """Return the spec of a Gateway's class, or None if that does not exist."""
        name = gateway.spec.get("gatewayClassName", "")
        view.sources.add((GATEWAY_CLASSES, "", name))
        return self._classes.get(name)

    def served_gateway(self, view: RecordingView, parent: RouteParent) -> RouteParent | None:
        """Return the parent's Gateway, if it exists and the built-in gateway serves its class."""
        gateway = self.get(view, parent.gateway)
        gateway_class = None if gateway is None else self.class_of(view, gateway)
        if gateway_class is None or gateway_class.get("controllerName") != CONTROLLER_NAME:
            return None
        return gateway

    def listener_sets(self, gateway: ReconcileKey) -> list[RouteParent]:
        """Return the ListenerSets that name a Gateway, in their order of precedence."""
        listener_sets = self._listener_sets.get(gateway, {}).values()
        return sorted(listener_sets, key=lambda listener_set: listener_set.seniority)


def _changed_sources(
    key: ReconcileKey, old: RouteParent | None, new: RouteParent | None
) -> list[Source]:
    whole: list[Source] = [(key.resource, key.namespace, key.name)]
    if old is None or new is None or old.uid != new.uid:
        return whole
    if old.spec | {"listeners": None} != new.spec | {"listeners": None}:
        return whole
    before, after = old.spec.get("listeners", ()), new.spec.get("listeners", ())
    if [tree for tree in before if tree in after] != [tree for tree in after if tree in before]:
        return whole  # A route's attachments are in the order of the listeners.
    sources = [new.listener_source()]
    for tree in (*before, *after):
        if tree not in before or tree not in after:
            sources.append(new.listener_source("name", tree["name"]))
            sources.append(new.listener_source("hostname", tree.get("hostname", "")))
    return sources


def _parse(entry: CacheEntry) -> RouteParent | None:
    """Parse a parent. Return None for a ListenerSet whose parent is not a Gateway."""
    key, spec = object_key(entry), spec_of(entry)
    gateway = key if key.resource == GATEWAYS else parent_key(spec["parentRef"], key.namespace)
    if gateway is None or gateway.resource != GATEWAYS:
        return None
    namespaces, rejection = AllowedNamespaces(), None
    try:
        allowed = spec.get("allowedListeners", {})
        check_fields(allowed, ("namespaces",), "spec.allowedListeners")
        namespaces = namespace_policy(allowed, key.namespace, "None", "spec.allowedListeners")
        check_fields(spec, _SPEC_FIELDS[key.resource], "spec")
    except SpecError as error:
        rejection = error.with_traceback(None)
    return RouteParent(
        key=key,
        gateway=gateway,
        uid=entry.message.metadata.uid,
        seniority=seniority(entry),
        spec=spec,
        listeners=tuple(
            parse_listener(tree, key.namespace, f"spec.listeners[{index}]")
            for index, tree in enumerate(spec.get("listeners", ()))
        ),
        listener_set_namespaces=namespaces,
        rejection=rejection,
    )
