"""An HTTP/2 connection on an asyncio transport, used by both the client and the server.

`Http2Link` feeds received bytes to the pure connection and passes its events to the owner, which is
a server or a channel. It writes pending output once per event loop iteration, however many calls
wrote. It sends keepalive pings when the peer has been silent.

A link's memory use is bounded by three limits: `held_bytes_max` for held bytes (input that was
received but not yet read), the 16 MiB flow control window, and BACKLOG_BYTES_MAX for unsent output.
"""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections.abc import Sequence
from typing import Any, Protocol, cast

from holdfast.api.transport import failures
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.http2.events import (
    Event,
    GoAwayReceived,
    Http2ProtocolError,
    PingAckReceived,
    SettingsReceived,
    StreamEvent,
    StreamReset,
)
from holdfast.api.transport.http2.frames import Http2ErrorCode
from holdfast.api.transport.stream import CallStream
from holdfast.system.process import concurrency

PREFACE_TIMEOUT_S = 10.0
"""How long a peer has to send its SETTINGS after the TLS handshake."""
PING_AFTER_S = 2.0
"""How long a Holdfast server may be silent during a call before the client pings it.

This lets a client that sends nothing, such as a watcher, detect a dead server. It must be short,
because a network proxy with a dead watch keeps routing requests to pods that are gone.
"""
PING_CLIENTS_AFTER_S = 20.0
"""The silence after which a server pings a client. A waiting Holdfast client pings earlier."""
IDLE_S = 20.0
"""A client link without calls is closed at the first keepalive check after this idle time."""
PING_THIRD_PARTY_AFTER_S = 310.0
"""The silence after which a third-party server is pinged.

gRPC servers close an idle connection that pings more often than every 5 minutes (gRPC proposal A8).
"""
PINGS_MAX = 2
"""The number of unanswered pings after which the peer is considered dead.

It is more than one so that, if this process was stalled, pending input is read between the pings.
"""
PING_TIMEOUT_S = 2.5
"""How long to wait for a ping's ACK, or half the keepalive interval if that is shorter."""
PROBE_AFTER_S = 0.4
"""How long the peer must have been silent for `probe` to ping it.

A client probes a server when a call is waiting for it and could be sent to another server instead.
"""
PROBE_TIMEOUT_S = 0.4
"""How long to wait for the ACK of a ping that `probe` sent."""
CLOSE_TIMEOUT_S = 0.5
"""How long `ended` waits for the peer to close its side of TLS."""
CLOSING_S_MAX = 5.0
"""How long after `close` the link is aborted if the transport has not finished closing."""
FLOOD_INTERVAL_S = 1.0
"""The interval at which the flood guard's budget is reset."""
WRITE_BUFFER_BYTES = 256 << 10
"""Stream writers wait while the transport has more than this buffered."""
BACKLOG_BYTES_MAX = 256 << 20
"""The link is aborted if more than this is buffered or blocked by the peer's windows."""
_PING = b"holdfast"


class LinkOwner(Protocol):
    """The server or channel that owns a link and receives its events."""

    def on_connected(self, link: Http2Link) -> None:
        """Handle a link whose transport, including TLS, is connected."""

    def on_settings(self, link: Http2Link, first: bool, /) -> None:
        """Handle the peer's SETTINGS. After the `first`, streams can be opened."""

    def on_stream_event(self, link: Http2Link, event: StreamEvent) -> None:
        """Handle an event on a stream."""

    def on_goaway(self, link: Http2Link) -> None:
        """Handle GOAWAY. The peer accepts no new streams, but finishes those it has accepted."""

    def on_closed(self, link: Http2Link, why: str, /) -> None:
        """Handle the end of the link. All of its streams have already been notified."""


class Http2Link(asyncio.Protocol):
    """One HTTP/2 connection and its streams, by stream ID."""

    def __init__(
        self,
        connection: Http2Connection,
        owner: LinkOwner,
        held_bytes_max: int,
        ping_after_s: float = PING_CLIENTS_AFTER_S,
    ) -> None:
        """Create an unconnected link.

        `held_bytes_max` limits unread input across all streams. `ping_after_s` is the silence
        before a keepalive ping.
        """
        self.connection = connection
        self.streams: dict[int, CallStream] = {}
        self.busy = 0  # the number of running server handlers, including those being cancelled
        self.held_bytes = 0
        self.held_bytes_max = held_bytes_max
        self.draining = False  # either side sent GOAWAY, so no new streams
        self.transport: asyncio.Transport | None = None
        # the peer's certificate, cached on first use
        self.peer: dict[str, list[bytes]] | None = None
        self.why = ""  # the reason why the link closed or is closing
        self._loop = asyncio.get_running_loop()
        self._owner = owner
        self._flushing = False
        self._paused = False
        self._closing = False  # further input is ignored
        self._writers: dict[int, list[Future[None]]] = {}  # writers that wait, by stream
        self._received_at = 0.0
        self._flood_reset_at = 0.0
        self._ping_after_s = ping_after_s
        self._stale_after_s = ping_after_s + IDLE_S
        self._pings = 0  # unanswered pings
        self._ping_timeout_s = PING_TIMEOUT_S
        self._timer: asyncio.TimerHandle | None = None
        self._closed: Future[None] = self._loop.create_future()  # set by connection_lost
        self.handshake: Future[str] = self._loop.create_future()
        """Resolves to "" on the peer's first SETTINGS, or to `why` if the link closes first."""

    # --- used by calls

    def flush(self) -> None:
        """Schedule the pending output to be written in the next event loop iteration."""
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._write)

    @property
    def is_stale(self) -> bool:
        """Whether the peer has been silent for longer than the keepalive check would allow.

        The event loop has then been blocked, as by a question or an editor. The peer has probably
        dropped the connection over unanswered pings, although that has not been read yet.
        """
        return self._loop.time() - self._received_at > self._stale_after_s

    def full(self, stream: int) -> bool:
        """Return whether a writer on this stream should wait."""
        return self._paused or self.connection.unsent(stream) > 0

    async def wait_writable(self, stream: int) -> None:
        """Wait until the stream is writable or has ended."""
        while stream in self.streams and self.full(stream):
            waiter: Future[None] = self._loop.create_future()
            self._writers.setdefault(stream, []).append(waiter)
            try:
                await waiter
            finally:
                waiters = self._writers.get(stream)
                if waiters is not None and waiter in waiters:
                    waiters.remove(waiter)

    def released(self, size: int) -> None:
        """Record that `size` held bytes were read, or dropped with their stream."""
        was_over_limit = self.held_bytes > self.held_bytes_max
        self.held_bytes -= size
        if was_over_limit and self.held_bytes <= self.held_bytes_max:
            self.connection.replenish_window()
            self.flush()

    def drain(self, code: Http2ErrorCode = Http2ErrorCode.NO_ERROR, text: str = "") -> None:
        """Send GOAWAY, and close once the last stream has ended."""
        if not self.draining:
            self.draining = True
            self.connection.send_goaway(code, text)
            self.flush()
        self.close_if_idle()

    def forget(self, stream: int) -> None:
        """Remove a stream that has ended."""
        removed = self.streams.pop(stream, None)
        if removed is not None:
            removed.release_held_bytes()
            if self._writers:
                self._wake(stream)
        if self.draining:
            self.close_if_idle()

    def close_if_idle(self) -> None:
        """Close a draining link if it has no streams left."""
        if not self.streams:
            self.close("the connection is no longer in use")

    def close(self, why: str) -> None:
        """Write the pending output, then close."""
        self.draining = True
        if self.transport is not None and not self._closing:
            self._closing = True
            self.why = self.why or why
            self._write()
            self.transport.close()
            self._set_timer(CLOSING_S_MAX, self._on_close_timeout)

    def abort(self, why: str) -> None:
        """Close immediately, discarding pending output."""
        self.draining = self._closing = True
        if self.transport is not None:
            self.why = self.why or why
            self.transport.abort()

    async def ended(self) -> None:
        """Wait until the link is closed, giving the peer CLOSE_TIMEOUT_S to shut down TLS."""
        try:
            async with concurrency.timeout(CLOSE_TIMEOUT_S):
                await concurrency.shield(self._closed)
        except TimeoutError:
            if self.transport is not None:  # otherwise it never connected
                self.abort("the peer did not close")
                await self._closed

    def transport_info(self, name: str) -> Any:
        """Return the transport's extra info, such as "peername" or "ssl_object"."""
        return self.transport.get_extra_info(name) if self.transport is not None else None

    # --- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start HTTP/2 on the connected transport."""
        self.transport = cast(asyncio.Transport, transport)  # uvloop's only duck-types it
        self.transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)
        self._received_at = self._flood_reset_at = self._loop.time()
        self._set_timer(PREFACE_TIMEOUT_S, self._check_keepalive)
        self.connection.start()
        self._write()
        self._owner.on_connected(self)

    def data_received(self, data: bytes) -> None:
        """Process bytes from the peer."""
        if self._closing:
            return
        connection = self.connection
        now = self._loop.time()
        if now - self._received_at > self._stale_after_s and connection.client and not self.streams:
            self.drain()  # It is stale, and its end may follow this old input.
            return
        self._received_at = now
        if now - self._flood_reset_at >= FLOOD_INTERVAL_S:
            self._flood_reset_at = now
            connection.flood_guard.reset_budget()
        try:
            events = connection.receive(data)
        except Http2ProtocolError as error:
            self._dispatch(error.events)
            connection.send_goaway(error.code, str(error))
            self.close(f"the peer violated the protocol: {error}")
            return
        self._dispatch(events)
        if self.held_bytes <= self.held_bytes_max:
            connection.replenish_window()
        if connection.out:
            self._write()
        for stream in connection.drained():
            if not self._paused:
                self._wake(stream)

    def pause_writing(self) -> None:
        """Pause stream writers, because the transport's buffer is full."""
        self._paused = True

    def resume_writing(self) -> None:
        """Resume stream writers."""
        self._paused = False
        for stream in list(self._writers):
            self._wake(stream)

    def eof_received(self) -> bool:
        """Close the transport, because a half-closed connection is of no use."""
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail every stream with the reason, and notify the owner."""
        connection = self.connection
        no_preface = connection.client and not connection.preface_received
        silent_tls = no_preface and self.transport_info("ssl_object") is not None
        self.transport = None
        connection.lost()
        self.draining = self._closing = True
        if self._timer is not None:
            self._timer.cancel()
        self.why = self.why or failures.describe_connection_loss(exc, silent_tls=silent_tls)
        for stream in list(self.streams.values()):
            stream.lost(self.why)
            self.forget(stream.number)
        self._finish_handshake(self.why)
        self._owner.on_closed(self, self.why)
        if not self._closed.done():
            self._closed.set_result(None)

    def _dispatch(self, events: Sequence[Event]) -> None:
        for event in events:
            if isinstance(event, StreamEvent):
                self._owner.on_stream_event(self, event)
            elif isinstance(event, PingAckReceived):
                self._pings = 0
            elif isinstance(event, SettingsReceived):
                if event.first:
                    self._finish_handshake("")
                    self._set_timer(self._ping_after_s, self._check_keepalive)
                self._owner.on_settings(self, event.first)
            else:
                self._on_goaway(event)

    def _on_goaway(self, event: GoAwayReceived) -> None:
        """Handle GOAWAY, refusing the streams that the peer did not process."""
        self.draining = True
        if event.code:
            text = event.text or failures.code_name(event.code)
            self.why = f"the peer closed the connection: {text}"
        if self.connection.client:
            for number in [n for n in self.streams if n > event.last_stream]:
                self._owner.on_stream_event(
                    self, StreamReset(number, Http2ErrorCode.REFUSED_STREAM)
                )
        self._owner.on_goaway(self)
        self.close_if_idle()

    def _write(self) -> None:
        self._flushing = False
        connection = self.connection
        out = connection.out
        if not out or self.transport is None:
            return
        data = out[0] if len(out) == 1 else b"".join(out)
        out.clear()
        self.transport.write(data)
        if not self._paused:
            connection.flood_guard.written()
        if self._paused or connection.unsent_bytes:
            backlog_bytes = connection.unsent_bytes + self.transport.get_write_buffer_size()
            if backlog_bytes > BACKLOG_BYTES_MAX:
                self.abort("the peer does not read what is sent to it")

    def _wake(self, stream: int) -> None:
        for waiter in self._writers.pop(stream, ()):
            if not waiter.done():
                waiter.set_result(None)

    def _set_timer(self, wait_s: float, callback: Any) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(wait_s, callback)

    def _on_close_timeout(self) -> None:
        self.abort("the peer did not close")

    def _check_keepalive(self) -> None:
        """Run the keepalive check: ping a silent peer, and abort if it does not respond."""
        if not self.connection.preface_received:
            self.abort(f"the peer sent no SETTINGS for {PREFACE_TIMEOUT_S:.0f} s")
            return
        quiet_s = self._loop.time() - self._received_at
        if quiet_s < self._ping_timeout_s:
            self._pings = 0
        if self._pings >= PINGS_MAX:
            self.abort(f"the peer has not answered for {quiet_s:.0f} s")
        elif self._pings:
            self._send_ping(self._ping_timeout_s)
        elif quiet_s < self._ping_after_s:
            self._set_timer(self._ping_after_s - quiet_s, self._check_keepalive)
        elif self.streams or not self.connection.client:
            self._send_ping(min(PING_TIMEOUT_S, self._ping_after_s / 2))
        elif quiet_s < IDLE_S:
            self._set_timer(self._ping_after_s, self._check_keepalive)
        else:
            self.drain()  # idle; the next call opens a new connection

    def probe(self) -> None:
        """Ping a silent peer now with a short timeout, because a call is waiting for it."""
        quiet_s = self._loop.time() - self._received_at
        is_probing = self._pings and self._ping_timeout_s == PROBE_TIMEOUT_S
        if self.connection.preface_received and not is_probing and quiet_s >= PROBE_AFTER_S:
            self._send_ping(PROBE_TIMEOUT_S)

    def _send_ping(self, timeout_s: float) -> None:
        self._pings += 1
        self._ping_timeout_s = timeout_s
        self.connection.send_ping(_PING)
        self._write()
        self._set_timer(timeout_s, self._check_keepalive)

    def _finish_handshake(self, reason: str) -> None:
        if not self.handshake.done():
            self.handshake.set_result(reason)
