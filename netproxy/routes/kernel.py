"""Apply routes and the DNS address to the kernel over netlink.

pyroute2's synchronous API cannot run on an event loop, so each call opens its socket in a worker
thread. Holdfast's routes carry their own protocol number, and no others are touched. A conflicting
foreign route is reported and left in place.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
from collections.abc import Iterator
from typing import Any

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from holdfast.netproxy.routes.desired import KernelRoute, is_ipv6

PROTOCOL = 72
"""The rtm_protocol of Holdfast's routes. Numbers below 16 have predefined meanings."""

MAIN_TABLE = 254
SCOPE_LINK, SCOPE_HOST = 253, 254
RTN_UNICAST = 1
RTNH_F_ONLINK = 4
IFA_F_NODAD = 0x2
_FOREVER = 0xFFFFFFFF
_NO_ROUTE = "no route to "
FAMILIES = (socket.AF_INET, socket.AF_INET6)


async def apply(wanted: frozenset[KernelRoute]) -> list[str]:
    """Sync Holdfast's routes, and return one message for each that could not be added.

    Raises OSError if netlink is unavailable.
    """
    return await asyncio.to_thread(_apply, wanted)


async def update(before: frozenset[KernelRoute], desired: frozenset[KernelRoute]) -> list[str]:
    """Do the same as `apply` without reading the routes, given that the kernel has `before`."""
    return await asyncio.to_thread(_update, before, desired)


def destination_in(problem: str) -> str:
    """Return the range that a message from `apply` or `update` is about, or ""."""
    if not problem.startswith(_NO_ROUTE):
        return ""
    return problem.removeprefix(_NO_ROUTE).split()[0].removesuffix(":")


async def add_address(address: str) -> None:
    """Add an address to the loopback interface and bring it up. Raises OSError."""
    await asyncio.to_thread(_add_address, address)


async def remove(address: str) -> None:
    """Remove all of Holdfast's routes, and the address unless it is "". Raises OSError."""
    await asyncio.to_thread(_remove, address)


def _apply(desired: frozenset[KernelRoute]) -> list[str]:
    with IPRoute() as netlink:
        links = links_by_address(netlink)
        tunnels = {link_index(netlink, name): name for name in {route.device for route in desired}}
        existing = []
        for message in _own_routes(netlink):
            route = _parse_route(message, tunnels)
            if route.gateway or links.get(route.source) == message.get("oif"):
                existing.append(route)
            else:  # Its source address has moved to another interface.
                _delete(netlink, route)
        return _change(netlink, frozenset(existing), desired)


def _update(before: frozenset[KernelRoute], desired: frozenset[KernelRoute]) -> list[str]:
    with IPRoute() as netlink:
        return _change(netlink, before, desired)


def _change(
    netlink: Any, before: frozenset[KernelRoute], desired: frozenset[KernelRoute]
) -> list[str]:
    """Write the difference. A route whose next hop changes is replaced in one step."""
    added = sorted(desired - before)
    links = links_by_address(netlink)
    links |= {name: link_index(netlink, name) for name in {route.device for route in added}}
    outdated = before - desired
    outdated_destinations = {route.destination for route in outdated}
    problems = []
    for route in added:
        if problem := _add(
            netlink, route, links, replace=route.destination in outdated_destinations
        ):
            problems.append(problem)
        else:
            outdated_destinations.discard(route.destination)
    for route in outdated:
        if route.destination in outdated_destinations:
            _delete(netlink, route)
    return problems


def _own_routes(netlink: Any) -> list[Any]:
    """Return the routes of the main table that carry Holdfast's protocol number."""
    return [
        message
        for message in dump_routes(netlink)
        if message["proto"] == PROTOCOL and message["table"] == MAIN_TABLE
    ]


def dump_routes(netlink: Any) -> list[Any]:
    """Return the IPv4 and IPv6 routes of all tables."""
    return [
        message
        for family in FAMILIES
        for message in netlink.route("dump", family=family)
        # A kernel without IPv6 answers with the routes of all other families.
        if message["family"] == family
    ]


def destination_of(message: Any) -> str:
    """Return the range that a route message applies to."""
    if not message["dst_len"]:
        return "::/0" if message["family"] == socket.AF_INET6 else "0.0.0.0/0"
    return f"{message.get('dst')}/{message['dst_len']}"


def _parse_route(message: Any, tunnels: dict[int, str]) -> KernelRoute:
    """Parse a route message. `tunnels` has the names of the tunnel devices by index."""
    if gateway := message.get("gateway"):
        device = tunnels.get(message.get("oif"), "")
        return KernelRoute(destination_of(message), gateway, device=device)
    return KernelRoute(destination_of(message), source=message.get("prefsrc") or "")


def family_of(text: str) -> int:
    """Return the socket family of an address or range."""
    return socket.AF_INET6 if is_ipv6(text) else socket.AF_INET


def link_index(netlink: Any, name: str) -> int:
    """Return the index of an interface, or 0 if there is none with this name."""
    return int(next(iter(netlink.link_lookup(ifname=name)), 0)) if name else 0


def address_of(message: Any) -> str:
    """Return the local address in a netlink address message."""
    return str(message.get("local") or message.get("address"))


def links_by_address(netlink: Any) -> dict[str, int]:
    """Return the index of the interface that has each of this host's addresses."""
    return {address_of(message): message["index"] for message in netlink.addr("dump")}


def _identity(route: KernelRoute) -> dict[str, Any]:
    """Return the fields that select one of Holdfast's routes."""
    fields: dict[str, Any] = {
        "family": family_of(route.destination),
        "dst": route.destination,
        "proto": PROTOCOL,
        "table": MAIN_TABLE,
        "type": RTN_UNICAST,
    }
    return fields | ({"gateway": route.gateway} if route.gateway else {"scope": SCOPE_LINK})


def _add(netlink: Any, route: KernelRoute, links: dict[str, int], replace: bool) -> str:
    """Add a route, and return why that failed, or "". `links` has interfaces by address or name."""
    fields = _identity(route)
    if route.device:
        if not links[route.device]:
            return f"{_NO_ROUTE}{route.destination}: the device {route.device} is missing"
        fields |= {"oif": links[route.device], "flags": RTNH_F_ONLINK}
    elif not route.gateway:
        if route.source not in links:
            return f"no interface has the address {route.source} of this node"
        fields |= {"oif": links[route.source], "prefsrc": route.source}
    try:
        netlink.route("replace" if replace else "add", **fields)
    except NetlinkError as error:
        via = f" via {route.gateway}" if route.gateway else ""
        return f"{_NO_ROUTE}{route.destination}{via}: {_explain_error(error)}"
    return ""


def _explain_error(error: NetlinkError) -> str:
    """Explain the netlink errors that an administrator can fix."""
    off_link = "the gateway is not on a network of this machine"
    return {
        errno.EEXIST: "another program has set a route to it",
        errno.ENETUNREACH: off_link,
        errno.EHOSTUNREACH: off_link,
    }.get(error.code, str(error))


def _delete(netlink: Any, route: KernelRoute) -> None:
    try:
        netlink.route("del", **_identity(route))
    except NetlinkError as error:
        if error.code != errno.ESRCH:  # ESRCH: the route disappeared with its interface.
            raise OSError(error.code, f"the route to {route.destination} stays: {error}") from None


def _loopback(netlink: Any) -> int:
    return int(netlink.link_lookup(ifname="lo")[0])


@contextlib.contextmanager
def _as_os_error(failure: str) -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        raise OSError(error.code, f"{failure}: {os.strerror(error.code)}") from None


def _add_address(address: str) -> None:
    with IPRoute() as netlink, _as_os_error(f"the address {address} cannot be added"):
        lo = _loopback(netlink)
        netlink.link("set", index=lo, state="up")
        if address in links_by_address(netlink):
            return
        if is_ipv6(address):
            # IPv6 has no host scope, but a deprecated address is the last choice as a source.
            lifetimes = {"preferred_lft": 0, "valid_lft": _FOREVER}
            netlink.addr(
                "add", index=lo, address=address, prefixlen=128, flags=IFA_F_NODAD, **lifetimes
            )
        else:
            # With host scope, it is never chosen as the source of an outgoing packet.
            netlink.addr("add", index=lo, address=address, prefixlen=32, scope=SCOPE_HOST)


def _remove(address: str) -> None:
    with IPRoute() as netlink:
        for message in _own_routes(netlink):
            _delete(netlink, _parse_route(message, {}))
        lo = _loopback(netlink)
        if address and links_by_address(netlink).get(address) == lo:
            prefix_length = 128 if is_ipv6(address) else 32
            with _as_os_error(f"the address {address} cannot be removed"):
                netlink.addr("del", index=lo, address=address, prefixlen=prefix_length)
