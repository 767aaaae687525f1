"""Time slices: how long a piece of work may hold the control node's event loop.

Everything on a control node shares one event loop, so long work stops when its slice is used up
and lets other tasks run. The slice lengths are defined here, except for those of the transport.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import TypeVar

Item = TypeVar("Item")

SLICE_S = 0.002
"""The ordinary slice: controllers, scheduler, planning, admission and the preparation of writes."""
SERVING_SLICE_S = 0.003
"""The slice for serving clients: reading and encoding lists."""
STORE_SLICE_S = 0.004
"""The slice for the store: stepping Raft messages, applying changes and reloading the cache."""


class Slices:
    """Divides long work into slices.

    Create it where the work begins, and call `pause` after each small piece of the work.
    """

    def __init__(self, slice_s: float = SLICE_S) -> None:
        self._time = asyncio.get_running_loop().time
        self._slice_s = slice_s
        self._until = self._time() + slice_s

    async def pause(self) -> None:
        """Yield to the event loop if the current slice is used up."""
        if self._time() >= self._until:
            await asyncio.sleep(0)
            self._until = self._time() + self._slice_s


async def collect(items: Iterable[Item | None], slices: Slices) -> list[Item]:
    """Return the items that are not None, pausing between slices."""
    collected = []
    for item in items:
        await slices.pause()
        if item is not None:
            collected.append(item)
    return collected
