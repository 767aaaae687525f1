"""Name the routes, addresses, links, routing rules and neighbour entries that netproxy owns.

What was applied and what the kernel has get the same names, so their difference is what is missing.
The names also appear in Events.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable, Iterator

from holdfast.netproxy.routes import kernel, rtnetlink, sysctls, tunnel
from holdfast.netproxy.routes.desired import KernelRoute, is_ipv6, router_address
from holdfast.netproxy.routes.paths import DEVICE, FEDERATION_DEVICE, PathPlan
from holdfast.netproxy.wireguard.device import ROUTING_TABLE
from holdfast.netproxy.wireguard.peers import link_address, link_id
from holdfast.system.network import ip_families


def of_plan(plan: PathPlan, routes: Iterable[KernelRoute]) -> Iterator[str]:
    """Yield the names of what the router writes for a plan."""
    yield from (_route(route.destination) for route in routes)
    yield from of_addresses("lo", tunnel.loopback_addresses(plan))
    for name, device in ((DEVICE, plan.device), (FEDERATION_DEVICE, plan.federation_device)):
        if device:
            yield _link(name)
            yield from of_addresses(name, plan.router_addresses)
    for peer in plan.tunnels:
        yield from (_neighbour(peer.device, hop) for hop in (peer.address, *peer.next_hops))


def of_wireguard(name: str, pod_ranges: tuple[str, ...]) -> Iterator[str]:
    """Yield the names of what `device.configure` writes."""
    yield _link(name)
    yield _rp_filter(name)
    yield from of_addresses(name, map(router_address, pod_ranges))
    yield from of_addresses(name, (link_address(link_id(pod_ranges), slot) for slot in (0, 1)))
    for cidr in pod_ranges:
        yield _route("::/0" if is_ipv6(cidr) else "0.0.0.0/0", ROUTING_TABLE)
        yield _rule(rtnetlink.family_of(cidr))


def of_addresses(link: str, addresses: Iterable[str]) -> set[str]:
    """Return the names of a link's addresses."""
    return {f"address {address} on {link}" for address in addresses}


async def find_missing(names: set[str], wireguard_device: str) -> set[str]:
    """Return those of the names that the kernel does not have. Raises OSError."""
    return await asyncio.to_thread(lambda: names.difference(_read(wireguard_device)))


def _read(wireguard_device: str) -> Iterator[str]:
    if sysctls.has_loose_rp_filter(wireguard_device):
        yield _rp_filter(wireguard_device)
    with rtnetlink.connect() as netlink:
        for route in netlink.routes():
            if route.protocol == kernel.PROTOCOL:
                yield _route(route.destination, route.table)
        addresses = netlink.addresses()
        for name in ("lo", DEVICE, FEDERATION_DEVICE, wireguard_device):
            if (link := netlink.link(name)) is None:
                continue
            index = link.link_index
            yield from of_addresses(name, (a.address for a in addresses if a.link_index == index))
            if link.flags & rtnetlink.IFF_UP:
                yield _link(name)
            if link.vxlan:
                entries = netlink.forwarding(index) | netlink.neighbours(index)
                yield from (_neighbour(name, entry.address) for entry in entries)
        yield from map(_rule, netlink.families_with_rule(ROUTING_TABLE))


def _route(destination: str, table: int = rtnetlink.MAIN_TABLE) -> str:
    return f"route to {destination}" + (
        "" if table == rtnetlink.MAIN_TABLE else f" in table {table}"
    )


def _link(name: str) -> str:
    return f"link {name}"


def _neighbour(link: str, address: str) -> str:
    return f"neighbour {address} on {link}"


def _rule(family: int) -> str:
    name = ip_families.IPV6 if family == socket.AF_INET6 else ip_families.IPV4
    return f"{name} routing rule {ROUTING_TABLE}"


def _rp_filter(link: str) -> str:
    return sysctls.describe(sysctls.rp_filter_of(link))
