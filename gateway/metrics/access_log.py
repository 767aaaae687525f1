"""The log lines that are not stored yet, by route. They are formatted only for a reader.

Each line of a route has its own time, which is also the position from which a log is read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import RouteOwner
    from holdfast.gateway.dataplane import RequestTarget

ROUTE_LINES_MAX = 2000
"""The most lines in the response to one query."""
LINES_MAX = 30_000
"""The most lines that wait for the disk. The longest logs are shortened first."""
TEXT_CHARACTERS_MAX = 1200
MAINTENANCE_MARK = ":maintenance"
"""A part of the status field of a request that got the maintenance page."""

_PLAIN_BYTES = bytes(range(0x20, 0x7F)).translate(None, b'\\"')
_MISSING_FIELDS = ["-"] * 11

LoggedRoute = tuple[str, str, str]
"""A route's namespace, kind and name."""


def logged_route(route: RouteOwner) -> LoggedRoute:
    """Return the key of a route's log."""
    return route.namespace, route.kind, route.name


@dataclass(slots=True)
class RouteLines:
    """Consecutive lines of one route, with all that is needed to format them."""

    destinations: dict[str, str] = field(default_factory=dict)
    """The text that names the Service and the pod, by a line's first field."""
    runs: list[tuple[int, list[bytes]]] = field(default_factory=list)
    """The proxy's lines with the time of the first, in Unix microseconds. Each adds 1 to it."""

    def count(self) -> int:
        """Return the number of lines."""
        return sum(len(lines) for _, lines in self.runs)


class AccessLog:
    """Names the lines' Services and pods while the routing table still knows them."""

    def __init__(self, target_of: Callable[[bytes], RequestTarget]) -> None:
        self._target_of = target_of
        self._routes: defaultdict[LoggedRoute, RouteLines] = defaultdict(RouteLines)
        self.line_count = 0
        self.dropped = 0
        """The number of lines that `trim` has dropped."""
        self.position_us = 0
        """No line has a later time, and all future lines will."""

    def name_target(self, route: LoggedRoute, token: bytes) -> None:
        """Record what the first field of some of a route's next lines stands for."""
        destinations, key = self._routes[route].destinations, token.decode("latin-1")
        if key not in destinations:
            _, backend, endpoint = self._target_of(token)
            pod = (endpoint.pod or endpoint.address) if endpoint else "-"
            destinations[key] = f"service={backend.service if backend else '-'} pod={pod}"

    def extend(self, by_route: Mapping[LoggedRoute, list[bytes]], time_us: int) -> None:
        """Add the lines that have arrived together."""
        time_us = max(time_us, self.position_us + 1)
        for route, lines in by_route.items():
            self._routes[route].runs.append((time_us, lines))
            self.line_count += len(lines)
            self.position_us = max(self.position_us, time_us + len(lines) - 1)
        self.trim()

    def trim(self) -> None:
        """Drop old lines if there are more than `LINES_MAX`, until a quarter of that is free."""
        if self.line_count <= LINES_MAX:
            return
        for pending in sorted(self._routes.values(), key=RouteLines.count, reverse=True):
            while pending.runs and self.line_count > LINES_MAX * 3 // 4:
                count = len(pending.runs.pop(0)[1])
                self.line_count -= count
                self.dropped += count

    def take(self, only: LoggedRoute | None = None) -> dict[LoggedRoute, RouteLines]:
        """Remove and return the lines of all routes, or of one."""
        routes = list(self._routes) if only is None else self._routes.keys() & {only}
        taken = {route: self._routes.pop(route) for route in routes}
        self.line_count -= sum(pending.count() for pending in taken.values())
        return taken


def format_line(line: bytes, kind: str, destinations: Mapping[str, str]) -> str:
    """Return a route's line for people. Quotes and all but printable ASCII are escaped."""
    text = line.decode("latin-1")
    if line.translate(None, _PLAIN_BYTES):
        text = text.rstrip("\n").encode("unicode_escape").decode().replace('"', r"\x22")
    fields = (text.split(" ", 10) + _MISSING_FIELDS)[:11]
    token, outcome, duration, size, client, method, host, trace, path, referrer, agent = fields
    if outcome == "0":
        request = f"{'TCP' if kind == 'TCPRoute' else 'TLS'} {host} -"
    else:
        request = f"{method} {host}{path} {outcome.partition(':')[0]}"
    destination = destinations.get(token, "service=- pod=-")
    text = f"{client} {request} {duration}ms {size}B {destination} trace={trace.partition('+')[0]}"
    if MAINTENANCE_MARK in outcome:
        text += " maintenance=true"
    if referrer not in ("-", ""):
        text += f' referrer="{referrer}"'
    if agent not in ("-", ""):
        text += f' agent="{agent}"'
    return text[:TEXT_CHARACTERS_MAX]
