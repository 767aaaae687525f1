"""Apply the vxlan devices, their peers and this node's router addresses to the kernel over netlink.

The device neither learns nor floods. Each peer has a permanent neighbour entry from its next hop to
its MAC address, and a forwarding entry from that MAC to its node's address. Whatever already
matches is left alone, so a restart drops no packet. As in `kernel`, each call runs in a thread.

The router addresses are on the loopback interface, so that a node answers probes without having
pods or a tunnel. The device has them too, so that this host's own traffic and masqueraded traffic
enter the tunnel with a router address as their source. Replies then return through the tunnel.

The loopback interface also has the bridge's addresses, which follow the router addresses. The
gateway connects from them, and the bridge does not exist until the node's first pod starts.
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable, Collection
from functools import partial
from ipaddress import ip_address
from typing import TypeVar

from holdfast.netproxy.routes import kernel, rtnetlink
from holdfast.netproxy.routes.paths import (
    DEVICE,
    FEDERATION_DEVICE,
    FEDERATION_VNI,
    TUNNEL_PORT,
    VNI,
    HostUplink,
    PathPlan,
    TunnelDevice,
    TunnelPeer,
)
from holdfast.netproxy.routes.rtnetlink import NeighbourEntry, RouteSocket, VxlanSettings
from holdfast.netproxy.sources import outgoing_addresses
from holdfast.system.packages.kernel_modules import how_to_get_vxlan

_VNIS = {DEVICE: VNI, FEDERATION_DEVICE: FEDERATION_VNI}
_ETHERNET_MTU = 1500
_ADVICE = {
    errno.EOPNOTSUPP: f"the kernel module vxlan is missing: {how_to_get_vxlan(os.uname().release)}",
    errno.EADDRINUSE: f"another program uses UDP port {TUNNEL_PORT}",
}

T = TypeVar("T")


async def read_uplink(node_ip: str) -> HostUplink | None:
    """Return this host's uplink, or None if no working interface has `node_ip`. Raises OSError."""
    return await _with_netlink(partial(_read_uplink, node_ip))


async def read_outgoing_addresses(node_ips: Collection[str]) -> tuple[str, ...]:
    """Return the addresses from which this host may connect to other nodes. Raises OSError."""
    return await _with_netlink(
        lambda netlink: outgoing_addresses(netlink.addresses(), netlink.routes(), node_ips)
    )


async def read_peer_macs() -> frozenset[str]:
    """Return the MAC addresses of the peers that the kernel tunnels to. Raises OSError."""
    return await _with_netlink(
        lambda netlink: frozenset(
            entry.mac
            for name in _VNIS
            if (index := netlink.link_index(name))
            for entry in netlink.forwarding(index)
        )
    )


async def apply(plan: PathPlan, before: PathPlan | None = None) -> list[str]:
    """Sync this cluster's device, its peers and the router addresses. Return why that failed.

    `before` is a plan with the same devices that the kernel is known to have. Without it, the peers
    are read from the kernel.
    """
    return await _try(partial(_apply, plan, before))


async def apply_federation(plan: PathPlan, before: PathPlan | None = None) -> list[str]:
    """Do the same as `apply` for the device that leads to other clusters."""
    if before and not (plan.federation_device or before.federation_device):
        return []
    return await _try(partial(_sync_tunnel, FEDERATION_DEVICE, plan, before))


async def _try(work: Callable[[RouteSocket], None]) -> list[str]:
    try:
        await _with_netlink(work)
    except OSError as error:
        return [f"the vxlan tunnel cannot be set up: {_ADVICE.get(error.errno or 0, error)}"]
    return []


async def remove() -> None:
    """Remove the devices and the router addresses, if they exist. Raises OSError."""
    await _with_netlink(partial(_apply, PathPlan(), None))
    await _with_netlink(partial(_sync_tunnel, FEDERATION_DEVICE, PathPlan(), None))


async def _with_netlink(work: Callable[[RouteSocket], T]) -> T:
    def run() -> T:
        with rtnetlink.connect() as netlink:
            return work(netlink)

    return await asyncio.to_thread(run)


def _read_uplink(node_ip: str, netlink: RouteSocket) -> HostUplink | None:
    index = kernel.links_by_address(netlink).get(node_ip)
    link = netlink.link(link_index=index) if index else None
    if link is None:
        return None
    # The kernel accepts a gateway only if one of these routes leads to it.
    on_link = {
        route.destination
        for route in netlink.routes()
        if route.type == rtnetlink.RTN_UNICAST
        and route.protocol != kernel.PROTOCOL
        and route.link_index
        and not (route.gateway or route.has_via)
    }
    if not link.flags & rtnetlink.IFF_UP:
        return None
    if link.flags & rtnetlink.IFF_POINTOPOINT:
        # A VPN delivers by the destination address, and ignores a route's gateway.
        return HostUplink(link.mtu, ())
    mtu = _ETHERNET_MTU if link.flags & rtnetlink.IFF_LOOPBACK else link.mtu
    return HostUplink(mtu, tuple(sorted(on_link)))


def loopback_addresses(plan: PathPlan) -> frozenset[str]:
    """Return the router addresses and the bridge's addresses."""
    return plan.router_addresses | {str(ip_address(text) + 1) for text in plan.router_addresses}


def _apply(plan: PathPlan, before: PathPlan | None, netlink: RouteSocket) -> None:
    local = loopback_addresses(plan)
    sync_addresses(netlink, netlink.link_index("lo"), local, rtnetlink.SCOPE_HOST)
    _sync_tunnel(DEVICE, plan, before, netlink)


def _sync_tunnel(name: str, plan: PathPlan, before: PathPlan | None, netlink: RouteSocket) -> None:
    index = _sync_device(netlink, name, plan.device if name == DEVICE else plan.federation_device)
    if not index:
        return
    sync_addresses(netlink, index, plan.router_addresses, rtnetlink.SCOPE_UNIVERSE)
    if before is None:
        wanted = _entries(name, plan.tunnels)
        existing = netlink.forwarding(index), netlink.neighbours(index)
    else:
        wanted = _entries(name, plan.tunnels - before.tunnels)
        existing = _entries(name, before.tunnels - plan.tunnels)
    for entry in existing[0] - wanted[0]:
        netlink.delete_forwarding(index, entry)
    for entry in wanted[0] - existing[0]:
        netlink.set_forwarding(index, entry)
    for entry in existing[1] - wanted[1]:
        netlink.delete_neighbour(index, entry)
    for entry in wanted[1] - existing[1]:
        netlink.set_neighbour(index, entry)


def _entries(
    device: str, tunnels: Collection[TunnelPeer]
) -> tuple[set[NeighbourEntry], set[NeighbourEntry]]:
    """Return a device's forwarding entries and its neighbour entries."""
    peers = [peer for peer in tunnels if peer.device == device]
    return (
        {NeighbourEntry(peer.address, peer.mac) for peer in peers},
        {NeighbourEntry(hop, peer.mac) for peer in peers for hop in peer.next_hops},
    )


def _sync_device(netlink: RouteSocket, name: str, device: TunnelDevice | None) -> int:
    """Create, repair or delete the device, and return its index, or 0 if there is none."""
    link = netlink.link(name)
    if device is None:
        if link:
            netlink.delete_link(link.link_index)
        return 0
    settings = VxlanSettings(_VNIS[name], TUNNEL_PORT, device.local)
    if link and link.vxlan == settings:
        # Setting the MAC address flushes the neighbours, even if it is the same.
        netlink.bring_up(link.link_index, device.mtu, "" if link.mac == device.mac else device.mac)
        return link.link_index
    if link:
        netlink.delete_link(link.link_index)
    # With its MAC address set from the start, udev does not assign another one.
    netlink.add_vxlan(name, device.mac, settings)
    index = netlink.link_index(name)
    netlink.bring_up(index, device.mtu)
    return index


def sync_addresses(netlink: RouteSocket, index: int, desired: frozenset[str], scope: int) -> None:
    """Sync an interface's router addresses, which are recognized by their metric.

    An address label cannot serve for that, because IPv6 addresses have none.
    """
    entries = [entry for entry in netlink.addresses() if entry.link_index == index]
    for entry in entries:
        if entry.metric == kernel.PROTOCOL and entry.address not in desired:
            netlink.delete_address(entry)
    for address in desired - {entry.address for entry in entries}:
        entry = kernel.single_address(index, address)._replace(metric=kernel.PROTOCOL)
        netlink.add_address(entry, scope)
