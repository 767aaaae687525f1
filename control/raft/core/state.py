"""The state of a Raft member that outlasts its roles (dissertation, figure 3.1).

Everything else belongs to one role, and ends with it.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable

from holdfast.control.raft.core import membership
from holdfast.control.raft.core.limits import RaftLimits
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import NONE, ConfState
from holdfast.control.raft.storage import LogStorage


class ElectionTimer:
    """Counts the ticks since a member last had a reason not to campaign (dissertation 3.4).

    A newer term alone is no such reason, so a candidate that cannot win delays nobody who can.
    """

    __slots__ = ("_randomness", "_shortest", "elapsed", "timeout")

    def __init__(self, shortest_ticks: int, randomness: Callable[[int], int]) -> None:
        self._shortest = shortest_ticks
        self._randomness = randomness
        self.restart()

    def restart(self) -> None:
        """Start from zero, with a new random timeout."""
        self.elapsed = 0
        self.timeout = self._shortest + self._randomness(self._shortest)


class ServerState:
    """A member's term, vote, log and configuration, and its election timer."""

    __slots__ = ("conf", "id", "limits", "log", "members", "term", "timer", "vote")

    def __init__(
        self,
        member: int,
        storage: LogStorage,
        applied: int,
        limits: RaftLimits,
        randomness: Callable[[int], int],
    ) -> None:
        """Load the state from `storage`. Raise RaftPanic if it is inconsistent."""
        if member == NONE:
            raise ValueError("a member's ID must not be 0, which stands for nobody")
        stored, conf = storage.initial_state()
        self.limits = limits
        self.id = member
        self.term = stored.term
        self.vote = stored.vote
        self.timer = ElectionTimer(limits.election_ticks, randomness)
        self.log = log = RaftLog(storage, limits.applying_bytes)
        if any(stored):
            _require_within("the stored commit index", stored.commit, log.applied, log.last_index())
            log.commit_to(stored.commit)
        if applied > 0:
            _require_within("the applied index", applied, log.applied, log.committed)
            log.mark_applied(applied)
        self.restore_conf(conf)

    def enter_term(self, term: int, vote: int = NONE) -> None:
        """Move to a later term."""
        self.term, self.vote = term, vote

    def set_conf(self, conf: ConfState) -> None:
        """Use a valid configuration from now on."""
        self.conf = conf
        self.members = membership.members_of(conf)

    def restore_conf(self, conf: ConfState) -> None:
        """Use a stored configuration. Raise RaftPanic if it is impossible."""
        try:
            self.set_conf(membership.checked(conf))
        except membership.ConfChangeError as error:
            raise RaftPanic(f"the configuration cannot be restored: {error}") from error

    def may_campaign(self) -> bool:
        """Return whether this member is a voter, and knows of no newer configuration."""
        return (
            membership.is_voter(self.conf, self.id)
            and self.log.unstable.snapshot is None
            and not self.log.has_unapplied_conf_change()
        )


def _require_within(name: str, index: int, lowest: int, highest: int) -> None:
    if not lowest <= index <= highest:
        raise RaftPanic(f"{name} {index} is out of range [{lowest}, {highest}]")
