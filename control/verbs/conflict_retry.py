"""Retry writes that have no resourceVersion precondition and lost a race with another write.

Retries for one object run one at a time, because only one concurrent attempt could win each round.
The first attempt does not wait for the lock, because a webhook may write the very object that it is
reviewing.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable
from weakref import WeakValueDictionary

from holdfast.api.messages import copy_of
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.registry import ConcurrentWriteError
from holdfast.control.store.commands import Key

ATTEMPTS_MAX = 50
"""The most attempts at one write.

The limit is high because the client did nothing wrong: a Deployment's status changes many times
during a rollout while one patch is in flight.
"""

Attempt = Callable[[wire.WriteOptions], Awaitable[wire.ObjectReply]]
"""Makes one attempt. It raises ConcurrentWriteError if another attempt may succeed."""


class ConflictRetrier:
    """Retries conflicting writes.

    It needs no queue limit, because each waiting retry belongs to a request in flight.
    """

    def __init__(self) -> None:
        self._locks = WeakValueDictionary[Key, asyncio.Lock]()

    async def run(self, key: Key, options: wire.WriteOptions, attempt: Attempt) -> wire.ObjectReply:
        """Return the reply of the first attempt that has no conflict.

        If all attempts conflict, this raises the ConcurrentWriteError of the last one.
        """
        with contextlib.suppress(ConcurrentWriteError):
            return await attempt(options)
        return await self.retry(key, options, attempt)

    async def retry(
        self, key: Key, options: wire.WriteOptions, attempt: Attempt
    ) -> wire.ObjectReply:
        """Like `run`, for a write whose first attempt has already had a conflict."""
        lock = self._locks.setdefault(key, asyncio.Lock())
        async with lock:
            for attempt_number in range(1, ATTEMPTS_MAX - 1):
                with contextlib.suppress(ConcurrentWriteError):
                    return await attempt(_retry_options(options, attempt_number))
            return await attempt(_retry_options(options, ATTEMPTS_MAX - 1))


def _retry_options(options: wire.WriteOptions, attempt_number: int) -> wire.WriteOptions:
    retry = copy_of(options)
    retry.request_id = id_of_attempt(options.request_id, attempt_number)
    return retry


def id_of_attempt(request_id: bytes, attempt: int) -> bytes:
    """Derive the request ID of a numbered attempt. Attempt 0 keeps the original ID.

    The derivation is deterministic, so a resent request gets the same IDs.
    """
    if not request_id or attempt == 0:
        return request_id
    return hashlib.blake2b(request_id + b"patch%d" % attempt, digest_size=16).digest()
