"""Carries a task's requests for its repository over the stream of whichever leader follows it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable

from holdfast.api.features.backups.restic import framing
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.repository_relay_pb2 import RepositoryReply, RepositoryRequest
from holdfast.system.process.concurrency import in_background

_Read = Callable[[], Awaitable[wire.Frame]]
_Write = Callable[[wire.Frame], Awaitable[None]]


class RepositoryLink:
    """Holds one request at a time, until a leader has answered it."""

    def __init__(self) -> None:
        self._pending: tuple[RepositoryRequest, asyncio.Future[RepositoryReply]] | None = None
        self._submitted = asyncio.Event()

    async def call(self, request: RepositoryRequest) -> RepositoryReply:
        """Return the reply to a request. Calls must not overlap."""
        assert self._pending is None
        self._pending = request, asyncio.get_running_loop().create_future()
        self._submitted.set()
        try:
            return await self._pending[1]
        finally:
            self._pending = None

    @contextlib.asynccontextmanager
    async def attached(self, read: _Read, write: _Write) -> AsyncIterator[None]:
        """Send the requests on a stream, starting with one that is still unanswered."""
        async with in_background(self._carry(read, write)):  # It fails with its stream.
            yield

    async def _carry(self, read: _Read, write: _Write) -> None:
        while True:
            while self._pending is None or self._pending[1].done():
                self._submitted.clear()
                await self._submitted.wait()
            request, reply = self._pending
            for part in framing.frames(request):
                await write(wire.Frame(channel=wire.STDOUT, data=part))
            data = bytearray()
            while len(data) < framing.PREFIX_BYTES + framing.length_of(data):
                data += (await read()).data
            del data[: framing.PREFIX_BYTES]
            if not reply.done():
                reply.set_result(RepositoryReply.FromString(bytes(data)))
