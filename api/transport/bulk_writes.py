"""Write to many TLS connections at once, on two cores.

A small write is mostly the work of OpenSSL and of the kernel, neither of which needs the GIL. A
`BulkWriter` collects the writes of one iteration of the event loop, and shares them with one more
thread. The event loop waits for that thread, so nothing else uses a connection meanwhile. A
connection that has unsent output is left to its transport, which keeps the order and applies
backpressure.

`handshakes` gives each connection the `RecordPath` that this needs.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

SHARED_WRITES_MIN = 16
"""Fewer writes than this take no longer than waking the second thread."""


class _Leftover(NamedTuple):
    """Bytes that the event loop's thread must pass to a transport."""

    transport: asyncio.Transport
    data: bytes


class RecordPath:
    """The layers below one connection's TLS transport: OpenSSL, its output buffer and TCP.

    The event loop's TLS protocol takes it in place of the context, and so shows it that buffer.
    """

    __slots__ = ("_context", "_descriptor", "_records", "_tcp", "_tls", "_transport", "queued")

    def __init__(self, context: ssl.SSLContext, tcp: asyncio.Transport) -> None:
        self._context = context
        self._tcp = tcp
        self._descriptor: int = tcp.get_extra_info("socket").fileno()
        self.queued = b""
        """What a `BulkWriter` has yet to write. Flush that before you use the transport."""

    def wrap_bio(
        self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, **options: Any
    ) -> ssl.SSLObject:
        """Create the TLS session, as `SSLContext.wrap_bio` does."""
        self._tls, self._records = self._context.wrap_bio(incoming, outgoing, **options), outgoing
        return self._tls

    def attach(self, transport: asyncio.Transport) -> None:
        """Set the TLS transport, after the handshake."""
        self._transport = transport

    def detach(self) -> None:
        """Forget the TLS transport of a lost connection, with which this forms a cycle."""
        self.queued = b""
        del self._transport

    def write_queued(self, leftovers: list[_Leftover]) -> None:
        """Send `queued` without changing any transport, and add the rest to `leftovers`."""
        data, self.queued, tcp = self.queued, b"", self._tcp
        if not data or tcp.is_closing():  # The descriptor may belong to another file by now.
            return
        transport = self._transport
        if tcp.get_write_buffer_size() or transport.get_write_buffer_size():
            leftovers.append(_Leftover(transport, data))
            return
        taken = sent = 0
        records = b""
        try:
            taken = self._tls.write(data)
            records = self._records.read()
            sent = os.write(self._descriptor, records)
        except OSError:
            pass  # The transports try again, and handle a full socket or an error.
        if sent < len(records):
            leftovers.append(_Leftover(tcp, records[sent:]))
        if taken < len(data):
            leftovers.append(_Leftover(transport, data[taken:]))


def attach(transport: asyncio.Transport) -> RecordPath | None:
    """Return the path of a new connection, if it has one. Call its `detach` when it is lost."""
    path = transport.get_extra_info("sslcontext")
    if not isinstance(path, RecordPath):
        return None
    path.attach(transport)
    return path


class BulkWriter:
    """Writes to the connections of one event loop. Its thread starts when it is first needed."""

    def __init__(self) -> None:
        self._paths: list[RecordPath] = []
        self._helper: ThreadPoolExecutor | None = None
        self._has_two_cores = len(os.sched_getaffinity(0)) > 1

    def add(self, path: RecordPath, data: bytes) -> None:
        """Write at the next iteration of the event loop, or at an earlier `flush`."""
        if not self._paths:
            asyncio.get_running_loop().call_soon(self.flush)
        if not path.queued:
            self._paths.append(path)
        path.queued += data

    def flush(self) -> None:
        """Write everything that was added."""
        paths, self._paths = self._paths, []
        remaining, leftovers = iter(paths), list[_Leftover]()
        helping = None
        if len(paths) >= SHARED_WRITES_MIN and self._has_two_cores:
            self._helper = self._helper or ThreadPoolExecutor(1, "bulk-writer")
            # Both threads take from one iterator, so the loop waits for at most one other write.
            try:
                helping = self._helper.submit(_write_each, remaining, leftovers)
            except RuntimeError:  # The process may start no more threads.
                self._helper = None
        try:
            _write_each(remaining, leftovers)
        finally:
            if helping is not None and not helping.cancel():
                helping.result()
        for transport, data in leftovers:
            if not transport.is_closing():
                transport.write(data)

    def close(self) -> None:
        """Write what is left, and end the thread."""
        self.flush()
        if self._helper is not None:
            self._helper.shutdown()
            self._helper = None


def _write_each(paths: Iterator[RecordPath], leftovers: list[_Leftover]) -> None:
    for path in paths:
        path.write_queued(leftovers)
