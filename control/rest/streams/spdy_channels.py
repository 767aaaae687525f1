"""Exec and attach over SPDY, which kubectl uses up to version 1.30.

The client first opens one SPDY stream for each channel, with a header that gives its type. This
module translates between those streams and the messages of the WebSocket protocol (the module
`channels`), in which the first byte of each message names its channel.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping

from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import spdy
from holdfast.control.rest.messages import UpgradedSocket
from holdfast.control.rest.streams import channels
from holdfast.system.process import concurrency

OPENING_S = 30.0
"""The time a client has to open its streams before it is disconnected, as in Kubernetes."""
VERSION = channels.V4
"""The protocol version that is negotiated with SPDY clients."""
PROTOCOL = f"SPDY/3.1+{VERSION}"
TYPES = {
    "error": channels.ERROR,
    "resize": channels.RESIZE,
    "stderr": channels.STDERR,
    "stdin": channels.STDIN,
    "stdout": channels.STDOUT,
}


async def write_stream(
    socket: UpgradedSocket, framing: spdy.SpdyConnection, stream: int, data: bytes, end: bool
) -> None:
    """Send data on one SPDY stream, in as many frames as it needs."""
    for start in range(0, max(1, len(data)), spdy.DATA_BYTES_MAX):
        stop = start + spdy.DATA_BYTES_MAX
        await socket.send(framing.send(stream, data[start:stop], end=end and stop >= len(data)))


class SpdyChannels:
    """Presents a SPDY connection as a socket that speaks the v5 channel protocol.

    The client speaks v4, but can close stdin by ending its stream. Among the channel protocols,
    only v5 has a message for that.
    """

    protocol = channels.V5

    def __init__(self, raw: UpgradedSocket) -> None:
        self._raw = raw
        self._framing = spdy.SpdyConnection()
        self._streams: dict[int, int] = {}  # the stream of each channel
        self._channels: dict[int, int] = {}  # the channel of each stream
        self._received: deque[bytes] = deque()

    async def open(self, expected: Mapping[str, bool]) -> None:
        """Wait until the client has opened as many streams as `expected` has true values.

        As in Kubernetes, their types may differ: some clients ask for a terminal, but open a stream
        for stderr instead of one for resizing.

        Raises ApiError if it disconnects, opens an unknown stream or takes too long.
        """
        try:
            async with concurrency.timeout(OPENING_S):
                while len(self._streams) < sum(expected.values()):
                    if not await self._read():
                        message = "the client did not open all of its streams"
                        raise ApiError(Reason.BAD_REQUEST, message)
        except TimeoutError:
            message = f"the client took longer than {OPENING_S:g} s to open its streams"
            raise ApiError(Reason.TIMEOUT, message) from None

    async def receive(self) -> bytes | None:
        while not self._received:
            if not await self._read():
                return None
        return self._received.popleft()

    async def send(self, data: bytes) -> None:
        channel, text = data[0], data[1:]
        if channel == channels.ERROR:  # the final message
            for other in (channels.STDOUT, channels.STDERR):
                await self._write(other, b"", end=True)
        if text:
            await self._write(channel, text, end=channel == channels.ERROR)

    async def _write(self, channel: int, text: bytes, *, end: bool = False) -> None:
        if (stream := self._streams.get(channel)) is not None:
            await write_stream(self._raw, self._framing, stream, text, end)

    async def _read(self) -> bool:
        """Process the next input.

        Returns False if the client disconnected or broke the protocol.
        """
        data = await self._raw.receive()
        if data is None:
            return False
        for event in self._framing.receive(data):
            if isinstance(event, spdy.SpdyStreamOpened):
                channel = TYPES.get(event.headers.get("streamtype", ""))
                if channel is None or channel in self._streams:
                    return False
                self._streams[channel], self._channels[event.stream] = event.stream, channel
                await self._raw.send(self._framing.accept(event.stream))
            elif isinstance(event, spdy.SpdyData):
                self._queue_data(event)
            elif event.stream == 0:  # the whole SPDY connection has ended
                return False
        if self._framing.replies:
            replies, self._framing.replies = self._framing.replies, b""
            await self._raw.send(replies)
        return True

    def _queue_data(self, event: spdy.SpdyData) -> None:
        """Queue SPDY data as channel messages in `_received`, from which `receive` returns them."""
        channel = self._channels.get(event.stream)
        if channel is None:
            return
        if event.data:
            self._received.append(bytes((channel,)) + event.data)
        if event.end and channel == channels.STDIN:
            self._received.append(bytes((channels.CLOSE, channel)))
