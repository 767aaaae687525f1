"""Pace TLS handshakes, so that they take only a share of each event loop iteration.

A handshake takes 2 to 5 ms of CPU, so hundreds at once would stall all established connections.
Until its handshake completes, a connection's input waits in one shared queue; afterwards it goes
directly to the loop's TLS layer. Only received bytes are queued, so a silent, distant or stalled
client delays nobody.

Thousands of nodes connect at once after a leader change, and each gives up after a few seconds. In
order of arrival, every handshake would begin just as its client gives up. So handshakes that have
begun come first, and while the queue is overloaded, the newest connection is served next.

This relies on the undocumented `SSLProtocol`, so the tests cover both uvloop and asyncio.
"""

from __future__ import annotations

import asyncio
import ssl
from asyncio import sslproto
from collections import deque
from collections.abc import Callable
from typing import Any, cast

import uvloop

from holdfast.api.transport.bulk_writes import RecordPath

HANDSHAKE_S = 20.0
"""A connection whose handshake does not complete within this time is closed."""
SLICE_S = 0.003
"""How long handshakes may take in one iteration of the event loop."""
OVERLOADED_S = 0.5
"""The queue is overloaded while a new connection has waited for longer than this."""
OVERLOADED_SLICE_S_MAX = 0.05
"""An overloaded queue may take half as long as the rest of the iteration did, up to this."""


class HandshakeQueue:
    """The protocol factory of a plain TCP listener. It adds TLS to each connection."""

    def __init__(
        self,
        tls: ssl.SSLContext,
        protocol: Callable[[], asyncio.Protocol],
        timeout_s: float = HANDSHAKE_S,
    ) -> None:
        """`protocol` creates the protocol that runs inside TLS."""
        self.timeout_s = timeout_s
        self.loop = asyncio.get_running_loop()
        self.in_progress: set[asyncio.Transport] = set()
        self._tls = tls
        self._protocol = protocol
        self._begun: deque[_Handshake] = deque()
        self._new: deque[tuple[float, _Handshake]] = deque()  # with the time of their first input
        self._worked_until = 0.0

    def __call__(self) -> asyncio.Protocol:
        return _Handshake(self)

    def close(self) -> None:
        """Abort the handshakes in progress."""
        for transport in list(self.in_progress):
            transport.abort()

    def new_tls_protocol(
        self, handshake_done: asyncio.Future[None], tcp: asyncio.Transport | None = None
    ) -> asyncio.BufferedProtocol:
        """Return the loop's own TLS protocol, which resolves `handshake_done` after the handshake.

        `start_tls` is not usable here, because it cannot take bytes that were already read. Given
        the connection's transport `tcp`, the protocol can be written to by a `BulkWriter`.
        """
        context = self._tls if tcp is None else RecordPath(self._tls, tcp)
        module: Any = uvloop.loop if isinstance(self.loop, uvloop.Loop) else sslproto
        protocol = module.SSLProtocol(
            self.loop, self._protocol(), context, handshake_done, server_side=True
        )
        return cast(asyncio.BufferedProtocol, protocol)

    def enqueue(self, handshake: _Handshake, data: bytes) -> None:
        """Queue received bytes for a handshake."""
        handshake.received.append(data)
        if len(handshake.received) > 1:
            return
        if not self._begun and not self._new:
            self.loop.call_soon(self._work)
        if handshake.has_begun:
            self._begun.append(handshake)
        else:
            self._new.append((self.loop.time(), handshake))

    def _work(self) -> None:
        now, slice_s = self.loop.time(), SLICE_S
        if self._is_overloaded():
            slice_s = max(SLICE_S, min((now - self._worked_until) / 2, OVERLOADED_SLICE_S_MAX))
        ends_at = now + slice_s
        try:
            while (self._begun or self._new) and self.loop.time() < ends_at:
                self._take_next().step()
        finally:
            self._worked_until = self.loop.time()
            if self._begun or self._new:
                self.loop.call_soon(self._work)

    def _take_next(self) -> _Handshake:
        if self._begun:
            return self._begun.popleft()
        if self._is_overloaded() and not self._new[0][1].is_closed():
            return self._new.pop()[1]
        return self._new.popleft()[1]

    def _is_overloaded(self) -> bool:
        return bool(self._new) and self.loop.time() - self._new[0][0] > OVERLOADED_S


class _Handshake(asyncio.Protocol):
    """Sits between a connection and its TLS layer until the handshake completes."""

    def __init__(self, owner: HandshakeQueue) -> None:
        self._owner = owner
        self._handshake_done: asyncio.Future[None] = owner.loop.create_future()
        self._tls: asyncio.BufferedProtocol | None = None  # created on first input: it is large
        self.received: list[bytes] = []  # at most two reads

    @property
    def has_begun(self) -> bool:
        """Whether the TLS layer has received input."""
        return self._tls is not None

    def is_closed(self) -> bool:
        """Return whether the connection is closed or closing."""
        return self._transport.is_closing()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._timer = self._owner.loop.call_later(self._owner.timeout_s, self._transport.abort)
        self._owner.in_progress.add(self._transport)

    def data_received(self, data: bytes) -> None:
        # A new connection is read further, so that no work is done for a client that has left.
        if self.has_begun or self.received:
            self._transport.pause_reading()
        self._owner.enqueue(self, data)

    def step(self) -> None:
        """Feed the input to the TLS layer, which closes the connection if the handshake fails."""
        received, self.received = self.received, []
        if self.is_closed():
            return
        if self._tls is None:
            self._tls = self._owner.new_tls_protocol(self._handshake_done, self._transport)
            self._tls.connection_made(self._transport)
        for data in received:
            if not self.is_closed():
                memoryview(self._tls.get_buffer(len(data)))[: len(data)] = data
                self._tls.buffer_updated(len(data))
        succeeded = self._handshake_done.done() and self._handshake_done.exception() is None
        if self.is_closed():
            return
        if succeeded:
            self._stop_tracking()
            self._transport.set_protocol(self._tls)
        self._transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_tracking()
        self._handshake_done.cancel()
        if self._tls is not None:
            self._tls.connection_lost(exc)

    def _stop_tracking(self) -> None:
        self._timer.cancel()
        self._owner.in_progress.discard(self._transport)
