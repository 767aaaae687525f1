"""The federation as one member's leader sees it, as plain data.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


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
