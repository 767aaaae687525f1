"""The state of a Raft member that outlasts its roles (dissertation, figure 3.1).

Everything else belongs to one role, and ends with it.

Pure module: no I/O, clock or randomness.
"""

from holdfast.control.raft.core import membership
from holdfast.control.raft.core.config import RaftConfig
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import NONE, ConfState


class ElectionTimer:
    """Counts the ticks since a member last had a reason not to campaign (dissertation 3.4).

    A newer term alone is no such reason, so a candidate that cannot win delays nobody who can.
    """

    __slots__ = ("_config", "elapsed", "timeout")

    def __init__(self, config: RaftConfig) -> None:
        self._config = config
        self.restart()

    def restart(self) -> None:
        """Start from zero, with a new random timeout."""
        shortest = self._config.election_tick
        self.elapsed = 0
        self.timeout = shortest + self._config.randomness(shortest)


class ServerState:
    """A member's term, vote, log and configuration, and its election timer."""

    __slots__ = ("conf", "config", "id", "log", "members", "term", "timer", "vote")

    def __init__(self, config: RaftConfig) -> None:
        """Load the state from `config.storage`. Raise RaftPanic if it is inconsistent."""
        stored, conf = config.storage.initial_state()
        self.config = config
        self.id = config.id
        self.term = stored.term
        self.vote = stored.vote
        self.timer = ElectionTimer(config)
        self.log = log = RaftLog(config.storage, config.max_applying_bytes)
        if any(stored):
            _require_within("the stored commit index", stored.commit, log.applied, log.last_index())
            log.commit_to(stored.commit)
        if config.applied > 0:
            _require_within("the applied index", config.applied, log.applied, log.committed)
            log.mark_applied(config.applied)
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
