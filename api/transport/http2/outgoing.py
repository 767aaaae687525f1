"""The sending half of an HTTP/2 connection, which queues frames for flow control.

A stream's data and trailers wait in its queue while its window or the connection's is closed. When
the connection window opens, streams send one frame each in round-robin order, so that a large
message does not delay small ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from holdfast.api.transport.http2 import fields, frames
from holdfast.api.transport.http2.windows import grow_window

_FRAME_BYTES_MAX = 256 << 10
"""The largest frame that we send even if the peer allows more: other streams wait behind it."""


class _Stream:
    """One stream's send state. The first buffer in `waiting` has been sent up to `offset`."""

    __slots__ = ("ended", "offset", "trailers", "unsent", "waiting", "window")

    def __init__(self, window: int) -> None:
        self.window = window
        self.waiting: deque[bytes] | None = None  # created on demand, as few streams ever block
        self.offset = 0
        self.unsent = 0
        self.trailers: bytes | None = None  # sent once the queue is empty
        self.ended = False  # no more data is accepted


class SendQueues:
    """Appends frames to `out` as flow control allows.

    `unsent_bytes` is the queued data of all streams. `drained` lists the streams whose queues a
    window update has emptied, and the caller clears it.
    """

    def __init__(self, out: list[bytes], on_stream_end: Callable[[int], None]) -> None:
        """Create the sender. `on_stream_end` is called once a stream's last frame is in `out`."""
        self.unsent_bytes = 0
        self.drained: list[int] = []
        self._out = out
        self._on_stream_ended = on_stream_end
        self._window = frames.WINDOW_DEFAULT
        self._stream_window = frames.WINDOW_DEFAULT
        self._frame_bytes = frames.FRAME_BYTES_DEFAULT
        self._table_bytes = fields.TABLE_BYTES_DEFAULT  # the peer's HPACK table size
        self._block_prefix = b""  # a prefix for the next header block
        self._streams: dict[int, _Stream] = {}
        self._blocked: dict[int, _Stream] = {}  # streams with queued data, in round-robin order

    def open(self, stream: int) -> None:
        """Register a stream on which we can send."""
        self._streams[stream] = _Stream(self._stream_window)

    def has(self, stream: int) -> bool:
        """Return whether our side of the stream is open or has queued data."""
        return stream in self._streams

    def close(self, stream: int) -> None:
        """Remove a stream and drop its queued data."""
        self._streams.pop(stream, None)
        state = self._blocked.pop(stream, None)
        if state is not None:
            self.unsent_bytes -= state.unsent

    def unsent(self, stream: int) -> int:
        """Return the bytes queued on a stream."""
        state = self._blocked.get(stream)
        return state.unsent if state is not None else 0

    def headers(self, stream: int, block: bytes, ended: bool) -> None:
        """Send headers. With `ended`, they are trailers and end the stream."""
        state = self._streams.get(stream)
        if state is None or state.ended:
            return
        state.ended = ended
        if state.waiting:
            assert ended, "only trailers come after data"
            state.trailers = block
            return
        self._send_field_block(stream, block, ended)

    def data(self, stream: int, data: bytes, ended: bool) -> None:
        """Send or queue data. With `ended`, it ends the stream."""
        state = self._streams.get(stream)
        if state is None or state.ended:
            return
        state.ended = ended
        size = len(data)
        if not state.waiting and (
            size <= min(state.window, self._window, self._frame_bytes) or not size
        ):
            state.window -= size
            self._window -= size
            flags = frames.END_STREAM if ended else 0
            self._out.append(frames.frame(frames.DATA, flags, stream, data))
            if ended:
                self._end(stream)
            return
        if state.waiting is None:
            state.waiting = deque()
        state.waiting.append(data)
        state.unsent += size
        self.unsent_bytes += size
        self._blocked[stream] = state
        while state.waiting and self._send_frame(stream, state):
            pass

    def window_grew(self, stream: int, amount: int) -> bool:
        """Apply a WINDOW_UPDATE. Return False if the window would overflow."""
        if stream == 0:
            window = grow_window(self._window, amount)
            if window is None:
                return False
            self._window = window
            self._send_blocked()
            return True
        state = self._streams.get(stream)
        if state is None:
            return True  # the stream has closed meanwhile
        window = grow_window(state.window, amount)
        if window is None:
            return False
        state.window = window
        if state.waiting:
            # Other queued streams are still blocked, by their own window or the connection's.
            while state.waiting and self._send_frame(stream, state):
                pass
            if not state.waiting:
                self.drained.append(stream)
        return True

    def stream_window(self, size: int) -> bool:
        """Apply SETTINGS_INITIAL_WINDOW_SIZE to new and existing streams.

        Return False if a window would overflow.
        """
        change, self._stream_window = size - self._stream_window, size
        for state in self._streams.values():
            window = grow_window(state.window, change)
            if window is None:
                return False
            state.window = window
        self._send_blocked()
        return True

    def frame_bytes(self, size: int) -> None:
        """Apply SETTINGS_MAX_FRAME_SIZE."""
        self._frame_bytes = min(size, _FRAME_BYTES_MAX)

    def table_bytes(self, size: int) -> None:
        """Apply SETTINGS_HEADER_TABLE_SIZE.

        We never use the peer's table, but if the peer shrinks it, our next block must start with a
        size update (RFC 7541 §4.2).
        """
        if size < self._table_bytes:
            self._table_bytes, self._block_prefix = 0, fields.NO_TABLE

    def _send_blocked(self) -> None:
        """Send one frame per stream in round-robin order, until the windows are closed."""
        pending = dict(self._blocked)
        while pending and self._window > 0:
            for stream, state in list(pending.items()):
                if self._window <= 0:
                    return
                if not self._send_frame(stream, state):
                    del pending[stream]
                elif not state.waiting:
                    del pending[stream]
                    self.drained.append(stream)
                else:  # move it to the back, so that another stream goes first next time
                    self._blocked[stream] = self._blocked.pop(stream)

    def _send_frame(self, stream: int, state: _Stream) -> bool:
        """Send one frame from a stream's queue. Return False if a window is closed."""
        assert state.waiting
        data, start = state.waiting[0], state.offset
        size = len(data) - start
        budget = max(0, min(state.window, self._window, self._frame_bytes))
        if size > budget:
            if not budget:
                return False
            size = budget
            state.offset += size
        else:
            state.waiting.popleft()
            state.offset = 0
        state.window -= size
        self._window -= size
        state.unsent -= size
        self.unsent_bytes -= size
        last = not state.waiting
        flags = frames.END_STREAM if last and state.ended and state.trailers is None else 0
        piece = data[start : start + size]
        self._out.append(frames.frame(frames.DATA, flags, stream, piece))
        if last:
            self._on_queue_emptied(stream, state)
        return True

    def _on_queue_emptied(self, stream: int, state: _Stream) -> None:
        """Unblock a stream whose queue is empty, and end it if it has trailers or no more data."""
        del self._blocked[stream]
        if state.trailers is not None:
            self._send_field_block(stream, state.trailers, True)
        elif state.ended:
            self._end(stream)

    def _send_field_block(self, stream: int, block: bytes, end_stream: bool) -> None:
        """Send a HEADERS frame, and CONTINUATION frames if the block does not fit."""
        flags = frames.END_STREAM if end_stream else 0
        size = self._frame_bytes
        if self._block_prefix:
            block, self._block_prefix = self._block_prefix + block, b""
        if len(block) <= size:
            flags |= frames.END_HEADERS
            self._out.append(frames.frame(frames.HEADERS, flags, stream, block))
        else:
            self._out.append(frames.frame(frames.HEADERS, flags, stream, block[:size]))
            for start in range(size, len(block), size):
                flags = frames.END_HEADERS if start + size >= len(block) else 0
                piece = block[start : start + size]
                self._out.append(frames.frame(frames.CONTINUATION, flags, stream, piece))
        if end_stream:
            self._end(stream)

    def _end(self, stream: int) -> None:
        del self._streams[stream]
        self._on_stream_ended(stream)
