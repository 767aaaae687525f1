"""The signed-in user of one WebSocket, and what that user's requests may use."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any

from holdfast.api.client import Client
from holdfast.api.identity import Identity
from holdfast.api.kinds import CUSTOM, is_custom
from holdfast.control.access import decide
from holdfast.control.cache import Cache, CacheUpdate
from holdfast.control.cache.cache import UpdateCallback

Send = Callable[[dict[str, Any]], Awaitable[None]]
"""Sends the data of one reply to the page, waiting while the page is not reading."""

FIELD_MANAGER = "holdfast-dashboard"
PAUSE_S_MIN, PAUSE_S_MAX = 0.2, 30.0
IDLE_FACTOR = 8
"""`follow` pauses this many times as long as its last read took, within the limits above."""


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

    async def follow(
        self,
        resources: Iterable[str],
        namespace: str,
        read: Callable[[], Awaitable[dict[str, Any]]],
        send: Send,
        sent: dict[str, Any] | None = None,
    ) -> None:
        """Send the result of `read` whenever it differs from the last one, until cancelled.

        It reads at once, and after each change of the resources in a namespace, or anywhere for "".
        The cache only says when to read, so `read` must authorize. `sent` is what the page has.
        """
        changed, clock = asyncio.Event(), asyncio.get_running_loop().time

        def on_updates(updates: list[CacheUpdate]) -> None:
            if any(namespace in ("", update.entry.key.namespace) for update in updates):
                changed.set()

        with contextlib.ExitStack() as stack:
            for resource in resources:
                stack.callback(self.subscribe(resource, on_updates))
            while True:
                changed.clear()
                started_at = clock()
                data = await read()
                pause_s = IDLE_FACTOR * (clock() - started_at)
                if data != sent:
                    await send(sent := data)
                await asyncio.sleep(min(max(PAUSE_S_MIN, pause_s), PAUSE_S_MAX))
                await changed.wait()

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
