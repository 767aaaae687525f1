"""Collect the nodes of other federated clusters, to which this cluster routes pod traffic."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import peer_nodes
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.evaluators.peer_nodes import PeerNodesFact


async def collect_peer_nodes(scope: CheckScope) -> PeerNodesFact | None:
    """Collect the PeerNodes, or return None if there are none or they cannot be listed."""
    if scope.endpoint is None:
        return None
    try:
        async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
            nodes = (await client.list(peer_nodes.RESOURCE, stale=True)).objects
    except ApiError:  # Most clusters are not federated, and other checks report a lost connection.
        return None
    unrouted = tuple(
        (f"{node.spec.member}/{node.spec.nodeName}", node.spec.message)
        for node in nodes
        if node.spec.routing == peer_nodes.PeerRouting.NONE
    )
    return PeerNodesFact(len(nodes), unrouted) if nodes else None
