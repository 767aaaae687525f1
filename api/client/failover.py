"""A TCP proxy in front of several control nodes' REST API servers, called gateways here.

It serves clients that know only one address: `holdfast up --control 3` runs it for kubectl. TLS
passes through unchanged, so the gateway still sees the client's own certificate. Each connection
goes to the gateway that was used last, or to another one if that is not ready.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial

from holdfast.api.transport import race
from holdfast.system.process.concurrency import cancel_and_wait

CONNECTIONS_MAX = 400
"""The connection limit. Each connection uses two file descriptors, of 1,024 by default."""
CHUNK_BYTES = 64 << 10

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class FailoverProxy:
    """Forwards connections to a ready gateway. `gateways` lists their hosts and ports."""

    def __init__(
        self, gateways: Sequence[tuple[str, int]], is_ready: Callable[[str, int], Awaitable[bool]]
    ) -> None:
        self._gateways = list(gateways)  # the one that was used last comes first
        self._is_ready = is_ready
        self._connections: dict[asyncio.Task[None], asyncio.StreamWriter] = {}

    @contextlib.asynccontextmanager
    async def listening(self, host: str, port: int) -> AsyncIterator[int]:
        """Serve until the block ends, and yield the port. Raises OSError."""
        server = await asyncio.start_server(self._accept, host, port)
        try:
            yield server.sockets[0].getsockname()[1]
        finally:
            server.close()
            await cancel_and_wait(*self._connections)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) >= CONNECTIONS_MAX:
            writer.close()
            return
        task = asyncio.create_task(self._forward((reader, writer)))
        self._connections[task] = writer
        task.add_done_callback(lambda finished: self._connections.pop(finished).close())

    async def _forward(self, client: _Streams) -> None:
        try:
            chosen = await race.first_successful(
                [partial(self._require_ready, candidate) for candidate in self._gateways]
            )
            self._gateways.sort(key=lambda candidate: candidate != chosen)
            gateway = await asyncio.open_connection(*chosen)
        except OSError:
            return  # no gateway is ready: the client sees its connection close
        copies = [
            asyncio.create_task(_copy(source[0], target[1]))
            for source, target in ((client, gateway), (gateway, client))
        ]
        closed = asyncio.Event()  # TLS has no half-open connections: either end closes both
        for task in copies:
            task.add_done_callback(lambda _: closed.set())
        try:
            await closed.wait()
        finally:
            gateway[1].close()
            await cancel_and_wait(*copies)

    async def _require_ready(self, gateway: tuple[str, int]) -> tuple[str, int]:
        """Return the gateway if it is ready. Raise ConnectionRefusedError otherwise."""
        if not await self._is_ready(*gateway):
            raise ConnectionRefusedError
        return gateway


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(CHUNK_BYTES):
        writer.write(data)
        await writer.drain()
