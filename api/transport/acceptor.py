"""Accept connections in batches.

uvloop accepts one connection in each iteration of the event loop. A busy server would accept only
tens of connections a second, and find that their clients have already given up.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable, Sequence

import structlog

from holdfast.system.process.concurrency import TaskSet

ACCEPTS_MAX = 128
"""The most connections that one socket accepts in one iteration."""
RETRY_S = 1.0
"""How long a socket rests after an error, such as a lack of file descriptors."""

ProtocolFactory = Callable[[], asyncio.Protocol]

log = structlog.get_logger()


async def serve_socket(factory: ProtocolFactory, client: socket.socket) -> None:
    """Attach a new protocol to an accepted socket, or close the socket if its client has left."""
    try:
        await asyncio.get_running_loop().connect_accepted_socket(factory, client)
    except OSError:
        client.close()


class Acceptor:
    """Serves the sockets of an asyncio server that was created with `start_serving=False`."""

    def __init__(self, server: asyncio.Server, factory: ProtocolFactory, backlog: int) -> None:
        """Start listening. If that fails, close the server and raise OSError."""
        self.sockets: list[socket.socket] = []
        self._loop = asyncio.get_running_loop()
        self._server = server
        self._factory = factory
        self._connecting = TaskSet()
        try:
            for bound in server.sockets:
                self.sockets.append(listening := bound.dup())
                listening.setblocking(False)
                listening.listen(backlog)
                self._resume(listening)
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        """Stop listening. Connections that were already accepted still get their protocol."""
        while self.sockets:
            listening = self.sockets.pop()
            self._loop.remove_reader(listening.fileno())
            listening.close()
        self._server.close()

    async def wait_closed(self) -> None:
        """Wait until every accepted connection has its protocol."""
        await asyncio.gather(*self._connecting, return_exceptions=True)

    def _resume(self, listening: socket.socket) -> None:
        if listening in self.sockets:
            self._loop.add_reader(listening.fileno(), self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        for _ in range(ACCEPTS_MAX):
            try:
                client, _address = listening.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError as error:
                log.warning("cannot accept connections", why=error.strerror)
                self._loop.remove_reader(listening.fileno())
                self._loop.call_later(RETRY_S, self._resume, listening)
                return
            with contextlib.suppress(OSError):  # A Unix socket has no such option.
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._connecting.spawn(serve_socket(self._factory, client))


async def close_all(acceptors: Sequence[Acceptor]) -> None:
    """Stop listening, and wait until every accepted connection has its protocol."""
    for acceptor in acceptors:
        acceptor.close()
    for acceptor in acceptors:
        await acceptor.wait_closed()
