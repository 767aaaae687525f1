"""gRPC message framing: each message has a five-byte prefix with a flag and a length.

See "Length-Prefixed-Message" in the gRPC over HTTP/2 specification.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import struct

from holdfast.api.transport.status import StatusCode

HEAD_BYTES = 5
_prefix = struct.Struct(">BL")


class MessageError(Exception):
    """The peer sent an unacceptable message. `code` is the status that ends the call."""

    def __init__(self, code: StatusCode, text: str) -> None:
        super().__init__(text)
        self.code = code


def frame_message(data: bytes) -> bytes:
    """Return an uncompressed message with its length prefix."""
    return _prefix.pack(0, len(data)) + data


class MessageSplitter:
    """Splits the bytes of one stream into messages."""

    __slots__ = ("_bytes_max", "_needed", "_part")

    def __init__(self, bytes_max: int) -> None:
        """Create a splitter for messages of at most `bytes_max` bytes."""
        self._bytes_max = bytes_max
        # A partial message is kept in one buffer, so that tiny fragments cannot take more memory
        # than the bytes received.
        self._part = bytearray()
        self._needed = 0  # the size that the partial message must reach before it is parsed again

    @property
    def held(self) -> int:
        """The size of the partial message in bytes."""
        return len(self._part)

    def split(self, data: bytes) -> list[bytes]:
        """Add data, and return the messages that are now complete. Raises MessageError."""
        if self._part:
            self._part += data
            if len(self._part) < self._needed:
                return []
            data = bytes(self._part)
            self._part = bytearray()
        messages = []
        start, end = 0, len(data)
        self._needed = HEAD_BYTES
        while end - start >= HEAD_BYTES:
            compressed, size = _prefix.unpack_from(data, start)
            if compressed or size > self._bytes_max:
                self._reject(compressed, size)
            after = start + HEAD_BYTES + size
            if after > end:
                self._needed = HEAD_BYTES + size
                break
            messages.append(data[start + HEAD_BYTES : after])
            start = after
        if start < end:
            self._part += data[start:] if start else data
        return messages

    def _reject(self, compressed: int, size: int) -> None:
        if compressed:
            raise MessageError(StatusCode.UNIMPLEMENTED, "compressed messages are not supported")
        text = f"Received message larger than max ({size} vs. {self._bytes_max})"
        raise MessageError(StatusCode.RESOURCE_EXHAUSTED, text)
