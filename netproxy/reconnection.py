"""Spread out the reconnections of a large cluster's proxies after a control node has failed.

The rules stay in force meanwhile. Without the wait, all proxies would compete with the node agents
for the remaining control nodes at once.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from holdfast.api.client import Client

PROXIES_PER_S = 500
"""How many proxies reconnect in a second. A cluster of up to this many nodes does not wait."""
OUTAGE_S = 10.0
"""Reconnections within this time after a proxy's turn belong to the same outage."""


class ReconnectionDelay:
    """One proxy's turn, which all its streams share. `nodes` returns the size of the cluster."""

    def __init__(self, nodes: Callable[[], int]) -> None:
        self._nodes = nodes
        self._turn_at = float("-inf")

    def remaining_s(self, now: float, chance: float) -> float:
        """Return the time until this proxy's turn. `chance` is a random number in [0, 1)."""
        if now > self._turn_at + OUTAGE_S:
            self._turn_at = now + chance * max(0, self._nodes() / PROXIES_PER_S - 1)
        return max(0, self._turn_at - now)

    async def wait(self, client: Client) -> None:
        """Wait for this proxy's turn, unless the client is connected."""
        if not client.channel.is_connected:
            chance = random.random()  # noqa: S311
            await asyncio.sleep(self.remaining_s(asyncio.get_running_loop().time(), chance))
