"""Decide who may open connections to what is not published: pods, cluster IPs and cluster DNS.

The pods of this cluster and of federated ones always may, and the packet filters know their ranges.
This module lists everybody else: the machines of these clusters, and the ranges that the
ClusterNetwork allows. A machine is known by the source address that its kernel chooses, which need
not be one of its Node's, so each node reports its other addresses. The address of a NAT router
does not count, because other machines share it. The nodes behind it use WireGuard.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.objects.network_access import allowed_ranges, is_closed
from holdfast.api.objects.node_network import OTHER_ADDRESSES_MAX, report_of
from holdfast.api.values import node_addresses
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.netproxy.routes.rtnetlink import LinkAddress, RouteEntry


@dataclass(frozen=True, slots=True)
class AllowedSources:
    """The clients of one IP family, besides pods, to which a closed network is open."""

    machines: tuple[str, ...] = ()
    """Sorted addresses."""
    ranges: tuple[str, ...] = ()
    """Sorted, disjoint ranges, none of which is a /0."""


def allowed_sources(
    network: ClusterNetwork | None, machines: Iterable[str], family: str
) -> AllowedSources | None:
    """Return the allowed clients of a family, or None if everybody is allowed."""
    if network is None or not is_closed(network):
        return None
    ranges = allowed_ranges(network, family)
    if any(cidr.prefixlen == 0 for cidr in ranges):
        return None
    addresses = {address for address in machines if ip_families.family_of(address) == family}
    return AllowedSources(tuple(sorted(addresses)), tuple(map(str, ranges)))


def addresses_of(node: Node) -> tuple[str, ...]:
    """Return the addresses that a node's connections can come from."""
    return unicast_addresses(*_listed(node), *report_of(node.metadata.annotations).other_addresses)


def _listed(node: Node) -> tuple[str, ...]:
    return *node_addresses.internal_ips(node), *node_addresses.of_type(node, "ExternalIP")


def unicast_addresses(*texts: str) -> tuple[str, ...]:
    """Return the addresses that a machine can have, in canonical form."""
    return tuple(str(address) for address in map(ip_families.parse_unicast, texts) if address)


def outgoing_addresses(
    addresses: Collection[LinkAddress], routes: Iterable[RouteEntry], node_ips: Collection[str]
) -> tuple[str, ...]:
    """Return the addresses of the interfaces by which this host can reach other nodes.

    Those have one of `node_ips`, whose addresses come first, or a route through a gateway. That
    leaves out the bridges of Docker and of virtual machines.
    """
    uplinks = {entry.link_index for entry in addresses if entry.address in node_ips}
    routed = {route.link_index for route in routes if route.gateway or route.has_via} - uplinks
    return unicast_addresses(
        *(
            entry.address
            for links in (uplinks, routed)
            for entry in addresses
            if entry.link_index in links
        )
    )


def other_addresses(
    node: Node | None, outgoing: Iterable[str], cluster_ranges: Collection[str]
) -> tuple[str, ...]:
    """Return what a node must report of `outgoing`. `cluster_ranges` are of pods and Services."""
    known = unicast_addresses(*_listed(node)) if node else ()
    families = set(map(ip_families.family_of, cluster_ranges))
    ranges = [ipaddress.ip_network(cidr) for cidr in cluster_ranges]
    others = [
        address
        for address in dict.fromkeys(outgoing)
        if address not in known
        and ip_families.family_of(address) in families
        and not any(ipaddress.ip_address(address) in cidr for cidr in ranges)
    ]
    return tuple(sorted(others[:OTHER_ADDRESSES_MAX]))
