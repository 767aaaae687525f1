"""Reads the lines that the proxy's workers write to the log socket.

A worker buffers its lines, and never waits for the agent. So the receiver pauses after each batch,
which saves most of the event loop's wakeups. A new connection ends the pause, and keeps the next
ones short: it announces a held request, or a new worker, whose predecessor will soon exit.

HAProxy 3 keeps a connection that the agent has closed, and loses the next line in it. The receiver
therefore leaves the last byte of a batch in the socket. Linux then resets the connection when the
agent stops or is killed, and the worker keeps its lines for the next agent.
"""

from __future__ import annotations

import asyncio
import contextlib
import mmap
import select
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

from holdfast.gateway.haproxy.directory import socket_address

BATCH_BYTES_MAX = 256 * 1024
PAUSE_S = 0.005
"""The pause while lines are urgent, or while a worker may have more than its socket took."""
_LONG_PAUSE_S = 0.1
"""The usual pause. It delays a "hold" line that no new connection announces."""
_URGENT_S = 1.0
_FULL_BATCH_BYTES = 96 * 1024
"""The least that a full socket holds after large writes. After small ones, it is a small batch."""
_SMALL_BATCH_BYTES = 16 * 1024
_PINNED_BYTES_MAX = 32 * 1024 + 2 * mmap.PAGESIZE
"""What one byte of a larger batch can keep of the worker's buffer. A quarter of it would block."""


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
        self._buffer = memoryview(bytearray(BATCH_BYTES_MAX))
        may_pin = listener.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) >= 4 * _PINNED_BYTES_MAX
        self._peeked_bytes_max = BATCH_BYTES_MAX - 1 if may_pin else _SMALL_BATCH_BYTES
        self._batch_bytes = 0
        self._urgent_until = 0.0
        self._watch()

    def drain(self) -> bool:
        """Pass on the lines that have arrived, and return whether there were any."""
        self._accept()
        return self._read_batch()

    def _read_batch(self) -> bool:
        ended = {fd for fd, events in self._arrivals.poll(0) if events & select.EPOLLRDHUP}
        for fd in ended:  # Report it again until it has been read to its end.
            self._arrivals.modify(fd, select.EPOLLRDHUP)
        lines: list[bytes] = []
        for peer in list(self._partial_lines):
            lines += self._read(peer, has_ended=peer.fileno() in ended)
        if lines:
            self._on_lines(lines)
        return bool(lines)

    def stop(self) -> None:
        """Stop reading, and close the connections."""
        self._unwatch()
        self._loop.remove_reader(self._listener.fileno())
        self._arrivals.close()
        for connection in self._partial_lines:
            connection.close()

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except BlockingIOError:
            return
        except OSError:  # Without a free descriptor, the listener would stay readable.
            self._loop.remove_reader(self._listener.fileno())
        else:
            connection.setblocking(False)
            self._partial_lines[connection] = b""
            self._arrivals.register(connection, select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET)
            self._loop.add_reader(self._listener.fileno(), self._accept)
        self._urgent_until = self._loop.time() + _URGENT_S
        self._on_arrival()

    def _read(self, connection: socket.socket, *, has_ended: bool) -> list[bytes]:
        start, buffer = int(connection in self._peeked), self._buffer
        self._peeked.discard(connection)
        try:
            size = connection.recv_into(buffer, self._peeked_bytes_max + 1, socket.MSG_PEEK)
            if not has_ended and 0 < size <= self._peeked_bytes_max:
                connection.recv(size - 1)
                self._peeked.add(connection)
            else:
                size = connection.recv_into(buffer)
        except BlockingIOError:
            return []
        except OSError:
            size = 0
        self._batch_bytes += size
        lines = (self._partial_lines[connection] + buffer[start:size]).split(b"\n")
        self._partial_lines[connection] = lines.pop()
        if not size:
            self._arrivals.unregister(connection)
            del self._partial_lines[connection]
            connection.close()
        return lines

    def _watch(self) -> None:
        self._loop.add_reader(self._listener.fileno(), self._accept)
        self._loop.add_reader(self._arrivals.fileno(), self._on_arrival)

    def _unwatch(self) -> None:
        self._loop.remove_reader(self._arrivals.fileno())
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_arrival(self) -> None:
        self._unwatch()
        self._pause(is_behind=False)

    def _pause(self, *, is_behind: bool) -> None:
        is_short = is_behind or self._loop.time() < self._urgent_until
        pause_s = PAUSE_S if is_short else _LONG_PAUSE_S
        full_bytes = _FULL_BATCH_BYTES if is_short else _SMALL_BATCH_BYTES
        self._batch_bytes = 0
        self._timer = self._loop.call_later(pause_s, self._on_timer, full_bytes)

    def _on_timer(self, full_bytes: int) -> None:
        self._timer = None
        if self._read_batch():
            self._pause(is_behind=self._batch_bytes > full_bytes)
        else:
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
