"""What a control node remembers about replication and elections, for `member_health`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.control.store.replicated.members import MemberStatus

ELECTIONS_MAX = 100
"""The most elections that are remembered."""


class MemberHistory:
    """The members' progress during this node's term, and the elections since it started."""

    def __init__(self) -> None:
        self.members: dict[int, MemberStatus] = {}
        """The latest sample, by ID."""
        self.stalled_since: dict[int, float] = {}
        """By ID, since when a member has been out of contact, or behind without advancing."""
        self.elections: deque[float] = deque(maxlen=ELECTIONS_MAX)
        """When a leader replaced another one, in Unix seconds, the oldest first."""
        self._term = 0

    def record_leader(self, term: int, now: float) -> None:
        """Record that a term has a leader. The first one that this node sees does not count."""
        if self._term not in (0, term):
            self.elections.append(now)
        self._term = term

    def sample(self, statuses: Sequence[MemberStatus], now: float) -> None:
        """Compare the members' progress with the previous sample."""
        self.stalled_since = {
            status.member.id: self.stalled_since.get(status.member.id, now)
            for status in statuses
            if not status.leads and self._is_stalled(status)
        }
        self.members = {status.member.id: status for status in statuses}

    def _is_stalled(self, status: MemberStatus) -> bool:
        before = self.members.get(status.member.id)
        if before is not None and status.match_index > before.match_index:
            return False
        return not status.replicating or 0 <= status.matched < 1
