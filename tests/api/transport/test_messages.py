"""Test the framing of length-prefixed gRPC messages in a byte stream."""

from __future__ import annotations

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.transport.messages import MessageError, MessageSplitter, frame_message
from holdfast.api.transport.status import StatusCode


@given(st.lists(st.binary(max_size=50)), st.lists(st.integers(1, 20)))
def test_any_chunking_gives_the_same_messages(messages: list[bytes], cuts: list[int]) -> None:
    """`cuts` holds the sizes of the first chunks. One more chunk has the remaining bytes."""
    framed = b"".join(frame_message(message) for message in messages)
    splitter, received, start = MessageSplitter(100), [], 0
    for chunk_size in [*cuts, len(framed) + 1]:
        received += splitter.split(framed[start : start + chunk_size])
        start += chunk_size
    assert received == messages
    assert splitter.held == 0


def test_incomplete_message_is_buffered() -> None:
    splitter = MessageSplitter(100)
    assert splitter.split(frame_message(b"abc") + b"\0\0") == [b"abc"]
    assert splitter.held == 2


def test_small_chunks_are_buffered_compactly() -> None:
    splitter = MessageSplitter(1 << 20)
    splitter.split(frame_message(bytes(100_000))[:5])
    for _ in range(90_000):
        splitter.split(b"x")
    assert sys.getsizeof(splitter._part) < 200_000


@pytest.mark.parametrize(
    ("data", "code", "expected_error"),
    [
        (b"\0\0\0\0\x65", StatusCode.RESOURCE_EXHAUSTED, r"larger than max \(101 vs. 100\)"),
        (b"\0\xff\xff\xff\xff", StatusCode.RESOURCE_EXHAUSTED, "larger"),
        (b"\1\0\0\0\1x", StatusCode.UNIMPLEMENTED, "compressed"),
    ],
)
def test_oversized_and_compressed_messages_are_rejected(
    data: bytes, code: StatusCode, expected_error: str
) -> None:
    with pytest.raises(MessageError, match=expected_error) as excinfo:
        MessageSplitter(100).split(data)
    assert excinfo.value.code == code
