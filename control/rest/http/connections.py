"""One HTTP/1.1 server connection, whose requests a single task handles in order.

There is backpressure in both directions: reading pauses while much input is unconsumed, and a
client that does not read gets no further responses.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Callable, Coroutine
from socket import SO_KEEPALIVE, SOL_SOCKET
from typing import Any, cast

from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import bulk_writes
from holdfast.control.rest.http.parser import IncomingRequest, RequestParser
from holdfast.system.process import concurrency

BODY_BYTES_MAX = 3 << 20
"""The same limit as in Kubernetes. An object is at most 1.5 MiB."""
BODY_S = 60.0
"""The time limit for receiving a request's body."""
CHUNK = b"%x\r\n%s\r\n"
"""The format of a chunk of a streamed body, given its length and its bytes."""
FIRST_REQUEST_S = 120.0
"""A new connection that sends no request within this time is closed.

Go clients keep a spare connection for 90 s, and do not repeat a write that crosses its closing.
"""
IDLE_S = 120.0
"""How long a connection is kept open between requests."""
LINGER_S = 10.0
"""The longest time spent discarding the unread body of an answered request before closing."""
UNCONSUMED_BYTES_MAX = 64 << 10
"""The amount of unprocessed input at which reading pauses."""


class ServerConnection(asyncio.Protocol):
    """A server connection.

    `serve` is run as the connection's task, and reads requests with `next`. The task is cancelled
    when the client disconnects, and the connection is closed when the task returns. `clock` returns
    Unix seconds, for the Date header. `bulk_writer` takes the writes of `write_chunk_if_ready`.
    """

    def __init__(
        self,
        serve: Callable[[ServerConnection], Coroutine[Any, Any, None]],
        clock: Callable[[], float],
        bulk_writer: bulk_writes.BulkWriter | None = None,
    ) -> None:
        self.clock = clock
        self._serve = serve
        self._bulk_writer = bulk_writer
        self._record_path: bulk_writes.RecordPath | None = None
        self._loop = asyncio.get_running_loop()
        self._woken: asyncio.Future[None] | None = None  # resolved when bytes arrive
        self._unconsumed = 0  # bytes received since the task last waited for input
        self._writable = asyncio.Event()
        self._writable.set()
        self._is_behind = False  # the opposite of `_writable`, which is slower to read
        self._timeout_s = FIRST_REQUEST_S
        self._due_at = math.inf  # the loop time at which the client is timed out
        self._task: asyncio.Task[None] | None = None  # None while not connected
        self._successor: asyncio.Protocol | None = None  # the protocol given to `hand_over`

    @property
    def is_idle(self) -> bool:
        """Whether no request is being handled."""
        return self._due_at < math.inf

    async def next(self) -> IncomingRequest:
        """Return the next request. Raises ApiError BadRequest if it cannot be parsed."""
        parser = self._parser
        self._due_at = self._loop.time() + self._timeout_s
        if self._is_behind:
            await self.drain()
        while not parser.waiting:
            await self.wait_for_input()
        self._due_at, self._timeout_s = math.inf, IDLE_S
        return parser.waiting.popleft()

    async def body(self, incoming: IncomingRequest) -> bytes:
        """Return a request's body.

        Raises ApiError if it is too large, slow, malformed or compressed.
        """
        if incoming.headers.get("Content-Encoding", "identity") != "identity":
            raise ApiError(Reason.UNSUPPORTED_MEDIA_TYPE, "send the body without Content-Encoding")
        content = (
            b"".join(incoming.body) if incoming.is_complete else await self._await_body(incoming)
        )
        _check_size(len(content))
        incoming.body.clear()
        return content

    async def _await_body(self, incoming: IncomingRequest) -> bytes:
        """Wait for a body that did not arrive together with its headers."""
        _check_size(int(incoming.headers.get("Content-Length", "0").lstrip("0") or 0))
        content = bytearray()
        try:
            async with (
                concurrency.timeout(BODY_S),
                contextlib.aclosing(self.stream(incoming)) as parts,
            ):
                async for part in parts:
                    content += part
                    _check_size(len(content))
        except TimeoutError:
            raise ApiError(Reason.TIMEOUT, f"the body took longer than {BODY_S:g} s") from None
        return bytes(content)

    async def stream(self, incoming: IncomingRequest) -> AsyncGenerator[bytes, None]:
        """Yield a request's body as it arrives. Raises ApiError if it stalls or is malformed."""
        if (
            incoming.headers.get("Expect", "").lower() == "100-continue"
            and not incoming.is_http_1_0
        ):
            self.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        while incoming.body or not incoming.is_complete:
            if incoming.body:
                part = b"".join(incoming.body)
                incoming.body.clear()
                yield part
                continue
            try:
                async with concurrency.timeout(BODY_S):
                    await self.wait_for_input()
            except TimeoutError:
                raise ApiError(Reason.TIMEOUT, f"the body took longer than {BODY_S:g} s") from None

    async def linger(self, incoming: IncomingRequest) -> None:
        """Discard the rest of a request that has been answered.

        Closing at once would reset the connection of a client that is still sending, before it has
        read the response.
        """
        self._due_at = self._loop.time() + IDLE_S
        try:
            async with concurrency.timeout(LINGER_S):
                while not incoming.is_complete:
                    incoming.body.clear()
                    await self.wait_for_input()
        except (TimeoutError, ApiError):
            return

    def write(self, data: bytes | memoryview) -> None:
        """Write bytes. Raises ConnectionError if the connection is closing."""
        if self.transport.is_closing():
            raise ConnectionResetError
        if self._record_path and self._record_path.queued and self._bulk_writer:
            self._bulk_writer.flush()
        self.transport.write(data)

    def write_chunk_if_ready(self, part: bytes) -> bool:
        """Write a part of a chunked body, or return False if the client is behind or gone."""
        transport = self.transport
        if self._is_behind or transport.is_closing():
            return False
        if not part:  # an empty chunk would end the body
            return True
        if self._record_path and self._bulk_writer:
            self._bulk_writer.add(self._record_path, CHUNK % (len(part), part))
        else:
            transport.write(CHUNK % (len(part), part))
        return True

    async def drain(self) -> None:
        """Wait until the client has read most of what was written."""
        await self._writable.wait()

    def abort(self) -> None:
        """Close the connection at once, discarding unsent data."""
        if self._task is not None:
            self.transport.abort()

    def hand_over(self, successor: asyncio.Protocol, head: bytes) -> None:
        """Pass the connection to another protocol, which first receives the bytes in `head`."""
        self._successor = successor
        self._resume_reading()
        successor.connection_made(self.transport)
        successor.data_received(head + (self._parser.rest or b""))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._record_path = bulk_writes.attach(self.transport)
        self._parser = RequestParser()
        self._timer = self._loop.call_later(FIRST_REQUEST_S, self._check_deadline)
        self._task = self._loop.create_task(self._serve(self))
        self._task.add_done_callback(self._close)
        with contextlib.suppress(OSError):  # the connection is already closed
            # Keepalive ends an idle watch whose client machine has vanished.
            transport.get_extra_info("socket").setsockopt(SOL_SOCKET, SO_KEEPALIVE, 1)

    def data_received(self, data: bytes) -> None:
        if self._successor is not None:
            self._successor.data_received(data)
            return
        self._parser.receive(data)
        if self._woken is not None and not self._woken.done():
            self._woken.set_result(None)
            return
        self._unconsumed += len(data)
        if self._unconsumed > UNCONSUMED_BYTES_MAX:
            self.transport.pause_reading()

    def pause_writing(self) -> None:
        self._is_behind = True
        self._writable.clear()
        if self._successor is not None:
            self._successor.pause_writing()

    def resume_writing(self) -> None:
        self._is_behind = False
        self._writable.set()
        if self._successor is not None:
            self._successor.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._parser.close()
        if self._record_path:
            self._record_path.detach()
        self._is_behind = False
        self._writable.set()
        assert self._task is not None
        self._task.cancel()
        self._task = None  # avoids a cycle: the task's exception will refer to this connection
        if self._successor is not None:
            self._successor.connection_lost(exc)
            self._successor = None

    def wait_for_input(self) -> asyncio.Future[None]:
        """Return a future for more input. Raises ApiError after a parse error."""
        if self._parser.error:
            raise self._parser.api_error()
        if self._unconsumed:
            self._resume_reading()
        self._woken = self._loop.create_future()
        return self._woken

    def _resume_reading(self) -> None:
        if self._unconsumed > UNCONSUMED_BYTES_MAX and not self.transport.is_closing():
            self.transport.resume_reading()
        self._unconsumed = 0

    def _check_deadline(self) -> None:
        """Abort the connection if the client is overdue.

        Polling is cheaper than a timer per request.
        """
        left_s = self._due_at - self._loop.time()
        if left_s <= 0:
            self.transport.abort()
        else:
            self._timer = self._loop.call_later(min(left_s, IDLE_S), self._check_deadline)

    def _close(self, _task: object) -> None:
        self._due_at = self._loop.time() + IDLE_S  # time to flush unsent data
        if not self.transport.is_closing():
            self.transport.close()


def _check_size(size: int) -> None:
    if size > BODY_BYTES_MAX:
        raise ApiError(Reason.TOO_LARGE, f"the body is larger than {BODY_BYTES_MAX} bytes")
