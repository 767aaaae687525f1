"""The federation as one member's leader sees it: the members, and which of them are silent.

Silence is measured only while this process runs: after a stall of its own, answers may be waiting
unread, and no heartbeat was sent. A member whose control nodes answer but have no leader gets more
time, because an election is no outage.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

HEARTBEAT_S_MIN, HEARTBEAT_S_MAX = 0.5, 2.0
HEARTBEATS_PER_GRACE_PERIOD = 20
TICK_S = 0.25
"""How often `PeerLiveness.tick` is called."""
TICK_S_MAX = 2 * TICK_S
"""The most that one tick counts, however late it comes."""
CONNECT_S = 3.0
"""The extra time for the first answer, which needs a new connection."""
ELECTION_S = 10.0
"""The extra time for a member that has no leader."""

NO_ANSWER = "it does not answer"
NO_LEADER = "its control nodes have no leader"
UNLISTED = "it answers, but does not list this cluster as a member"


class PeerState(StrEnum):
    """Whether a member answers this cluster."""

    UNKNOWN = "Unknown"
    """This leader has only just started to ask, or the member is alive but does not list this
    cluster. Change nothing because of this state."""
    REACHABLE = "Reachable"
    SILENT = "Silent"
    """It has not answered for its grace period. It may still run, and may still reach others."""


@dataclass(frozen=True, slots=True)
class MemberCluster:
    """One member of the federation."""

    name: str
    labels: Mapping[str, str] = field(default_factory=dict)
    state: PeerState = PeerState.UNKNOWN
    """Always REACHABLE for this cluster itself."""
    since: float = 0.0
    """The Unix time at which this leader observed the state first."""
    may_coordinate: bool = False
    pod_ranges: tuple[str, ...] = ()
    """Valid CIDRs that overlap no range of another member, like `service_ranges`."""
    service_ranges: tuple[str, ...] = ()
    cluster_id: str = ""
    """Changes when the member is restored from a backup, or another cluster takes its name."""


@dataclass(frozen=True, slots=True)
class FederationView:
    """The members and their states at one moment."""

    name: str
    """This cluster's name."""
    coordinator: str
    """The name of the member that this cluster follows. During a partition, members can differ."""
    epoch: int
    """Rises with each takeover. Of two coordinators, the greater (epoch, name) prevails."""
    members: Mapping[str, MemberCluster]
    """All members by name, including this cluster and the coordinator."""
    federation_id: str = ""

    @property
    def coordinates(self) -> bool:
        """Whether this cluster is the coordinator."""
        return self.name == self.coordinator

    @property
    def peers(self) -> list[MemberCluster]:
        """The other members."""
        return [member for member in self.members.values() if member.name != self.name]


@dataclass(slots=True)
class PeerLiveness:
    """The state of one other member."""

    state: PeerState = PeerState.UNKNOWN
    message: str = ""
    """Why the member is not reachable. Empty if it is, or if nothing is known yet."""
    _silent_s: float = -CONNECT_S  # since the last answer
    _leaderless_s: float = 0.0  # since the last answer from a cluster with a leader
    _problem: str = NO_ANSWER  # what was wrong with the last heartbeat

    def on_answer(self, *, has_leader: bool, is_listed: bool) -> None:
        """Record an answer. `is_listed` is whether the member accepts this cluster as one."""
        self._silent_s = 0.0
        if not has_leader:
            self._problem = NO_LEADER
            return
        self._leaderless_s, self._problem = 0.0, NO_ANSWER
        self.state = PeerState.REACHABLE if is_listed else PeerState.UNKNOWN
        self.message = "" if is_listed else UNLISTED

    def heartbeat_interval_s(self, grace_period_s: float) -> float:
        """Return the pause before the next heartbeat. A long grace period needs fewer."""
        if self.state is not PeerState.REACHABLE:
            return HEARTBEAT_S_MIN
        interval_s = grace_period_s / HEARTBEATS_PER_GRACE_PERIOD
        return max(HEARTBEAT_S_MIN, min(interval_s, HEARTBEAT_S_MAX))

    def on_failure(self, problem: str) -> None:
        """Record why a heartbeat failed."""
        self._problem = problem

    def tick(self, elapsed_s: float, grace_period_s: float) -> None:
        """Let time pass. A member that stops answering is silent within `grace_period_s`."""
        counted_s = min(elapsed_s, TICK_S_MAX)
        self._silent_s += counted_s
        self._leaderless_s += counted_s
        if (
            self._silent_s >= grace_period_s - TICK_S
            or self._leaderless_s >= grace_period_s + ELECTION_S
        ):
            self.state, self.message = PeerState.SILENT, self._problem
