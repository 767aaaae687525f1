"""Send netlink requests and unpack the responses, in this thread's network namespace.

The nftables backend, policy enforcement and routing build their requests on this. All calls that
take a socket block, and raise OSError. The constants are those of linux/netlink.h.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator, Mapping
from typing import NamedTuple

NETLINK_NETFILTER = 12
NLM_F_ACK, NLM_F_DUMP_INTR, NLM_F_DUMP = 0x4, 0x10, 0x300
RECEIVE_BYTES = 1 << 16
TIMEOUT_S = 30.0

_NLM_F_REQUEST = 0x1
_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_NLA_TYPE_MASK = 0x3FFF
_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")


class NetlinkMessage(NamedTuple):
    """One message from the kernel."""

    type: int
    flags: int
    payload: bytes


def connect(protocol: int) -> socket.socket:
    """Return a netlink socket. The caller must close it."""
    connection = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
    connection.settimeout(TIMEOUT_S)
    return connection


def request(
    connection: socket.socket, request_type: int, flags: int, body: bytes
) -> Iterator[NetlinkMessage]:
    """Send a request, and yield the responses up to its acknowledgement or the end of its dump."""
    header = _HEADER.pack(_HEADER.size + len(body), request_type, _NLM_F_REQUEST | flags, 0, 0)
    connection.send(header + body)
    while True:
        for message in parse_messages(connection.recv(RECEIVE_BYTES)):
            if message.type not in (_NLMSG_ERROR, _NLMSG_DONE):
                yield message
            elif code := -struct.unpack_from("=i", message.payload)[0]:
                raise OSError(code, os.strerror(code))
            else:
                return


def parse_messages(datagram: bytes) -> Iterator[NetlinkMessage]:
    """Yield the messages in a datagram."""
    offset = 0
    while offset + _HEADER.size <= len(datagram):
        length, message_type, flags, *_ = _HEADER.unpack_from(datagram, offset)
        yield NetlinkMessage(message_type, flags, datagram[offset + _HEADER.size : offset + length])
        offset += _aligned(max(length, _HEADER.size))


def parse_attributes(data: bytes, offset: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each attribute from `offset` on. A list repeats one type."""
    while offset + _ATTRIBUTE.size <= len(data):
        length, attribute_type = _ATTRIBUTE.unpack_from(data, offset)
        yield attribute_type & _NLA_TYPE_MASK, data[offset + _ATTRIBUTE.size : offset + length]
        offset += _aligned(max(length, _ATTRIBUTE.size))


def encode_attribute(attribute_type: int, value: bytes) -> bytes:
    """Return an attribute in its wire format."""
    length = _ATTRIBUTE.size + len(value)
    return (_ATTRIBUTE.pack(length, attribute_type) + value).ljust(_aligned(length), b"\0")


def pack(attributes: Mapping[int, bytes]) -> bytes:
    """Encode attributes, leaving out those with an empty value."""
    return b"".join(encode_attribute(kind, value) for kind, value in attributes.items() if value)


def unpack(data: bytes, offset: int = 0) -> dict[int, bytes]:
    """Return the attributes from `offset` on, by type."""
    return dict(parse_attributes(data, offset))


def decode_string(value: bytes) -> str:
    """Return the value of a string attribute."""
    return value.rstrip(b"\0").decode(errors="replace")


def _aligned(length: int) -> int:
    return (length + 3) & ~3
