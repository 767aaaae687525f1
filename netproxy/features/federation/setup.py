"""Connects netproxy to the federation: it routes to PeerNodes, and answers for clusterset.local.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.federation.peer_nodes import RESOURCE, PeerRouting, parse_range
from holdfast.api.objects.node_network import report_of
from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
from holdfast.netproxy.extensions import PeerSource, ProxyHooks
from holdfast.netproxy.features.federation.clusterset import ClusterSetNames
from holdfast.netproxy.routes.desired import RoutedNode
from holdfast.netproxy.routes.peers import PeerRoutes
from holdfast.netproxy.sources import unicast_addresses
from holdfast.netproxy.wireguard.peers import MeshNode, encryption_from
from holdfast.system.network.ip_families import is_subrange, parse_unicast


def peer_routes(message: PeerNode) -> PeerRoutes:
    """Return what routing needs to know about a PeerNode. Invalid values are left out."""
    spec = message.spec
    cluster_ranges = [cidr for cidr in map(parse_range, spec.clusterCIDRs) if cidr]
    pod_ranges = [
        str(cidr)
        for cidr in map(parse_range, spec.podCIDRs)
        if cidr and any(is_subrange(cidr, outer) for outer in cluster_ranges)
    ]
    node = RoutedNode(
        f"{spec.member}/{spec.nodeName}",
        tuple(str(address) for address in map(parse_unicast, spec.addresses) if address),
        tuple(pod_ranges),
        forces_tunnel=spec.routing == PeerRouting.TUNNEL,
        serving=spec.ready,
        member=spec.member,
    )
    is_routed = spec.member and spec.routing in (PeerRouting.AUTO, PeerRouting.TUNNEL)
    others = report_of(spec.networkAnnotations).other_addresses
    addresses = unicast_addresses(*spec.addresses, *spec.externalAddresses, *others)
    return PeerRoutes(tuple(map(str, cluster_ranges)), node if is_routed else None, addresses)


def _peer_encryption(message: PeerNode) -> MeshNode:
    return encryption_from(message.spec.networkAnnotations, message.spec.externalAddresses)


def register(hooks: ProxyHooks) -> None:
    """Add the domain and the PeerNodes."""
    hooks.domains.append(ClusterSetNames)
    hooks.peer_sources[RESOURCE] = PeerSource(PeerNode, peer_routes, _peer_encryption)
