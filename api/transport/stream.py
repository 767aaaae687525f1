"""The receiving half of a gRPC call, shared by client and server calls.

Received messages wait in a queue until they are read. Above WAITING_BYTES_MAX, the stream's flow
control window is not replenished, so the peer has to wait. `Http2Link.held_bytes` also counts the
unread bytes of all streams together, which bounds the memory that many slow readers can use.

A link (`Http2Link`) is one HTTP/2 connection on an asyncio transport.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from asyncio import Future
from collections import deque
from typing import TYPE_CHECKING

from holdfast.api.transport.http2.events import DataReceived
from holdfast.api.transport.messages import HEAD_BYTES, MessageError, MessageSplitter
from holdfast.api.transport.status import StatusCode

if TYPE_CHECKING:
    from holdfast.api.transport.link import Http2Link

WAITING_BYTES_MAX = 256 << 10
"""The limit on a stream's unread messages, in addition to its flow control window.

A single message may be larger than this.
"""
PART_BYTES_MAX = 64 << 10
"""The limit on a partial message while the link's `held_bytes` exceed its `held_bytes_max`."""


class CallStream(ABC):
    """The receiving half of a call. The link calls `deliver` and `lost`."""

    __slots__ = (
        "_held",
        "_owed",
        "_released",
        "_splitter",
        "_waiting",
        "_waiting_bytes",
        "link",
        "number",
        "over",
        "waiter",
    )

    def __init__(self, link: Http2Link, number: int, message_bytes_max: int) -> None:
        self.link = link
        self.number = number  # the HTTP/2 stream ID
        self.over = False  # no more data will arrive
        self.waiter: Future[None] | None = None  # resolved to wake the reader
        self._splitter = MessageSplitter(message_bytes_max)
        self._waiting: deque[bytes] | None = None  # an empty deque takes 760 bytes
        self._waiting_bytes = 0
        self._owed = 0  # window bytes not yet returned to the peer
        self._held = 0  # this stream's share of `link.held_bytes`, the received but unread bytes
        self._released = False  # whether `release_held_bytes` was called

    def deliver(self, event: DataReceived) -> None:
        """Handle received data. Raise MessageError if it is not an acceptable message."""
        link = self.link
        size = len(event.data)
        self._held += size
        link.held_bytes += size
        self._owed += event.size
        for message in self._splitter.split(event.data):
            if self._waiting is None:
                self._waiting = deque()
            self._waiting.append(message)
            self._waiting_bytes += len(message)
        if event.ended:
            if self._splitter.held:
                raise MessageError(StatusCode.INTERNAL, "the stream ended within a message")
            self.over = True
        elif link.held_bytes > link.held_bytes_max and self._splitter.held > PART_BYTES_MAX:
            raise MessageError(
                StatusCode.RESOURCE_EXHAUSTED, "too much unread data on this connection"
            )
        else:
            self._replenish_window()
        if self._waiting or event.ended:
            self.wake()

    def take(self) -> bytes | None:
        """Remove and return the next queued message, or None."""
        if not self._waiting:
            return None
        message = self._waiting.popleft()
        if not self._waiting:
            self._waiting = None
        size = len(message)
        self._waiting_bytes -= size
        if not self._released:
            self._held -= size + HEAD_BYTES
            self.link.released(size + HEAD_BYTES)
            if self._owed:
                self._replenish_window()
        return message

    def release_held_bytes(self) -> None:
        """Stop counting this ended stream's unread bytes against the link."""
        self._released = True
        if self._held:
            self.link.released(self._held)
            self._held = 0

    async def wait(self) -> None:
        """Wait for a message or the end of the stream. A call can have only one reader."""
        if self._waiting or self.over:
            return
        assert self.waiter is None, "a call can have only one reader"
        self.waiter = asyncio.get_running_loop().create_future()
        try:
            await self.waiter
        finally:
            self.waiter = None

    def wake(self) -> None:
        """Wake the reader, if one is waiting."""
        if self.waiter is not None and not self.waiter.done():
            self.waiter.set_result(None)

    @abstractmethod
    def lost(self, why: str) -> None:
        """Handle the loss of the connection."""

    def _replenish_window(self) -> None:
        if self._owed and self._waiting_bytes <= WAITING_BYTES_MAX:
            connection = self.link.connection
            connection.read(self.number, self._owed)  # reports these bytes as consumed
            self._owed = 0
            if connection.out:
                self.link.flush()
