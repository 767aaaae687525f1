"""The configuration of a Raft node: its ID, its limits and the algorithm variants that it uses.

It is read once, when the node starts. Sizes are in bytes of encoded entries unless noted.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum, auto

from holdfast.control.raft.messages import LOCAL_TARGETS, NO_LIMIT, NONE
from holdfast.control.raft.storage import LogStorage


class ReadOnlyOption(StrEnum):
    """How a leader confirms its leadership before it serves a read (dissertation 6.4)."""

    SAFE = auto()  # a quorum responds to a round of heartbeats
    LEASE_BASED = auto()  # a clock-based lease; needs check_quorum, unsafe if ticks pause


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """The settings of one node. The constructor raises ValueError for an invalid setting."""

    id: int
    storage: LogStorage
    randomness: Callable[[int], int]  # returns a number in [0, n), for the election timeout
    election_tick: int  # ticks without a leader before an election; randomized up to twice this
    heartbeat_tick: int  # ticks between two heartbeats of the leader
    applied: int = 0  # the state machine's applied index, after a restart
    # Use STORAGE_APPEND and STORAGE_APPLY messages instead of advance().
    async_storage_writes: bool = False
    max_size_per_msg: int = NO_LIMIT  # entry bytes per APP (append) message; 0 means one entry
    # The most bytes of entries handed out to apply and not acknowledged. 0 means max_size_per_msg.
    max_committed_size_per_ready: int = 0
    # The most bytes of entry data in the leader's uncommitted entries. 0 means no limit.
    max_uncommitted_entries_size: int = 0
    max_inflight_msgs: int = 256  # APP messages in flight per peer
    max_inflight_bytes: int = 0  # data bytes in flight per peer; 0 means no limit
    check_quorum: bool = False  # the leader steps down after election_tick without a quorum
    pre_vote: bool = False  # run a pre-vote before raising the term (dissertation 9.6)
    read_only_option: ReadOnlyOption = ReadOnlyOption.SAFE
    disable_proposal_forwarding: bool = False
    # Set this only if the application serializes and validates configuration changes itself.
    disable_conf_change_validation: bool = False
    step_down_on_removal: bool = False  # a leader that is removed or demoted becomes a follower
    # Receives one line per event. None disables logging.
    logger: Callable[[str], None] | None = None

    def __post_init__(self) -> None:
        if self.id == NONE or self.id in LOCAL_TARGETS:
            raise ValueError(f"{self.id} cannot be the id of a node")
        if self.heartbeat_tick <= 0:
            raise ValueError("heartbeat_tick must be positive")
        if self.election_tick <= self.heartbeat_tick:
            raise ValueError("election_tick must exceed heartbeat_tick")
        if self.max_inflight_msgs <= 0:
            raise ValueError("max_inflight_msgs must be positive")
        if self.max_inflight_bytes and self.max_inflight_bytes < self.max_size_per_msg:
            raise ValueError("max_inflight_bytes must be at least max_size_per_msg")
        if self.read_only_option is ReadOnlyOption.LEASE_BASED and not self.check_quorum:
            raise ValueError("reads by lease need check_quorum")

    @property
    def max_uncommitted_bytes(self) -> int:
        """The limit on the leader's uncommitted data, with 0 replaced by `NO_LIMIT`."""
        return self.max_uncommitted_entries_size or NO_LIMIT

    @property
    def max_applying_bytes(self) -> int:
        """The byte limit on entries being applied. The minimum of 1 means one entry at a time."""
        return max(1, self.max_committed_size_per_ready or self.max_size_per_msg)
