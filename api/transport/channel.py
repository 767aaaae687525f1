"""The gRPC client channel: one connection to an address, opened on demand and reopened if lost.

It has the methods that generated stubs use. A call that finds no connection waits for the attempt
in progress. After a failed attempt, calls fail with its reason until the backoff expires.

A connection counts as established once the server's SETTINGS arrive. By then its limits are known,
and a server that speaks another protocol or rejects our certificate has shown it.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from asyncio import Future
from collections import deque
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Any, Literal, Self

from holdfast.api.transport import failures, metadata
from holdfast.api.transport.clientcall import (
    CallSpec,
    ClientCall,
    RpcMethod,
    StreamStream,
    StreamUnary,
    UnaryStream,
    UnaryUnary,
)
from holdfast.api.transport.dialer import CONNECT_TIMEOUT_S, dial
from holdfast.api.transport.http2 import fields
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.http2.events import DataReceived, HeadersReceived, StreamEvent
from holdfast.api.transport.link import PING_THIRD_PARTY_AFTER_S, PROBE_AFTER_S, Http2Link
from holdfast.api.transport.messages import MessageError
from holdfast.api.transport.routes import DIRECT, ServerRoute
from holdfast.api.transport.status import Metadata, RpcError, StatusCode
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import next_backoff_s
from holdfast.system.process.concurrency import cancel_and_wait

BACKOFF_FIRST_S = 0.05
BACKOFF_MAX_S = 0.2
WAITING_MAX = 4096
"""The limit on calls that wait because the server's concurrent stream limit is reached."""
HELD_BYTES_MAX = 256 << 20
"""The limit on unread replies across all streams of a connection: four maximum-size messages."""


class GrpcChannel:
    """A gRPC channel to one address. Closing it cancels the calls in progress."""

    def __init__(
        self,
        address: str,
        tls: ssl.SSLContext | None = None,
        *,
        ping_after_s: float = PING_THIRD_PARTY_AFTER_S,
        verify_peer: Callable[[dict[str, Any]], None] | None = None,
        route: ServerRoute = DIRECT,
    ) -> None:
        """Create a channel to "host:port" or "unix:/path", in plaintext if `tls` is None.

        `ping_after_s` is the idle time before a keepalive ping; use PING_AFTER_S for Holdfast
        servers. `verify_peer` receives the server's certificate before a TLS connection carries any
        call, and raises ConnectionError to reject it.
        """
        self._verify_peer = verify_peer
        self._route = route
        self.address = address
        self.tls = tls
        """The context of the next connection."""
        self._ping_after_s = ping_after_s
        self._link: Http2Link | None = None
        self._links: dict[Http2Link, None] = {}  # includes links that are draining
        self._connecting: Future[Http2Link | None] | None = None
        self._failure = ""
        self._retry_at = 0.0
        self._backoff_s = BACKOFF_FIRST_S
        self._waiting: deque[Future[None]] = deque()  # calls that wait for a free stream
        self._blocks: dict[str, bytes] = {}  # encoded headers by method; bounded by the stubs
        self._closed = False
        self._task: asyncio.Task[None] | None = None
        self._probing_calls = 0  # the number of calls in `fast_failure_detection`
        self._probe_timer: asyncio.TimerHandle | None = None

    async def close(self) -> None:
        """Cancel every call and close the connection."""
        self._closed = True
        if self._probe_timer is not None:
            self._probe_timer.cancel()
        if self._task is not None:
            await cancel_and_wait(self._task)
        links = list(self._links)
        for link in links:
            for stream in list(link.streams.values()):
                if isinstance(stream, ClientCall):
                    stream.fail(StatusCode.CANCELLED, "the channel was closed")
            link.close("the channel was closed")
        self._wake_all()
        await asyncio.gather(*(link.ended() for link in links))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    # --- used by generated stubs

    def unary_unary(
        self,
        path: str,
        request_serializer: Callable[[Any], bytes] = bytes,
        response_deserializer: Callable[[bytes], Any] = bytes,
    ) -> UnaryUnary[Any, Any]:
        """Return a callable for a unary method."""
        return UnaryUnary(self, RpcMethod(path, request_serializer, response_deserializer))

    def unary_stream(
        self,
        path: str,
        request_serializer: Callable[[Any], bytes] = bytes,
        response_deserializer: Callable[[bytes], Any] = bytes,
    ) -> UnaryStream[Any, Any]:
        """Return a callable for a server-streaming method."""
        return UnaryStream(self, RpcMethod(path, request_serializer, response_deserializer))

    def stream_stream(
        self,
        path: str,
        request_serializer: Callable[[Any], bytes] = bytes,
        response_deserializer: Callable[[bytes], Any] = bytes,
    ) -> StreamStream[Any, Any]:
        """Return a callable for a bidirectional streaming method."""
        return StreamStream(self, RpcMethod(path, request_serializer, response_deserializer))

    def stream_unary(
        self,
        path: str,
        request_serializer: Callable[[Any], bytes] = bytes,
        response_deserializer: Callable[[bytes], Any] = bytes,
    ) -> StreamUnary[Any, Any]:
        """Return a callable for a client-streaming method."""
        return StreamUnary(self, RpcMethod(path, request_serializer, response_deserializer))

    # --- used by clients that can fail over to other addresses

    @property
    def is_connected(self) -> bool:
        """Whether there is a connection that accepts calls."""
        return self._link is not None and not self._link.draining and not self._link.is_stale

    def socket_host(self, end: Literal["sockname", "peername"]) -> str:
        """Return the IP address of one end of the connection, or "" if there is none."""
        name = self._link.transport_info(end) if self._link is not None else None
        return str(name[0]) if isinstance(name, tuple) else ""

    async def connect(self) -> None:
        """Wait until connected, or raise RpcError. Cancelling does not abort the attempt."""
        if not self.is_connected:
            await self._get_link()

    def disconnect(self, reason: str) -> None:
        """Drop the connections and fail their calls. The next call reconnects."""
        self._link = None
        for link in list(self._links):
            link.abort(reason)

    @contextlib.contextmanager
    def fast_failure_detection(self) -> Iterator[None]:
        """Detect a dead server quickly while a call waits inside this context.

        A silent server is pinged, and the connection is dropped soon if it does not respond. A
        server that is only slow to answer the call still responds to pings.
        """
        self._probing_calls += 1
        if self._probe_timer is None:
            self._schedule_probe()
        try:
            yield
        finally:
            self._probing_calls -= 1

    def _schedule_probe(self) -> None:
        self._probe_timer = asyncio.get_running_loop().call_later(PROBE_AFTER_S, self._probe)

    def _probe(self) -> None:
        self._probe_timer = None
        if self._probing_calls and not self._closed:
            if self._link is not None:
                self._link.probe()
            self._schedule_probe()

    # --- used by calls

    def prepare_call(
        self, method: RpcMethod, extra: Metadata | None, timeout_s: float | None
    ) -> CallSpec:
        """Build the headers and deadline of a new call. Raise ValueError for invalid metadata."""
        block = self._blocks.get(method.path) or self._block(method.path)
        deadline = None
        if extra:
            block += fields.encode(metadata.metadata_fields(extra))
            if len(block) > metadata.BLOCK_BYTES_MAX:
                raise ValueError(f"{len(block)} bytes of metadata exceed the limit")
        if timeout_s is not None:
            block += fields.encode((metadata.timeout_field(timeout_s),))
            deadline = asyncio.get_running_loop().time() + timeout_s
        return CallSpec(method, block, deadline)

    def _block(self, path: str) -> bytes:
        scheme = "https" if self.tls is not None else "http"
        host_header = "localhost" if self.address.startswith("unix:") else self.address
        block = fields.encode(metadata.request_fields(path, host_header, scheme))
        self._blocks[path] = block
        return block

    def available_link(self) -> Http2Link | None:
        """Return the link if it can open a stream now and no earlier call is waiting."""
        link = self._link
        if link is None or self._waiting or link.draining or link.connection.exhausted:
            return None
        return link if link.connection.may_open and not link.is_stale else None

    async def ready(self, deadline: float | None, wait_for_ready: bool = False) -> Http2Link:
        """Wait for a link that can open a stream, until `deadline` on the event loop's clock.

        With `wait_for_ready`, also wait for an unreachable server. Raises RpcError.
        """
        link = self.available_link()
        if link is not None:
            return link
        try:
            async with concurrency.timeout_at(deadline):
                while True:
                    try:
                        return await self._ready()
                    except RpcError as error:
                        if not wait_for_ready or error.code() is not StatusCode.UNAVAILABLE:
                            raise
                    await asyncio.sleep(BACKOFF_FIRST_S)
        except TimeoutError:
            raise RpcError(StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded") from None

    def release_stream(self) -> None:
        """Wake the next waiting call, because a stream has ended."""
        while self._waiting:
            waiter = self._waiting.popleft()
            if not waiter.done():
                waiter.set_result(None)
                return

    async def _ready(self) -> Http2Link:
        has_waited = False
        while True:
            link = self._link
            if link is not None and (link.connection.exhausted or link.is_stale):
                self._link = None
                link.drain()
            if link is None or link.draining or link.connection.exhausted:
                link = await self._get_link()
                if link.draining:  # lost immediately; another attempt would likely fail too
                    raise RpcError(StatusCode.UNAVAILABLE, link.why or failures.CLOSED)
            elif link.connection.may_open and (has_waited or not self._waiting):
                return link
            else:
                await self._wait_for_stream(has_waited)
                has_waited = True

    async def _wait_for_stream(self, retry: bool) -> None:
        """Wait until a stream ends. With `retry`, wait at the front of the queue."""
        if len(self._waiting) >= WAITING_MAX:
            raise RpcError(
                StatusCode.RESOURCE_EXHAUSTED, "too many calls are waiting for the server"
            )
        waiter: Future[None] = asyncio.get_running_loop().create_future()
        if retry:
            self._waiting.appendleft(waiter)
        else:
            self._waiting.append(waiter)
        try:
            await waiter
        except asyncio.CancelledError:
            if not waiter.cancelled():
                self.release_stream()  # we were woken, so wake the next call instead
            elif waiter in self._waiting:
                self._waiting.remove(waiter)
            raise

    def _wake_all(self) -> None:
        waiting, self._waiting = self._waiting, deque()
        for waiter in waiting:
            if not waiter.done():
                waiter.set_result(None)

    async def _get_link(self) -> Http2Link:
        loop = asyncio.get_running_loop()
        if self._closed:
            raise RpcError(StatusCode.CANCELLED, "the channel is closed")
        if self._connecting is None:
            if self._failure and loop.time() < self._retry_at:
                raise RpcError(StatusCode.UNAVAILABLE, self._failure)
            self._connecting = loop.create_future()
            self._task = loop.create_task(self._connect(self._connecting))
        link = await concurrency.shield(self._connecting)
        if link is None:
            if self._closed:
                raise RpcError(StatusCode.CANCELLED, "the channel was closed")
            raise RpcError(StatusCode.UNAVAILABLE, self._failure)
        return link

    async def _connect(self, attempt: Future[Http2Link | None]) -> None:
        """Make one connection attempt, and resolve `attempt` with the link or None."""
        link = None
        try:
            link = self._verify_link(
                await dial(self.address, self.tls, self._create_link, self._route)
            )
            if link.draining:
                self._fail(link.why or failures.CLOSED)
            else:
                self._link = link
                self._failure, self._backoff_s = "", BACKOFF_FIRST_S
        except TimeoutError:
            self._fail(f"no answer within {CONNECT_TIMEOUT_S:.0f} s")
        except (OSError, ValueError) as error:  # includes ssl.SSLError
            self._fail(failures.describe_connect_error(error))
        finally:
            self._connecting = None
            if not attempt.done():
                attempt.set_result(link)

    def _verify_link(self, link: Http2Link) -> Http2Link:
        if self._verify_peer is not None and not link.draining:
            try:
                self._verify_peer(link.transport_info("peercert") or {})
            except OSError as error:
                link.abort(str(error))
                raise
        return link

    def _fail(self, reason: str) -> None:
        self._failure = failures.connect_error_message(self.address, reason)
        self._retry_at = asyncio.get_running_loop().time() + self._backoff_s
        self._backoff_s = next_backoff_s(self._backoff_s, BACKOFF_FIRST_S, BACKOFF_MAX_S)

    def _create_link(self) -> Http2Link:
        return Http2Link(
            Http2Connection(client=True, streams_max=0), self, HELD_BYTES_MAX, self._ping_after_s
        )

    # --- called by links

    def on_connected(self, link: Http2Link) -> None:
        """Track a link whose transport is connected."""
        self._links[link] = None

    def on_settings(self, _link: Http2Link, _first: bool) -> None:
        """Wake the waiting calls, because the server's limits may have changed."""
        self._wake_all()

    def on_goaway(self, link: Http2Link) -> None:
        """Stop using a link that got GOAWAY. The next call opens a new one."""
        self._detach(link)

    def on_closed(self, link: Http2Link, _why: str) -> None:
        """Forget a link that has closed."""
        self._links.pop(link, None)
        self._detach(link)

    def _detach(self, link: Http2Link) -> None:
        if self._link is link:
            self._link = None
            self._wake_all()

    def on_stream_event(self, link: Http2Link, event: StreamEvent) -> None:
        """Deliver a stream event to its call."""
        call = link.streams.get(event.stream)
        if not isinstance(call, ClientCall):
            return
        if isinstance(event, DataReceived):
            try:
                call.deliver(event)
            except MessageError as error:
                call.fail(error.code, str(error))
        elif isinstance(event, HeadersReceived):
            call.headers(event)
        else:
            call.on_reset(event.code)
