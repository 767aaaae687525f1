"""Test that connections are accepted in batches, on asyncio and uvloop."""

from __future__ import annotations

import asyncio
import contextlib
import os
import resource
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest
import uvloop

from holdfast.api.transport.acceptor import ACCEPTS_MAX, Acceptor, close_all

pytestmark = pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])


class _Collector(asyncio.Protocol):
    def __init__(self, accepted: asyncio.Queue[Any]) -> None:
        self._accepted = accepted

    def connection_made(self, transport: Any) -> None:
        self._accepted.put_nowait(transport.get_extra_info("peername"))
        transport.close()


@contextlib.asynccontextmanager
async def listen() -> AsyncIterator[tuple[tuple[str, int], asyncio.Queue[Any]]]:
    """Yield a server's address, and a queue of its clients' addresses."""
    accepted: asyncio.Queue[Any] = asyncio.Queue()
    server = await asyncio.get_running_loop().create_server(
        asyncio.Protocol, "127.0.0.1", 0, start_serving=False
    )
    acceptor = Acceptor(server, lambda: _Collector(accepted), 1024)
    address = acceptor.sockets[0].getsockname()
    yield address, accepted
    await close_all([acceptor])
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address)


def test_burst_is_accepted_in_a_few_iterations(loop: Any) -> None:
    async def burst() -> None:
        async with listen() as (address, accepted):
            with contextlib.ExitStack() as clients:
                for _ in range(ACCEPTS_MAX + 1):
                    clients.enter_context(socket.create_connection(address))
                for _ in range(20):
                    await asyncio.sleep(0)
                assert accepted.qsize() == ACCEPTS_MAX + 1

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(burst())


def test_accepting_resumes_after_a_lack_of_file_descriptors(loop: Any) -> None:
    async def exhaust() -> None:
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        async with listen() as (address, accepted):
            with socket.create_connection(address) as client:
                os.close(lowest_free := os.dup(client.fileno()))
                resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free, limits[1]))
                try:
                    for _ in range(20):
                        await asyncio.sleep(0)
                finally:
                    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
                assert accepted.empty()
                assert await asyncio.wait_for(accepted.get(), 10) == client.getsockname()

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(exhaust())
