"""Track a Raft group's configuration, replication progress and votes.

The configuration is immutable: `confchange` computes the next one and the core installs it.
Progress is meaningful only on the leader, and votes only on a candidate. Members are always visited
in ID order, so that the same inputs produce the same messages.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from holdfast.control.raft.inflights import Inflights
from holdfast.control.raft.messages import ConfState
from holdfast.control.raft.progress import Progress
from holdfast.control.raft.quorum import JointConfig, MajorityConfig


class TrackerConfig(NamedTuple):
    """The voters and learners of a group.

    `confchange` maintains these invariants: no member is both a voter and a learner,
    `learners_next` contains only outgoing voters, and `auto_leave` is set only in a joint
    configuration.
    """

    voters: JointConfig = JointConfig()
    learners: MajorityConfig = MajorityConfig()
    """Members that receive the log and do not vote, ascending."""
    learners_next: MajorityConfig = MajorityConfig()
    """Voters of the outgoing half that become learners when the joint configuration is left:
    until then their vote counts in the outgoing half."""
    auto_leave: bool = False
    """Whether the leader itself leaves the joint configuration once it has applied it."""


class ProgressTracker:
    """Configuration, progress and votes of a group."""

    __slots__ = ("_progress", "config", "max_inflight", "max_inflight_bytes", "votes")

    def __init__(self, max_inflight: int, max_inflight_bytes: int = 0) -> None:
        """Create a tracker with no members.

        The limits apply to the appends in flight to each member. 0 bytes means no limit.
        """
        self.config = TrackerConfig()
        self.max_inflight = max_inflight
        self.max_inflight_bytes = max_inflight_bytes
        self.votes: dict[int, bool] = {}
        """Each member's first answer in the current election."""
        self._progress: dict[int, Progress] = {}

    @property
    def progress(self) -> dict[int, Progress]:
        """The progress of each member, in ID order.

        You can replace a value in place. To add or remove members, assign a new mapping, which the
        setter sorts.
        """
        return self._progress

    @progress.setter
    def progress(self, progress: dict[int, Progress]) -> None:
        self._progress = dict(sorted(progress.items()))

    def install(self, config: TrackerConfig, progress: dict[int, Progress]) -> None:
        """Install the configuration and progress that a membership change returned."""
        self.config = config
        self.progress = progress

    def conf_state(self) -> ConfState:
        """Return the configuration in the form that snapshots carry."""
        config = self.config
        return ConfState(
            voters=tuple(config.voters.incoming),
            learners=tuple(config.learners),
            voters_outgoing=tuple(config.voters.outgoing),
            learners_next=tuple(config.learners_next),
            auto_leave=config.auto_leave,
        )

    def is_singleton(self) -> bool:
        """Return whether the group has exactly one voter and is not joint."""
        voters = self.config.voters
        return len(voters.incoming) == 1 and not voters.outgoing

    def start_term(self, own_id: int, last_index: int) -> None:
        """Forget the votes, and all that was known about the other members' logs."""
        self.votes = {}
        for member, old in self._progress.items():
            self._progress[member] = Progress(
                Inflights(self.max_inflight, self.max_inflight_bytes),
                match=last_index if member == own_id else 0,
                next=last_index + 1,
                is_learner=old.is_learner,
            )

    def reached_by_quorum(self, measure: Callable[[Progress], int]) -> int:
        """Return the highest value of `measure` that a quorum of the voters has reached."""
        return self.config.voters.committed_index(lambda voter: measure(self._progress[voter]))
