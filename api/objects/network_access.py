"""What a ClusterNetwork and a Service say about connections from outside the cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from typing import TYPE_CHECKING

from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.api.core.v1.core_pb2 import Service

NETWORKS = "clusternetworks.holdfast.dev"
GATEWAY_SERVICE_LABEL = "holdfast.dev/gateway-for"


class NetworkAccess(StrEnum):
    """The values of `spec.access`. A cluster that has only been upgraded has none, and is open."""

    CLOSED = "Closed"
    OPEN = "Open"


def is_closed(network: ClusterNetwork) -> bool:
    """Return whether machines outside the cluster reach only what is published."""
    return network.spec.access == NetworkAccess.CLOSED


def allowed_ranges(network: ClusterNetwork, family: str) -> list[ip_families.IpRange]:
    """Return the allowed sources of an IP family as sorted, disjoint ranges."""
    ranges = [parse_source(text) for text in network.spec.allowedSources]
    if family == ip_families.IPV4:
        return list(collapse_addresses(cidr for cidr in ranges if isinstance(cidr, IPv4Network)))
    return list(collapse_addresses(cidr for cidr in ranges if isinstance(cidr, IPv6Network)))


def parse_source(text: str) -> ip_families.IpRange | None:
    """Return an entry of `spec.allowedSources` as a range, or None if it is invalid."""
    try:
        cidr = ip_network(text)
    except ValueError:
        return None
    is_mapped = isinstance(cidr, IPv6Network) and cidr.network_address.ipv4_mapped is not None
    return None if is_mapped or "%" in text else cidr


def has_private_node_ports(service: Service) -> bool:
    """Return whether a Service is the gateway's, and has its node ports only for the cluster.

    Open node ports would publish the gateway's sites on every address of every node. They are open
    only if a provider's load balancer is a proxy, which connects to the node ports instead of
    forwarding packets that are addressed to the load balancer.
    """
    ingress = service.status.loadBalancer.ingress
    is_proxied = any(item.ipMode == "Proxy" or not item.ip for item in ingress)
    return GATEWAY_SERVICE_LABEL in service.metadata.labels and not is_proxied
