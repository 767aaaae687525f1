"""Delimits the messages of repository_relay.proto in a stream of bytes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from google.protobuf.message import Message

PREFIX_BYTES = 4
FRAME_BYTES_MAX = 64 << 10
MESSAGE_BYTES_MAX = 256 << 20
"""restic's packs have about 16 MiB, unless one holds the listing of a huge directory."""


def encode(message: Message) -> bytes:
    """Return a message with its length in front."""
    data = message.SerializeToString()
    return len(data).to_bytes(PREFIX_BYTES) + data


def frames(message: Message) -> Iterator[bytes]:
    """Yield an encoded message in parts that each fit into a frame."""
    data = encode(message)
    for start in range(0, len(data), FRAME_BYTES_MAX):
        yield data[start : start + FRAME_BYTES_MAX]


def length_of(data: bytes | bytearray) -> int:
    """Return the length that the start of an encoded message announces. Raises ValueError."""
    length = int.from_bytes(data[:PREFIX_BYTES])
    if length > MESSAGE_BYTES_MAX:
        raise ValueError(f"a message exceeds {MESSAGE_BYTES_MAX} bytes")
    return length
