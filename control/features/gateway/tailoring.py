"""Adapts an update of the routing table to the gateway that receives it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import network_policy

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import RoutingUpdate
    from holdfast.control.cache import CacheEntry

_UNAVAILABLE = 503


def tailor(update: RoutingUpdate, node: CacheEntry | None, *, serves_path_responses: bool) -> None:
    """Fill in the node's bridge, and fail closed the rules whose denials the gateway would skip."""
    bridges = [item.backend.bridge for item in update.items if item.backend.HasField("bridge")]
    if bridges and node is not None:
        addresses = network_policy.gateway_bridge_addresses(node.message)
        for bridge in bridges:
            bridge.addresses.extend(addresses)
    for item in () if serves_path_responses else update.items:
        for rule in item.route.rules:
            if any(response.status for response in rule.path_responses):
                rule.status = _UNAVAILABLE
