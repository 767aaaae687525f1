"""The server side of one gRPC call, which its handler receives as its context.

The handler of a method with a single request starts once that request is complete. A handler with a
request stream does not wait for it. Both may wait for their turn (see `pacing`). However the
handler ends, the client gets exactly one status.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
import ssl
from asyncio import Task
from collections.abc import Sequence
from typing import Any, NoReturn, Protocol

import structlog

from holdfast.api.transport.handlers import MethodHandler
from holdfast.api.transport.http2 import fields
from holdfast.api.transport.http2.frames import Http2ErrorCode
from holdfast.api.transport.link import Http2Link
from holdfast.api.transport.messages import frame_message
from holdfast.api.transport.metadata import (
    BLOCK_BYTES_MAX,
    GrpcRequestHeaders,
    GrpcStatus,
    metadata_fields,
    status_fields,
)
from holdfast.api.transport.pacing import CallPacer
from holdfast.api.transport.status import EOF, AbortError, Metadata, StatusCode
from holdfast.api.transport.stream import CallStream

BACKLOG_BYTES_MAX = 64 << 20
"""A client's new calls are rejected while it leaves more than this unread."""
_RESPONSE_HEADERS = [
    (b":status", b"200"),
    (b"content-type", b"application/grpc"),
    (b"grpc-accept-encoding", b"identity"),
]
HEAD = fields.encode(_RESPONSE_HEADERS)
"""The encoded response headers that every call starts with."""
DONE = status_fields(GrpcStatus(0, "", ()))
"""The encoded trailers of a call that succeeded."""
_NO_HANDLER = MethodHandler.unary_unary(lambda _request, _call: None)
"""The handler of a call that has not begun. It never runs."""

log = structlog.get_logger()


class HandlerTracker(Protocol):
    """The part of the server that calls use."""

    pacer: CallPacer

    def handler_started(self, task: Task[None], link: Http2Link) -> None:
        """Keep a reference to a handler's task until it finishes."""

    def handler_finished(self, task: Task[None], link: Http2Link) -> None:
        """Release a handler's task that has finished."""


class RequestDecodeError(Exception):
    """A request message cannot be deserialized."""


class ServerCall(CallStream):
    """A call in progress, which is also its handler's context.

    `number` is the HTTP/2 stream ID, and `bytes_max` is the size limit of one request message. The
    inherited attribute `over` is true once no more request data will arrive.
    """

    __slots__ = (
        "_deadline",
        "_details",
        "_finished",
        "_handler",
        "_head_sent",
        "_status",
        "_submitted",
        "_tracker",
        "_trailing",
        "request",
        "task",
    )

    def __init__(
        self,
        link: Http2Link,
        number: int,
        request: GrpcRequestHeaders,
        tracker: HandlerTracker,
        bytes_max: int,
    ) -> None:
        super().__init__(link, number, bytes_max)
        self.request = request
        self.task: Task[None] | None = None
        self._tracker = tracker
        self._handler = _NO_HANDLER
        self._submitted = False  # the handler has started, or waits for its turn
        self._head_sent = False
        self._finished = False  # the status was sent, or the client is gone
        self._deadline: asyncio.TimerHandle | None = None
        self._status: StatusCode = StatusCode.OK
        self._details = ""
        self._trailing: Metadata = ()

    # --- used by the server

    def begin(self, handler: MethodHandler) -> None:
        """Attach the method's handler and start the deadline timer."""
        self._handler = handler
        loop = asyncio.get_running_loop()
        if self.request.timeout_s is not None:
            self._deadline = loop.call_later(self.request.timeout_s, self._on_deadline)
        if self.link.connection.unsent_bytes > BACKLOG_BYTES_MAX:
            self.end(StatusCode.RESOURCE_EXHAUSTED, "read the replies to earlier calls first")
        elif handler.request_streaming:
            self.maybe_start()

    @property
    def is_streaming(self) -> bool:
        """Whether the method streams requests or responses."""
        return self._handler.is_streaming

    def maybe_start(self) -> None:
        """Have the handler started, unless it waits for a single request that is incomplete."""
        handler = self._handler
        if handler is _NO_HANDLER or self._submitted or self._finished:
            return
        if self.over or handler.request_streaming:
            self._submitted = True
            self._tracker.pacer.submit(self)

    def start(self) -> None:
        """Start the handler. Only the pacer calls this."""
        handler = self._handler
        if handler.request_streaming:
            self._start(self._run_streaming(None))
            return
        data = self.take()
        if data is None:
            self.end(StatusCode.INTERNAL, "the request is missing")
        elif self.take() is not None:
            self.end(StatusCode.INTERNAL, "there is more than one request")
        elif handler.response_streaming:
            self._start(self._run_streaming(data))
        else:
            self._start(self._run_unary(data))

    def cancelled_by_peer(self) -> None:
        """Cancel the handler, because the client reset the stream."""
        self._abandon()

    def lost(self, _why: str) -> None:
        """Cancel the handler, because the connection is lost."""
        self._abandon()

    def reject(self, http_status: bytes) -> None:
        """Reject a request that is not gRPC with an HTTP status."""
        block = fields.encode([(b":status", http_status)])
        self.link.connection.send_headers(self.number, block, ended=True)
        self._close()

    def end(self, code: StatusCode, details: str, trailing: Metadata = ()) -> None:
        """Send a status, unless one was already sent, and cancel the handler."""
        self._send_status(GrpcStatus(code.value, details, trailing))
        if self.task is not None and self.task is not asyncio.current_task():
            self.task.cancel()

    # --- used by handlers

    async def read(self) -> Any:
        """Return the next streamed request, or EOF."""
        while (data := self.take()) is None:
            if self.over:
                return EOF
            await self.wait()
        return self._decode_request(data)

    async def write(self, message: Any) -> None:
        """Send a streamed reply, waiting while the client is not reading.

        Raises asyncio.InvalidStateError if the call has ended.
        """
        if self._finished:
            raise asyncio.InvalidStateError("the call has ended")
        encode = self._handler.encode
        self._send(encode(message) if encode is not None else message)
        if self.link.full(self.number):
            await self.link.wait_writable(self.number)

    def write_now(self, data: bytes) -> bool:
        """Send a serialized reply and return True, or do nothing and return False.

        The first reply needs `write`, and so does any while the client is not reading.
        """
        if self._finished or not self._head_sent or self.link.full(self.number):
            return False
        self._send(data)
        return True

    async def abort(
        self,
        code: StatusCode,
        details: str = "",
        trailing_metadata: Sequence[tuple[str, str | bytes]] = (),
    ) -> NoReturn:
        """End the call with an error status, and raise AbortError."""
        self.set_trailing_metadata(trailing_metadata)
        self._send_status(GrpcStatus(code.value, details, self._trailing))
        raise AbortError

    def cancel(self) -> None:
        """Reset the stream and cancel the handler.

        Unsent replies are dropped, whereas the status of `abort` would wait behind them.
        """
        if not self._finished:
            self.link.connection.send_reset(self.number, Http2ErrorCode.CANCEL)
            self.link.flush()
            self._abandon()

    async def send_initial_metadata(self, metadata: Sequence[tuple[str, str | bytes]]) -> None:
        """Send the response headers with this metadata.

        Raises ValueError for invalid metadata, and asyncio.InvalidStateError if the response has
        already started.
        """
        if self._head_sent or self._finished:
            raise asyncio.InvalidStateError("the response has already started")
        self._send_head(fields.encode(metadata_fields(metadata)))
        self.link.flush()

    def set_code(self, code: StatusCode) -> None:
        """Set the status code to send when the handler returns."""
        self._status = code

    def set_details(self, details: str) -> None:
        """Set the status message to send when the handler returns."""
        self._details = details

    def set_trailing_metadata(self, metadata: Sequence[tuple[str, str | bytes]]) -> None:
        """Set the metadata to send with the status. Raise ValueError if it is invalid."""
        trailing = tuple((key, value) for key, value in metadata)
        metadata_fields(trailing)
        self._trailing = trailing

    def invocation_metadata(self) -> Metadata:
        """Return the client's request metadata."""
        return self.request.metadata

    def auth_context(self) -> dict[str, list[bytes]]:
        """Return the client certificate as {"x509_pem_cert": [PEM]}, or {} if there is none."""
        return peer_certificate(self.link)

    def peer(self) -> str:
        """Return the client's address, such as "ipv4:1.2.3.4:5" or "unix:"."""
        name = self.link.transport_info("peername")
        if not isinstance(name, tuple):
            return "unix:"
        host, port = name[0], name[1]
        return f"ipv6:[{host}]:{port}" if ":" in host else f"ipv4:{host}:{port}"

    def cancelled(self) -> bool:
        """Return whether the call has ended, so that no client is waiting for it."""
        return self._finished

    # --- internal

    def _start(self, coroutine: Any) -> None:
        self.task = task = asyncio.get_running_loop().create_task(coroutine)
        self._tracker.handler_started(task, self.link)
        task.add_done_callback(self._on_handler_done)

    def _on_handler_done(self, task: Task[None]) -> None:
        """Release the task, and send CANCELLED if it ended without sending a status."""
        self._tracker.handler_finished(task, self.link)
        self.task = None  # breaks a reference cycle through the task's exception
        if not self._finished:
            self.end(StatusCode.CANCELLED, "the handler was cancelled")

    def _decode_request(self, data: bytes) -> Any:
        decode = self._handler.decode
        if decode is None:
            return data
        try:
            return decode(data)
        except Exception as error:
            raise RequestDecodeError(
                f"the request cannot be read: {type(error).__name__}"
            ) from error

    async def _run_unary(self, data: bytes) -> None:
        """Run a unary handler."""
        handler = self._handler
        try:
            reply = await handler.function(self._decode_request(data), self)
            if handler.encode is not None:
                reply = handler.encode(reply)
        except Exception as error:
            self._send_failure(error)
            return
        if not self._finished:
            if self._status is StatusCode.OK:
                self._send(reply)
            self._send_status(self._final_status())

    async def _run_streaming(self, data: bytes | None) -> None:
        """Run a streaming handler. `data` is the single request, or None for a request stream."""
        try:
            await self._stream(data)
        except Exception as error:
            self._send_failure(error)
            return
        self._send_status(self._final_status())

    async def _stream(self, data: bytes | None) -> None:
        handler = self._handler
        request: Any = _Requests(self) if data is None else self._decode_request(data)
        if not handler.response_streaming:
            reply = await handler.function(request, self)
            if not self._finished and self._status is StatusCode.OK:
                await self.write(reply)
            return
        replies = handler.function(request, self)
        if not hasattr(replies, "__aiter__"):
            await replies
            return
        try:
            async for reply in replies:
                await self.write(reply)
                del reply  # Thousands of idle watches would each keep their last one.
        finally:
            if hasattr(replies, "aclose"):
                await replies.aclose()

    def _final_status(self) -> GrpcStatus:
        return GrpcStatus(self._status.value, self._details, self._trailing)

    def _send_failure(self, error: Exception) -> None:
        if isinstance(error, AbortError) or self._finished:
            return
        if isinstance(error, RequestDecodeError):
            self.end(StatusCode.INTERNAL, str(error))
            return
        log.error("a handler failed", method=self.request.path, exc_info=error)
        text = f"Unexpected {type(error).__name__}"
        self._send_status(GrpcStatus(StatusCode.UNKNOWN.value, text, ()))

    def _on_deadline(self) -> None:
        self.end(StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

    def _send_head(self, extra_fields: bytes = b"") -> None:
        if not self._head_sent:
            if len(extra_fields) > BLOCK_BYTES_MAX:
                raise ValueError(f"{len(extra_fields)} bytes of metadata exceed the limit")
            self._head_sent = True
            self.link.connection.send_headers(self.number, HEAD + extra_fields)

    def _send(self, data: bytes) -> None:
        self._send_head()
        self.link.connection.send_data(self.number, frame_message(data))
        self.link.flush()

    def _send_status(self, status: GrpcStatus) -> None:
        if self._finished:
            return
        block = DONE if status.code == 0 and not status.metadata else status_fields(status)
        if not self._head_sent:
            block = HEAD + block  # "Trailers-Only"
        self.link.connection.send_headers(self.number, block, ended=True)
        self.link.flush()
        self._close()

    def _abandon(self) -> None:
        self._close()
        self.over = True
        if self.task is not None:
            self.task.cancel()
        self.wake()

    def _close(self) -> None:
        self._finished = True
        if self.task is None:
            self._tracker.pacer.withdraw(self)
        if self._deadline is not None:
            self._deadline.cancel()
        self.link.forget(self.number)


class _Requests:
    """An async iterator over a call's requests."""

    __slots__ = ("_call",)

    def __init__(self, call: ServerCall) -> None:
        self._call = call

    def __aiter__(self) -> _Requests:
        return self

    async def __anext__(self) -> Any:
        request = await self._call.read()
        if request is EOF:
            raise StopAsyncIteration
        return request


def peer_certificate(link: Http2Link) -> dict[str, list[bytes]]:
    """Return the `auth_context` of a link. It is read from TLS once per connection."""
    auth_context: dict[str, list[bytes]] | None = link.peer
    if auth_context is None:
        auth_context = {}
        tls = link.transport_info("ssl_object")
        der = tls.getpeercert(binary_form=True) if tls is not None else None
        if der:
            auth_context["x509_pem_cert"] = [ssl.DER_cert_to_PEM_cert(der).encode()]
        link.peer = auth_context
    return auth_context
