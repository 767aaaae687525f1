"""A long-lived gRPC stream that delivers Raft messages to one peer in order, or drops them.

The send queue is bounded. When it is full, messages are dropped and the owner is notified; Raft
retransmits what matters. A broken stream is reopened after a short delay, and its queued messages
are dropped as stale.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from holdfast.api.transport.clientcall import BidirectionalCall
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.control.raft.messages import RaftMessage
from holdfast.control.raft.wire import codec

RECONNECT_DELAY_S = 0.05
"""The delay between attempts to open a stream."""
MESSAGES_MAX = 64
"""The most messages in one write."""
BYTES_MAX = 1 << 20
"""The size limit of one write, which always includes at least one message."""

StreamEnd = tuple[StatusCode, str]
"""The status code and message with which a stream ended."""


class PeerStream:
    """A one-way message stream to a peer. Run `run` as a task."""

    def __init__(
        self,
        open_call: Callable[[], BidirectionalCall[bytes, bytes]],
        waiting_max: int,
        on_broken: Callable[[StatusCode, str], None],
    ) -> None:
        """Create the stream, whose queue holds at most `waiting_max` messages.

        `on_broken` is called with the status whenever the stream breaks or fails to open.
        """
        self._open = open_call
        self._waiting_max = waiting_max
        self._broken = on_broken
        self._waiting: deque[RaftMessage] = deque()
        self._wake = asyncio.Event()  # wakes `run` for a new message or the end of the stream

    def put(self, message: RaftMessage) -> bool:
        """Queue a message. Return False if the queue is full and it was dropped."""
        if len(self._waiting) >= self._waiting_max:
            return False
        self._waiting.append(message)
        self._wake.set()
        return True

    async def run(self) -> None:
        """Send queued messages until cancelled."""
        while True:
            await self._wake.wait()
            call = self._open()
            reader = asyncio.create_task(self._until_ended(call))
            try:
                end = await self._send_loop(call, reader)
            finally:
                reader.cancel()
                call.cancel()
                await asyncio.gather(reader, return_exceptions=True)
            self._waiting.clear()
            self._wake.clear()
            self._broken(*end)
            await asyncio.sleep(RECONNECT_DELAY_S)

    async def _until_ended(self, call: BidirectionalCall[bytes, bytes]) -> StreamEnd:
        """Wait for the stream to end. The peer never responds, so any read result ends it."""
        try:
            await call.read()
        except RpcError as error:
            return _status_of(error)
        finally:
            self._wake.set()
        return StatusCode.OK, "the peer closed the stream"

    async def _send_loop(
        self, call: BidirectionalCall[bytes, bytes], reader: asyncio.Task[StreamEnd]
    ) -> StreamEnd:
        try:
            while not reader.done():
                while self._waiting and not reader.done():
                    await call.write(codec.encode(self._take()))
                self._wake.clear()
                if not reader.done():
                    await self._wake.wait()
        except RpcError as error:
            return _status_of(error)
        except asyncio.InvalidStateError:
            return StatusCode.OK, "the stream has ended"
        return reader.result()

    def _take(self) -> list[RaftMessage]:
        batch: list[RaftMessage] = []
        size = 0
        while self._waiting and len(batch) < MESSAGES_MAX:
            size += sum(len(entry.data) for entry in self._waiting[0].entries)
            if batch and size > BYTES_MAX:
                break
            batch.append(self._waiting.popleft())
        return batch


def _status_of(error: RpcError) -> StreamEnd:
    return error.code(), error.details() or str(error.code())
