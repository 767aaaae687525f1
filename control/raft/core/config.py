"""The settings of a Raft member: its ID, its limits and the variants of the algorithm.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum, auto

from holdfast.control.raft.messages import LOCAL_TARGETS, NO_LIMIT, NONE
from holdfast.control.raft.storage import LogStorage


class ReadOnlyOption(StrEnum):
    """How a leader makes sure that it still leads before it answers a read (dissertation 6.4)."""

    SAFE = auto()
    """A quorum responds to a round of heartbeats."""
    LEASE_BASED = auto()
    """A quorum has responded within the election timeout. This is unsafe if ticks can pause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """The settings of one member. The constructor raises ValueError for an invalid setting."""

    id: int
    storage: LogStorage
    randomness: Callable[[int], int]
    """Returns a number in [0, n), for the election timeout."""
    election_tick: int
    """The shortest election timeout, in ticks. The longest is just under twice as long."""
    heartbeat_tick: int
    """The ticks between two heartbeats."""
    applied: int = 0
    """The index that the state machine has reached, after a restart."""
    async_storage_writes: bool = False
    """Whether writing and applying are requested with messages, and run beside the member."""
    max_size_per_msg: int = NO_LIMIT
    """The encoded size of the entries in one append. With 0, an append has one entry."""
    max_committed_size_per_ready: int = 0
    """The encoded size of the entries that are being applied. 0 means `max_size_per_msg`."""
    max_uncommitted_entries_size: int = 0
    """The data bytes that a leader has accepted and not applied. 0 means no limit."""
    max_inflight_msgs: int = 256
    """The appends in flight to one peer."""
    max_inflight_bytes: int = 0
    """The data bytes in flight to one peer. 0 means no limit."""
    check_quorum: bool = False
    """Whether a leader without a quorum steps down, and one with a quorum cannot be deposed."""
    pre_vote: bool = False
    """Whether a member asks if it could win before it raises its term (dissertation 9.6)."""
    read_only_option: ReadOnlyOption = ReadOnlyOption.SAFE
    disable_proposal_forwarding: bool = False
    """Whether a follower drops proposals instead of sending them to its leader."""
    disable_conf_change_validation: bool = False
    """Whether the caller guarantees that configuration changes are valid, and one at a time."""
    step_down_on_removal: bool = False
    """Whether a leader steps down when it stops being a voter."""
    logger: Callable[[str], None] | None = None

    def __post_init__(self) -> None:
        requirements = {
            "id must not be 0 or a local address": self.id not in (NONE, *LOCAL_TARGETS),
            "heartbeat_tick must be at least 1": self.heartbeat_tick > 0,
            "election_tick must exceed heartbeat_tick": self.election_tick > self.heartbeat_tick,
            "max_inflight_msgs must be at least 1": self.max_inflight_msgs > 0,
            "max_inflight_bytes must be at least max_size_per_msg": (
                (self.max_inflight_bytes or NO_LIMIT) >= self.max_size_per_msg
            ),
            "reads by lease need check_quorum": self.check_quorum or not self.reads_by_lease,
        }
        for requirement, is_met in requirements.items():
            if not is_met:
                raise ValueError(requirement)

    @property
    def reads_by_lease(self) -> bool:
        """Whether a leader may answer a read without a round of heartbeats."""
        return self.read_only_option == ReadOnlyOption.LEASE_BASED

    @property
    def max_uncommitted_bytes(self) -> int:
        """The limit on the data that a leader has not applied, or `NO_LIMIT`."""
        return self.max_uncommitted_entries_size or NO_LIMIT

    @property
    def max_applying_bytes(self) -> int:
        """The limit on the entries being applied. The minimum of 1 means one entry at a time."""
        return max(1, self.max_committed_size_per_ready or self.max_size_per_msg)
