"""The events that must occur when many seeds of the Raft core simulation run (`bin/sim --core`).

The simulation counts each event under its name. If one never occurs, the seeds no longer cover that
case, and the run fails.
"""

from __future__ import annotations

MUST_HAPPEN = (
    "all members crashed",
    "configuration change proposed",
    "commit abandoned",  # a client stopped retrying, with the outcome unknown
    "stale-term commit rejected",
    "crash",
    "crash with unsynced writes",
    "split vote",
    "entry applied again after a restart",
    "follower removed",
    "single-member group",
    "joint configuration entered",
    "joint configuration left",
    "leader elected",
    "leader forgotten",  # `Raft.forget_leader` was called
    "leader removed",
    "leader with a stalled clock cut off",
    "leadership transferred",
    "learner promoted",
    "log compacted",
    "message duplicated",
    "message lost",
    "response from outside the group",
    "one-way partition",
    "partition",
    "pause",
    "proposal dropped",
    "read served",
    "read served by a follower",
    "restart",
    "retry completed",  # a client got the result of a commit that it had sent more than once
    "retry deduplicated",
    "snapshot installed",
    "snapshot lost",
    "snapshot installed with a joint configuration",
    "snapshot installed with applies pending",
    "log tail truncated",
    "write acknowledged",
)
MUST_HAPPEN_IF_MIXED = (
    *MUST_HAPPEN,
    "write held by both cores under a current leader",
    "write held by both cores under a released leader",
)
"""The same for groups that mix the current core with a released one (`bin/sim --mixed`)."""
