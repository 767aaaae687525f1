"""Read and change links, addresses, routes and neighbours over rtnetlink (see rtnetlink(7)).

Only the attributes that netproxy uses are packed and parsed. A general netlink library would add a
quarter to netproxy's memory on every node. All calls block, work in the network namespace of the
thread that called `connect`, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from holdfast.netproxy.routes.desired import is_ipv6
from holdfast.system.netlink import messages as netlink_messages
from holdfast.system.netlink.messages import (
    NLM_F_ACK,
    NLM_F_DUMP,
    NLM_F_DUMP_INTR,
    decode_string,
    pack,
    unpack,
)

FAMILIES = (socket.AF_INET, socket.AF_INET6)
MAIN_TABLE = 254
SCOPE_UNIVERSE, SCOPE_LINK, SCOPE_HOST = 0, 253, 254
RTN_UNICAST = 1
IFF_UP, IFF_LOOPBACK, IFF_POINTOPOINT = 0x1, 0x8, 0x10
DUMP_ATTEMPTS_MAX = 5

_NEWLINK, _DELLINK, _GETLINK = 16, 17, 18
_NEWADDR, _DELADDR, _GETADDR = 20, 21, 22
_NEWROUTE, _DELROUTE, _GETROUTE = 24, 25, 26
_NEWNEIGH, _DELNEIGH, _GETNEIGH = 28, 29, 30
_NEWRULE, _DELRULE, _GETRULE = 32, 33, 34
_NLM_F_REPLACE, _NLM_F_EXCL, _NLM_F_CREATE = 0x100, 0x200, 0x400
_ADD, _REPLACE = _NLM_F_CREATE | _NLM_F_EXCL, _NLM_F_CREATE | _NLM_F_REPLACE

_IFINFOMSG = struct.Struct("=4xiII")  # index, flags, mask of the flags to change
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MTU, _IFLA_LINKINFO = 1, 3, 4, 18
_INFO_KIND, _INFO_DATA = 1, 2
_VXLAN_ID, _VXLAN_LOCAL, _VXLAN_LEARNING, _VXLAN_PORT, _VXLAN_LOCAL6 = 1, 4, 7, 15, 17

_IFADDRMSG = struct.Struct("=BBBBI")  # family, prefix length, flags, scope, link index
_IFA_ADDRESS, _IFA_LOCAL, _IFA_LABEL, _IFA_CACHEINFO, _IFA_RT_PRIORITY = 1, 2, 3, 6, 9
_IFA_F_NODAD = 0x2
_DEPRECATED_FOREVER = struct.pack("=II8x", 0, 0xFFFFFFFF)  # the preferred and valid lifetimes

_RTMSG = struct.Struct("=BB2xBBBBI")  # family, prefix length, table, protocol, scope, type, flags
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PREFSRC, _RTA_VIA = 1, 4, 5, 7, 18
_RTA_METRICS, _RTAX_MTU = 8, 2
_RTNH_F_ONLINK = 0x4

_FIB_RULE_HDR = struct.Struct("=B3xB2xB4x")  # family, table, action
_FRA_PRIORITY, _FRA_FWMARK, _FRA_FWMASK, _FRA_PROTOCOL = 6, 10, 16, 21
_FR_ACT_TO_TBL = 1
_RTPROT_KERNEL = 2

_NDMSG = struct.Struct("=B3xiHBx")  # family, link index, state, flags
_NDA_DST, _NDA_LLADDR = 1, 2
_NUD_PERMANENT = 0x80
_NTF_SELF = 0x2

_U32 = struct.Struct("=I")


class VxlanSettings(NamedTuple):
    """The settings of a vxlan device that cannot be changed once it exists."""

    vni: int
    port: int
    local: str
    """The source address of its packets."""
    learns: bool = False


class HostLink(NamedTuple):
    """A network interface."""

    link_index: int
    flags: int
    mtu: int
    mac: str
    vxlan: VxlanSettings | None
    """None unless it is a vxlan device."""


class LinkAddress(NamedTuple):
    """An address of a network interface."""

    link_index: int
    address: str
    prefix_length: int
    label: str = ""
    """Only IPv4 addresses have one."""
    metric: int = 0


class RouteEntry(NamedTuple):
    """An entry of a routing table. Unset attributes are "" or 0."""

    destination: str
    protocol: int
    gateway: str = ""
    link_index: int = 0
    source: str = ""
    table: int = MAIN_TABLE
    type: int = RTN_UNICAST
    has_via: bool = False
    """Whether its next hop is of the other IP family. This is only read."""


class NeighbourEntry(NamedTuple):
    """A neighbour entry (from `address` to `mac`), or a forwarding entry (the other way)."""

    address: str
    mac: str


@contextlib.contextmanager
def connect() -> Iterator[RouteSocket]:
    """Open a socket for the duration of the block."""
    with netlink_messages.connect(socket.NETLINK_ROUTE) as connection:
        yield RouteSocket(connection)


class RouteSocket:
    """The requests that netproxy sends. Each waits for the kernel's acknowledgement."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    def link(self, name: str = "", link_index: int = 0) -> HostLink | None:
        """Return the interface with this name or index, or None if there is none."""
        attributes = {_IFLA_IFNAME: _string(name)}
        try:
            (payload,) = self._send(_GETLINK, 0, _IFINFOMSG.pack(link_index, 0, 0), attributes)
        except OSError as error:
            if error.errno == errno.ENODEV:
                return None
            raise
        link_index, flags, _ = _IFINFOMSG.unpack_from(payload)
        attributes = unpack(payload, _IFINFOMSG.size)
        mtu, mac = _number(attributes, _IFLA_MTU), attributes.get(_IFLA_ADDRESS, b"").hex(":")
        return HostLink(
            link_index, flags, mtu, mac, _parse_vxlan(attributes.get(_IFLA_LINKINFO, b""))
        )

    def link_index(self, name: str) -> int:
        """Return the index of an interface, or 0 if there is none with this name."""
        link = self.link(name) if name else None
        return link.link_index if link else 0

    def add_vxlan(self, name: str, mac: str, settings: VxlanSettings) -> None:
        """Create a vxlan device, which is down at first."""
        vxlan = {
            _VXLAN_ID: _U32.pack(settings.vni),
            _VXLAN_PORT: settings.port.to_bytes(2, "big"),
            _VXLAN_LEARNING: bytes([settings.learns]),
            _VXLAN_LOCAL6 if is_ipv6(settings.local) else _VXLAN_LOCAL: _ip(settings.local),
        }
        attributes = {
            _IFLA_IFNAME: _string(name),
            _IFLA_ADDRESS: _mac(mac),
            _IFLA_LINKINFO: pack({_INFO_KIND: _string("vxlan"), _INFO_DATA: pack(vxlan)}),
        }
        self._send(_NEWLINK, _ADD, _IFINFOMSG.pack(0, 0, 0), attributes)

    def add_link(self, name: str, kind: str) -> None:
        """Create a device of a kind that has no settings. It is down at first."""
        attributes = {
            _IFLA_IFNAME: _string(name),
            _IFLA_LINKINFO: pack({_INFO_KIND: _string(kind)}),
        }
        self._send(_NEWLINK, _ADD, _IFINFOMSG.pack(0, 0, 0), attributes)

    def bring_up(self, link_index: int, mtu: int = 0, mac: str = "") -> None:
        """Bring an interface up, and set its MTU and MAC address if they are given."""
        attributes = {_IFLA_MTU: _optional_u32(mtu), _IFLA_ADDRESS: _mac(mac)}
        self._send(_NEWLINK, 0, _IFINFOMSG.pack(link_index, IFF_UP, IFF_UP), attributes)

    def delete_link(self, link_index: int) -> None:
        """Delete an interface with its addresses, routes and neighbours."""
        self._send(_DELLINK, 0, _IFINFOMSG.pack(link_index, 0, 0), {})

    def addresses(self) -> list[LinkAddress]:
        """Return the IPv4 and IPv6 addresses of all interfaces."""
        addresses = []
        for family in FAMILIES:
            for payload in self._dump(_GETADDR, _IFADDRMSG, family):
                _, prefix_length, _, _, link_index = _IFADDRMSG.unpack_from(payload)
                attributes = unpack(payload, _IFADDRMSG.size)
                # On a point-to-point link, IFA_ADDRESS is the peer's address.
                address = _ip_text(attributes.get(_IFA_LOCAL) or attributes.get(_IFA_ADDRESS))
                label = decode_string(attributes.get(_IFA_LABEL, b""))
                metric = _number(attributes, _IFA_RT_PRIORITY)
                addresses.append(LinkAddress(link_index, address, prefix_length, label, metric))
        return addresses

    def add_address(self, entry: LinkAddress, scope: int, *, is_deprecated: bool = False) -> None:
        """Add an address, without duplicate address detection."""
        attributes = {
            _IFA_LOCAL: _ip(entry.address),
            _IFA_LABEL: _string(entry.label),
            _IFA_RT_PRIORITY: _optional_u32(entry.metric),
            _IFA_CACHEINFO: _DEPRECATED_FOREVER if is_deprecated else b"",
        }
        self._send(_NEWADDR, _ADD, _address_header(entry, _IFA_F_NODAD, scope), attributes)

    def delete_address(self, entry: LinkAddress) -> None:
        """Remove an address from its interface."""
        packed = _ip(entry.address)
        attributes = {_IFA_LOCAL: packed, _IFA_ADDRESS: packed}
        self._send(_DELADDR, 0, _address_header(entry, 0, 0), attributes)

    def routes(self) -> list[RouteEntry]:
        """Return the IPv4 and IPv6 routes of all tables."""
        return [route for route, _ in self.routes_with_mtu()]

    def routes_with_mtu(self) -> list[tuple[RouteEntry, int]]:
        """Like `routes`, with each route's own MTU, or 0 if it has none."""
        return [
            _parse_route(payload)
            for family in FAMILIES
            for payload in self._dump(_GETROUTE, _RTMSG, family)
        ]

    def add_route(self, route: RouteEntry, *, replace: bool, on_link: bool, mtu: int = 0) -> None:
        """Add a route. With `on_link`, the kernel accepts a gateway that no route leads to."""
        flags = _RTNH_F_ONLINK if on_link else 0
        self._send_route(_NEWROUTE, _REPLACE if replace else _ADD, route, flags, mtu)

    def delete_route(self, route: RouteEntry) -> None:
        """Delete the route that matches all attributes that are set."""
        self._send_route(_DELROUTE, 0, route, 0)

    def add_mark_rule(self, family: int, bit: int, table: int) -> None:
        """Route the packets whose mark has a bit by a table. Its number is also the priority."""
        self._send_mark_rule(_NEWRULE, _ADD, family, bit, table)

    def delete_mark_rule(self, family: int, bit: int, table: int) -> None:
        """Undo `add_mark_rule`."""
        self._send_mark_rule(_DELRULE, 0, family, bit, table)

    def families_with_rule(self, table: int) -> set[int]:
        """Return the families in which a rule selects a table."""
        families: set[int] = set()
        for family in FAMILIES:
            with contextlib.suppress(OSError):  # The kernel has no routing rules for this family.
                rules = self._dump(_GETRULE, _FIB_RULE_HDR, family)
                if any(_FIB_RULE_HDR.unpack_from(rule)[1] == table for rule in rules):
                    families.add(family)
        return families

    def _send_mark_rule(
        self, request_type: int, flags: int, family: int, bit: int, table: int
    ) -> None:
        attributes = {
            _FRA_PRIORITY: _U32.pack(table),
            _FRA_FWMARK: _U32.pack(bit),
            _FRA_FWMASK: _U32.pack(bit),
            # systemd-networkd deletes other programs' rules, unless they have this protocol.
            _FRA_PROTOCOL: bytes([_RTPROT_KERNEL]),
        }
        self._send(
            request_type, flags, _FIB_RULE_HDR.pack(family, table, _FR_ACT_TO_TBL), attributes
        )

    def neighbours(self, link_index: int) -> set[NeighbourEntry]:
        """Return an interface's permanent IPv4 and IPv6 neighbour entries."""
        return {
            entry
            for family in FAMILIES
            for entry, state in self._neighbour_entries(family, link_index)
            if state == _NUD_PERMANENT
        }

    def set_neighbour(self, link_index: int, entry: NeighbourEntry) -> None:
        """Add or replace a permanent neighbour entry."""
        self._send_neighbour(_NEWNEIGH, family_of(entry.address), link_index, entry)

    def delete_neighbour(self, link_index: int, entry: NeighbourEntry) -> None:
        """Delete the neighbour entry of an address."""
        self._send_neighbour(_DELNEIGH, family_of(entry.address), link_index, entry)

    def forwarding(self, link_index: int) -> set[NeighbourEntry]:
        """Return a vxlan device's forwarding entries."""
        return {entry for entry, _ in self._neighbour_entries(socket.AF_BRIDGE, link_index)}

    def set_forwarding(self, link_index: int, entry: NeighbourEntry) -> None:
        """Add or replace a permanent forwarding entry."""
        self._send_neighbour(_NEWNEIGH, socket.AF_BRIDGE, link_index, entry)

    def delete_forwarding(self, link_index: int, entry: NeighbourEntry) -> None:
        """Delete a forwarding entry."""
        self._send_neighbour(_DELNEIGH, socket.AF_BRIDGE, link_index, entry)

    def _send_route(
        self, request_type: int, flags: int, route: RouteEntry, hop_flags: int, mtu: int = 0
    ) -> None:
        network, _, length = route.destination.partition("/")
        scope = SCOPE_UNIVERSE if route.gateway else SCOPE_LINK
        header = _RTMSG.pack(
            family_of(network),
            int(length),
            route.table,
            route.protocol,
            scope,
            route.type,
            hop_flags,
        )
        attributes = {
            _RTA_DST: _ip(network),
            _RTA_GATEWAY: _ip(route.gateway),
            _RTA_OIF: _optional_u32(route.link_index),
            _RTA_PREFSRC: _ip(route.source),
            _RTA_METRICS: pack({_RTAX_MTU: _optional_u32(mtu)}),
        }
        self._send(request_type, flags, header, attributes)

    def _send_neighbour(
        self, request_type: int, family: int, link_index: int, entry: NeighbourEntry
    ) -> None:
        entry_flags = _NTF_SELF if family == socket.AF_BRIDGE else 0
        header = _NDMSG.pack(family, link_index, _NUD_PERMANENT, entry_flags)
        attributes = {_NDA_DST: _ip(entry.address), _NDA_LLADDR: _mac(entry.mac)}
        self._send(request_type, _REPLACE if request_type == _NEWNEIGH else 0, header, attributes)

    def _neighbour_entries(
        self, family: int, link_index: int
    ) -> Iterator[tuple[NeighbourEntry, int]]:
        """Yield each of an interface's entries with its state."""
        for payload in self._dump(_GETNEIGH, _NDMSG, family):
            _, entry_link_index, state, _ = _NDMSG.unpack_from(payload)
            if entry_link_index == link_index:
                attributes = unpack(payload, _NDMSG.size)
                mac = attributes.get(_NDA_LLADDR, b"").hex(":")
                yield NeighbourEntry(_ip_text(attributes.get(_NDA_DST)), mac), state

    def _send(
        self, request_type: int, flags: int, header: bytes, attributes: Mapping[int, bytes]
    ) -> list[bytes]:
        """Send a request, and return the payloads of its responses."""
        responses = netlink_messages.request(
            self._connection, request_type, flags | NLM_F_ACK, header + pack(attributes)
        )
        return [response.payload for response in responses]

    def _dump(self, request_type: int, header: struct.Struct, family: int) -> list[bytes]:
        """Return the payloads of a family's entries. Every header begins with the family.

        A dump that concurrent changes interrupted is repeated. If all attempts are interrupted, the
        last one is returned, and the next resync repairs what it missed.
        """
        body = bytes([family]).ljust(header.size, b"\0")
        for _ in range(DUMP_ATTEMPTS_MAX):
            responses = list(
                netlink_messages.request(self._connection, request_type, NLM_F_DUMP, body)
            )
            if not any(response.flags & NLM_F_DUMP_INTR for response in responses):
                break
        # A kernel without IPv6 answers with the entries of all other families.
        return [response.payload for response in responses if response.payload[0] == family]


def _parse_route(payload: bytes) -> tuple[RouteEntry, int]:
    family, length, table, protocol, _, route_type, _ = _RTMSG.unpack_from(payload)
    attributes = unpack(payload, _RTMSG.size)
    default = "::" if family == socket.AF_INET6 else "0.0.0.0"  # noqa: S104 - nothing listens
    route = RouteEntry(
        destination=f"{_ip_text(attributes.get(_RTA_DST)) or default}/{length}",
        protocol=protocol,
        gateway=_ip_text(attributes.get(_RTA_GATEWAY)),
        link_index=_number(attributes, _RTA_OIF),
        source=_ip_text(attributes.get(_RTA_PREFSRC)),
        table=table,
        type=route_type,
        has_via=_RTA_VIA in attributes,
    )
    return route, _number(unpack(attributes.get(_RTA_METRICS, b"")), _RTAX_MTU)


def _parse_vxlan(link_info: bytes) -> VxlanSettings | None:
    info = unpack(link_info)
    if decode_string(info.get(_INFO_KIND, b"")) != "vxlan":
        return None
    attributes = unpack(info.get(_INFO_DATA, b""))
    return VxlanSettings(
        vni=_number(attributes, _VXLAN_ID),
        port=int.from_bytes(attributes.get(_VXLAN_PORT, b""), "big"),
        local=_ip_text(attributes.get(_VXLAN_LOCAL) or attributes.get(_VXLAN_LOCAL6)),
        learns=any(attributes.get(_VXLAN_LEARNING, b"")),
    )


def _address_header(entry: LinkAddress, flags: int, scope: int) -> bytes:
    family = family_of(entry.address)
    return _IFADDRMSG.pack(family, entry.prefix_length, flags, scope, entry.link_index)


def _number(attributes: Mapping[int, bytes], attribute_type: int) -> int:
    value = attributes.get(attribute_type)
    return int(_U32.unpack(value)[0]) if value else 0


def _optional_u32(number: int) -> bytes:
    return _U32.pack(number) if number else b""


def _string(text: str) -> bytes:
    return text.encode() + b"\0" if text else b""


def _mac(text: str) -> bytes:
    return bytes.fromhex(text.replace(":", ""))


def family_of(address: str) -> int:
    """Return the socket family of an address."""
    return socket.AF_INET6 if is_ipv6(address) else socket.AF_INET


def _ip(address: str) -> bytes:
    return socket.inet_pton(family_of(address), address) if address else b""


def _ip_text(packed: bytes | None) -> str:
    if not packed:
        return ""
    return socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed)
