"""Collects the routing updates that arrive while the data plane is busy, and merges them into one.

The backlog is thereby never larger than the table, and the stream never waits for HAProxy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.gateway.routing.keys import STANDBY_KEY
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem, RoutingUpdate


class UpdateBacklog:
    """The received changes that the data plane has yet to apply."""

    def __init__(self) -> None:
        self.frontends: set[str] = set()
        """The keys of the table's frontends after all received updates."""
        self.is_on_standby = False
        """Whether the table has the item `STANDBY_KEY` after all received updates."""
        self._changes: dict[str, RoutingItem | None] = {}  # None for a removed item.
        self._is_complete = False
        self._sequence = 0

    def add(self, update: RoutingUpdate) -> None:
        """Add a whole update, which must not be changed afterwards."""
        if update.complete:
            self._changes.clear()
            self.frontends.clear()
            self.is_on_standby = False
            self._is_complete = True
        self._sequence = update.sequence
        for key in update.removed:
            self._changes[key] = None
            self.frontends.discard(key)
        for item in update.items:
            self._changes[item.key] = item
            if item.HasField("frontend"):
                self.frontends.add(item.key)
        if STANDBY_KEY in self._changes:
            self.is_on_standby = self._changes[STANDBY_KEY] is not None

    def take(self) -> RoutingUpdate:
        """Return one update with the effect of all that were added since the last call."""
        changes, self._changes = self._changes, {}
        is_complete, self._is_complete = self._is_complete, False
        return RoutingUpdate(
            sequence=self._sequence,
            complete=is_complete,
            items=[item for item in changes.values() if item is not None],
            removed=[] if is_complete else [key for key, item in changes.items() if item is None],
        )
