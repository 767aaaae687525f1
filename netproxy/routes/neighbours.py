"""Assign load balancer addresses to this host, and announce them with gratuitous ARP (RFC 5227).

The host holds an address by adding it to the loopback interface under Holdfast's label. The kernel
answers ARP for it on every link and never uses it as a source. Neighbours cache the previous holder
for minutes, so each address is announced when it is acquired and again at every resync.
"""

from __future__ import annotations

import asyncio
import socket

from holdfast.api.transport.arp import announce
from holdfast.netproxy.routes import kernel, rtnetlink
from holdfast.netproxy.routes.desired import is_ipv6
from holdfast.netproxy.routes.rtnetlink import SCOPE_HOST, LinkAddress

LABEL = "lo:holdfast"


async def hold(addresses: frozenset[str], node_ip: str) -> bool:
    """Hold exactly these addresses, and return whether they changed.

    They are announced on the interface that has `node_ip`. Raises OSError.
    """
    return await asyncio.to_thread(_hold, addresses, node_ip)


def _hold(addresses: frozenset[str], node_ip: str) -> bool:
    failure = "the load balancer addresses cannot be changed"
    with rtnetlink.connect() as netlink, kernel.failing_with(failure):
        lo = netlink.link_index("lo")
        entries = [entry for entry in netlink.addresses() if not is_ipv6(entry.address)]
        existing = {entry.address for entry in entries if entry.label == LABEL}
        for address in existing - addresses:
            netlink.delete_address(LinkAddress(lo, address, 32))
        for address in addresses - existing:
            netlink.add_address(LinkAddress(lo, address, 32, LABEL), SCOPE_HOST)
        links = [entry.link_index for entry in entries if entry.address == node_ip]
    if addresses and links and links[0] != lo:
        announce(socket.if_indextoname(links[0]), sorted(addresses))
    return existing != addresses
