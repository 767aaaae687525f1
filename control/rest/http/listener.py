"""Taking connections in at the pace at which their handshakes are done.

A handshake of TLS takes milliseconds of the loop, so hundreds at once would hold up everybody who
is connected already. Here a few are under way at a time. The others wait in the order in which
their first bytes came, so a connection that says nothing is in nobody's way.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from functools import partial

import structlog

BACKLOG = 4096
"""Connections that wait to be accepted; the kernel has those beyond try again."""
ACCEPTS_MAX = 32
"""In one turn of the loop."""
HANDSHAKES_MAX = 3
COUNTS_S = 0.015
"""A handshake counts as under way for so long at most: a far or stalled client keeps nobody out."""
HANDSHAKE_S = 20.0
"""A connection is closed whose handshake has not begun after so long, or takes so long."""
RETRY_S = 1.0
"""After the process had no descriptor or memory for a connection."""

log = structlog.get_logger()


class Listener:
    """Accepts on a socket from when it is made until `close`."""

    def __init__(
        self, listening: socket.socket, protocol: Callable[[], asyncio.Protocol],
        tls: ssl.SSLContext | None,
    ) -> None:  # fmt: skip
        """listening: one of `sockets`. protocol: makes what serves a connection."""
        self.port: int = listening.getsockname()[1]
        self._loop = asyncio.get_running_loop()
        self._socket = listening
        self._protocol = protocol
        self._tls = tls
        self._opening: set[asyncio.Task[None]] = set()
        self._handshakes = asyncio.Semaphore(HANDSHAKES_MAX)
        self._closed = False
        self._resume()

    async def close(self) -> None:
        """Accept no more, and end the handshakes under way."""
        self._closed = True
        self._loop.remove_reader(self._socket)
        self._socket.close()
        await asyncio.sleep(0)  # a task that has not begun would leave its socket open
        for task in self._opening:
            task.cancel()
        await asyncio.gather(*self._opening, return_exceptions=True)

    def _resume(self) -> None:
        if not self._closed:
            self._loop.add_reader(self._socket, self._accept)

    def _accept(self) -> None:
        try:
            for _ in range(ACCEPTS_MAX):
                task = self._loop.create_task(self._open(self._socket.accept()[0]))
                self._opening.add(task)
                task.add_done_callback(self._opening.discard)
        except (BlockingIOError, ConnectionError):
            pass
        except OSError as error:
            log.warning("cannot accept a connection", port=self.port, why=error.strerror)
            self._loop.remove_reader(self._socket)
            self._loop.call_later(RETRY_S, self._resume)

    async def _open(self, connection: socket.socket) -> None:
        connect = partial(self._loop.connect_accepted_socket, self._protocol, connection)
        # OSError: the client has gone or took too long, or TLS refused it.
        with contextlib.suppress(OSError), contextlib.ExitStack() as counted:
            if self._tls is None:
                await connect()
                return
            await self._turn(connection)
            counted.callback(self._handshakes.release)
            self._loop.call_later(COUNTS_S, counted.close)
            await connect(ssl=self._tls, ssl_handshake_timeout=HANDSHAKE_S)

    async def _turn(self, connection: socket.socket) -> None:
        """Return when its handshake may begin; it is closed if that does not come."""
        spoken = asyncio.Event()
        try:
            async with asyncio.timeout(HANDSHAKE_S):
                self._loop.add_reader(connection, spoken.set)
                try:
                    await spoken.wait()
                finally:
                    self._loop.remove_reader(connection)
                if not connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT):
                    raise ConnectionAbortedError
                await self._handshakes.acquire()
        except BaseException:
            connection.close()
            raise


async def sockets(host: str, port: int) -> list[socket.socket]:
    """One that listens for each address of the host. Raises OSError; then none is open."""
    found = await asyncio.get_running_loop().getaddrinfo(
        host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )
    opened = []
    with contextlib.ExitStack() as failing:
        for family, *_, address in dict.fromkeys(found):
            one = socket.create_server(address, family=family, backlog=BACKLOG)
            opened.append(failing.enter_context(one))
            one.setblocking(False)
        failing.pop_all()
    return opened
