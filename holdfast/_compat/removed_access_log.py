"""The members that the gateway's `AccessLog` had while it kept all lines in memory.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

from holdfast.gateway.metrics.access_log import ROUTE_LINES_MAX, logged_route
from holdfast.gateway.metrics.log_search import AccessLogSearch

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import RouteOwner
    from holdfast.api.rpc.v1.traffic_pb2 import AccessLogPage, AccessLogQuery

LineRing = deque[tuple[int, bytes]]


def ring_of(self: Any, route: RouteOwner) -> LineRing:
    """Return a route's newest lines with their times. What you append is added to the log."""
    log, key = self, logged_route(route)

    class _Ring(LineRing):
        def append(self, entry: tuple[int, bytes]) -> None:
            super().append(entry)
            log.name_target(key, entry[1].partition(b" ")[0])
            log.extend({key: [entry[1]]}, entry[0])

    runs = self._routes[key].runs
    return _Ring((item for start, run in runs for item in enumerate(run, start)), ROUTE_LINES_MAX)


def read(self: Any, query: AccessLogQuery) -> AccessLogPage:
    """Return the lines in memory that a query selects."""
    block = self._routes[logged_route(query.route)]
    return AccessLogSearch(query, self.position_us).page([block], lambda: False)
