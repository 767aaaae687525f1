"""Decide which pod ranges and nodes of other clusters this host routes.

Each peer is checked against this proxy's own cluster, so that none can redirect traffic within it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable
from functools import cache, lru_cache, partial
from typing import NamedTuple

from holdfast.netproxy.routes.desired import RoutedNode
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import is_subrange


class PeerRoutes(NamedTuple):
    """What one node of another cluster contributes. All addresses and ranges are canonical."""

    cluster_ranges: tuple[str, ...]
    """The pod ranges of its cluster."""
    node: RoutedNode | None
    """None if this proxy adds no route to its pods."""
    addresses: tuple[str, ...] = ()
    """The addresses that its connections can come from."""


class FederationNetwork(NamedTuple):
    """The other clusters, as one proxy uses them. The default is that of a lone cluster."""

    ranges: tuple[str, ...] = ()
    """Their pod ranges, which are disjoint."""
    nodes: tuple[RoutedNode, ...] = ()
    problems: tuple[str, ...] = ()
    """A message for each cluster that has nodes that cannot be routed."""


def federation_network(
    peers: Iterable[PeerRoutes],
    own_ranges: tuple[str, ...],
    own_addresses: Collection[str],
    encrypted: Collection[str] = (),
) -> FederationNetwork:
    """Return the ranges and nodes to route.

    `own_ranges` are this cluster's pod and Service ranges, and `own_addresses` those of its nodes.
    The nodes named in `encrypted` may repeat such an address, because WireGuard knows them by key.
    """
    ranges: set[str] = set()
    nodes, problems = [], {}
    # The cache compares all addresses, so it is asked once for each cluster, not for each node.
    find_overlap = cache(partial(_overlap, own_ranges=(*own_ranges, *sorted(own_addresses))))
    for cluster_ranges, node, _ in peers:
        if overlap := find_overlap(cluster_ranges):
            problems[overlap] = (
                f"the range {overlap} of another cluster overlaps this cluster's pods, Services "
                "or nodes"
            )
            continue
        ranges.update(cluster_ranges)
        if node is None:
            continue
        shared = [address for address in node.addresses if address in own_addresses]
        if shared and node.name not in encrypted:
            problems[node.member] = (
                f"the pods of {node.name} are not routed: "
                f"a node of this cluster has the same address, {shared[0]}"
            )
        else:
            nodes.append(node)
    return FederationNetwork(_outermost(ranges), tuple(nodes), tuple(problems.values()))


@lru_cache(maxsize=64)
def _overlap(ranges: tuple[str, ...], own_ranges: tuple[str, ...]) -> str:
    """Return the first of `ranges` that overlaps one of `own_ranges`, or ""."""
    for cidr in map(ipaddress.ip_network, ranges):
        for own in _parse_ranges(own_ranges):
            if is_subrange(cidr, own) or is_subrange(own, cidr):
                return str(cidr)
    return ""


@lru_cache(maxsize=1)
def _parse_ranges(ranges: tuple[str, ...]) -> tuple[ip_families.IpRange, ...]:
    return tuple(map(ipaddress.ip_network, ranges))


def _outermost(ranges: Iterable[str]) -> tuple[str, ...]:
    """Drop the ranges that lie within others, because an nftables set refuses overlaps."""
    kept: list[ip_families.IpRange] = []
    for cidr in sorted(map(ipaddress.ip_network, ranges), key=lambda cidr: cidr.prefixlen):
        if not any(is_subrange(cidr, outer) for outer in kept):
            kept.append(cidr)
    return tuple(sorted(map(str, kept)))
