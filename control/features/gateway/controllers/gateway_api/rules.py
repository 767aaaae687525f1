"""Translates the rules of a route, and resolves their backends.

An invalid rule keeps its valid matches and responds with 500. If it were left out, its requests
would reach another rule, without the filter that was meant to protect them.

A filter or timeout that cannot be honored makes its rule invalid, so none is ever skipped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.features.gateway.gateway import (
    GRPC_ROUTES,
    HTTP_ROUTES,
    TLS_ROUTES,
    UDP_ROUTES,
)
from holdfast.api.rpc.v1.gateways_pb2 import (
    BackendReference,
    CorsPolicy,
    HeaderChanges,
    HeaderValue,
    PathChange,
    RequestMirror,
    RequestRedirect,
    RequestRewrite,
    RouteMatch,
    RouteRule,
    ValueMatch,
    WeightedBackend,
)
from holdfast.api.values import names, times
from holdfast.control.features.gateway.controllers.gateway_api.matches import (
    grpc_match,
    http_match,
    printable,
    token,
    url_path,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    PORT_ROUTES,
    REQUEST_ROUTES,
    SpecError,
    Tree,
    check_fields,
)

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.backend_tls import (
        BackendTlsIndex,
    )
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
        RecordingView,
    )
    from holdfast.control.features.gateway.controllers.gateway_api.grants import GrantIndex

_RULE_FIELDS = {
    HTTP_ROUTES: frozenset({"name", "matches", "filters", "backendRefs", "timeouts"}),
    GRPC_ROUTES: frozenset({"name", "matches", "filters", "backendRefs"}),
    TLS_ROUTES: frozenset({"name", "backendRefs"}),
    **dict.fromkeys(PORT_ROUTES, frozenset({"name", "backendRefs"})),
}
_REFERENCE_FIELDS = frozenset({"group", "kind", "namespace", "name", "port"})
_BACKEND_FIELDS = _REFERENCE_FIELDS | {"weight", "filters"}
_HTTP2_PROTOCOLS = frozenset({"kubernetes.io/h2c", "h2c", "http2", "grpc", "grpcs"})
_TLS_PROTOCOLS = frozenset({"kubernetes.io/wss", "wss", "https", "grpcs", "tls"})
FilterTable = Mapping[str, tuple[str, str, Callable[[Tree, str], Any]]]
"""For each type of filter: its field in the spec, its field in the message, and its translation."""

_MIRRORS = "mirrors"
"""The only field to which several filters can add."""
_FRAMING_HEADERS = frozenset({"content-length", "transfer-encoding"})
"""Changing these would make a backend or client disagree with the gateway where a message ends."""
_REDIRECT_STATUSES = (301, 302, 303, 307, 308)
_DURATION = re.compile(r"([0-9]{1,5}(h|ms|m|s)){1,4}")
_INT32_MAX = 2**31 - 1
_CORS_FIELDS = frozenset(
    {"allowOrigins", "allowMethods", "allowHeaders", "exposeHeaders", "allowCredentials", "maxAge"}
)


class RuleTranslator:
    """Translates the rules of one route, and collects their errors."""

    def __init__(
        self,
        view: RecordingView,
        grants: GrantIndex,
        backend_tls: BackendTlsIndex | None,
        route: ReconcileKey,
    ) -> None:
        """`backend_tls` is None if the backends get the clients' own TLS connections, or UDP."""
        self._backend_tls = backend_tls
        self._view = view
        self._grants = grants
        self._route = route
        self.rule_errors: list[SpecError] = []
        """One for each invalid rule."""
        self.reference_errors: list[SpecError] = []
        """One for each invalid backendRef."""

    def translate(self, spec: Tree, seniority: str) -> list[RouteRule]:
        """Return one rule for each in the spec. Those for TLS, TCP and UDP have only backends."""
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
        translate = grpc_match if is_grpc else http_match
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
        supported = HTTP_FILTERS if resource == HTTP_ROUTES else HEADER_FILTERS
        supported = {**supported, "RequestMirror": ("requestMirror", _MIRRORS, self._mirrors)}
        return RouteRule(
            backends=backends,
            streams_requests=any(b.reference.protocol == BackendReference.H2C for b in backends),
            timeout_ms=timeout_ms(rule.get("timeouts", {}), f"{path}.timeouts"),
            **filter_fields(rule.get("filters", ()), supported, f"{path}.filters"),
        )

    def _backend(self, tree: Tree, path: str) -> WeightedBackend:
        check_fields(tree, _BACKEND_FIELDS, path)
        reference = self._valid_reference(tree)
        supported = HEADER_FILTERS if self._route.resource in REQUEST_ROUTES else {}
        fields = filter_fields(tree.get("filters", ()), supported, f"{path}.filters")
        return WeightedBackend(reference=reference, weight=tree.get("weight", 1), **fields)

    def _mirrors(self, tree: Tree, path: str) -> list[RequestMirror]:
        """Return the filter's mirror, or none if its backend is invalid."""
        check_fields(tree, ("backendRef", "percent", "fraction"), path)
        if "backendRef" not in tree:
            raise SpecError(f"The field {path}.backendRef is required")
        check_fields(tree["backendRef"], _REFERENCE_FIELDS, f"{path}.backendRef")
        share = tree.get("fraction") or {"numerator": tree.get("percent", 100)}
        fraction = min(share["numerator"] / share.get("denominator", 100), 1)
        reference = self._valid_reference(tree["backendRef"])
        return [] if reference is None else [RequestMirror(backend=reference, fraction=fraction)]

    def _valid_reference(self, tree: Tree) -> BackendReference | None:
        try:
            return self._reference(tree)
        except SpecError as error:
            self.reference_errors.append(error.with_traceback(None))
            return None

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
        transport = "UDP" if self._route.resource == UDP_ROUTES else "TCP"
        for port in entry.message.spec.ports:
            if (port.port, port.protocol) == (number, transport):
                tls = None
                if self._backend_tls is not None:
                    tls = self._backend_tls.check(self._view, namespace, name, port.name)
                protocol = self._protocol(port.appProtocol, service, has_policy=tls is not None)
                return BackendReference(
                    namespace=namespace, service=name, port=number, protocol=protocol, tls=tls
                )
        raise SpecError(f"{service} has no {transport} port {number}", "BackendNotFound")

    def _protocol(
        self, app_protocol: str, service: str, *, has_policy: bool
    ) -> BackendReference.Protocol.ValueType:
        if self._route.resource not in REQUEST_ROUTES:
            return BackendReference.TCP
        if app_protocol.lower() in _TLS_PROTOCOLS and not has_policy:
            raise SpecError(
                f'{service} has the appProtocol "{app_protocol}", but no BackendTLSPolicy says how'
                " to verify its certificate",
                "UnsupportedProtocol",
            )
        if self._route.resource == GRPC_ROUTES or app_protocol.lower() in _HTTP2_PROTOCOLS:
            return BackendReference.H2C
        return BackendReference.HTTP1


def _check_prefix_replacement(actions: RouteRule, rule: RouteRule, path: str) -> None:
    replaces_prefix = actions.rewrite.path.prefix or actions.redirect.path.prefix
    if replaces_prefix and any(match.path.type != ValueMatch.PREFIX for match in rule.matches):
        raise SpecError(f"The rule {path} has ReplacePrefixMatch, so it can match only PathPrefix")


def filter_fields(filters: Sequence[Tree], supported: FilterTable, path: str) -> dict[str, Any]:
    """Return the fields of a RouteRule or WeightedBackend that a list of filters sets."""
    fields: dict[str, Any] = {}
    for index, tree in enumerate(filters):
        filter_path, filter_type = f"{path}[{index}]", tree["type"]
        if filter_type not in supported:
            raise SpecError(f"The {filter_type} filter at {filter_path} is not supported")
        spec_field, message_field, translate = supported[filter_type]
        check_fields(tree, ("type", spec_field), filter_path)
        value = translate(tree.get(spec_field, {}), f"{filter_path}.{spec_field}")
        if message_field == _MIRRORS:
            value = [*fields.get(_MIRRORS, ()), *value]
        elif message_field in fields:
            message = f"The {filter_type} filter at {filter_path} is the second of its type"
            raise SpecError(message, "IncompatibleFilters")
        fields[message_field] = value
    if "redirect" in fields and "rewrite" in fields:
        message = f"The field {path} has both a RequestRedirect and a URLRewrite filter"
        raise SpecError(message, "IncompatibleFilters")
    return fields


def timeout_ms(timeouts: Tree, path: str) -> int:
    """Return `RouteRule.timeout_ms`: the shorter of the timeouts, where "0s" means no limit."""
    check_fields(timeouts, ("request", "backendRequest"), path)
    durations_ms = []
    for name, text in timeouts.items():
        if not _DURATION.fullmatch(text):
            raise SpecError(f'The field {path}.{name} must be a duration such as "1m30s"')
        durations_ms.append(times.duration_value_ns(text) // 10**6)
    if not durations_ms:
        return 0
    return min(min(filter(None, durations_ms), default=-1), _INT32_MAX)


def _header_changes(tree: Tree, path: str) -> HeaderChanges:
    check_fields(tree, ("set", "add", "remove"), path)
    return HeaderChanges(
        set=_header_values(tree.get("set", ()), f"{path}.set"),
        add=_header_values(tree.get("add", ()), f"{path}.add"),
        remove=[
            _header_name(name, f"{path}.remove[{index}]")
            for index, name in enumerate(tree.get("remove", ()))
        ],
    )


def _header_values(trees: Sequence[Tree], path: str) -> list[HeaderValue]:
    """Translate a list of headers. Only the first with each name counts."""
    headers: dict[str, HeaderValue] = {}
    for index, tree in enumerate(trees):
        check_fields(tree, ("name", "value"), f"{path}[{index}]")
        name = _header_name(tree["name"], f"{path}[{index}].name")
        value = printable(tree["value"], f"{path}[{index}].value")
        headers.setdefault(name.lower(), HeaderValue(name=name, value=value))
    return list(headers.values())


def _header_name(name: str, path: str) -> str:
    if name.lower() in _FRAMING_HEADERS:
        raise SpecError(f"The header {name} in {path} cannot be changed")
    return token(name, path)


def _redirect(tree: Tree, path: str) -> RequestRedirect:
    check_fields(tree, ("scheme", "hostname", "path", "port", "statusCode"), path)
    status, scheme = tree.get("statusCode", 302), tree.get("scheme", "")
    if status not in _REDIRECT_STATUSES:
        raise SpecError(f"The value {status} of {path}.statusCode is not supported")
    if scheme not in ("", "http", "https"):
        raise SpecError(f'The value "{scheme}" of {path}.scheme is not supported')
    return RequestRedirect(
        status=status,
        scheme=scheme,
        hostname=_hostname(tree, path),
        port=tree.get("port", 0),
        path=_path_change(tree.get("path"), f"{path}.path"),
    )


def _rewrite(tree: Tree, path: str) -> RequestRewrite:
    check_fields(tree, ("hostname", "path"), path)
    change = _path_change(tree.get("path"), f"{path}.path")
    return RequestRewrite(hostname=_hostname(tree, path), path=change)


def _hostname(tree: Tree, path: str) -> str:
    hostname: str = tree.get("hostname", "")
    if hostname and names.subdomain(hostname):
        raise SpecError(f"The field {path}.hostname must be a lowercase DNS name")
    return hostname


def _path_change(tree: Tree | None, path: str) -> PathChange | None:
    if tree is None:
        return None
    check_fields(tree, ("type", "replaceFullPath", "replacePrefixMatch"), path)
    if tree["type"] == "ReplaceFullPath":
        full_path = tree.get("replaceFullPath") or "/"
        return PathChange(full_path=url_path(full_path, f"{path}.replaceFullPath"))
    if tree["type"] == "ReplacePrefixMatch":
        prefix = tree.get("replacePrefixMatch") or "/"
        return PathChange(prefix=url_path(prefix, f"{path}.replacePrefixMatch"))
    raise SpecError(f'The value "{tree["type"]}" of {path}.type is not supported')


def _cors(tree: Tree, path: str) -> CorsPolicy:
    check_fields(tree, _CORS_FIELDS, path)

    def tokens(name: str) -> list[str]:
        return [token(text, f"{path}.{name}") for text in tree.get(name, ())]

    return CorsPolicy(
        allow_origins=[
            printable(origin, f"{path}.allowOrigins") for origin in tree.get("allowOrigins", ())
        ],
        allow_methods=tokens("allowMethods"),
        allow_headers=tokens("allowHeaders"),
        expose_headers=tokens("exposeHeaders"),
        allow_credentials=bool(tree.get("allowCredentials")),
        max_age_s=min(tree.get("maxAge", 5), _INT32_MAX),
    )


HEADER_FILTERS: FilterTable = {
    "RequestHeaderModifier": ("requestHeaderModifier", "request_headers", _header_changes),
    "ResponseHeaderModifier": ("responseHeaderModifier", "response_headers", _header_changes),
}
"""The filters of a backend, and of a GRPCRoute's rule apart from mirrors."""
HTTP_FILTERS: FilterTable = {
    **HEADER_FILTERS,
    "RequestRedirect": ("requestRedirect", "redirect", _redirect),
    "URLRewrite": ("urlRewrite", "rewrite", _rewrite),
    "CORS": ("cors", "cors", _cors),
}
"""The filters of an HTTPRoute's rule apart from mirrors."""
