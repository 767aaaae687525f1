"""Translates the rules of a route, and resolves their backends.

An invalid rule keeps its valid matches and responds with 500. If it were left out, its requests
would reach another rule, without the filter that was meant to protect them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import GRPC_ROUTES, HTTP_ROUTES, TLS_ROUTES
from holdfast.api.rpc.v1.gateways_pb2 import (
    BackendReference,
    RouteMatch,
    RouteRule,
    ValueMatch,
    WeightedBackend,
)
from holdfast.control.features.gateway.controllers.gateway_api import filters, matches
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    check_fields,
)

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.backend_tls import (
        BackendTlsIndex,
    )
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
    from holdfast.control.features.gateway.controllers.gateway_api.grants import GrantIndex

_RULE_FIELDS = {
    HTTP_ROUTES: frozenset({"name", "matches", "filters", "backendRefs", "timeouts"}),
    GRPC_ROUTES: frozenset({"name", "matches", "filters", "backendRefs"}),
    TLS_ROUTES: frozenset({"name", "backendRefs"}),
}
_BACKEND_FIELDS = frozenset({"group", "kind", "namespace", "name", "port", "weight", "filters"})
_H2C_PROTOCOLS = frozenset({"kubernetes.io/h2c", "h2c", "http2", "grpc"})
_TLS_PROTOCOLS = frozenset({"kubernetes.io/wss", "wss", "https", "grpcs", "tls"})


class RuleTranslator:
    """Translates the rules of one route, and collects their errors."""

    def __init__(
        self,
        view: RecordingView,
        grants: GrantIndex,
        backend_tls: BackendTlsIndex | None,
        route: ReconcileKey,
    ) -> None:
        """`backend_tls` is None if the backends get the clients' own TLS connections."""
        self._backend_tls = backend_tls
        self._view = view
        self._grants = grants
        self._route = route
        self.rule_errors: list[SpecError] = []
        """One for each invalid rule."""
        self.reference_errors: list[SpecError] = []
        """One for each invalid backendRef."""

    def translate(self, spec: Tree, seniority: str) -> list[RouteRule]:
        """Return one rule for each in the spec. Those of a TLSRoute have only backends."""
        default: list[Tree] = [] if self._route.resource == GRPC_ROUTES else [{}]
        rules = []
        for index, tree in enumerate(spec.get("rules", default)):
            path = f"spec.rules[{index}]"
            errors: list[SpecError] = []
            rule = RouteRule(matches=self._matches(tree, f"{seniority}{index:03}", path, errors))
            try:
                check_fields(spec, ("parentRefs", "hostnames", "rules"), "spec")
                actions = self._actions(tree, path)
                _check_prefix_replacement(actions, rule, path)
            except SpecError as error:
                errors.append(error.with_traceback(None))
            if errors:
                self.rule_errors.append(errors[0])
                rule.status = 500
            else:
                rule.MergeFrom(actions)
            rules.append(rule)
        return rules

    def _matches(
        self, rule: Tree, rank: str, path: str, errors: list[SpecError]
    ) -> list[RouteMatch]:
        is_grpc = self._route.resource == GRPC_ROUTES
        translate = matches.grpc_match if is_grpc else matches.http_match
        valid = []
        trees: list[Tree] = rule.get("matches") or [{}]
        for index, tree in enumerate(trees):
            try:
                valid.append(translate(tree, rank, f"{path}.matches[{index}]"))
            except SpecError as error:
                errors.append(error.with_traceback(None))
        return valid

    def _actions(self, rule: Tree, path: str) -> RouteRule:
        """Return everything of a rule except its matches."""
        resource = self._route.resource
        backends = [
            self._backend(tree, f"{path}.backendRefs[{index}]")
            for index, tree in enumerate(rule.get("backendRefs", ()))
        ]
        check_fields(rule, _RULE_FIELDS[resource], path)
        supported = filters.HTTP_FILTERS if resource == HTTP_ROUTES else filters.HEADER_FILTERS
        return RouteRule(
            backends=backends,
            timeout_ms=filters.timeout_ms(rule.get("timeouts", {}), f"{path}.timeouts"),
            **filters.filter_fields(rule.get("filters", ()), supported, f"{path}.filters"),
        )

    def _backend(self, tree: Tree, path: str) -> WeightedBackend:
        check_fields(tree, _BACKEND_FIELDS, path)
        reference = None
        try:
            reference = self._reference(tree)
        except SpecError as error:
            self.reference_errors.append(error.with_traceback(None))
        supported = {} if self._route.resource == TLS_ROUTES else filters.HEADER_FILTERS
        fields = filters.filter_fields(tree.get("filters", ()), supported, f"{path}.filters")
        return WeightedBackend(reference=reference, weight=tree.get("weight", 1), **fields)

    def _reference(self, tree: Tree) -> BackendReference:
        group, kind = tree.get("group", ""), tree.get("kind", "Service")
        namespace, name = tree.get("namespace") or self._route.namespace, tree["name"]
        if (group, kind) != ("", "Service"):
            message = f'A backend must be a Service, not a {kind} of the group "{group}"'
            raise SpecError(message, "InvalidKind")
        self._grants.check(self._view, self._route, kind, namespace, name)
        entry = self._view.get("services", namespace, name)
        service, number = f"The Service {namespace}/{name}", tree.get("port", 0)
        if entry is None:
            raise SpecError(f"{service} does not exist", "BackendNotFound")
        if entry.message.spec.type == "ExternalName":
            raise SpecError(f"{service} has the unsupported type ExternalName", "InvalidKind")
        for port in entry.message.spec.ports:
            if (port.port, port.protocol) == (number, "TCP"):
                if self._backend_tls is not None:
                    self._backend_tls.check(self._view, namespace, name, port.name)
                protocol = self._protocol(port.appProtocol, service)
                return BackendReference(
                    namespace=namespace, service=name, port=number, protocol=protocol
                )
        raise SpecError(f"{service} has no TCP port {number}", "BackendNotFound")

    def _protocol(self, app_protocol: str, service: str) -> BackendReference.Protocol.ValueType:
        if self._route.resource == TLS_ROUTES:
            return BackendReference.TCP
        if app_protocol.lower() in _TLS_PROTOCOLS:
            raise SpecError(
                f'{service} has the appProtocol "{app_protocol}", but TLS to backends is not'
                " supported",
                "UnsupportedProtocol",
            )
        if self._route.resource == GRPC_ROUTES or app_protocol.lower() in _H2C_PROTOCOLS:
            return BackendReference.H2C
        return BackendReference.HTTP1


def _check_prefix_replacement(actions: RouteRule, rule: RouteRule, path: str) -> None:
    replaces_prefix = actions.rewrite.path.prefix or actions.redirect.path.prefix
    if replaces_prefix and any(match.path.type != ValueMatch.PREFIX for match in rule.matches):
        raise SpecError(f"The rule {path} has ReplacePrefixMatch, so it can match only PathPrefix")
