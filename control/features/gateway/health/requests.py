"""Parses the request of `holdfast why URL`, and finds the frontends that could receive it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlsplit

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.routing import matching
from holdfast.api.features.gateway.routing.matching import GatewayRequest, RouteSelection
from holdfast.api.values import names
from holdfast.control.features.gateway.health.wording import NOT_FOUND, owner_key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
    from holdfast.control.store.commands import Key

CHARACTERS_MAX = 8192
"""The most characters of the URL, and of each header."""
HEADERS_MAX = 64
HOST_CHARACTERS_MAX = 253
DEFAULT_PORTS = {"http": 80, "https": 443}
_TOKEN = re.compile(r"[-!#$%&'*+.^_`|~0-9A-Za-z]{1,256}")


class ParsedUrl(NamedTuple):
    """The request that a client would send for a URL."""

    request: GatewayRequest
    host: str
    """The normalized host that routes are matched against, which a Host header overrides."""
    server: str
    """The name or address in the URL, to which the client connects."""
    port: int
    tls: bool

    @property
    def has_address(self) -> bool:
        """Whether the URL has an IP address instead of a name."""
        return not names.ip(self.server)


class FrontendResult(NamedTuple):
    """What one frontend does with the request."""

    frontend: RoutingItem
    selection: RouteSelection
    routes: list[tuple[int, RoutingItem]]
    """The routes for the host, each with its hostname's rank. The most specific has the lowest."""

    @property
    def answering(self) -> RoutingItem | None:
        """The route or TLS host that answers, or None if the gateway finds none."""
        selection = self.selection
        if selection.rule is not None:
            return None if selection.rule.status == NOT_FOUND else selection.route
        tls_host = selection.tls_host
        is_forwarded = tls_host and not selection.status and tls_host.tls_host.HasField("owner")
        return tls_host if is_forwarded else None


def item_owner(item: RoutingItem) -> Key:
    """Return the key of the object that a route or a TLS host was translated from."""
    return owner_key(item.route.owner if item.HasField("route") else item.tls_host.owner)


def hostname_rank(hostname: str, host: str) -> int:
    """Return how many characters of a host a matching hostname leaves open. "" leaves all."""
    return len(host) - len(hostname.lstrip("*"))


def parse(request: wire.UrlRequest) -> ParsedUrl:
    """Return the request to route. Raises ApiError (BadRequest)."""
    if max(map(len, (request.url, *request.headers))) > CHARACTERS_MAX:
        raise _bad_request(f"the URL and each header may have at most {CHARACTERS_MAX} characters")
    if len(request.headers) > HEADERS_MAX:
        raise _bad_request(f"a request may have at most {HEADERS_MAX} headers")
    if request.method and not _TOKEN.fullmatch(request.method):
        raise _bad_request("the method must be one word, such as POST")
    try:
        url = urlsplit(request.url)
        port, server = url.port, (url.hostname or "").encode("idna").decode().removesuffix(".")
    except ValueError:
        raise _bad_request("the URL has an invalid host or port") from None
    if url.scheme not in DEFAULT_PORTS or not server or port == 0:
        raise _bad_request("the URL must have the form http[s]://HOST[:PORT][/PATH][?QUERY]")
    host_header = (f"[{server}]" if ":" in server else server) + (f":{port}" if port else "")
    headers = []
    for line in request.headers:
        name, colon, value = line.partition(":")
        if not colon or not _TOKEN.fullmatch(name):
            raise _bad_request("a header must have the form 'Name: value'")
        if name.lower() == "host":
            host_header = value.strip()
        else:
            headers.append((name, value.strip()))
    if not (host := matching.normalize_host(host_header)) or len(host) > HOST_CHARACTERS_MAX:
        raise _bad_request("the host must be a DNS name or an IP address")
    target = quote(url.path or "/", safe="%/:@!$&'()*+,;=\\") + (
        f"?{url.query}" if url.query else ""
    )
    server_name = server if names.ip(server) else ""  # clients send no address as a server name
    return ParsedUrl(
        GatewayRequest(host_header, target, request.method.upper() or "GET", headers, server_name),
        host,
        server,
        port or DEFAULT_PORTS[url.scheme],
        url.scheme == "https",
    )


def route_everywhere(
    table: Mapping[str, RoutingItem], url: ParsedUrl
) -> Iterator[FrontendResult | None]:
    """Yield the result of every frontend, whatever its port, and None to allow a pause."""
    # Matching reads a whole table, so each frontend gets one with only its items for this host.
    tables: dict[str, dict[str, RoutingItem]] = {}
    routes: dict[str, list[tuple[int, RoutingItem]]] = {}
    challenges = {}
    for key, item in table.items():
        yield None
        if item.HasField("challenge"):
            challenges[key] = item
        elif frontend_key := item.listener.frontend or item.tls_host.frontend:
            tables.setdefault(frontend_key, {})[key] = item
        for frontend_key, rank in _attachments(table, item, url.host):
            tables.setdefault(frontend_key, {})[key] = item
            routes.setdefault(frontend_key, []).append((rank, item))
    for key, items in sorted(tables.items()):
        if (frontend := table.get(key)) is not None:
            selection = matching.select_route(items | challenges, frontend, url.request)
            yield FrontendResult(frontend, selection, routes.get(key, []))


def _attachments(
    table: Mapping[str, RoutingItem], item: RoutingItem, host: str
) -> Iterator[tuple[str, int]]:
    """Yield each frontend on which an item routes a host, with the rank of its hostname."""
    attached = [
        (listener.listener.frontend, list(attachment.hostnames))
        for attachment in item.route.attachments
        if (listener := table.get(attachment.listener))
    ]
    if item.tls_host.owner.kind == "TLSRoute" or item.tls_host.backends:
        attached.append((item.tls_host.frontend, [item.tls_host.hostname]))
    for key, hostnames in attached:
        if frontend := table.get(key):
            accepted = matching.matching_hostnames(host, ingress=frontend.frontend.ingress)
            ranks = [hostname_rank(name, host) for name in hostnames if name in accepted]
            if ranks:
                yield key, min(ranks)


def _bad_request(message: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, message)
