"""Compute how far the Raft leader can compact its log without affecting followers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.role import RaftRole


def compactable_index(raft: Raft) -> int:
    """Return the lowest match index of the recently active peers, or 0 if this is not the leader.

    The result is at most the applied index. A peer that is receiving a snapshot counts with the
    snapshot's index.
    """
    if raft.role is not RaftRole.LEADER:
        return 0
    lowest = raft.log.applied
    for member, replica in raft.replicas.items():
        if replica.pending_snapshot:
            lowest = min(lowest, replica.pending_snapshot)
        elif replica.recent_active and member != raft.id:
            lowest = min(lowest, replica.match)
    return lowest
