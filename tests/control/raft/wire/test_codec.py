"""Tests for the wire encoding of Raft messages: round trips and invalid input."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.raft.v1 import raft_pb2
from holdfast.control.raft.messages import (
    ConfState,
    EntryType,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.wire import codec

numbers = st.integers(0, 2**64 - 1)
ids = st.lists(numbers, max_size=3).map(tuple)
entries = st.builds(RaftEntry, numbers, numbers, st.sampled_from(EntryType), st.binary(max_size=20))
snapshots = st.builds(
    RaftSnapshot, numbers, numbers, st.builds(ConfState, ids, ids, ids, ids, st.booleans()),
    st.binary(max_size=5),
)  # fmt: skip
messages = st.builds(
    RaftMessage,
    st.sampled_from(MessageType),
    to=numbers,
    sender=numbers,
    term=numbers,
    log_term=numbers,
    index=numbers,
    entries=st.lists(entries, max_size=3),
    commit=numbers,
    snapshot=st.none() | snapshots,
    reject=st.booleans(),
    reject_hint=numbers,
    context=st.binary(max_size=5),
)


@given(st.lists(messages, max_size=3))
def test_messages_round_trip(sent: list[RaftMessage]) -> None:
    assert codec.decode(codec.encode(sent)) == sent


@given(st.lists(messages, max_size=3), st.binary(max_size=20))
def test_encoding_matches_protobuf(sent: list[RaftMessage], end: bytes) -> None:
    sent.append(RaftMessage(MessageType.APP, entries=[RaftEntry(1, 1, data=300 * b"x" + end)]))
    written = raft_pb2.Messages.FromString(codec.encode(sent))
    assert written == raft_pb2.Messages(messages=map(codec.to_proto, sent))


@given(st.binary(max_size=60))
def test_arbitrary_bytes_decode_or_raise_a_codec_error(data: bytes) -> None:
    for read in (codec.decode, codec.decode_head, codec.decode_piece):
        try:
            read(data)
        except codec.RaftCodecError as error:
            assert str(error)


@given(messages)
def test_snapshot_head_and_pieces_round_trip(message: RaftMessage) -> None:
    assert codec.decode_head(codec.encode_head(message)) == message
    assert codec.decode_piece(codec.encode_piece(b"abc")) == b"abc"
    with pytest.raises(codec.RaftCodecError):
        codec.decode_piece(codec.encode_head(message))
