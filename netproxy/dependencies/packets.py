"""Build the IPv4 and IPv6 packets of probes, and parse the TCP segments that answer them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import struct
from ipaddress import ip_address

from holdfast.netproxy.forwarding import ServiceEndpoint
from holdfast.netproxy.routes.desired import is_ipv6

ICMP, TCP, UDP, ICMPV6 = 1, 6, 17, 58
SYN, RST = 0x02, 0x04
ICMPV6_ECHO_REQUEST, ICMPV6_ECHO_REPLY = 128, 129
_CHECKSUM_OFFSETS = {ICMP: 2, ICMPV6: 2, TCP: 16, UDP: 6}
_TTL = 64
_TCP_HEADER = struct.Struct("!HHI4xBBH4x")


def segment(source: ServiceEndpoint, target: ServiceEndpoint, flags: int, sequence: int) -> bytes:
    """Return a packet with a TCP segment that has no data."""
    header = _TCP_HEADER.pack(source.port, target.port, sequence, 5 << 4, flags, 0xFFFF)
    return _packet(source.address, target.address, TCP, header)


def datagram(source: ServiceEndpoint, target: ServiceEndpoint, data: bytes) -> bytes:
    """Return a packet with a UDP datagram."""
    header = struct.pack("!HHH2x", source.port, target.port, 8 + len(data))
    return _packet(source.address, target.address, UDP, header + data)


def ping(source: str, target: str, identifier: int) -> bytes:
    """Return a packet with an ICMP echo request."""
    protocol, kind = (ICMPV6, ICMPV6_ECHO_REQUEST) if is_ipv6(source) else (ICMP, 8)
    return _packet(source, target, protocol, struct.pack("!B3xH2x", kind, identifier))


def parse_segment(packet: bytes) -> tuple[int, int] | None:
    """Return the destination port and the flags, or None unless the packet is a TCP segment."""
    if len(packet) < 20 + _TCP_HEADER.size:
        return None
    protocol, start = (packet[6], 40) if packet[0] >> 4 == 6 else (packet[9], (packet[0] & 15) * 4)
    if protocol != TCP or len(packet) < start + _TCP_HEADER.size:
        return None
    _, port, _, _, flags, _ = _TCP_HEADER.unpack_from(packet, start)
    return port, flags


def _packet(source: str, target: str, protocol: int, body: bytes) -> bytes:
    addresses = ip_address(source).packed + ip_address(target).packed
    pseudo_header = b"" if protocol == ICMP else addresses + struct.pack("!HH", protocol, len(body))
    body = _with_checksum(body, _CHECKSUM_OFFSETS[protocol], pseudo_header)
    if is_ipv6(source):
        return struct.pack("!B3xHBB", 0x60, len(body), protocol, _TTL) + addresses + body
    header = struct.pack("!BxH4xBB2x", 0x45, 20 + len(body), _TTL, protocol) + addresses
    return _with_checksum(header, 10) + body


def _with_checksum(data: bytes, offset: int, pseudo_header: bytes = b"") -> bytes:
    # The one's complement sum of 16-bit words is the whole number modulo 0xFFFF (RFC 1071).
    total = int.from_bytes(pseudo_header + data + bytes(len(data) % 2)) % 0xFFFF
    return data[:offset] + (0xFFFF - total).to_bytes(2) + data[offset + 2 :]
