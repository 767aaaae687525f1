"""Dial-back streams, which connect a client's logs, exec or similar call to the pod's node.

Nodes serve no requests, so the node opens the stream. `StreamBroker.open` sends a one-time
ticket over the node's session and waits for the node to dial. `serve_dial` accepts that call and
keeps it open while the client's call reads and writes it. Nothing is buffered: a frame is read from
one side only after the other has taken the previous one, so flow control works end to end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from holdfast.api import grpc_status as errors
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.sessions.session import DuplexStream, read_first
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.tickets import LIFETIME_S, TICKET_BYTES, StreamTickets
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import wait_for_event

FRAME_BYTES_MAX = 64 << 10
BREAK_KNOWN_S = 0.05
"""How long to wait at the end of a stream for a cancellation, which would mean that it broke.

gRPC delivers a cancellation within about 2 ms.
"""


class CancellableStream(DuplexStream, Protocol):
    """A stream that can be aborted at once, as the server calls of `api.transport` can."""

    def cancel(self) -> None: ...


class DialBackStream:
    """A stream that a node has dialed, lent to the client's call until that calls `finish`."""

    def __init__(self, node: str, stream: CancellableStream) -> None:
        self.node = node
        self._on_finish: list[Callable[[], None]] = []
        self._stream = stream
        self._finished = asyncio.Event()  # set by the client's call; `hold` waits for it
        self._broken = asyncio.Event()  # set by `hold`; `read` waits for it

    async def hold(self) -> None:
        """Keep the node's call open until the client's call has finished."""
        try:
            await self._finished.wait()
        except asyncio.CancelledError:
            self._broken.set()
            raise

    async def read(self) -> wire.Frame | None:
        """Return the node's next frame, or None if it has ended the stream normally.

        Raises the ApiError that the node sent, or Unavailable if the stream broke.
        """
        frame = await self._stream.read()
        if not isinstance(frame, wire.Frame):
            await self._end()
            return None
        if frame.error:
            raise errors.parse_status(frame.error)
        frame.ClearField("ticket")
        return frame

    async def read_reply(self, bytes_max: int) -> bytes | None:
        """Return the data up to a frame with `end`, or None if it is incomplete or too large.

        Raises ApiError as `read` does.
        """
        data = bytearray()
        while len(data) <= bytes_max and (frame := await self.read()) is not None:
            data += frame.data
            if frame.end:
                return bytes(data)
        return None

    async def _end(self) -> None:
        """Handle the end of the node's frames.

        Raises ApiError if the stream broke instead of ending.
        """
        await wait_for_event(self._broken, BREAK_KNOWN_S)
        if self._broken.is_set():
            raise ApiError(Reason.UNAVAILABLE, f'the stream from node "{self.node}" broke off')

    async def write(self, frame: wire.Frame) -> None:
        """Send a frame to the node, waiting for its flow control."""
        if not self._broken.is_set():
            await self._stream.write(frame)

    def finish(self) -> None:
        """Let the node's call end, because the client's call has finished."""
        if not self._finished.is_set():
            self._finished.set()
            for callback in self._on_finish:
                callback()

    def on_finish(self, callback: Callable[[], None]) -> None:
        """Register a function that `finish` calls once."""
        self._on_finish.append(callback)

    def cut(self) -> None:
        """Abort the stream, so that the node notices at once even if it is not reading."""
        self._stream.cancel()


class StreamBroker:
    """Issues tickets to nodes, and matches the streams that they dial to the waiting callers."""

    def __init__(self, sessions: NodeSessions, random_bytes: Callable[[int], bytes]) -> None:
        """`random_bytes` generates ticket ids, which must be unpredictable.

        Pass a secure source such as `secrets.token_bytes`.
        """
        self._sessions = sessions
        self._random_bytes = random_bytes
        self._tickets: StreamTickets[asyncio.Future[DialBackStream]] = StreamTickets()

    async def open(self, node: str, ticket: wire.Ticket) -> DialBackStream:
        """Have the node dial a stream for the request in `ticket`, whose id is set here.

        The caller must `finish` the stream. Raises ApiError: Unavailable if the node has no
        session, Timeout if it does not dial, or TooManyRequests.
        """
        session = self._sessions.get(node)
        if session is None:
            raise ApiError(Reason.UNAVAILABLE, f'node "{node}" is not connected')
        loop = asyncio.get_running_loop()
        ticket.id = self._random_bytes(TICKET_BYTES)
        waiter: asyncio.Future[DialBackStream] = loop.create_future()
        self._tickets.issue(ticket.id, node, waiter, loop.time())
        try:
            async with concurrency.timeout(LIFETIME_S):
                await session.send(wire.ControlMessage(ticket=ticket))
                return await waiter
        except BaseException as error:
            _release(waiter)
            if isinstance(error, TimeoutError):
                message = f'node "{node}" did not open the stream within {LIFETIME_S:g} s'
                raise ApiError(Reason.TIMEOUT, message) from None
            if isinstance(error, asyncio.InvalidStateError | ConnectionError):  # The session ended.
                raise ApiError(Reason.UNAVAILABLE, f'node "{node}" is not connected') from None
            raise
        finally:
            self._tickets.withdraw(ticket.id)

    async def serve_dial(self, identity: Identity, stream: CancellableStream) -> None:
        """Serve one Dial call of a node until the client's call has finished.

        Raises ApiError: Forbidden if the caller is not a node with a valid ticket, or Timeout if no
        first frame arrives.
        """
        first = await _read_first_frame(stream)
        now = asyncio.get_running_loop().time()
        waiter = self._tickets.redeem(first.ticket, identity.node, now)
        if waiter.done():
            return
        node_stream = DialBackStream(identity.node, stream)
        waiter.set_result(node_stream)
        await node_stream.hold()


def _release(waiter: asyncio.Future[DialBackStream]) -> None:
    """Cancel the wait for a stream, and finish the stream if it has just arrived."""
    if not waiter.cancel() and not waiter.cancelled():
        waiter.result().finish()


async def _read_first_frame(stream: DuplexStream) -> wire.Frame:
    """Read the first frame of a dialed stream, which carries the ticket."""
    frame = await read_first(stream, "no first frame arrived")
    if not isinstance(frame, wire.Frame):
        raise ApiError(Reason.BAD_REQUEST, "the first frame must carry the ticket")
    return frame
