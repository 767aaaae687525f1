"""Keep masqueraded connections alive when their route moves to WireGuard.

The kernel deletes such a connection's conntrack entry as soon as a packet leaves by another
interface. An entry that was created over netlink is tied to no interface, so each is replaced by
an equal one. Probes use such entries to avoid NAT. The constants are those of
linux/netfilter/nfnetlink_conntrack.h.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Mapping
from functools import cache
from ipaddress import ip_address, ip_network

from holdfast.netproxy.wireguard.rules import MARK_BIT
from holdfast.system.netlink import messages as netlink_messages
from holdfast.system.netlink.messages import NLM_F_ACK, NLM_F_DUMP, pack, unpack

_NEW, _GET, _DELETE = 0x100, 0x101, 0x102
_CREATE = 0x600
_HEADER_BYTES = 4
_NESTED = 0x8000
_ORIGINAL, _REPLY, _STATUS, _PROTOINFO, _NAT_SOURCE, _TIMEOUT, _MARK = 1, 2, 3, 4, 6, 7, 8
_ID, _NAT_DESTINATION = 12, 13
_TUPLE_IP, _TUPLE_PROTO = 1, 2
_PROTO_NUMBER, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 3
_NAT_IPV4, _NAT_PROTO, _NAT_IPV6, _NAT_PORT = 1, 3, 4, 1
_TCP, _TCP_STATE, _TCP_FLAGS = 1, 1, (4, 5)
_BE_LIBERAL = bytes([0x08, 0x08])
"""A flag and its mask. The new entry does not know the windows, so it must not check them."""
_KEPT_STATUS, _SOURCE_NAT, _DESTINATION_NAT = 0xE, 0x10, 0x20
_REPLIED_STATUS, _SYN_SENT, _EXEMPTION_S = 0xA, 1, 5

_Attributes = Mapping[int, bytes]


def carry_over(destinations: Iterable[str]) -> int:
    """Replace and mark the entries of the connections to some ranges, and return their number.

    A TCP segment that finds no entry would be answered with a reset, so drop those meanwhile. This
    blocks, and raises OSError.
    """
    networks, count = list(map(ip_network, destinations)), 0

    @cache
    def is_moving(packed: bytes) -> bool:
        address = ip_address(packed)
        return any(address in network for network in networks)

    def is_selected(payload: bytes) -> bool:
        entry = unpack(payload[_HEADER_BYTES:])
        if not _number(entry, _STATUS) & _SOURCE_NAT:
            return False
        addresses, ports = _ends(entry[_REPLY])
        return _SOURCE_PORT in ports and is_moving(addresses[min(addresses)])

    with netlink_messages.connect(netlink_messages.NETLINK_NETFILTER) as connection:
        dump = netlink_messages.request(connection, _GET, NLM_F_DUMP, bytes(_HEADER_BYTES))
        for payload in [message.payload for message in dump if is_selected(message.payload)]:
            # The connection has ended, or a UDP packet has already created a new entry.
            with contextlib.suppress(FileNotFoundError, FileExistsError):
                _replace(connection, payload[:_HEADER_BYTES], unpack(payload[_HEADER_BYTES:]))
                count += 1
    return count


def exempt_from_nat(source: tuple[str, int], target: tuple[str, int]) -> None:
    """Create the entry of a TCP connection that is about to begin. Raises OSError.

    The packet rules then take the connection for an established one, and do not translate it.
    """
    family, first = (socket.AF_INET6, 3) if ":" in source[0] else (socket.AF_INET, 1)
    addresses = {first: ip_address(source[0]).packed, first + 1: ip_address(target[0]).packed}
    ports = {
        _PROTO_NUMBER: bytes([socket.IPPROTO_TCP]),
        _SOURCE_PORT: source[1].to_bytes(2),
        _DESTINATION_PORT: target[1].to_bytes(2),
    }
    flow = pack({_TUPLE_IP | _NESTED: pack(addresses), _TUPLE_PROTO | _NESTED: pack(ports)})
    state = {_TCP_STATE: bytes([_SYN_SENT])} | dict.fromkeys(_TCP_FLAGS, _BE_LIBERAL)
    entry = {
        _ORIGINAL | _NESTED: flow,
        _REPLY | _NESTED: _inverse(flow),
        _STATUS: _REPLIED_STATUS.to_bytes(4),
        _TIMEOUT: _EXEMPTION_S.to_bytes(4),
        _PROTOINFO | _NESTED: pack({_TCP | _NESTED: pack(state)}),
    }
    body = bytes([family]).ljust(_HEADER_BYTES, b"\0") + pack(entry)
    with netlink_messages.connect(netlink_messages.NETLINK_NETFILTER) as connection:
        list(netlink_messages.request(connection, _NEW, _CREATE | NLM_F_ACK, body))


def _replace(connection: socket.socket, header: bytes, entry: _Attributes) -> None:
    original = {_ORIGINAL | _NESTED: entry[_ORIGINAL]}
    (addresses, ports), status = _ends(entry[_REPLY]), _number(entry, _STATUS)
    copy = original | {
        _REPLY | _NESTED: _inverse(entry[_ORIGINAL]),
        _NAT_SOURCE | _NESTED: _nat(addresses[max(addresses)], ports[_DESTINATION_PORT]),
        _STATUS: (status & _KEPT_STATUS).to_bytes(4),
        _TIMEOUT: entry[_TIMEOUT],
        _MARK: (_number(entry, _MARK) | MARK_BIT).to_bytes(4),
    }
    if status & _DESTINATION_NAT:
        copy[_NAT_DESTINATION | _NESTED] = _nat(addresses[min(addresses)], ports[_SOURCE_PORT])
    if tcp := unpack(entry.get(_PROTOINFO, b"")).get(_TCP):
        state = {_TCP_STATE: unpack(tcp)[_TCP_STATE]} | dict.fromkeys(_TCP_FLAGS, _BE_LIBERAL)
        copy[_PROTOINFO | _NESTED] = pack({_TCP | _NESTED: pack(state)})
    for verb, flags, body in ((_DELETE, 0, original | {_ID: entry[_ID]}), (_NEW, _CREATE, copy)):
        list(netlink_messages.request(connection, verb, flags | NLM_F_ACK, header + pack(body)))


def _ends(flow: bytes) -> tuple[_Attributes, _Attributes]:
    """Return a tuple's addresses, of which the source has the lower type, and its ports."""
    parts = unpack(flow)
    return unpack(parts[_TUPLE_IP]), unpack(parts[_TUPLE_PROTO])


def _inverse(flow: bytes) -> bytes:
    addresses, ports = _ends(flow)
    swapped = dict(zip(addresses, reversed(list(addresses.values())), strict=True))
    protocol = {
        _PROTO_NUMBER: ports[_PROTO_NUMBER],
        _SOURCE_PORT: ports[_DESTINATION_PORT],
        _DESTINATION_PORT: ports[_SOURCE_PORT],
    }
    return pack({_TUPLE_IP | _NESTED: pack(swapped), _TUPLE_PROTO | _NESTED: pack(protocol)})


def _nat(address: bytes, port: bytes) -> bytes:
    kind = _NAT_IPV4 if len(address) == 4 else _NAT_IPV6
    return pack({kind: address, _NAT_PROTO | _NESTED: pack({_NAT_PORT: port})})


def _number(attributes: _Attributes, kind: int) -> int:
    return int.from_bytes(attributes.get(kind, b""))
