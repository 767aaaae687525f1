"""The state metrics of NodePools, for /metrics/state."""

from __future__ import annotations

from holdfast.api.features.nodepools.pools import POOLS
from holdfast.control.monitoring.state.samples import StateKind, number

NODE_POOLS = StateKind(
    POOLS,
    "holdfast_nodepool",
    "nodepool",
    (
        number("spec_max_size", "spec.maxSize"),
        number("status_size", "status.size"),
        number("status_ready", "status.ready"),
        number("status_failures", "status.failures"),
        number("status_blocked_pods", "status.blockedPods"),
    ),
)


def register(kinds: list[StateKind]) -> None:
    """Add the kind."""
    kinds.append(NODE_POOLS)
