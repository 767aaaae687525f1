"""The election timeout, which grows with the size of the cluster.

A new leader must reconnect every node. In a large cluster that takes far longer than a pause of the
present leader, and it makes the new leader pause too. A fixed timeout would then cause one election
after another. A leader whose process has exited is replaced at once at any size, because its peers
see that it refuses connections.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

NODES_PER_STEP = 1_000
PODS_PER_STEP = 30_000
FACTOR_MAX = 10


def timeout_factor(nodes: int, pods: int) -> int:
    """Return by how much the election timeout is longer than in a small cluster."""
    return min(FACTOR_MAX, 1 + max(nodes // NODES_PER_STEP, pods // PODS_PER_STEP))
