"""Reads the lines that the proxy's workers write to the log socket.

A worker buffers its lines, and never waits for the agent. So the receiver pauses after each batch,
which saves most of the event loop's wakeups.

HAProxy 3 keeps a connection that the agent has closed, and loses the next line in it. The receiver
therefore leaves the last byte of a batch in the socket. Linux then resets the connection when the
agent stops or is killed, and the worker keeps its lines for the next agent.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

from holdfast.gateway.haproxy.directory import socket_address

BATCH_BYTES_MAX = 256 * 1024
PAUSE_S = 0.005
_SMALL_BATCH_BYTES = 16 * 1024
"""A larger batch is read completely. One byte of it could pin enough memory to block the worker."""


class LineReceiver:
    """Accepts the workers' connections, and passes batches of lines to a callback."""

    def __init__(self, listener: socket.socket, on_lines: Callable[[list[bytes]], None]) -> None:
        self._listener = listener
        self._on_lines = on_lines
        self._loop = asyncio.get_running_loop()
        self._partial_lines: dict[socket.socket, bytes] = {}
        """By connection. The proxy limits the length of a line."""
        self._peeked: set[socket.socket] = set()
        """The connections whose next byte has already been handled."""
        self._arrivals = select.epoll()
        """Edge-triggered, so that such a byte does not wake the event loop."""
        self._timer: asyncio.TimerHandle | None = None
        self._watch()

    def drain(self) -> bool:
        """Pass on the lines that have arrived, and return whether there were any."""
        with contextlib.suppress(OSError):
            connection, _ = self._listener.accept()
            connection.setblocking(False)
            self._partial_lines[connection] = b""
            self._arrivals.register(connection, select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET)
            self._pause()
        ended = {fd for fd, events in self._arrivals.poll(0) if events & select.EPOLLRDHUP}
        for fd in ended:  # Report it again until it has been read to its end.
            self._arrivals.modify(fd, select.EPOLLRDHUP)
        lines = [
            line
            for peer in list(self._partial_lines)
            for line in self._read(peer, has_ended=peer.fileno() in ended)
        ]
        if lines:
            self._on_lines(lines)
        return bool(lines)

    def stop(self) -> None:
        """Stop reading, and close the connections."""
        self._unwatch()
        self._arrivals.close()
        for connection in self._partial_lines:
            connection.close()

    def _read(self, connection: socket.socket, *, has_ended: bool) -> list[bytes]:
        start = int(connection in self._peeked)
        self._peeked.discard(connection)
        try:
            data = connection.recv(BATCH_BYTES_MAX, socket.MSG_PEEK)
            leaves_byte = not has_ended and 0 < len(data) <= _SMALL_BATCH_BYTES
            connection.recv(len(data) - leaves_byte)
            if leaves_byte:
                self._peeked.add(connection)
        except BlockingIOError:
            return []
        except OSError:
            data = b""
        lines = (self._partial_lines[connection] + data[start:]).split(b"\n")
        self._partial_lines[connection] = lines.pop()
        if not data:
            self._arrivals.unregister(connection)
            del self._partial_lines[connection]
            connection.close()
        return lines

    def _watch(self) -> None:
        for source in (self._listener.fileno(), self._arrivals.fileno()):
            self._loop.add_reader(source, self._pause)

    def _unwatch(self) -> None:
        for source in (self._listener.fileno(), self._arrivals.fileno()):
            self._loop.remove_reader(source)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _pause(self) -> None:
        self._unwatch()
        self._timer = self._loop.call_later(PAUSE_S, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        if self.drain():
            self._pause()
        elif self._timer is None:
            self._watch()


@contextlib.contextmanager
def receive_lines(path: Path, on_lines: Callable[[list[bytes]], None]) -> Iterator[LineReceiver]:
    """Bind the socket, replacing that of an earlier agent, and read it. Raises OSError."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as listener:
        with socket_address(path) as address:
            listener.bind(address)
        path.chmod(0o666)  # The directory admits only the proxy's unprivileged workers.
        listener.listen()
        receiver = LineReceiver(listener, on_lines)
        try:
            yield receiver
        finally:
            receiver.stop()
