"""Limits how many of the nodes' batches of writes the leader commits at once.

The other batches wait in order of arrival, and a waiting node collects further writes for its next
batch. A node gives up on a batch after 30 s, reconnects and sends more. So the gate also reports
when batches wait for long, and the scheduler and the controllers then start fewer pods.
A longer timeout would leave readiness stale, and slowing down sooner costs more CPU time per pod.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

WRITES_AT_ONCE = 16
"""The most large batches that are committed at once."""
MEDIUM_BATCHES_AT_ONCE = 96
MEDIUM_BATCH_WRITES_MAX = 12
SMALL_BATCHES_AT_ONCE = 384
"""The limit for small batches, which are the usual ones in a large cluster.

It must keep up with the pods that the scheduler binds in the time of one commit.
"""
SMALL_BATCH_WRITES_MAX = 4
"""The size of a small batch: the status of a pod that has started, and its Events."""
CONGESTED_AFTER_S = 5.0
"""The gate is congested while a batch has waited for longer than this.

Waiting nodes collect larger batches, which cost less per write, so a lower limit slows a burst.
"""


class NodeWriteGate:
    """Admits the batches of all sessions. Each node has at most one batch here."""

    def __init__(self, congested_after_s: float = CONGESTED_AFTER_S) -> None:
        self._congested_after_s = congested_after_s
        self._large_batches = asyncio.Semaphore(WRITES_AT_ONCE)
        self._medium_batches = asyncio.Semaphore(MEDIUM_BATCHES_AT_ONCE)
        self._small_batches = asyncio.Semaphore(SMALL_BATCHES_AT_ONCE)
        self._waiting_since: OrderedDict[object, float] = OrderedDict()

    @asynccontextmanager
    async def admit(self, writes: int) -> AsyncIterator[None]:
        """Wait for the turn of a batch with this many writes, and hold its place in the context."""
        places, waiter = self._places(writes), object()
        self._waiting_since[waiter] = asyncio.get_running_loop().time()
        try:
            await places.acquire()
        finally:
            del self._waiting_since[waiter]
        try:
            yield
        finally:
            places.release()

    def _places(self, writes: int) -> asyncio.Semaphore:
        if writes <= SMALL_BATCH_WRITES_MAX:
            return self._small_batches
        return self._medium_batches if writes <= MEDIUM_BATCH_WRITES_MAX else self._large_batches

    def is_congested(self) -> bool:
        """Return whether the nodes send writes faster than they are committed."""
        oldest = next(iter(self._waiting_since.values()), None)
        if oldest is None:
            return False
        return asyncio.get_running_loop().time() - oldest >= self._congested_after_s
