"""Watch this network namespace for changes of its links, addresses, routes and packet rules.

A notification is only a reason to compare the kernel with the desired state. It can come from the
watcher's own change, so a comparison that finds no difference must not cause another one. The
constants are those of linux/rtnetlink.h and linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import errno
import socket
import struct
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import structlog

from holdfast.system.netlink import messages
from holdfast.system.netlink.messages import NetlinkMessage, decode_string, unpack

SETTLE_S = 0.1
"""How long to wait after a notification, because other programs make their changes in bursts."""
POLL_S = 1.0
"""The interval between readings of the state for which the kernel sends no notifications."""
REOPEN_S = 30.0
"""The delay before another attempt at a subscription that the kernel refused."""

# Links, neighbours, and the addresses, routes, rules and settings of IPv4 and IPv6.
_ROUTING_GROUPS = (1, 3, 5, 7, 8, 24, 9, 11, 19, 25)
_NFTABLES_GROUPS = (7,)
_NEWLINK, _DELLINK, _NEWADDR, _DELADDR, _NEWROUTE, _DELROUTE = 16, 17, 20, 21, 24, 25
_DELNEIGH, _DELRULE, _NEWNETCONF = 29, 33, 80
_IFINFOMSG_BYTES, _IFADDRMSG_BYTES, _RTMSG_BYTES, _NFGENMSG_BYTES = 16, 8, 12, 4
_IFLA_IFNAME = 3
_ADDRESS = 1  # IFA_ADDRESS and RTA_DST
_NETCONFA_IFINDEX, _ALL_LINKS = 1, struct.pack("=i", -1)
_LINK_SCOPED = (b"\xfe\x80", b"\xff")
_NFT_DELETIONS = (0xA02, 0xA05, 0xA08, 0xA0B)  # of a table, a chain, a rule and a set
_NFT_DELSETELEM, _NFT_NEWGEN = 0xA0E, 0xA0F
_NFTA_TABLE, _NFTA_SET, _NFTA_GEN_PROC_PID, _NFTA_GEN_PROC_NAME = 1, 2, 2, 3
_SENDER = struct.Struct("=12xI")
_LIBC = ctypes.CDLL(None)
_SO_GET_INFO, _GETINFO_BYTES = 64, 84
_LEGACY_TABLES = (
    (Path("/proc/thread-self/net/ip_tables_names"), socket.AF_INET, socket.IPPROTO_IP),
    (Path("/proc/thread-self/net/ip6_tables_names"), socket.AF_INET6, socket.IPPROTO_IPV6),
)

log = structlog.get_logger()


class RoutingChange(NamedTuple):
    """A change of a link, an address, a route, a routing rule or a neighbour entry.

    No field is set if notifications were lost.
    """

    link: str = ""
    """The name of the link that changed, or that lost a neighbour entry."""
    added_by: int = 0
    """The protocol number of a route that was added."""
    is_neighbour: bool = False
    is_sysctl: bool = False
    """Whether a setting of all links changed, such as forwarding."""


class RuleDeletion(NamedTuple):
    """A transaction that deleted something from the packet rules."""

    tables: frozenset[str]
    """The tables that were deleted or lost a chain, a rule or a set, without their families."""
    sets: frozenset[tuple[str, str]] = frozenset()
    """The table and the name of each set that lost elements."""
    sender: int = 0
    """The sender's netlink port, which for a process's first socket is its process ID."""
    thread: int = 0
    """The sender's thread ID in the initial PID namespace."""
    program: str = ""
    """The sender's command name, such as "nft"."""


def pause_after(check_s: float) -> float:
    """Return the pause after a check of this duration, which limits the cost of many changes."""
    return min(POLL_S, max(3 * SETTLE_S, 10 * check_s))


async def watch_routing(on_change: Callable[[RoutingChange], None]) -> None:
    """Report changes until cancelled. IPv6's link-local addresses and routes are left out."""

    def receive(datagram: bytes) -> None:
        for message in messages.parse_messages(datagram):
            if (change := _routing_change(message)) is not None:
                on_change(change)

    await _subscribe(
        socket.NETLINK_ROUTE, _ROUTING_GROUPS, receive, lambda: on_change(RoutingChange())
    )


def _routing_change(message: NetlinkMessage) -> RoutingChange | None:
    kind, _, payload = message
    if kind in (_NEWLINK, _DELLINK):
        name = unpack(payload, _IFINFOMSG_BYTES).get(_IFLA_IFNAME, b"")
        return RoutingChange(decode_string(name))
    if kind in (_NEWADDR, _DELADDR, _NEWROUTE, _DELROUTE):
        offset = _IFADDRMSG_BYTES if kind in (_NEWADDR, _DELADDR) else _RTMSG_BYTES
        address = unpack(payload, offset).get(_ADDRESS, b"")
        if payload[0] != socket.AF_INET6 or not address.startswith(_LINK_SCOPED):
            return RoutingChange(added_by=payload[5] if kind == _NEWROUTE else 0)
    if kind == _DELNEIGH:
        with contextlib.suppress(OSError):  # The link's deletion has its own notification.
            (index,) = struct.unpack_from("=4xI", payload)
            return RoutingChange(socket.if_indextoname(index), is_neighbour=True)
    if kind == _NEWNETCONF and unpack(payload, 4).get(_NETCONFA_IFINDEX) == _ALL_LINKS:
        return RoutingChange(is_sysctl=True)
    return RoutingChange() if kind == _DELRULE else None


async def watch_rules(on_deletion: Callable[[RuleDeletion | None], None]) -> None:
    """Report deletions from nftables and iptables until cancelled, and None if some were missed."""
    tables: set[str] = set()
    sets: set[tuple[str, str]] = set()

    def report(deletion: RuleDeletion | None = None) -> None:
        tables.clear()
        sets.clear()
        on_deletion(deletion)

    def receive(datagram: bytes) -> None:
        for kind, _, payload in messages.parse_messages(datagram):
            if kind in _NFT_DELETIONS:
                tables.add(decode_string(unpack(payload, _NFGENMSG_BYTES)[_NFTA_TABLE]))
            elif kind == _NFT_DELSETELEM:
                fields = unpack(payload, _NFGENMSG_BYTES)
                sets.add((decode_string(fields[_NFTA_TABLE]), decode_string(fields[_NFTA_SET])))
            elif kind == _NFT_NEWGEN and (tables or sets):  # It ends each transaction.
                fields, (sender,) = unpack(payload, _NFGENMSG_BYTES), _SENDER.unpack_from(datagram)
                thread = int.from_bytes(fields.get(_NFTA_GEN_PROC_PID, b""))
                name = fields.get(_NFTA_GEN_PROC_NAME, b"").rstrip(b"\0").decode(errors="replace")
                report(RuleDeletion(frozenset(tables), frozenset(sets), sender, thread, name))

    async with asyncio.TaskGroup() as group:
        group.create_task(_poll_legacy_tables(on_deletion))
        await _subscribe(messages.NETLINK_NETFILTER, _NFTABLES_GROUPS, receive, report)


async def _subscribe(
    protocol: int,
    groups: tuple[int, ...],
    receive: Callable[[bytes], None],
    on_loss: Callable[[], None],
) -> None:
    """Pass on each datagram. After a gap, call `on_loss` as soon as nothing more can be missed."""
    loop, failure = asyncio.get_running_loop(), ""
    while True:
        try:
            with messages.connect(protocol) as connection:
                connection.setblocking(False)
                connection.bind((0, sum(1 << group - 1 for group in groups)))
                if failure:
                    on_loss()
                while True:
                    receive(await loop.sock_recv(connection, messages.RECEIVE_BYTES))
                    await asyncio.sleep(0)  # sock_recv need not yield while datagrams are waiting.
        except OSError as error:
            has_overflowed = error.errno == errno.ENOBUFS
            if not has_overflowed and str(error) != failure:
                log.warning("network changes cannot be watched", why=str(error))
            failure = str(error)
            await asyncio.sleep(SETTLE_S if has_overflowed else REOPEN_S)


async def _poll_legacy_tables(on_deletion: Callable[[RuleDeletion], None]) -> None:
    """Report the tables of iptables-legacy whose size changes, because it has no notifications."""
    before, previous = _legacy_sizes(), frozenset[str]()
    while True:
        await asyncio.sleep(POLL_S)
        sizes = _legacy_sizes()
        changed = frozenset(name for _, name, _ in sizes ^ before)
        # A table that was repaired and flushed again has the same size as at the last reading.
        if changed or previous:
            on_deletion(RuleDeletion(changed | previous))
        before, previous = sizes, changed


def _legacy_sizes() -> set[tuple[int, str, bytes]]:
    """Return each table's family, name and struct ipt_getinfo, which has its size and offsets."""
    sizes: set[tuple[int, str, bytes]] = set()
    for names, family, level in _LEGACY_TABLES:
        with contextlib.suppress(OSError):  # The kernel has not loaded iptables-legacy.
            # Asking for a table that is not listed would create it.
            for name in names.read_bytes().split():
                sizes.add((family, name.decode(), _table_info(family, level, name)))
    return sizes


def _table_info(family: int, level: int, name: bytes) -> bytes:
    # Python's getsockopt cannot pass the table's name to the kernel.
    info, size = ctypes.create_string_buffer(name, _GETINFO_BYTES), ctypes.c_uint(_GETINFO_BYTES)
    with socket.socket(family, socket.SOCK_DGRAM) as handle:
        _LIBC.getsockopt(handle.fileno(), level, _SO_GET_INFO, info, ctypes.byref(size))
    return info.raw
