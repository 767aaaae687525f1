"""The gRPC server: it listens on addresses and dispatches calls to handlers by method path.

It takes its services as the tables of `handlers`. Each call runs in its own task, which is
cancelled when the client disconnects or the deadline passes.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
import ssl
import weakref
from asyncio import Task
from collections.abc import Iterable
from typing import NamedTuple

import structlog

from holdfast.api.transport import metadata
from holdfast.api.transport.acceptor import Acceptor, ProtocolFactory, close_all
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.handshakes import HandshakeQueue
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.http2.events import (
    DataReceived,
    HeadersReceived,
    StreamEvent,
    StreamReset,
)
from holdfast.api.transport.link import Http2Link
from holdfast.api.transport.messages import MessageError
from holdfast.api.transport.pacing import CallPacer
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import StatusCode
from holdfast.system.process import concurrency

HANDSHAKE_TIMEOUT_S = 10.0
BACKLOG = 4096
HANDLERS_END_S = 2.0
"""How long `stop` waits for cancelled handlers. Any that keep running are logged."""

log = structlog.get_logger()


class GrpcServerLimits(NamedTuple):
    """The limits that a server imposes on clients."""

    streams: int = 2048
    """Concurrent calls per connection. Twice as many handlers may run, counting cancelled ones."""
    request_bytes: int = 4 << 20
    """The size of one request message."""
    held_bytes: int = 128 << 20
    """The size of the requests per connection that no handler has read yet."""
    connections: int = 16_384
    """Connections per server."""


class GrpcServer:
    """A gRPC server on any number of addresses. Add services, then `listen`, and finally `stop`."""

    def __init__(self, bounds: GrpcServerLimits = GrpcServerLimits()) -> None:  # noqa: B008  # immutable
        self.pacer = CallPacer()
        self._limits = bounds
        self._methods: dict[str, MethodHandler] = {}  # by path
        self._links: dict[Http2Link, None] = {}
        self._tasks: dict[Task[None], None] = {}  # handlers, including those of closed links
        self._handshaking: weakref.WeakSet[Http2Link] = (
            weakref.WeakSet()
        )  # links still in the TLS handshake
        self._handshake_queues: list[HandshakeQueue] = []
        self._listeners: list[Acceptor] = []
        self._ended = asyncio.Event()  # set when `stop` has finished
        self._all_ended = asyncio.Event()  # set when no handler is left
        self._idle: asyncio.Event | None = None  # during `stop`: set when no link is left

    def add_services(self, services: Iterable[ServiceHandler]) -> None:
        """Serve the methods of `services`. Several of them may each have a part of one service."""
        for service in services:
            for name, handler in service.methods.items():
                path = service.path(name)
                assert path not in self._methods, f"{path} has two handlers"
                self._methods[path] = handler

    async def listen(self, address: str, tls: ssl.SSLContext | None = None) -> str:
        """Listen on "host:port" or "unix:/path", and return the bound address.

        Port 0 picks a free port. Raises OSError if the address cannot be bound.
        """
        loop = asyncio.get_running_loop()
        accept: ProtocolFactory = self._link
        if tls is not None:
            accept = HandshakeQueue(tls, self._link, HANDSHAKE_TIMEOUT_S)
            self._handshake_queues.append(accept)
        if address.startswith("unix:"):
            path = address.removeprefix("unix:")
            server = await loop.create_unix_server(accept, path, start_serving=False)
        else:
            host, _, port = address.rpartition(":")
            server = await loop.create_server(
                accept, host.strip("[]"), int(port), start_serving=False
            )
            address = f"{host}:{server.sockets[0].getsockname()[1]}"
        self._listeners.append(Acceptor(server, accept, BACKLOG))
        return address

    async def stop(self, grace_s: float | None = None) -> None:
        """Stop accepting calls, wait up to `grace_s` for running ones, then cancel them.

        This returns within `grace_s`, plus HANDLERS_END_S, plus half a second, whatever clients and
        handlers do.
        """
        if self._idle is None:
            self._idle = asyncio.Event()
        listeners, self._listeners = self._listeners, []
        await close_all(listeners)
        for link in list(self._links):
            link.drain()
        if self._links and grace_s:
            try:
                async with concurrency.timeout(grace_s):
                    await self._idle.wait()
            except TimeoutError:
                pass  # the grace period is over
        for link in list(self._links):
            for call in list(link.streams.values()):
                assert isinstance(call, ServerCall)
                call.end(StatusCode.UNAVAILABLE, "the server is stopping")
        for queue in self._handshake_queues:
            queue.close()
        links = [*self._links, *self._handshaking]
        for link in links:
            link.close("the server is stopping")
        await self._handlers_end()
        await asyncio.gather(*(link.ended() for link in links))
        self._ended.set()

    async def _handlers_end(self) -> None:
        """Cancel the remaining handlers and wait for them, with a timeout that `gather` lacks."""
        for task in list(self._tasks):
            task.cancel()
        try:
            async with concurrency.timeout(HANDLERS_END_S):
                while self._tasks:
                    self._all_ended.clear()
                    await self._all_ended.wait()
        except TimeoutError:
            remaining = [str(task.get_coro()) for task in self._tasks]
            log.error("handlers did not end when cancelled", handlers=remaining)

    async def wait_for_termination(self) -> None:
        """Wait until `stop` has finished."""
        await self._ended.wait()

    def streams(self) -> list[ServerCall]:
        """Return the streaming calls in progress."""
        calls = [call for link in self._links for call in link.streams.values()]
        return [call for call in calls if isinstance(call, ServerCall) and call.is_streaming]

    def _link(self) -> Http2Link:
        bounds = self._limits
        connection = Http2Connection(client=False, streams_max=bounds.streams)
        link = Http2Link(connection, self, bounds.held_bytes)
        self._handshaking.add(link)
        return link

    # --- called by links

    def on_connected(self, link: Http2Link) -> None:
        """Accept a new connection, unless the server is stopping or full."""
        self._handshaking.discard(link)
        self._links[link] = None
        if self._idle is not None:
            link.abort("the server is stopping")
        elif len(self._links) > self._limits.connections:
            link.abort("too many connections")

    def on_settings(self, _link: Http2Link, _first: bool) -> None:
        """Ignore a client's SETTINGS, which the HTTP/2 connection applies itself."""

    def on_closed(self, link: Http2Link, _why: str) -> None:
        """Forget a closed connection."""
        self._links.pop(link, None)
        if self._idle is not None and not self._links:
            self._idle.set()

    def on_goaway(self, link: Http2Link) -> None:
        """Ignore a client's GOAWAY."""

    def on_stream_event(self, link: Http2Link, event: StreamEvent) -> None:
        """Start a call, or deliver a stream event to it."""
        call = link.streams.get(event.stream)
        if isinstance(event, DataReceived):
            if isinstance(call, ServerCall):
                _deliver(call, event)
        elif isinstance(event, HeadersReceived):
            if call is None:
                self._begin(link, event)
            elif isinstance(call, ServerCall) and event.ended:
                _deliver(call, DataReceived(event.stream, b"", True, 0))
        elif isinstance(event, StreamReset) and isinstance(call, ServerCall):
            call.cancelled_by_peer()

    # --- called by calls

    def handler_started(self, task: Task[None], link: Http2Link) -> None:
        """Track a handler's task. The event loop holds only a weak reference to it."""
        self._tasks[task] = None
        link.busy += 1

    def handler_finished(self, task: Task[None], link: Http2Link) -> None:
        """Forget a handler's task that has finished."""
        del self._tasks[task]
        link.busy -= 1
        if not self._tasks:
            self._all_ended.set()

    def _begin(self, link: Http2Link, event: HeadersReceived) -> None:
        request = metadata.parse_request(event.block)
        call = ServerCall(link, event.stream, request, self, self._limits.request_bytes)
        link.streams[event.stream] = call
        if request.reject_status:
            call.reject(request.reject_status)
            return
        if link.busy >= 2 * self._limits.streams:
            call.end(StatusCode.RESOURCE_EXHAUSTED, "too many calls are being cancelled")
            return
        handler = self._methods.get(request.path)
        if handler is None:
            call.end(StatusCode.UNIMPLEMENTED, "Method not found!")
            return
        call.begin(handler)
        if event.ended:
            _deliver(call, DataReceived(event.stream, b"", True, 0))


def _deliver(call: ServerCall, event: DataReceived) -> None:
    try:
        call.deliver(event)
    except MessageError as error:
        call.end(error.code, str(error))
        return
    call.maybe_start()
