"""The client side of gRPC calls in progress.

`ClientCall` is one HTTP/2 stream, from its opening to its status. The streaming call classes have
the same methods as grpc.aio's, and open their stream on first use. Cancelling a `read` does not
cancel the call, but garbage collecting the call does.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Generator
from functools import cache
from typing import Any, NamedTuple, NoReturn, Protocol

import grpc

from holdfast.api.transport import failures, metadata
from holdfast.api.transport.http2.events import DataReceived, HeadersReceived
from holdfast.api.transport.http2.fields import FieldBlock
from holdfast.api.transport.http2.frames import Http2ErrorCode
from holdfast.api.transport.link import Http2Link
from holdfast.api.transport.messages import frame_message
from holdfast.api.transport.metadata import GrpcStatus, Metadata
from holdfast.api.transport.stream import CallStream

MESSAGE_BYTES_MAX = 64 << 20
_CANCELLED = "Locally cancelled by application!"
_STATUS_BY_RESET_CODE = {
    Http2ErrorCode.CANCEL: "CANCELLED",
    Http2ErrorCode.REFUSED_STREAM: "UNAVAILABLE",
    Http2ErrorCode.ENHANCE_YOUR_CALM: "RESOURCE_EXHAUSTED",
    Http2ErrorCode.INADEQUATE_SECURITY: "PERMISSION_DENIED",
}
"""The codes are named, so that the command line can import this module without loading grpc."""


class CallChannel(Protocol):
    """The part of a channel that calls use."""

    def available_link(self) -> Http2Link | None:
        """Return a link that can open a stream immediately, or None."""

    async def ready(self, deadline: float | None, wait_for_ready: bool = False) -> Http2Link:
        """Wait until `deadline` for a link that can open a stream. Raises AioRpcError."""

    def release_stream(self) -> None:
        """Report that a stream has ended."""


class RpcMethod(NamedTuple):
    """A gRPC method's path and serializers. Without a serializer, messages are raw bytes."""

    path: str
    encode: Callable[[Any], bytes] | None
    decode: Callable[[bytes], Any] | None


class CallSpec(NamedTuple):
    """The parameters of one call."""

    method: RpcMethod
    block: bytes
    """The encoded request headers."""
    deadline: float | None
    """The deadline on the event loop's clock, if any."""


@cache
def _codes_by_number() -> dict[int, grpc.StatusCode]:
    """Return the status codes. This is no constant, because the command line defers `grpc`."""
    return {code.value[0]: code for code in grpc.StatusCode}


def rpc_error(
    code: grpc.StatusCode,
    details: str,
    trailing: Metadata = (),
    initial: Metadata = (),
) -> grpc.aio.AioRpcError:
    """Build the AioRpcError that callers of stubs expect."""
    return grpc.aio.AioRpcError(
        code, grpc.aio.Metadata(*initial), grpc.aio.Metadata(*trailing), details=details
    )


class ClientCall(CallStream):
    """The HTTP/2 stream of one call.

    `unprocessed` is set if the server refused the stream, which makes a retry safe.
    """

    __slots__ = ("_channel", "_timer", "head", "status", "unprocessed")

    def __init__(self, link: Http2Link, spec: CallSpec, channel: CallChannel) -> None:
        super().__init__(link, link.connection.open(spec.block), MESSAGE_BYTES_MAX)
        self.head: FieldBlock | None = None  # the response headers
        self.status: GrpcStatus | None = None
        self.unprocessed = False
        self._channel = channel
        self._timer: asyncio.TimerHandle | None = None
        link.streams[self.number] = self
        if spec.deadline is not None:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_at(spec.deadline, self._on_deadline)

    @property
    def finished(self) -> bool:
        """Whether the status is known."""
        return self.status is not None

    async def completed(self) -> None:
        """Wait for the status, which may arrive long after the reply."""
        while not self.finished:
            await self._wait_for_event()

    async def wait_for_headers(self) -> None:
        """Wait for the response headers or the status."""
        while self.head is None and not self.finished:
            await self._wait_for_event()

    def deliver(self, event: DataReceived) -> None:
        """Handle received data. Raise MessageError if it is not an acceptable message."""
        super().deliver(event)
        if event.ended:
            self._finish(
                GrpcStatus(grpc.StatusCode.UNKNOWN.value[0], "the response has no status", ())
            )

    def headers(self, event: HeadersReceived) -> None:
        """Handle the response headers or the trailers."""
        if event.ended:
            self._finish(metadata.parse_status(event.block))
            return
        error_status = metadata.check_response(event.block)
        if error_status is not None:
            self._reset_and_finish(error_status)
            return
        self.head = event.block
        self.wake()

    def on_reset(self, code: int) -> None:
        """Handle a RST_STREAM from the server."""
        self.unprocessed = code == Http2ErrorCode.REFUSED_STREAM
        status = grpc.StatusCode.INTERNAL
        if code in _STATUS_BY_RESET_CODE:
            status = grpc.StatusCode[_STATUS_BY_RESET_CODE[Http2ErrorCode(code)]]
        text = f"the stream was reset: {failures.code_name(code)}"
        self._finish(GrpcStatus(status.value[0], text, ()))

    def fail(self, code: grpc.StatusCode, text: str) -> None:
        """End the call locally with this status, unless it has already ended."""
        self._reset_and_finish(GrpcStatus(code.value[0], text, ()))

    def lost(self, why: str) -> None:
        """Fail the call, because its connection is lost."""
        self._finish(GrpcStatus(grpc.StatusCode.UNAVAILABLE.value[0], why, ()))

    def cancel(self) -> None:
        """Cancel the call, unless it has already ended."""
        if self.status is None:
            self.fail(grpc.StatusCode.CANCELLED, _CANCELLED)

    def single_reply(self) -> bytes:
        """Return the single reply of a finished call. Raises AioRpcError."""
        self.check()
        reply = self.take()
        if reply is None:
            raise rpc_error(grpc.StatusCode.INTERNAL, "the reply is missing")
        return reply

    def check(self) -> None:
        """Raise AioRpcError if the call has failed."""
        status = self.status
        if status is not None and status.code:
            code = _codes_by_number().get(status.code, grpc.StatusCode.UNKNOWN)
            raise rpc_error(code, status.details, status.metadata, self.initial())

    def initial(self) -> Metadata:
        """Return the initial metadata, which is empty until the response headers arrive."""
        return metadata.metadata(self.head.fields) if self.head is not None else ()

    async def _wait_for_event(self) -> None:
        """Wait for the next event, even if unread replies are queued."""
        assert self.waiter is None, "a call can have only one reader"
        self.waiter = asyncio.get_running_loop().create_future()
        try:
            await self.waiter
        finally:
            self.waiter = None

    def _on_deadline(self) -> None:
        self.fail(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

    def _reset_and_finish(self, status: GrpcStatus) -> None:
        """Reset the stream with CANCEL and finish the call, unless it has already ended."""
        if self.status is None:
            self.link.connection.send_reset(self.number, Http2ErrorCode.CANCEL)
            self.link.flush()
            self._finish(status)

    def _finish(self, status: GrpcStatus) -> None:
        if self.status is not None:
            return
        self.status = status
        self.over = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        link = self.link
        # The status ends the call, even if our side of the stream is still open.
        link.connection.send_reset(self.number, Http2ErrorCode.NO_ERROR)
        if link.connection.out:
            link.flush()
        link.forget(self.number)
        self._channel.release_stream()
        self.wake()


class ServerStreamingCall:
    """A server-streaming call. Use `async for`, or `read` until grpc.aio.EOF."""

    def __init__(self, channel: CallChannel, spec: CallSpec, request: bytes | None = None) -> None:
        """Create the call with its single `request`, or None if requests come through `write`."""
        self._channel = channel
        self._spec = spec
        self._request = request
        self._call: ClientCall | None = None
        self._opening = asyncio.Lock()  # concurrent first uses must open only one stream
        self._cancelled = False
        self._loop = asyncio.get_running_loop()

    def __del__(self) -> None:
        call = getattr(self, "_call", None)
        if call is not None and not call.finished and not self._loop.is_closed():
            call.cancel()

    async def read(self) -> Any:
        """Return the next reply, or grpc.aio.EOF. Raises AioRpcError."""
        call = self._call or await self._ensure_open()
        while (data := call.take()) is None:
            if call.finished:
                call.check()
                return grpc.aio.EOF
            await call.wait()
        decode = self._spec.method.decode
        if decode is None:
            return data
        try:
            return decode(data)
        except Exception as error:
            self._raise_decode_error(call, error)

    async def initial_metadata(self) -> grpc.aio.Metadata:
        """Wait for the server's initial metadata and return it."""
        call = self._call or await self._ensure_open()
        await call.wait_for_headers()
        return grpc.aio.Metadata(*call.initial())

    async def __aiter__(self) -> AsyncIterator[Any]:
        while (reply := await self.read()) is not grpc.aio.EOF:
            yield reply

    def cancel(self) -> bool:
        """Cancel the call. Return whether it was in progress."""
        self._cancelled = True
        call = self._call
        if call is None or call.finished:
            return False
        call.cancel()
        return True

    def done(self) -> bool:
        """Return whether the call has ended."""
        return self._call is not None and self._call.finished

    async def ended(self) -> None:
        """Wait until the call ends, ignoring unread replies. Do not call this during a `read`."""
        call = self._call or await self._ensure_open()
        await call.completed()

    def _raise_decode_error(self, call: ClientCall, error: Exception) -> NoReturn:
        call.cancel()
        text = f"the reply cannot be read: {type(error).__name__}"
        raise rpc_error(grpc.StatusCode.INTERNAL, text) from error

    async def _ensure_open(self) -> ClientCall:
        async with self._opening:
            if self._call is not None:
                return self._call
            link = None if self._cancelled else await self._channel.ready(self._spec.deadline)
            if self._cancelled or link is None:
                self._channel.release_stream()  # pass our stream slot to the next call
                raise rpc_error(grpc.StatusCode.CANCELLED, _CANCELLED)
            self._call = call = ClientCall(link, self._spec, self._channel)
            if self._request is not None:
                link.connection.send_data(call.number, frame_message(self._request), ended=True)
                self._request = None
            link.flush()
            return call


class BidirectionalCall(ServerStreamingCall):
    """A bidirectional streaming call."""

    def __init__(
        self, channel: CallChannel, spec: CallSpec, requests: AsyncIterator[Any] | None = None
    ) -> None:
        """Create the call.

        If `requests` is given, the first `read` starts sending them. Otherwise send with `write`.
        """
        super().__init__(channel, spec)
        self._requests = requests
        self._pump: asyncio.Task[None] | None = None

    async def write(self, request: Any) -> None:
        """Send a request, waiting while the server is not reading.

        Raises AioRpcError if the call has failed, and asyncio.InvalidStateError if it has
        completed.
        """
        call = self._call or await self._ensure_open()
        self._check(call)
        encode = self._spec.method.encode
        data = encode(request) if encode is not None else request
        link = call.link
        link.connection.send_data(call.number, frame_message(data))
        link.flush()
        if link.full(call.number):
            await link.wait_writable(call.number)
            self._check(call)

    async def done_writing(self) -> None:
        """Half-close the stream: no more requests follow."""
        call = self._call or await self._ensure_open()
        if not call.finished:
            call.link.connection.send_data(call.number, b"", ended=True)
            call.link.flush()

    async def read(self) -> Any:
        """Return the next reply, or grpc.aio.EOF. Raises AioRpcError."""
        if self._requests is not None and self._pump is None:
            self._pump = asyncio.create_task(self._send_all(self._requests))
        return await super().read()

    def cancel(self) -> bool:
        """Cancel the call. Return whether it was in progress."""
        if self._pump is not None:
            self._pump.cancel()
        return super().cancel()

    def _check(self, call: ClientCall) -> None:
        call.check()
        if call.finished:
            raise asyncio.InvalidStateError("the call has ended")

    async def _send_all(self, requests: AsyncIterator[Any]) -> None:
        try:
            async for request in requests:
                await self.write(request)
            await self.done_writing()
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError):
            return  # the reader gets the error
        except Exception as error:
            # End the call, or its reader would wait forever for a reply.
            if self._call is not None:
                text = f"the request stream failed: {type(error).__name__}: {error}"
                self._call.fail(grpc.StatusCode.CANCELLED, text)


class ClientStreamingCall(BidirectionalCall):
    """A client-streaming call. Await it to get the reply."""

    def __await__(self) -> Generator[Any, None, Any]:
        """Wait for the reply. Raises AioRpcError."""
        return self._reply().__await__()

    async def _reply(self) -> Any:
        reply = await self.read()
        if reply is grpc.aio.EOF:
            raise rpc_error(grpc.StatusCode.INTERNAL, "the reply is missing")
        if await super().read() is not grpc.aio.EOF:
            self.cancel()
            raise rpc_error(grpc.StatusCode.INTERNAL, "received more than one reply")
        return reply


class UnaryChannel(CallChannel, Protocol):
    """The part of a channel that unary methods use."""

    def prepare_call(
        self, method: RpcMethod, extra: Metadata | None, timeout_s: float | None
    ) -> CallSpec:
        """Build the headers and deadline of a new call. Raise ValueError for invalid metadata."""


class UnaryUnary:
    """A callable unary method on one channel. Most calls are unary, so they get this short path."""

    def __init__(self, channel: UnaryChannel, method: RpcMethod) -> None:
        self._channel = channel
        self._method = method

    async def __call__(
        self,
        request: Any,
        timeout: float | None = None,  # the stubs' calling convention
        metadata: Any = None,
        wait_for_ready: bool | None = None,
    ) -> Any:
        """Make the call and return the reply. Raises AioRpcError, or the serializer's error.

        A call that the server refused without processing it (RFC 9113 §8.7) is retried once. With
        `wait_for_ready`, wait for an unreachable server instead of failing.
        """
        method = self._method
        data = frame_message(method.encode(request) if method.encode is not None else request)
        spec = self._channel.prepare_call(method, metadata, timeout)
        wait = bool(wait_for_ready)
        call = await self._call_once(spec, data, wait)
        if call.unprocessed:
            call = await self._call_once(spec, data, wait)
        reply = call.single_reply()
        if method.decode is None:
            return reply
        try:
            return method.decode(reply)
        except Exception as error:
            text = f"the reply cannot be read: {type(error).__name__}"
            raise rpc_error(grpc.StatusCode.INTERNAL, text) from error

    async def _call_once(self, spec: CallSpec, data: bytes, wait_for_ready: bool) -> ClientCall:
        link = self._channel.available_link() or await self._channel.ready(
            spec.deadline, wait_for_ready
        )
        call = ClientCall(link, spec, self._channel)
        link.connection.send_data(call.number, data, ended=True)
        link.flush()
        try:
            await call.completed()
        finally:
            call.cancel()
        return call
