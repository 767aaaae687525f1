"""Limits how many of the nodes' batches of writes the leader commits at once.

The other batches wait in order of arrival, and a waiting node collects further writes for its next
batch. A node gives up on a batch after 30 s, reconnects and sends more. So the gate also reports
when batches wait for long, and the scheduler and the controllers then start fewer pods.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

WRITES_AT_ONCE = 16
"""The most large batches that are committed at once."""
SMALL_BATCHES_AT_ONCE = 512
"""The same limit for small batches.

It exceeds the pods that controllers and the scheduler start in the time of one commit.
"""
SMALL_BATCH_WRITES_MAX = 12
"""The size of a small batch: the statuses of three pods that have started, and their Events."""
CONGESTED_AFTER_S = 1.0
"""The gate is congested while a batch has waited for longer than this."""


class NodeWriteGate:
    """Admits the batches of all sessions. Each node has at most one batch here."""

    def __init__(self, congested_after_s: float = CONGESTED_AFTER_S) -> None:
        self._congested_after_s = congested_after_s
        self._large_batches = asyncio.Semaphore(WRITES_AT_ONCE)
        self._small_batches = asyncio.Semaphore(SMALL_BATCHES_AT_ONCE)
        self._waiting_since: OrderedDict[object, float] = OrderedDict()

    @asynccontextmanager
    async def admit(self, writes: int) -> AsyncIterator[None]:
        """Wait for the turn of a batch with this many writes, and hold its place in the context."""
        places = self._small_batches if writes <= SMALL_BATCH_WRITES_MAX else self._large_batches
        waiter = object()
        self._waiting_since[waiter] = asyncio.get_running_loop().time()
        try:
            await places.acquire()
        finally:
            del self._waiting_since[waiter]
        try:
            yield
        finally:
            places.release()

    def is_congested(self) -> bool:
        """Return whether the nodes send writes faster than they are committed."""
        oldest = next(iter(self._waiting_since.values()), None)
        if oldest is None:
            return False
        return asyncio.get_running_loop().time() - oldest >= self._congested_after_s
