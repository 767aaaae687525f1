"""Remembers when routes left maintenance, because its 503 responses are in the reports for longer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import HTTP_ROUTES
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem

_DELAY_S = 5.0
"""How long a gateway may take to apply a change and to report the requests before it."""
_ENDS_MAX = 10_000


class MaintenanceHistory:
    """Follows the routing table of one leader term. Times are in Unix seconds."""

    def __init__(self) -> None:
        self._owners: dict[str, Key] = {}  # by the key of each item in maintenance
        self._ended_at: OrderedDict[Key, float] = OrderedDict()

    def observe(self, key: str, item: RoutingItem | None, now: float) -> None:
        """Take a changed item, or None for a removed one."""
        if item is not None and any(rule.HasField("maintenance") for rule in item.route.rules):
            source = item.route.owner
            resource = INGRESSES if source.kind == "Ingress" else HTTP_ROUTES
            self._owners[key] = Key(resource, source.namespace, source.name)
        elif owner := self._owners.pop(key, None):
            self._ended_at[owner] = now
            self._ended_at.move_to_end(owner)
            if len(self._ended_at) > _ENDS_MAX:
                self._ended_at.popitem(last=False)

    def explains(self, route: Key, reported_at: float) -> bool:
        """Return whether a report may have responses from a maintenance that has ended."""
        return route in self._ended_at and reported_at <= self._ended_at[route] + _DELAY_S
