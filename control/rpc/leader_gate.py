"""The leader check that guards writes, node agents' streams, logs and exec.

A call that arrives during an election waits here, so that the caller learns the new leader at once
instead of polling. `on_leadership_change` must receive every leadership change, in order, before
anything else acts on it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from holdfast.api.errors import ApiError, not_leader
from holdfast.control.store.replicated.members import MemberRole, MemberStatus

WAIT_S = 1.0
"""How long a call waits for a leader. Most elections are shorter, and clients retry."""
WAITING_MAX = 8192
"""The limit of waiting calls. Further calls are rejected immediately."""


class LeaderView(Protocol):
    """The leader's member ID (0 if unknown), and whether this member is the leader."""

    @property
    def leader(self) -> int: ...

    @property
    def leads(self) -> bool: ...


class LeaderGate:
    """Tracks which control node leads, and holds calls during elections."""

    def __init__(
        self, view: Callable[[], LeaderView], member: int, members: Callable[[], list[MemberStatus]]
    ) -> None:
        """`view` and `members` return the current state. `member` is this control node's ID."""
        self._view = view
        self._member = member
        self._members = members
        # The futures of the waiting calls, which are resolved at the next leadership change.
        self._waiting: dict[asyncio.Future[None], None] = {}

    @property
    def alone(self) -> bool:
        """Whether this control node is the only voter.

        If so, it accepts writes even while it is not the leader: a full disk makes it step down,
        and the next write makes it try to lead again.
        """
        voters = [member.member.id for member in self._members() if member.role is MemberRole.VOTER]
        return voters == [self._member]

    def on_leadership_change(self, _view: LeaderView | None = None) -> None:
        """Wake the waiting calls, because the leader or this node's role has changed."""
        waiting, self._waiting = self._waiting, {}
        for waiter in waiting:
            if not waiter.done():
                waiter.set_result(None)

    async def require(self) -> None:
        """Return if this control node is the leader or the only voter, or raise ApiError NotLeader.

        The error carries the leader's addresses, or none if no leader emerged within WAIT_S.
        """
        if self._view().leads:
            return
        loop = asyncio.get_running_loop()
        deadline = loop.time() + WAIT_S
        while not (view := self._view()).leads and not self.alone:
            other_leads = view.leader not in (0, self._member)
            if other_leads or len(self._waiting) >= WAITING_MAX or loop.time() >= deadline:
                raise self.not_leader_error()
            await self._wait_for_change(deadline)

    def not_leader_error(self) -> ApiError:
        """Return the NotLeader error that redirects a caller to the leader."""
        for status in self._members():
            member = status.member
            if status.leads and member.id != self._member:
                return not_leader(f'control node "{member.name}" leads', member.endpoints)
        return not_leader("no control node leads at this moment: try again")

    async def _wait_for_change(self, until: float) -> None:
        loop = asyncio.get_running_loop()
        changed: asyncio.Future[None] = loop.create_future()
        self._waiting[changed] = None
        timer = loop.call_at(until, self.on_leadership_change)
        try:
            await changed
        finally:
            timer.cancel()
            self._waiting.pop(changed, None)
