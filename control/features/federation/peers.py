"""The leader's access to the other members of the federation: their states, and a client for each.

The features that build on the federation receive a `Peers` in their `FederationContext`.
"""

from __future__ import annotations

import asyncio
import operator
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.federation.members import FederationView

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.control.cache import Cache
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry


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

    async def wait_until(self, holds: Callable[[FederationView], bool]) -> None:
        """Return once a condition holds for the view, or has held for one since the call."""
        has_held = asyncio.Event()
        unsubscribe = self.subscribe(lambda view: has_held.set() if holds(view) else None)
        try:
            if not holds(self.view):
                await has_held.wait()
        finally:
            unsubscribe()

    async def for_each_peer(self, work: Callable[[str, Client], Coroutine[Any, Any, None]]) -> None:
        """Run `work(name, client)` for each other member, until cancelled or until one raises.

        The work is cancelled when its member is removed, but not when it is silent. If the member's
        cluster ID changes, its revisions start over, so the work is cancelled and started again.
        """
        async with asyncio.TaskGroup() as group:
            tasks = TaskDispatcher[tuple[str, str], tuple[str, "Client"]](
                group, lambda peer: work(*peer)
            )
            while True:
                wanted = [(peer.name, peer.cluster_id) for peer in self.view.peers]
                if outdated := [key for key in tasks if key not in wanted]:
                    await tasks.stop_and_wait(*outdated)
                    continue
                for name, cluster_id in wanted:
                    tasks.start((name, cluster_id), (name, self.client(name)))
                await self.wait_until(partial(operator.is_not, self.view))


@dataclass(frozen=True)
class FederationContext:
    """The dependencies of a feature, for one leader term and one membership."""

    cache: Cache
    registry: Registry
    recorder: EventRecorder
    clock: Callable[[], float]
    """Returns Unix seconds."""
    term: int
    """The leader's term. Pass it to every commit."""
    peers: Peers


@dataclass(frozen=True)
class FederationFeature:
    """Work that the leader does while its cluster is a member of a federation."""

    name: str
    run: Callable[[FederationContext], Coroutine[Any, Any, None]]
    """Runs until the term or the membership ends. If it fails, the error is logged and it starts
    again, so that bad data from another cluster cannot stop this control node."""
    clean_up: Callable[[FederationContext], Coroutine[Any, Any, None]] | None = None
    """Removes what only makes sense in a federation, but no workload, after the cluster has left or
    was removed. `run` has ended by then, and the peers' clients must not be used. It is repeated,
    also by the next leader, until it returns."""
