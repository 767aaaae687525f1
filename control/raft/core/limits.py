"""The timeouts and size limits of a Raft member. The defaults are those of a control node.

Pure module: no I/O, clock or randomness.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftLimits:
    """What bounds a member's waiting and its work. A single entry may exceed any byte limit."""

    election_ticks: int = 25
    """The shortest election timeout. The longest is just under twice as long."""
    heartbeat_ticks: int = 5
    """The time between two heartbeats, which must be shorter than the election timeout."""
    bytes_per_message: int = 1 << 20
    """The encoded size of the entries in one append. With 0, an append has one entry."""
    inflight_messages: int = 64
    """The appends in flight to one peer."""
    inflight_bytes: int = 16 << 20
    """The data in flight to one peer."""
    applying_bytes: int = 8 << 20
    """The encoded size of the entries that the state machine has been given and has not applied."""
    uncommitted_bytes: int = 64 << 20
    """The data that a leader has accepted and has not applied."""

    def __post_init__(self) -> None:
        if not 0 < self.heartbeat_ticks < self.election_ticks:
            raise ValueError("heartbeat_ticks must be at least 1 and less than election_ticks")
        for window in ("inflight_messages", "inflight_bytes", "applying_bytes"):
            if getattr(self, window) < 1:
                raise ValueError(f"{window} must be at least 1, or nothing would ever fit")
