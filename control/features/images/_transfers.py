"""Limits the requests that a control node's image store serves at once."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterator
from weakref import WeakValueDictionary

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images
from holdfast.system.process import concurrency

WAITING_MAX, NAMESPACE_WAITING_MAX = 2 * images.BLOBS_MAX, images.BLOBS_MAX
SPARE_PLACES = 4
"""The places that waiting requests leave to gRPC, which the upload of a manifest itself calls."""


class _Places:
    def __init__(self, total_max: int, namespace_max: int) -> None:
        self._total_max, self._namespace_max = total_max, namespace_max
        self._taken = Counter[str]()

    def free(self, namespace: str) -> int:
        taken = self._taken
        return min(self._namespace_max - taken[namespace], self._total_max - taken.total())

    @contextlib.contextmanager
    def take(self, namespace: str) -> Iterator[None]:
        if not self.free(namespace):
            raise _busy()
        self._taken[namespace] += 1
        try:
            yield
        finally:
            self._taken -= Counter([namespace])


class TransferLimiter:
    """The places for transfers, and a queue for each namespace. Its methods raise ApiError."""

    def __init__(self, total_max: int, namespace_max: int) -> None:
        self._active = _Places(total_max, namespace_max)
        self._waiting = _Places(WAITING_MAX, NAMESPACE_WAITING_MAX)
        self._queues = WeakValueDictionary[str, asyncio.Lock]()
        self._freed = asyncio.Event()

    @contextlib.contextmanager
    def hold(self, namespace: str) -> Iterator[None]:
        """Take a place without waiting."""
        with self._active.take(namespace):
            try:
                yield
            finally:
                self._freed.set()

    async def wait(self, namespace: str) -> None:
        """Return once `hold` will succeed, if nothing else is awaited before it."""
        queue = self._queues.setdefault(namespace, asyncio.Lock())
        with self._waiting.take(namespace), contextlib.suppress(TimeoutError):
            async with concurrency.timeout(images.TRANSFER_S), queue:
                while self._active.free(namespace) <= SPARE_PLACES:
                    self._freed.clear()
                    await self._freed.wait()
                return
        raise _busy()


def _busy() -> ApiError:
    message = "too many layers are being transferred: try again"
    return ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=1)
