"""The parts of a Raft member's status that describe its group. The core does not work with them.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple, Self

from holdfast.control.raft.messages import ConfState
from holdfast.control.raft.window import ByteWindow


class ProgressState(StrEnum):
    """How the leader sends to a member."""

    PROBE = "probe"
    """It is not known where the logs match, so the member gets one append at a time."""
    REPLICATE = "replicate"
    """The logs match, so appends are pipelined."""
    SNAPSHOT = "snapshot"
    """A snapshot is in flight, so no appends are sent."""


@dataclass(slots=True)
class Progress:
    """A copy of what the leader knows about one member's log."""

    inflights: ByteWindow
    """The appends in flight. It is empty outside REPLICATE."""
    match: int = 0
    """The highest index at which the member's log is known to equal the leader's."""
    next: int = 1
    """The next index to send."""
    state: ProgressState = ProgressState.PROBE
    sent_commit: int = 0
    """The commit index that the member will have once the appends in flight have arrived."""
    pending_snapshot: int = 0
    """The index of the snapshot in flight, or 0 outside SNAPSHOT."""
    recent_active: bool = False
    """Whether the member has responded within the election timeout."""
    is_waiting: bool = False
    """Whether the next append has to wait for a response, to an append or to a heartbeat."""
    is_learner: bool = False

    def is_paused(self) -> bool:
        """Return whether the member is sent no append now."""
        return self.is_waiting or self.state is ProgressState.SNAPSHOT


class MajorityConfig(tuple[int, ...]):
    """Member IDs, ascending and each once."""

    __slots__ = ()

    def __new__(cls, ids: Iterable[int] = ()) -> Self:
        return super().__new__(cls, sorted(set(ids)))


class JointConfig(NamedTuple):
    """The voters of a group."""

    incoming: MajorityConfig = MajorityConfig()
    """The voters after a change. Outside a joint configuration, these are all the voters."""
    outgoing: MajorityConfig = MajorityConfig()
    """The voters before a change. Empty outside a joint configuration."""


class TrackerConfig(NamedTuple):
    """A configuration as a status shows it. `ConfState` describes the fields."""

    voters: JointConfig = JointConfig()
    learners: MajorityConfig = MajorityConfig()
    learners_next: MajorityConfig = MajorityConfig()
    auto_leave: bool = False

    @classmethod
    def of(cls, conf: ConfState) -> Self:
        """Return the equivalent of a stored configuration."""
        voters, learners, outgoing, learners_next = map(MajorityConfig, conf[:4])
        return cls(JointConfig(voters, outgoing), learners, learners_next, conf.auto_leave)
