"""The leader's access to the other members of the federation: their states, and a client for each.

The features that build on the federation receive a `Peers` in their `FederationContext`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

from holdfast.control.features.federation.members import FederationView

if TYPE_CHECKING:
    from holdfast.api.client import Client


class Peers:
    """The current view of the federation, for as long as this leader's cluster is a member."""

    def __init__(self, view: FederationView, client_of: Callable[[str], Client]) -> None:
        self.view = view
        """Replaced, never modified, at each change."""
        self._client_of = client_of
        self._listeners: list[Callable[[FederationView], None]] = []

    def client(self, name: str) -> Client:
        """Return the read-only client of another member in `view`. Do not close it.

        It follows the member's addresses, and must not be used once the member is removed. Treat
        what it returns as untrusted input.
        """
        return self._client_of(name)

    def subscribe(self, listener: Callable[[FederationView], None]) -> Callable[[], None]:
        """Call `listener` with each new view, and return the function that unsubscribes it.

        The listener must not raise.
        """
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def publish(self, view: FederationView) -> None:
        """Replace the view, and notify the listeners if it differs."""
        if view != self.view:
            self.view = view
            for listener in list(self._listeners):
                listener(view)

    async def for_each_peer(self, work: Callable[[str, Client], Coroutine[Any, Any, None]]) -> None:
        """Run `work(name, client)` for each other member, until cancelled or until one raises.

        The work is cancelled when its member is removed, but not when it is silent. If the member's
        cluster ID changes, its revisions start over, so the work is cancelled and started again.
        """
        changed = asyncio.Event()
        unsubscribe = self.subscribe(lambda _: changed.set())
        tasks: dict[tuple[str, str], asyncio.Task[None]] = {}
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    changed.clear()
                    wanted = [(peer.name, peer.cluster_id) for peer in self.view.peers]
                    if outdated := [tasks.pop(key) for key in list(tasks) if key not in wanted]:
                        for task in outdated:
                            task.cancel()
                        await asyncio.gather(*outdated, return_exceptions=True)
                        continue
                    for key in wanted:
                        if key not in tasks:
                            tasks[key] = group.create_task(work(key[0], self.client(key[0])))
                    await changed.wait()
        finally:
            unsubscribe()
