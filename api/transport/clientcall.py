"""The client side of gRPC calls in progress.

`ClientCall` is one HTTP/2 stream, from its opening to its status. The streaming call classes open
their stream on first use. Cancelling a `read` does not cancel the call, but garbage collecting the
call does. `UnaryUnary` and the classes beside it are the methods of the generated stubs.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Generator
from typing import Any, Generic, NamedTuple, NoReturn, Protocol, TypeVar

from holdfast.api.transport import failures, metadata
from holdfast.api.transport.http2.events import DataReceived, HeadersReceived
from holdfast.api.transport.http2.fields import FieldBlock
from holdfast.api.transport.http2.frames import Http2ErrorCode
from holdfast.api.transport.link import Http2Link
from holdfast.api.transport.messages import frame_message
from holdfast.api.transport.metadata import GrpcStatus
from holdfast.api.transport.status import EOF, EndOfStream, Metadata, RpcError, StatusCode
from holdfast.api.transport.stream import CallStream

MESSAGE_BYTES_MAX = 64 << 20
_CANCELLED = "Locally cancelled by application!"
_STATUS_BY_RESET_CODE: dict[int, StatusCode] = {
    Http2ErrorCode.CANCEL: StatusCode.CANCELLED,
    Http2ErrorCode.REFUSED_STREAM: StatusCode.UNAVAILABLE,
    Http2ErrorCode.ENHANCE_YOUR_CALM: StatusCode.RESOURCE_EXHAUSTED,
    Http2ErrorCode.INADEQUATE_SECURITY: StatusCode.PERMISSION_DENIED,
}
_CODES_BY_NUMBER = {code.value: code for code in StatusCode}

Request = TypeVar("Request")
Reply = TypeVar("Reply")


class CallChannel(Protocol):
    """The part of a channel that calls use."""

    def prepare_call(
        self, method: RpcMethod, extra: Metadata | None, timeout_s: float | None
    ) -> CallSpec:
        """Build the headers and deadline of a new call. Raise ValueError for invalid metadata."""

    def available_link(self) -> Http2Link | None:
        """Return a link that can open a stream immediately, or None."""

    async def ready(self, deadline: float | None, wait_for_ready: bool = False) -> Http2Link:
        """Wait until `deadline` for a link that can open a stream. Raises RpcError."""

    def release_stream(self) -> None:
        """Report that a stream has ended."""


class RpcMethod(NamedTuple):
    """A gRPC method's path and serializers. For raw messages, both are `bytes`."""

    path: str
    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]


class CallSpec(NamedTuple):
    """The parameters of one call."""

    method: RpcMethod
    block: bytes
    """The encoded request headers."""
    deadline: float | None
    """The deadline on the event loop's clock, if any."""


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
            self._finish(GrpcStatus(StatusCode.UNKNOWN.value, "the response has no status", ()))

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
        status = _STATUS_BY_RESET_CODE.get(code, StatusCode.INTERNAL)
        text = f"the stream was reset: {failures.code_name(code)}"
        self._finish(GrpcStatus(status.value, text, ()))

    def fail(self, code: StatusCode, text: str) -> None:
        """End the call locally with this status, unless it has already ended."""
        self._reset_and_finish(GrpcStatus(code.value, text, ()))

    def lost(self, why: str) -> None:
        """Fail the call, because its connection is lost."""
        self._finish(GrpcStatus(StatusCode.UNAVAILABLE.value, why, ()))

    def cancel(self) -> None:
        """Cancel the call, unless it has already ended."""
        if self.status is None:
            self.fail(StatusCode.CANCELLED, _CANCELLED)

    def single_reply(self) -> bytes:
        """Return the single reply of a finished call. Raises RpcError."""
        self.check()
        reply = self.take()
        if reply is None:
            raise RpcError(StatusCode.INTERNAL, "the reply is missing")
        return reply

    def check(self) -> None:
        """Raise RpcError if the call has failed."""
        status = self.status
        if status is not None and status.code:
            code = _CODES_BY_NUMBER.get(status.code, StatusCode.UNKNOWN)
            raise RpcError(code, status.details, status.metadata, self.initial())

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
        self.fail(StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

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


class ServerStreamingCall(Generic[Reply]):
    """A server-streaming call. Use `async for`, or `read` until EOF."""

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

    async def read(self) -> Reply | EndOfStream:
        """Return the next reply, or EOF. Raises RpcError."""
        call = self._call or await self._ensure_open()
        while (data := call.take()) is None:
            if call.finished:
                call.check()
                return EOF
            await call.wait()
        decode: Callable[[bytes], Reply] = self._spec.method.decode
        try:
            return decode(data)
        except Exception as error:
            self._raise_decode_error(call, error)

    async def initial_metadata(self) -> Metadata:
        """Wait for the server's initial metadata and return it."""
        call = self._call or await self._ensure_open()
        await call.wait_for_headers()
        return call.initial()

    async def __aiter__(self) -> AsyncIterator[Reply]:
        while (reply := await self.read()) is not EOF:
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
        raise RpcError(StatusCode.INTERNAL, text) from error

    async def _ensure_open(self) -> ClientCall:
        async with self._opening:
            if self._call is not None:
                return self._call
            link = None if self._cancelled else await self._channel.ready(self._spec.deadline)
            if self._cancelled or link is None:
                self._channel.release_stream()  # pass our stream slot to the next call
                raise RpcError(StatusCode.CANCELLED, _CANCELLED)
            self._call = call = ClientCall(link, self._spec, self._channel)
            if self._request is not None:
                link.connection.send_data(call.number, frame_message(self._request), ended=True)
                self._request = None
            link.flush()
            return call


class BidirectionalCall(ServerStreamingCall[Reply], Generic[Request, Reply]):
    """A bidirectional streaming call."""

    def __init__(
        self, channel: CallChannel, spec: CallSpec, requests: AsyncIterator[Request] | None = None
    ) -> None:
        """Create the call.

        If `requests` is given, the first `read` starts sending them. Otherwise send with `write`.
        """
        super().__init__(channel, spec)
        self._requests = requests
        self._pump: asyncio.Task[None] | None = None

    async def write(self, request: Request) -> None:
        """Send a request, waiting while the server is not reading.

        Raises RpcError if the call has failed, and asyncio.InvalidStateError if it has
        completed.
        """
        call = self._call or await self._ensure_open()
        self._check(call)
        data = self._spec.method.encode(request)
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

    async def read(self) -> Reply | EndOfStream:
        """Return the next reply, or EOF. Raises RpcError."""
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

    async def _send_all(self, requests: AsyncIterator[Request]) -> None:
        try:
            async for request in requests:
                await self.write(request)
            await self.done_writing()
        except (RpcError, asyncio.InvalidStateError):
            return  # the reader gets the error
        except Exception as error:
            # End the call, or its reader would wait forever for a reply.
            if self._call is not None:
                text = f"the request stream failed: {type(error).__name__}: {error}"
                self._call.fail(StatusCode.CANCELLED, text)


class ClientStreamingCall(BidirectionalCall[Request, Reply]):
    """A client-streaming call. Await it to get the reply."""

    def __await__(self) -> Generator[Any, None, Reply]:
        """Wait for the reply. Raises RpcError."""
        return self._reply().__await__()

    async def _reply(self) -> Reply:
        reply = await self.read()
        if reply is EOF:
            raise RpcError(StatusCode.INTERNAL, "the reply is missing")
        if await super().read() is not EOF:
            self.cancel()
            raise RpcError(StatusCode.INTERNAL, "received more than one reply")
        return reply


class _MethodStub:
    """A method on one channel, which you call to start a call."""

    def __init__(self, channel: CallChannel, method: RpcMethod) -> None:
        self._channel = channel
        self._method = method


class UnaryStream(_MethodStub, Generic[Request, Reply]):
    """A server-streaming method."""

    def __call__(
        self, request: Request, timeout: float | None = None, metadata: Metadata | None = None
    ) -> ServerStreamingCall[Reply]:
        """Return a new call. `timeout` is in seconds, and covers all of it."""
        data = self._method.encode(request)
        spec = self._channel.prepare_call(self._method, metadata, timeout)
        return ServerStreamingCall(self._channel, spec, data)


class StreamStream(_MethodStub, Generic[Request, Reply]):
    """A bidirectional streaming method."""

    def __call__(
        self,
        requests: AsyncIterator[Request] | None = None,
        timeout: float | None = None,
        metadata: Metadata | None = None,
    ) -> BidirectionalCall[Request, Reply]:
        """Return a new call. `timeout` is in seconds, and covers all of it."""
        spec = self._channel.prepare_call(self._method, metadata, timeout)
        return BidirectionalCall(self._channel, spec, requests)


class StreamUnary(_MethodStub, Generic[Request, Reply]):
    """A client-streaming method."""

    def __call__(
        self,
        requests: AsyncIterator[Request] | None = None,
        timeout: float | None = None,
        metadata: Metadata | None = None,
    ) -> ClientStreamingCall[Request, Reply]:
        """Return a new call. `timeout` is in seconds, and covers all of it."""
        spec = self._channel.prepare_call(self._method, metadata, timeout)
        return ClientStreamingCall(self._channel, spec, requests)


class UnaryUnary(_MethodStub, Generic[Request, Reply]):
    """A unary method. Most calls are unary, so they get this short path."""

    async def __call__(
        self,
        request: Request,
        timeout: float | None = None,
        metadata: Metadata | None = None,
        wait_for_ready: bool = False,
    ) -> Reply:
        """Make the call and return the reply. Raises RpcError, or the serializer's error.

        A call that the server refused without processing it (RFC 9113 §8.7) is retried once. With
        `wait_for_ready`, wait for an unreachable server instead of failing.
        """
        method = self._method
        data = frame_message(method.encode(request))
        spec = self._channel.prepare_call(method, metadata, timeout)
        call = await self._call_once(spec, data, wait_for_ready)
        if call.unprocessed:
            call = await self._call_once(spec, data, wait_for_ready)
        reply = call.single_reply()
        decode: Callable[[bytes], Reply] = method.decode
        try:
            return decode(reply)
        except Exception as error:
            text = f"the reply cannot be read: {type(error).__name__}"
            raise RpcError(StatusCode.INTERNAL, text) from error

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
