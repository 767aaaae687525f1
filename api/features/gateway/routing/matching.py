"""The rules by which a gateway selects the route for a request.

This is the plain statement of what the Lua router in `gateway/haproxy/lua/` does with an index. A
test compares the two. Each call reads the whole table, so use it to explain a request, not to serve
one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import unquote_to_bytes

from holdfast.api.rpc.v1.gateways_pb2 import ValueMatch

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from holdfast.api.rpc.v1.gateways_pb2 import PathResponse, RouteMatch, RouteRule, RoutingItem

ACME_PREFIX = b"/.well-known/acme-challenge/"

_HOST = re.compile(r"([a-z0-9._-]*?|\[[0-9a-f:.]+\])\.?(:[0-9]*)?")
_AMBIGUOUS_PATH = re.compile(rb"\0|[/\\]\.\.[;\\]|\\\.\.(/|\Z)")


class GatewayRequest(NamedTuple):
    """An HTTP request as a client sends it."""

    host: str
    """The Host header, with or without a port."""
    target: str = "/"
    """The path and the query, percent-encoded."""
    method: str = "GET"
    headers: Sequence[tuple[str, str]] = ()
    server_name: str | None = None
    """The server name in the TLS handshake. None means the same as the host."""


class RouteSelection(NamedTuple):
    """How far a request gets. The items that it does not reach are None."""

    status: int = 0
    """The gateway's own response if no rule applies: 200 for a challenge, 400, 404 or 421. It is 0
    if a rule applies, or if the connection is not served as HTTP."""
    tls_host: RoutingItem | None = None
    listener: RoutingItem | None = None
    route: RoutingItem | None = None
    rule: RouteRule | None = None
    match: RouteMatch | None = None
    challenge: RoutingItem | None = None


def normalize_host(header: str) -> str | None:
    """Return a Host header in lowercase without its port and final dot, or None if invalid."""
    parts = _HOST.fullmatch(header.lower())
    return parts[1] if parts else None


def normalize_path(path: str) -> bytes | None:
    """Return the path that rules are matched against, or None if the request gets 400.

    It is percent-decoded, and has no empty, "." or ".." segments. Paths that only some servers
    resolve to a parent directory, such as "/a/..;/b", are invalid.
    """
    decoded = unquote_to_bytes(path)
    if not path.startswith("/") or _AMBIGUOUS_PATH.search(decoded):
        return None
    segments: list[bytes] = []
    for segment in decoded.split(b"/"):
        if segment == b"..":
            del segments[-1:]
        elif segment not in (b"", b"."):
            segments.append(segment)
    if decoded.endswith((b"/", b"/.", b"/..")):
        segments.append(b"")
    return b"/" + b"/".join(segments)


def matching_hostnames(host: str, *, ingress: bool) -> list[str]:
    """Return the hostnames of the table that match a host, from the most specific one."""
    wildcards = ["*" + host[index:] for index in range(1, len(host)) if host[index] == "."]
    return [host, *(wildcards[:1] if ingress else wildcards), ""] if host else [""]


def select_tls_host(
    table: Mapping[str, RoutingItem], frontend: RoutingItem, server_name: str
) -> RoutingItem | None:
    """Return the TLS host that a handshake selects."""
    hostnames = matching_hostnames(server_name.lower(), ingress=frontend.frontend.ingress)
    candidates = [
        (hostnames.index(item.tls_host.hostname), item.tls_host.precedence, key)
        for key, item in table.items()
        if item.tls_host.frontend == frontend.key and item.tls_host.hostname in hostnames
    ]
    return table[min(candidates)[-1]] if candidates else None


def select_listener(
    table: Mapping[str, RoutingItem], frontend: RoutingItem, host: str
) -> RoutingItem | None:
    """Return the listener for a normalized host."""
    hostnames = matching_hostnames(host, ingress=frontend.frontend.ingress)
    candidates = [
        (hostnames.index(item.listener.hostname), key)
        for key, item in table.items()
        if item.listener.frontend == frontend.key and item.listener.hostname in hostnames
    ]
    return table[min(candidates)[-1]] if candidates else None


def select_route(
    table: Mapping[str, RoutingItem], frontend: RoutingItem, request: GatewayRequest
) -> RouteSelection:
    """Return what a request to a frontend selects. `table` has the items by key."""
    host = normalize_host(request.host)
    server_name = (host or "") if request.server_name is None else request.server_name.lower()
    tls, ingress = frontend.frontend.tls, frontend.frontend.ingress
    if frontend.frontend.tcp:
        return RouteSelection(0, select_tls_host(table, frontend, ""))
    tls_host = select_tls_host(table, frontend, server_name) if tls else None
    if tls and not (_serves_http(tls_host) if tls_host else ingress):
        return RouteSelection(0, tls_host)
    path = normalize_path(request.target.partition("?")[0])
    if host is None or path is None:
        return RouteSelection(400, tls_host)
    if not tls and (challenge := _select_challenge(table, frontend.key, host, path)):
        return RouteSelection(200, challenge=challenge)
    listener = select_listener(table, frontend, host)
    if listener is None:
        return RouteSelection(404, tls_host)
    if tls and not ingress and select_listener(table, frontend, server_name) != listener:
        return RouteSelection(421, tls_host, listener)
    for routes in _route_groups(table, listener.key, host, ingress=ingress):
        for route, rule, match in _ordered_matches(routes):
            if _path_matches(match.path, path) and conditions_hold(match, request):
                return RouteSelection(0, tls_host, listener, route, rule, match)
    return RouteSelection(404, tls_host, listener)


def select_path_response(rule: RouteRule, request: GatewayRequest) -> PathResponse | None:
    """Return the rule's own response to a request that has selected it, if it has one."""
    path = normalize_path(request.target.partition("?")[0]) or b""
    return next((item for item in rule.path_responses if _path_matches(item.path, path)), None)


def conditions_hold(match: RouteMatch, request: GatewayRequest) -> bool:
    """Return whether a request satisfies all of a match except its path.

    Repeated headers are joined by commas. Of repeated query parameters and cookies, the first
    counts.
    """
    lines: dict[bytes, list[bytes]] = {}
    for name, value in request.headers:
        lines.setdefault(name.lower().encode(), []).append(value.encode())
    lines[b"host"] = [request.host.encode()]
    headers = {name: b",".join(values) for name, values in lines.items()}
    parameters: dict[bytes, bytes] = {}
    for pair in request.target.partition("?")[2].replace("+", " ").split("&"):
        name, _, value = pair.partition("=")
        parameters.setdefault(unquote_to_bytes(name), unquote_to_bytes(value))
    cookies: dict[bytes, bytes] = {}
    for cookie in b";".join(lines.get(b"cookie", ())).split(b";"):
        cookie_name, _, cookie_value = cookie.strip().partition(b"=")
        cookies.setdefault(cookie_name, cookie_value)
    return match.method in ("", request.method) and all(
        _value_matches(condition, values.get(condition.name.encode()))
        for conditions, values in (
            (match.headers, headers),
            (match.query_parameters, parameters),
            (match.cookies, cookies),
        )
        for condition in conditions
    )


def _serves_http(item: RoutingItem) -> bool:
    return bool(item.tls_host.certificates) and not item.tls_host.forwards_tcp


def _select_challenge(
    table: Mapping[str, RoutingItem], frontend_key: str, host: str, path: bytes
) -> RoutingItem | None:
    for item in table.values():
        challenge = item.challenge
        is_for_host = frontend_key in challenge.frontends and challenge.hostname == host
        if is_for_host and path == ACME_PREFIX + challenge.token.encode():
            return item
    return None


def _route_groups(
    table: Mapping[str, RoutingItem], listener_key: str, host: str, *, ingress: bool
) -> Iterator[list[RoutingItem]]:
    """Yield the routes of each hostname that is tried, in order."""
    groups: dict[tuple[bool, str], list[RoutingItem]] = {}
    for item in table.values():
        for attachment in item.route.attachments:
            if attachment.listener == listener_key:
                for hostname in attachment.hostnames:
                    groups.setdefault((item.route.fallback, hostname), []).append(item)
    hostnames = matching_hostnames(host, ingress=ingress)
    for fallback in (False, True):
        present = [groups[fallback, name] for name in hostnames if (fallback, name) in groups]
        yield from present[:1] if ingress and not fallback else present


def _ordered_matches(routes: list[RoutingItem]) -> list[tuple[RoutingItem, RouteRule, RouteMatch]]:
    def order(entry: tuple[RoutingItem, RouteRule, RouteMatch]) -> tuple[int, int, str, str]:
        route, _, match = entry
        if match.path.type == ValueMatch.EXACT:
            return 0, 0, match.precedence, route.key
        if match.path.type == ValueMatch.REGULAR_EXPRESSION:
            return 1, 0, match.precedence, route.key
        return 2, -len(unquote_to_bytes(match.path.value)), match.precedence, route.key

    entries = [
        (item, rule, match)
        for item in routes
        for rule in item.route.rules
        for match in rule.matches
    ]
    return sorted(entries, key=order)


def _path_matches(condition: ValueMatch, path: bytes) -> bool:
    if condition.type == ValueMatch.REGULAR_EXPRESSION:
        return _search(f"^(?:{condition.value})", path, ignore_case=condition.ignore_case)
    value = unquote_to_bytes(condition.value)
    if condition.type == ValueMatch.CHARACTER_PREFIX:
        return path.startswith(value)
    return path == value or (condition.type == ValueMatch.PREFIX and path.startswith(value + b"/"))


def _value_matches(condition: ValueMatch, value: bytes | None) -> bool:
    if value is None:
        return False
    if condition.type == ValueMatch.REGULAR_EXPRESSION:
        return _search(condition.value, value, ignore_case=condition.ignore_case)
    if condition.type == ValueMatch.EXACT:
        return value == condition.value.encode()
    return value.startswith(condition.value.encode())


def _search(pattern: str, value: bytes, *, ignore_case: bool) -> bool:
    import re2  # takes 2 MB

    options = re2.Options()
    options.case_sensitive = not ignore_case
    options.encoding = re2.Options.Encoding.LATIN1
    options.log_errors = False
    try:
        return re2.search(pattern.encode(), value, options) is not None
    except re2.error:
        return False
