"""Accepting connections at the pace at which their handshakes are done.

A handshake of TLS takes milliseconds of the loop, so hundreds at once would hold up everybody who
is connected already. Here a few are under way at a time, and the others wait in the kernel's queue.
A connection that says nothing has no place in that queue.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable

import structlog

BACKLOG = 4096
"""Connections that wait to be accepted; the kernel has those beyond try again."""
HANDSHAKES_MAX = 3
COUNTS_S = 0.015
"""A handshake counts as under way for so long at most: a far or stalled client keeps nobody out."""
HANDSHAKE_S = 20.0
"""And it is given up after so long."""
SILENT_S = 1
"""The kernel holds a connection back until its first bytes come, or for about so long."""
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
        self._counted: set[asyncio.Task[None]] = set()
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
            connection, _ = self._socket.accept()
        except (BlockingIOError, ConnectionError):
            return
        except OSError as error:
            log.warning("cannot accept a connection", port=self.port, why=error.strerror)
            self._loop.remove_reader(self._socket)
            self._loop.call_later(RETRY_S, self._resume)
            return
        task = self._loop.create_task(self._open(connection))
        self._opening.add(task)
        task.add_done_callback(self._opening.discard)
        if _has_spoken(connection):
            self._counted.add(task)
            task.add_done_callback(self._discount)
            self._loop.call_later(COUNTS_S, self._discount, task)
            if len(self._counted) >= HANDSHAKES_MAX:
                self._loop.remove_reader(self._socket)

    def _discount(self, task: asyncio.Task[None]) -> None:
        if task in self._counted:
            self._counted.remove(task)
            self._resume()

    async def _open(self, connection: socket.socket) -> None:
        limit_s = HANDSHAKE_S if self._tls else None
        with contextlib.suppress(OSError):  # the client has gone, or TLS refused it
            await self._loop.connect_accepted_socket(
                self._protocol, connection, ssl=self._tls, ssl_handshake_timeout=limit_s
            )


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
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, SILENT_S)
            one.setblocking(False)
        failing.pop_all()
    return opened


def _has_spoken(connection: socket.socket) -> bool:
    try:
        return bool(connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT))
    except OSError:
        return False
