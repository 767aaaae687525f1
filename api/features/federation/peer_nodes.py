"""The names and rules of PeerNode, which describes a node of another federated cluster.

The leader derives PeerNodes from the other members' Nodes, and netproxy routes their pod ranges.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.objects import node_network
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode


RESOURCE = "peernodes.holdfast.dev"
ROUTING_INDEX = "routing"
"""The cache index of PeerNodes by `spec.routing`."""
RANGES_MAX = 32
"""The most entries in each list of a PeerNode."""
_ANNOTATIONS = (node_network.STAGE, node_network.NAT_ADDRESS, node_network.REPORT)


class PeerRouting(StrEnum):
    """The values of `spec.routing`."""

    AUTO = "Auto"
    TUNNEL = "Tunnel"
    EXTERNAL = "External"
    NONE = "None"


def parse_range(text: str) -> ip_families.IpRange | None:
    """Return a range that may be routed, or None for invalid text and for a default route."""
    try:
        network = ipaddress.ip_network(text)
    except ValueError:
        return None
    return network if network.prefixlen and "%" not in text else None


def default(node: PeerNode) -> None:
    """Fill in the routing."""
    node.spec.routing = node.spec.routing or PeerRouting.AUTO.value


def validate(node: PeerNode, errors: FieldErrors) -> None:
    """Report the field errors of a PeerNode."""
    spec = node.spec
    for name in ("member", "nodeName"):
        if not getattr(spec, name):
            errors.required(f"spec.{name}")
    errors.one_of("spec.routing", spec.routing, tuple(routing.value for routing in PeerRouting))
    for name, parse, expected in (
        ("addresses", ip_families.parse_unicast, "must be a unicast IP address"),
        ("externalAddresses", ip_families.parse_unicast, "must be a unicast IP address"),
        ("podCIDRs", parse_range, "must be a CIDR range other than a default route"),
        ("clusterCIDRs", parse_range, "must be a CIDR range other than a default route"),
    ):
        texts = getattr(spec, name)
        if len(texts) > RANGES_MAX:
            errors.too_many(f"spec.{name}", len(texts), RANGES_MAX)
        for index, text in enumerate(texts[:RANGES_MAX]):
            if parse(text) is None:
                errors.invalid(f"spec.{name}[{index}]", text, expected)
    for key, text in sorted(spec.networkAnnotations.items())[:RANGES_MAX]:
        path = f"spec.networkAnnotations[{key}]"
        if key not in _ANNOTATIONS:
            errors.unsupported("spec.networkAnnotations", key, _ANNOTATIONS)
        elif len(text.encode()) > node_network.REPORT_BYTES_MAX:
            errors.too_long(path, node_network.REPORT_BYTES_MAX)
        elif key == node_network.NAT_ADDRESS and ip_families.parse_unicast(text) is None:
            errors.invalid(path, text, "must be a unicast IP address")
