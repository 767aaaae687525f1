"""Finds the nodes of other federated clusters whose pods cannot be routed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.federation import peer_nodes
from holdfast.control.features.federation.routes.health import diagnose

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.overview.scope import OverviewScope


def unrouted_nodes(scope: OverviewScope) -> Iterator[tuple[CacheEntry, str, float, str]]:
    """Yield each such PeerNode with a summary, a start time and a cause. A namespace has none."""
    if not scope.includes(peer_nodes.RESOURCE, ""):
        return
    unrouted = peer_nodes.PeerRouting.NONE
    for entry in scope.cache.by_index(peer_nodes.RESOURCE, peer_nodes.ROUTING_INDEX, unrouted):
        since = entry.message.metadata.creationTimestamp.seconds
        yield entry, "Not routed", since, diagnose(scope.caller, entry, ()).problems[0]
