"""Apply the vxlan devices, their peers and this node's router addresses to the kernel over netlink.

The device neither learns nor floods. Each peer has a permanent neighbour entry from its next hop to
its MAC address, and a forwarding entry from that MAC to its node's address. Whatever already
matches is left alone, so a restart drops no packet. As in `kernel`, each call runs in a thread.

The router addresses are on the loopback interface, so that a node answers probes without having
pods or a tunnel. The device has them too, so that this host's own traffic and masqueraded traffic
enter the tunnel with a router address as their source. Replies then return through the tunnel.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable, Collection
from functools import partial
from typing import Any, TypeVar

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from holdfast.netproxy.routes import kernel
from holdfast.netproxy.routes.desired import is_ipv6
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

_VNIS = {DEVICE: VNI, FEDERATION_DEVICE: FEDERATION_VNI}
_ETHERNET_MTU = 1500
_IFF_UP, _IFF_LOOPBACK = 0x1, 0x8
_NUD_PERMANENT = 0x80
_NTF_SELF = 0x2
_ADVICE = {
    errno.EOPNOTSUPP: "load the kernel module vxlan (modprobe vxlan)",
    errno.EADDRINUSE: f"another program uses UDP port {TUNNEL_PORT}",
}

T = TypeVar("T")


async def read_uplink(node_ip: str) -> HostUplink | None:
    """Return this host's uplink, or None if no working interface has `node_ip`. Raises OSError."""
    return await _with_netlink(partial(_read_uplink, node_ip))


async def read_peer_macs() -> frozenset[str]:
    """Return the MAC addresses of the peers that the kernel tunnels to. Raises OSError."""
    return await _with_netlink(
        lambda netlink: frozenset(
            mac
            for name in _VNIS
            for mac, _ in _read_forwarding(netlink, kernel.link_index(netlink, name))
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


async def _try(work: Callable[[Any], None]) -> list[str]:
    try:
        await _with_netlink(work)
    except OSError as error:
        return [f"the vxlan tunnel cannot be set up: {_ADVICE.get(error.errno or 0, error)}"]
    return []


async def remove() -> None:
    """Remove the devices and the router addresses, if they exist. Raises OSError."""
    await _with_netlink(partial(_apply, PathPlan(), None))
    await _with_netlink(partial(_sync_tunnel, FEDERATION_DEVICE, PathPlan(), None))


async def _with_netlink(work: Callable[[Any], T]) -> T:
    def run() -> T:
        try:
            with IPRoute() as netlink:
                return work(netlink)
        except NetlinkError as error:
            raise OSError(*error.args) from None

    return await asyncio.to_thread(run)


def _read_uplink(node_ip: str, netlink: Any) -> HostUplink | None:
    index = kernel.links_by_address(netlink).get(node_ip)
    if index is None:
        return None
    (link,) = netlink.link("get", index=index)
    # The kernel accepts a gateway only if one of these routes leads to it.
    on_link = {
        kernel.destination_of(route)
        for route in kernel.dump_routes(netlink)
        if route["type"] == kernel.RTN_UNICAST
        and route["proto"] != kernel.PROTOCOL
        and route.get("oif")
        and not (route.get("gateway") or route.get("via"))
    }
    if not link["flags"] & _IFF_UP or not on_link:
        return None
    mtu = _ETHERNET_MTU if link["flags"] & _IFF_LOOPBACK else link.get("mtu")
    return HostUplink(mtu, tuple(sorted(on_link)))


def _apply(plan: PathPlan, before: PathPlan | None, netlink: Any) -> None:
    loopback = kernel.link_index(netlink, "lo")
    _sync_addresses(netlink, loopback, plan.router_addresses, kernel.SCOPE_HOST)
    _sync_tunnel(DEVICE, plan, before, netlink)


def _sync_tunnel(name: str, plan: PathPlan, before: PathPlan | None, netlink: Any) -> None:
    index = _sync_device(netlink, name, plan.device if name == DEVICE else plan.federation_device)
    if not index:
        return
    _sync_addresses(netlink, index, plan.router_addresses, scope=0)
    if before is None:
        wanted = _entries(name, plan.tunnels)
        existing = _read_forwarding(netlink, index), _read_neighbours(netlink, index)
    else:
        wanted = _entries(name, plan.tunnels - before.tunnels)
        existing = _entries(name, before.tunnels - plan.tunnels)
    for mac, address in existing[0] - wanted[0]:
        netlink.fdb("del", ifindex=index, lladdr=mac, dst=address)
    for mac, address in wanted[0] - existing[0]:
        fields = {"lladdr": mac, "dst": address, "flags": _NTF_SELF}
        netlink.fdb("replace", ifindex=index, state=_NUD_PERMANENT, **fields)
    for hop, _ in existing[1] - wanted[1]:
        netlink.neigh("del", ifindex=index, dst=hop, family=kernel.family_of(hop))
    for hop, mac in wanted[1] - existing[1]:
        fields = {"dst": hop, "lladdr": mac, "family": kernel.family_of(hop)}
        netlink.neigh("replace", ifindex=index, state=_NUD_PERMANENT, **fields)


def _entries(
    device: str, tunnels: Collection[TunnelPeer]
) -> tuple[set[tuple[str, str]], set[tuple[str, str]]]:
    """Return a device's forwarding entries (MAC, address) and neighbour entries (next hop, MAC)."""
    peers = [peer for peer in tunnels if peer.device == device]
    return (
        {(peer.mac, peer.address) for peer in peers},
        {(hop, peer.mac) for peer in peers for hop in peer.next_hops},
    )


def _read_forwarding(netlink: Any, index: int) -> set[tuple[str, str]]:
    entries = netlink.neigh("dump", family=socket.AF_BRIDGE) if index else ()
    return {
        (entry.get("lladdr"), entry.get("dst")) for entry in entries if entry["ifindex"] == index
    }


def _read_neighbours(netlink: Any, index: int) -> set[tuple[str, str]]:
    return {
        (entry.get("dst"), entry.get("lladdr"))
        for family in kernel.FAMILIES
        for entry in netlink.neigh("dump", family=family)
        if entry["ifindex"] == index and entry["state"] == _NUD_PERMANENT
    }


def _sync_device(netlink: Any, name: str, device: TunnelDevice | None) -> int:
    """Create, repair or delete the device, and return its index, or 0 if there is none."""
    index = kernel.link_index(netlink, name)
    link = netlink.link("get", index=index)[0] if index else None
    settings = _vxlan_settings(_VNIS[name], device.local) if device else {}
    if link and not (
        device
        and all(link.get(("linkinfo", "data", key)) == value for key, value in settings.items())
    ):
        netlink.link("del", index=index)
        link = None
    if device is None:
        return 0
    if link is None:
        # With its MAC address set from the start, udev does not assign another one.
        netlink.link("add", ifname=name, kind="vxlan", address=device.mac, **settings)
        index = kernel.link_index(netlink, name)
    elif link.get("address") != device.mac:  # Setting it flushes the neighbours, even if equal.
        netlink.link("set", index=index, address=device.mac)
    netlink.link("set", index=index, mtu=device.mtu, state="up")
    return index


def _vxlan_settings(vni: int, local: str) -> dict[str, object]:
    return {
        "vxlan_id": vni,
        "vxlan_port": TUNNEL_PORT,
        "vxlan_learning": 0,
        "vxlan_local6" if is_ipv6(local) else "vxlan_local": local,
    }


def _sync_addresses(netlink: Any, index: int, desired: frozenset[str], scope: int) -> None:
    """Sync an interface's router addresses, which are recognized by their metric.

    An address label cannot serve for that, because IPv6 addresses have none.
    """
    entries = [entry for entry in netlink.addr("dump") if entry["index"] == index]
    for entry in entries:
        address = kernel.address_of(entry)
        if entry.get("IFA_RT_PRIORITY") == kernel.PROTOCOL and address not in desired:
            netlink.addr("del", index=index, address=address, prefixlen=entry["prefixlen"])
    for address in desired - set(map(kernel.address_of, entries)):
        netlink.addr(
            "add",
            index=index,
            address=address,
            prefixlen=128 if is_ipv6(address) else 32,
            scope=scope,
            flags=kernel.IFA_F_NODAD,
            rt_priority=kernel.PROTOCOL,
        )
