"""Translates the matches of HTTPRoutes and GRPCRoutes.

A match's `precedence` holds the tie-breakers of the specification that follow the path: the method,
the numbers of headers and query parameters, the route's age and name, and the rule's position.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from holdfast.api.rpc.v1.gateways_pb2 import RouteMatch, ValueMatch
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    check_fields,
)

PROGRAM_SIZE_MAX = 1000
"""The most instructions of a regular expression, as RE2 compiles it."""
_COMPILER_BYTES_MAX = 1 << 17
_TOKEN = re.compile(r"[A-Za-z0-9!#$%&'*+\-.^_`|~]+")
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f]")
_PATH = re.compile(r"/[A-Za-z0-9\-._~!$&'()*+,;=:@/%]*")


def token(text: str, path: str) -> str:
    """Return a header name or method. Raises SpecError if it is invalid."""
    if not _TOKEN.fullmatch(text):
        raise SpecError(f"The field {path} must be an HTTP token, such as a header name")
    return text


def printable(text: str, path: str) -> str:
    """Return a header value or similar text. Raises SpecError if it has control characters."""
    if _CONTROL_CHARACTER.search(text):
        raise SpecError(f"The field {path} must not contain control characters")
    return text


def url_path(text: str, path: str) -> str:
    """Return the path of a URL. Raises SpecError if it is invalid."""
    if not _PATH.fullmatch(text):
        raise SpecError(f'The field {path} must be a percent-encoded path that starts with "/"')
    return text


def http_match(tree: Tree, rank: str, path: str) -> RouteMatch:
    """Translate a match of an HTTPRoute. `rank` decides between equally specific matches."""
    check_fields(tree, ("path", "headers", "queryParams", "method"), path)
    method = token(tree["method"], f"{path}.method") if "method" in tree else ""
    headers = _named_matches(tree.get("headers", ()), f"{path}.headers", lowercase=True)
    query = _named_matches(tree.get("queryParams", ()), f"{path}.queryParams", lowercase=False)
    return RouteMatch(
        path=_path_match(tree.get("path", {}), f"{path}.path"),
        method=method,
        headers=headers,
        query_parameters=query,
        precedence=f"{0 if method else 1}{99 - len(headers):02}{99 - len(query):02}{rank}",
    )


def grpc_match(tree: Tree, rank: str, path: str) -> RouteMatch:
    """Translate a match of a GRPCRoute. `rank` decides between equally specific matches."""
    check_fields(tree, ("method", "headers"), path)
    headers = _named_matches(tree.get("headers", ()), f"{path}.headers", lowercase=True)
    method = tree.get("method", {})
    lengths = "".join(f"{9999 - len(method.get(part, '')):04}" for part in ("service", "method"))
    return RouteMatch(
        path=_method_match(method, f"{path}.method"),
        headers=headers,
        precedence=f"0{lengths}{99 - len(headers):02}{rank}",
    )


def _path_match(tree: Tree, path: str) -> ValueMatch:
    check_fields(tree, ("type", "value"), path)
    value, match_type = tree.get("value", "/"), tree.get("type", "PathPrefix")
    if match_type == "PathPrefix":
        prefix = url_path(value, f"{path}.value").rstrip("/")
        return ValueMatch(type=ValueMatch.PREFIX, value=prefix)
    if _is_exact(match_type, path):
        return ValueMatch(type=ValueMatch.EXACT, value=url_path(value, f"{path}.value"))
    return _whole_match(_expression(value, f"{path}.value"), f"{path}.value")


def _method_match(tree: Tree, path: str) -> ValueMatch:
    check_fields(tree, ("type", "service", "method"), path)
    service, method = tree.get("service", ""), tree.get("method", "")
    if not service and not method:
        return ValueMatch(type=ValueMatch.PREFIX)
    if _is_exact(tree.get("type", "Exact"), path):
        if service and method:
            return ValueMatch(type=ValueMatch.EXACT, value=url_path(f"/{service}/{method}", path))
        # A service alone is not a prefix, which would be tried after a method alone.
        service, method = re.escape(service), re.escape(method)
    # The anchors of each part would never match in the middle of the path.
    parts = [
        _expression(part.removeprefix("^").removesuffix("$") or "[^/]+", path)
        for part in (service, method)
    ]
    return _whole_match(f"/(?:{parts[0]})/(?:{parts[1]})", path)


def _named_matches(trees: Sequence[Tree], path: str, *, lowercase: bool) -> list[ValueMatch]:
    """Translate conditions on headers or query parameters. Only the first for a name counts."""
    matches: dict[str, ValueMatch] = {}
    for index, tree in enumerate(trees):
        item_path = f"{path}[{index}]"
        check_fields(tree, ("type", "name", "value"), item_path)
        name = token(tree["name"].lower() if lowercase else tree["name"], f"{item_path}.name")
        value_path = f"{item_path}.value"
        if _is_exact(tree.get("type", "Exact"), item_path):
            match = ValueMatch(type=ValueMatch.EXACT, value=printable(tree["value"], value_path))
        else:
            match = _whole_match(_expression(tree["value"], value_path), value_path)
        match.name = name
        matches.setdefault(name, match)
    return list(matches.values())


def _is_exact(match_type: str, path: str) -> bool:
    if match_type not in ("Exact", "RegularExpression"):
        raise SpecError(f'The value "{match_type}" of {path}.type is not supported')
    return match_type == "Exact"


def _whole_match(expression: str, path: str) -> ValueMatch:
    value = _expression(f"^(?:{expression})$", path)
    return ValueMatch(type=ValueMatch.REGULAR_EXPRESSION, value=value)


def _expression(text: str, path: str) -> str:
    """Return a regular expression. Raises SpecError if it is invalid or too large."""
    import re2  # takes 2 MB

    options = re2.Options()
    options.log_errors, options.max_mem = False, _COMPILER_BYTES_MAX
    try:
        size = re2.compile(printable(text, path), options).programsize
    except re2.error as error:
        cause = error.args[0].decode(errors="replace")
        raise SpecError(f"The field {path} is not a valid RE2 expression: {cause}") from None
    if size > PROGRAM_SIZE_MAX:
        raise SpecError(f"The regular expression in {path} is too large")
    return text
