"""The netlink requests of policy enforcement: bridge ports, rule counts and the packet log.

The messages are packed by hand, because libnftables must not be loaded on a node without policies.
All requests block, and raise OSError.
"""

from __future__ import annotations

import errno
import re
import socket
import struct
from collections.abc import Container, Iterator

from holdfast.system.netlink import messages as netlink_messages
from holdfast.system.netlink.messages import (
    NETLINK_NETFILTER,
    NLM_F_ACK,
    NLM_F_DUMP,
    NLM_F_DUMP_INTR,
    connect,
    decode_string,
    encode_attribute,
    parse_attributes,
    request,
)

DUMP_ATTEMPTS_MAX = 5
LOGGED_BYTES = 128
"""How much of a logged packet is copied: enough for its IP and transport headers."""

# The names and numbers are those of the kernel's headers.
_SOL_NETLINK, _NETLINK_GET_STRICT_CHK = 270, 12
_RTM_GETLINK, _IFLA_IFNAME, _IFLA_LINK, _IFLA_MASTER, _IFLA_LINK_NETNSID = 18, 3, 5, 10, 37
_RTM_GETADDR, _IFA_ADDRESS, _IFA_TARGET_NETNSID = 22, 1, 10
_NFPROTO_INET, _NFPROTO_BRIDGE = 1, 7
_NFT_MSG_GETRULE, _NFTA_RULE_TABLE, _NFTA_RULE_CHAIN = 0xA07, 1, 2
_NFULNL_MSG_PACKET, _NFULA_PAYLOAD, _NFULA_PREFIX = 0x400, 9, 10
_NFULNL_MSG_CONFIG, _NFULA_CFG_CMD, _NFULA_CFG_MODE = 0x401, 1, 2
_NFULNL_CFG_CMD_BIND, _NFULNL_COPY_PACKET = 1, 2

_IFINFOMSG_BYTES = 16
_IFADDRMSG = struct.Struct("=BBBBI")
_NFGENMSG = struct.Struct("!BBH")
_PLAIN_NAME = re.compile(r"[\w.-]+", re.ASCII)


def bridge_ports(bound: Container[str]) -> dict[str, list[str]]:
    """Return the bridge ports that lead to other network namespaces, with their peers' addresses.

    `bound` has the ports that are already matched to pods. Their addresses are not read, and are
    returned as empty lists.
    """
    ports = {}
    with connect(socket.NETLINK_ROUTE) as connection:
        connection.setsockopt(_SOL_NETLINK, _NETLINK_GET_STRICT_CHK, 1)
        for message in _request(connection, _RTM_GETLINK, NLM_F_DUMP, bytes(_IFINFOMSG_BYTES)):
            link = _attributes(message, _IFINFOMSG_BYTES)
            name = decode_string(link[_IFLA_IFNAME])
            is_port = link.keys() >= {_IFLA_MASTER, _IFLA_LINK, _IFLA_LINK_NETNSID}
            if is_port and _PLAIN_NAME.fullmatch(name):
                ports[name] = [] if name in bound else _peer_addresses(connection, link)
    return ports


def _peer_addresses(connection: socket.socket, link: dict[int, bytes]) -> list[str]:
    (peer_index,) = struct.unpack("=I", link[_IFLA_LINK])
    body = _IFADDRMSG.pack(0, 0, 0, 0, peer_index)
    body += encode_attribute(_IFA_TARGET_NETNSID, link[_IFLA_LINK_NETNSID])
    try:
        messages = _request(connection, _RTM_GETADDR, NLM_F_DUMP, body)
    except OSError as error:
        if error.errno in (errno.EINVAL, errno.ENODEV):  # The pod was deleted meanwhile.
            return []
        raise
    return [
        socket.inet_ntop(message[0], _attributes(message, _IFADDRMSG.size)[_IFA_ADDRESS])
        for message in messages
        if message[0] in (socket.AF_INET, socket.AF_INET6)
    ]


def count_rules(table: str, chain: str = "") -> int:
    """Count the rules in the inet and bridge tables named `table`, or only in their `chain`."""
    selector = encode_attribute(_NFTA_RULE_TABLE, table.encode() + b"\0")
    if chain:
        selector += encode_attribute(_NFTA_RULE_CHAIN, chain.encode() + b"\0")
    bodies = [
        _NFGENMSG.pack(family, 0, 0) + selector for family in (_NFPROTO_INET, _NFPROTO_BRIDGE)
    ]
    try:
        with connect(NETLINK_NETFILTER) as connection:
            return sum(_count_rules(connection, body) for body in bodies)
    except OSError as error:
        if error.errno in (errno.EPROTONOSUPPORT, errno.EINVAL):  # The kernel has no nftables.
            return 0
        raise


def _count_rules(connection: socket.socket, body: bytes) -> int:
    """Count a dump's rules. One that another transaction interrupts can skip or repeat some."""
    for _ in range(DUMP_ATTEMPTS_MAX):
        flags = [reply.flags for reply in request(connection, _NFT_MSG_GETRULE, NLM_F_DUMP, body)]
        if not any(flag & NLM_F_DUMP_INTR for flag in flags):
            break
    return len(flags)


def open_packet_log(group: int) -> socket.socket:
    """Return a non-blocking socket that receives an nflog group. The caller must close it."""
    body = _NFGENMSG.pack(0, 0, group) + encode_attribute(
        _NFULA_CFG_CMD, bytes([_NFULNL_CFG_CMD_BIND])
    )
    body += encode_attribute(
        _NFULA_CFG_MODE, struct.pack("!IBx", LOGGED_BYTES, _NFULNL_COPY_PACKET)
    )
    connection = connect(NETLINK_NETFILTER)
    try:
        _request(connection, _NFULNL_MSG_CONFIG, NLM_F_ACK, body)
    except OSError:
        connection.close()
        raise
    connection.setblocking(False)
    return connection


def logged_packets(datagram: bytes) -> Iterator[tuple[str, bytes]]:
    """Yield the log prefix and the first bytes of each packet in a datagram of the packet log."""
    for message_type, _, message in netlink_messages.parse_messages(datagram):
        if message_type == _NFULNL_MSG_PACKET:
            entry = _attributes(message, _NFGENMSG.size)
            yield decode_string(entry.get(_NFULA_PREFIX, b"")), entry.get(_NFULA_PAYLOAD, b"")


def _request(connection: socket.socket, request_type: int, flags: int, body: bytes) -> list[bytes]:
    return [message.payload for message in request(connection, request_type, flags, body)]


def _attributes(message: bytes, offset: int) -> dict[int, bytes]:
    return dict(parse_attributes(message, offset))
