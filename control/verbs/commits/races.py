"""Writes that named no revision and were overtaken by others are made again, one after the other.

All at once, one of them would win each round. The first attempt waits for nobody: a webhook may
write the very object that it is asked about.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable
from weakref import WeakValueDictionary

from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.registry import OvertakenError
from holdfast.control.store.commands import Key

ATTEMPTS_MAX = 50
"""Giving up would be our fault: a Deployment that rolls out changes its status many times while one
patch is on its way."""

Attempt = Callable[[wire.WriteOptions], Awaitable[wire.ObjectReply]]
"""Raises OvertakenError when another one may succeed."""


class Races:
    """What waits here is bounded by the requests that are under way."""

    def __init__(self) -> None:
        self._lines = WeakValueDictionary[Key, asyncio.Lock]()

    async def run(self, key: Key, options: wire.WriteOptions, attempt: Attempt) -> wire.ObjectReply:
        """The answer of the first attempt that is not overtaken. Raises what the last one does."""
        with contextlib.suppress(OvertakenError):
            return await attempt(options)
        line = self._lines.setdefault(key, asyncio.Lock())
        async with line:
            for number in range(1, ATTEMPTS_MAX - 1):
                with contextlib.suppress(OvertakenError):
                    return await attempt(_again(options, number))
            return await attempt(_again(options, ATTEMPTS_MAX - 1))


def _again(options: wire.WriteOptions, number: int) -> wire.WriteOptions:
    again = wire.WriteOptions()
    again.CopyFrom(options)
    again.request_id = id_of_attempt(options.request_id, number)
    return again


def id_of_attempt(request_id: bytes, attempt: int) -> bytes:
    """Each attempt is a commit of its own; a repeat of the request has the same ids again."""
    if not request_id or attempt == 0:
        return request_id
    return hashlib.blake2b(request_id + b"patch%d" % attempt, digest_size=16).digest()
