"""Derive this host's addresses and `ProxySite` from its configuration and the cluster's nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.netproxy.config import NetproxyConfig, of_family
from holdfast.netproxy.forwarding import ProxySite
from holdfast.netproxy.routes.desired import internal_ip, pod_cidrs
from holdfast.netproxy.sources import allowed_sources
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork


def node_ips(config: NetproxyConfig, node: core.Node | None) -> list[str]:
    """Return this host's known addresses, in the order of the cluster's IP families.

    `node` is its own Node, if it has one.
    """
    addresses = (
        of_family(family, config.node_ip.split(",")) or (internal_ip(node, family) if node else "")
        for family in config.families
    )
    return list(filter(None, addresses))


def build_site(
    config: NetproxyConfig,
    nodes: Collection[core.Node],
    pooled: Collection[str],
    tunnel_peers: tuple[str, ...],
    health_check_ports: Collection[int] = (),
    peer_ranges: Collection[str] = (),
    has_wireguard: bool = False,
) -> ProxySite:
    """Return this host's network settings, from which the packet rules are built."""
    node = next((node for node in nodes if node.metadata.name == config.name), None)
    # A host that is not a node is the gateway for the nodes in its network namespaces.
    guests = () if config.name else nodes
    primary, *others = (
        replace(
            site,
            pod_cidr=next(iter(pod_cidrs(node, site.family)), "") if node else "",
            gateway_for=tuple(sorted({internal_ip(guest, site.family) for guest in guests} - {""})),
            pooled=tuple(sorted(pooled)) if site.family == ip_families.IPV4 else (),
            tunnel_peers=tunnel_peers,
            has_wireguard=has_wireguard,
            health_check_ports=tuple(sorted(set(health_check_ports))),
            peer_ranges=tuple(
                cidr for cidr in peer_ranges if ip_families.family_of(cidr) == site.family
            ),
        )
        for site in config.site.by_family()
    )
    return replace(primary, secondary=others[0]) if others else primary


def with_sources(
    site: ProxySite, network: ClusterNetwork | None, machines: Collection[str]
) -> ProxySite:
    """Return the site with the clients that may connect. `machines` are addresses."""
    secondary = site.secondary and with_sources(site.secondary, network, machines)
    allowed = allowed_sources(network, machines, site.family)
    return replace(site, allowed=allowed, secondary=secondary)


def with_resolvers(site: ProxySite, servers: Collection[str]) -> ProxySite:
    """Return the site with the DNS servers whose queries no host port may capture."""
    own = sorted({ip for ip in servers if ip and ip_families.family_of(ip) == site.family})
    secondary = site.secondary and with_resolvers(site.secondary, servers)
    return replace(site, resolvers=tuple(own), secondary=secondary)
