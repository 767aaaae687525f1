"""Translates the filters and timeouts of HTTPRoutes and GRPCRoutes.

Every function raises SpecError for what it cannot honor, so that no filter is ever skipped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from holdfast.api import names, times
from holdfast.api.rpc.v1.gateways_pb2 import (
    CorsPolicy,
    HeaderChanges,
    HeaderValue,
    PathChange,
    RequestRedirect,
    RequestRewrite,
)
from holdfast.control.features.gateway.controllers.gateway_api.matches import (
    printable,
    token,
    url_path,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    check_fields,
)

FilterTable = Mapping[str, tuple[str, str, Callable[[Tree, str], Any]]]
"""For each type of filter: its field in the spec, its field in the message, and its translation."""

_FRAMING_HEADERS = frozenset({"content-length", "transfer-encoding"})
"""Changing these would make a backend or client disagree with the gateway where a message ends."""
_REDIRECT_STATUSES = (301, 302, 303, 307, 308)
_DURATION = re.compile(r"([0-9]{1,5}(h|ms|m|s)){1,4}")
_INT32_MAX = 2**31 - 1
_CORS_FIELDS = frozenset(
    {"allowOrigins", "allowMethods", "allowHeaders", "exposeHeaders", "allowCredentials", "maxAge"}
)


def filter_fields(filters: Sequence[Tree], supported: FilterTable, path: str) -> dict[str, Any]:
    """Return the fields of a RouteRule or WeightedBackend that a list of filters sets."""
    fields: dict[str, Any] = {}
    for index, tree in enumerate(filters):
        filter_path, filter_type = f"{path}[{index}]", tree["type"]
        if filter_type not in supported:
            raise SpecError(f"The {filter_type} filter at {filter_path} is not supported")
        spec_field, message_field, translate = supported[filter_type]
        check_fields(tree, ("type", spec_field), filter_path)
        if message_field in fields:
            message = f"The {filter_type} filter at {filter_path} is the second of its type"
            raise SpecError(message, "IncompatibleFilters")
        fields[message_field] = translate(tree.get(spec_field, {}), f"{filter_path}.{spec_field}")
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
"""The filters of a backend, and of a GRPCRoute's rule."""
HTTP_FILTERS: FilterTable = {
    **HEADER_FILTERS,
    "RequestRedirect": ("requestRedirect", "redirect", _redirect),
    "URLRewrite": ("urlRewrite", "rewrite", _rewrite),
    "CORS": ("cors", "cors", _cors),
}
"""The filters of an HTTPRoute's rule."""
