"""The signed-in user of one WebSocket, and what that user's requests may use."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from holdfast.api.client import Client
from holdfast.api.identity import Identity
from holdfast.api.kinds import CUSTOM, is_custom
from holdfast.control.access import decide
from holdfast.control.cache import Cache
from holdfast.control.cache.cache import UpdateCallback

Send = Callable[[dict[str, Any]], Awaitable[None]]
"""Sends the data of one reply to the page, waiting while the page is not reading."""

FIELD_MANAGER = "holdfast-dashboard"


@dataclass(frozen=True, slots=True)
class DashboardViewer:
    """A signed-in user."""

    identity: Identity
    client: Client
    """Calls the gRPC API with the user's token."""
    cache: Cache
    """Reading it bypasses authorization."""
    clock: Callable[[], float]
    """Returns Unix seconds."""

    def may(self, verb: str, resource: str, namespace: str = "") -> bool:
        """Return whether the user may make a request, without recording a denial."""
        return decide(self.identity, verb, resource, namespace=namespace, view=self.cache).allowed

    def subscribe(self, resource: str, callback: UpdateCallback) -> Callable[[], None]:
        """Subscribe to the changes of one resource, and return the function that unsubscribes."""
        if not is_custom(resource):
            return self.cache.subscribe(resource, callback)
        # The cache delivers an update under one key, and the controllers need those under CUSTOM.
        return self.cache.subscribe(
            CUSTOM,
            lambda updates: callback(
                [update for update in updates if update.entry.key.resource == resource]
            ),
        )
