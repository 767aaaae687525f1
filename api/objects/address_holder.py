"""Choose the node that holds each address of the load balancer pool, that is, answers ARP for it.

This is Holdfast's equivalent of MetalLB's layer 2 mode. The holder is the Ready node with the
highest hash of address and node name. All proxies see the same nodes and agree without
coordination, and when a node fails only its addresses move. With externalTrafficPolicy Local, the
holder is a node that has endpoints. A node that misses its heartbeats is not Ready, so another
takes over at once. If no node is Ready, nodes that are not considered down are preferred.

Leases would cost writes, and fail over no sooner. A node that loses only the control plane keeps
announcing its addresses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256
from typing import TYPE_CHECKING

from holdfast.api.objects import labels, readiness, unreachable

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


def takes_traffic(node: core.Node) -> bool:
    """Return whether a node is Ready and not excluded from load balancers."""
    return (
        readiness.node_ready(node)
        and labels.EXCLUDED_FROM_LOAD_BALANCERS not in node.metadata.labels
    )


def holder_rank(node: core.Node) -> int:
    """Rank a node as an address holder: 3 if Ready, 2 if not Ready, 1 if down, and 0 if excluded.

    Only the nodes with the highest rank in the cluster hold addresses, and rank 0 never does.
    """
    if takes_traffic(node):
        return 3
    if labels.EXCLUDED_FROM_LOAD_BALANCERS in node.metadata.labels:
        return 0
    return 1 if unreachable.is_down(node) else 2


def held_by(
    name: str, addresses: Mapping[str, Collection[str]], nodes: Iterable[core.Node]
) -> frozenset[str]:
    """Return the addresses that the named node holds.

    `addresses` maps each address to the nodes that can serve it, where an empty set means all.
    """
    if not addresses:
        return frozenset()
    names = candidates(nodes)
    if name not in names:
        return frozenset()
    return frozenset(
        address
        for address, serving_nodes in addresses.items()
        if holder_of(address, serving_nodes, names) == name
    )


def candidates(nodes: Iterable[core.Node]) -> list[str]:
    """Return the nodes that may hold addresses."""
    ranks = {node.metadata.name: holder_rank(node) for node in nodes}
    best = max(ranks.values(), default=0)
    return [candidate for candidate, rank in ranks.items() if rank == best > 0]


def holder_of(address: str, serving_nodes: Collection[str], names: list[str]) -> str:
    """Return which of the candidates in `names` holds an address, or "" if there are none."""
    preferred = [name for name in names if name in serving_nodes] or names
    return max(
        preferred, key=lambda name: sha256(f"{address} {name}".encode()).digest(), default=""
    )
