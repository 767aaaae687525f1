"""Encode and decode Raft messages as protobuf (api/raft/v1/raft.proto).

Every transport uses this, including the simulated one, so a received message never shares memory
with the sender's.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from google.protobuf.message import DecodeError

from holdfast.api.codec.protowire import encode_varint, tag
from holdfast.api.raft.v1 import raft_pb2
from holdfast.control.raft.messages import (
    ConfState,
    EntryType,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)

_PROTO_TYPES = {
    MessageType.APP: raft_pb2.APPEND,
    MessageType.APP_RESP: raft_pb2.APPEND_REPLY,
    MessageType.VOTE: raft_pb2.VOTE,
    MessageType.VOTE_RESP: raft_pb2.VOTE_REPLY,
    MessageType.PRE_VOTE: raft_pb2.PRE_VOTE,
    MessageType.PRE_VOTE_RESP: raft_pb2.PRE_VOTE_REPLY,
    MessageType.SNAP: raft_pb2.SNAPSHOT,
    MessageType.HEARTBEAT: raft_pb2.HEARTBEAT,
    MessageType.HEARTBEAT_RESP: raft_pb2.HEARTBEAT_REPLY,
    MessageType.TIMEOUT_NOW: raft_pb2.TIMEOUT_NOW,
    MessageType.READ_INDEX: raft_pb2.READ_INDEX,
    MessageType.READ_INDEX_RESP: raft_pb2.READ_INDEX_REPLY,
    MessageType.TRANSFER_LEADER: raft_pb2.TRANSFER_LEADER,
}
_TYPES = {number: kind for kind, number in _PROTO_TYPES.items()}
_ENTRY_TYPES = {int(kind): kind for kind in EntryType}


_MESSAGES = tag(raft_pb2.Messages, "messages")
_ENTRIES = tag(raft_pb2.Message, "entries")
_DATA = tag(raft_pb2.Entry, "data")


class RaftCodecError(Exception):
    """The data is malformed or uses a type that this version does not know."""


def encode(messages: Iterable[RaftMessage]) -> bytes:
    """Encode messages as one raft.v1.Messages.

    An entry's data can be megabytes and goes to every peer, so the framing is written by hand to
    copy the data only once.
    """
    parts: list[bytes] = []
    for message in messages:
        pieces = [_fields(message).SerializeToString()]
        for index, term, kind, data in message.entries:
            head = raft_pb2.Entry(index=index, term=term, type=int(kind)).SerializeToString()
            head += _DATA + encode_varint(len(data))
            pieces += (_ENTRIES + encode_varint(len(head) + len(data)) + head, data)
        parts.append(_MESSAGES + encode_varint(sum(map(len, pieces))))
        parts += pieces
    return b"".join(parts)


def decode(data: bytes) -> list[RaftMessage]:
    """Decode the output of `encode`. Raise RaftCodecError if it is malformed."""
    try:
        return [from_proto(message) for message in raft_pb2.Messages.FromString(data).messages]
    except DecodeError as error:
        raise RaftCodecError(f"{len(data)} bytes cannot be decoded as Raft messages") from error


def to_proto(message: RaftMessage) -> raft_pb2.Message:
    """Convert a message to protobuf."""
    proto = _fields(message)
    for index, term, kind, data in message.entries:
        proto.entries.add(index=index, term=term, type=int(kind), data=data)
    return proto


def _fields(message: RaftMessage) -> raft_pb2.Message:
    """Convert a message to protobuf, without its entries."""
    proto = raft_pb2.Message(
        type=_PROTO_TYPES[message.type],
        to=message.to,
        term=message.term,
        log_term=message.log_term,
        index=message.index,
        commit=message.commit,
        reject=message.reject,
        reject_hint=message.reject_hint,
        context=message.context,
    )
    setattr(proto, "from", message.sender)
    if message.snapshot is not None:
        index, term, conf, data = message.snapshot
        proto.snapshot.index, proto.snapshot.term, proto.snapshot.data = index, term, data
        proto.snapshot.conf_state.CopyFrom(raft_pb2.ConfState(**conf._asdict()))
    return proto


def from_proto(proto: Any) -> RaftMessage:
    """Convert a message from protobuf.

    Raise RaftCodecError for an unknown message or entry type.
    """
    kind = _TYPES.get(proto.type)
    if kind is None:
        raise RaftCodecError(f"a message of unknown type {proto.type}")
    try:
        entries = [
            RaftEntry(entry.index, entry.term, _ENTRY_TYPES[entry.type], entry.data)
            for entry in proto.entries
        ]
    except KeyError as error:
        raise RaftCodecError(f"an entry of unknown type {error}") from None
    return RaftMessage(
        kind,
        to=proto.to,
        sender=getattr(proto, "from"),
        term=proto.term,
        log_term=proto.log_term,
        index=proto.index,
        entries=entries,
        commit=proto.commit,
        snapshot=_snapshot(proto.snapshot) if proto.HasField("snapshot") else None,
        reject=proto.reject,
        reject_hint=proto.reject_hint,
        context=proto.context,
    )


def _snapshot(proto: Any) -> RaftSnapshot:
    conf = proto.conf_state
    state = ConfState(
        tuple(conf.voters),
        tuple(conf.learners),
        tuple(conf.voters_outgoing),
        tuple(conf.learners_next),
        conf.auto_leave,
    )
    return RaftSnapshot(proto.index, proto.term, state, proto.data)


def encode_head(message: RaftMessage) -> bytes:
    """Encode the first chunk (`Piece`) of a snapshot stream, which holds the SNAP message."""
    return raft_pb2.Piece(message=to_proto(message)).SerializeToString()


def encode_piece(data: bytes) -> bytes:
    """Encode a chunk (`Piece`) of snapshot data."""
    return raft_pb2.Piece(data=data).SerializeToString()


def decode_head(data: bytes) -> RaftMessage:
    """Decode the output of `encode_head`. Raise RaftCodecError if it is malformed."""
    piece = _piece(data)
    if piece.WhichOneof("piece") != "message":
        raise RaftCodecError("a snapshot begins without its message")
    return from_proto(piece.message)


def decode_piece(data: bytes) -> bytes:
    """Decode the output of `encode_piece`. Raise RaftCodecError if it is malformed."""
    piece = _piece(data)
    if piece.WhichOneof("piece") != "data":
        raise RaftCodecError("a snapshot has a second message")
    return piece.data


def _piece(data: bytes) -> raft_pb2.Piece:
    try:
        return raft_pb2.Piece.FromString(data)
    except DecodeError as error:
        raise RaftCodecError(f"{len(data)} bytes cannot be decoded as a snapshot chunk") from error
