"""Describe this host's routes: one to each other node's pods, and one for the Service range.

A direct route reaches another node's pods through its InternalIP, and `paths` decides where the
tunnel is needed instead. The Service range has a route only so that local connections can be routed
before DNAT, even without a default route. This module also reads the addresses and pod ranges that
routes depend on from a Node.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness
from holdfast.api.objects.topology import TUNNEL_LABEL
from holdfast.api.values import node_addresses
from holdfast.netproxy.config import of_family
from holdfast.netproxy.forwarding import canonical_cidr
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import parse_address


@dataclass(frozen=True, slots=True, order=True)
class KernelRoute:
    """A route that the proxy manages."""

    destination: str
    gateway: str = ""
    """The next hop, or "" for a link-scope route on `device`, or else where `source` is."""
    source: str = ""
    """The source address for local connections, or "" to let the kernel choose."""
    device: str = ""
    """The tunnel device, or "" to let the kernel look the interface up."""
    mtu: int = 0
    """The path's measured MTU, or 0 for that of the interface."""


class RoutedNode(NamedTuple):
    """The parts of a Node that routes and probes depend on."""

    name: str
    addresses: tuple[str, ...]
    """Its InternalIPs."""
    pod_ranges: tuple[str, ...]
    forces_tunnel: bool = False
    """Whether its TUNNEL_LABEL is "always"."""
    serving: bool = False
    """Whether it is Ready and runs netproxy, which a hollow (simulated) node does not."""
    member: str = ""
    """The federated cluster that it belongs to, or "" for this cluster. `name` begins with it."""

    def address_like(self, other: str) -> str:
        """Return the node's first address in the family of an address or range, or ""."""
        return next((own for own in self.addresses if is_ipv6(own) == is_ipv6(other)), "")


def internal_ip(node: core.Node, family: str = ip_families.IPV4) -> str:
    """Return the node's first InternalIP of an IP family, or "" if it has none."""
    return of_family(family, _internal_ips(node))


def _internal_ips(node: core.Node) -> tuple[str, ...]:
    addresses = node_addresses.internal_ips(node)
    return tuple(filter(None, map(_canonical_address, addresses)))


def build_routes(
    nodes: Iterable[core.Node], node_name: str, node_ip: str, service_cidr: str
) -> frozenset[KernelRoute]:
    """Return all routes for a host that has no tunnel, and reaches every node directly.

    `node_name` is "" if this host is not a node, and `node_ip` is "" until it is known.
    """
    others = [routed_node(node) for node in nodes if node.metadata.name != node_name]
    routes = {service_cidr: KernelRoute(service_cidr, source=node_ip)} if node_ip else {}
    for node in sorted(others):
        for cidr in node.pod_ranges:
            # Two nodes with one address are the same host, which needs no route to itself.
            if (gateway := node.address_like(cidr)) and node_ip not in node.addresses:
                routes.setdefault(cidr, KernelRoute(cidr, gateway))
    return frozenset(routes.values())


def host_route(address: str) -> str:
    """Return the range that contains only this address."""
    return f"{address}/{128 if is_ipv6(address) else 32}"


def is_ipv6(text: str) -> bool:
    """Return whether a valid address or range is IPv6."""
    return ":" in text


def router_address(pod_range: str) -> str:
    """Return a node's router address: the first of its pod range, which no pod or bridge gets.

    It is the node's end of the tunnel, and the source and destination of probes.
    """
    return pod_range.partition("/")[0]


def routed_node(node: core.Node) -> RoutedNode:
    """Return what routing needs to know about a Node. Invalid addresses and ranges are left out."""
    # A Node has this condition, whatever its status, once a proxy has connected to its agent.
    has_proxy = any(entry.type == "NetworkUnavailable" for entry in node.status.conditions)
    return RoutedNode(
        node.metadata.name,
        _internal_ips(node),
        tuple(filter(None, map(_canonical_range, node.spec.podCIDRs or [node.spec.podCIDR]))),
        forces_tunnel=node.metadata.labels.get(TUNNEL_LABEL) == "always",
        serving=has_proxy and readiness.node_ready(node),
    )


def _canonical_address(text: str) -> str:
    if (address := parse_address(text)) is None:
        return ""
    return "" if address.is_unspecified or address.is_multicast or "%" in text else str(address)


def _canonical_range(text: str) -> str:
    try:
        pod_range = ipaddress.ip_network(text)
    except ValueError:
        return ""
    return str(pod_range) if pod_range.prefixlen and "%" not in text else ""


def pod_cidrs(node: core.Node, family: str = ip_families.IPV4) -> list[str]:
    """Return the node's valid pod ranges of an IP family, in canonical form."""
    ranges = (canonical_cidr(text, family) for text in node.spec.podCIDRs or [node.spec.podCIDR])
    return list(filter(None, ranges))


def with_routable_source(
    routes: frozenset[KernelRoute], node_ip: str, service_ip: str
) -> frozenset[KernelRoute]:
    """Return the routes with a source address that may leave the loopback interface.

    A host without a network has only its loopback address, and the kernel does not send packets
    from 127.0.0.0/8 on other links. Connections to Services then use `service_ip`, the proxy's own
    address on loopback, and are masqueraded on the way to a pod like any other.
    """
    if not service_ip or not node_ip or not ipaddress.ip_address(node_ip).is_loopback:
        return routes
    return frozenset(
        replace(route, source=service_ip) if route.source == node_ip else route for route in routes
    )
