"""Whose request goes on next: a queue a user, served in turns, and stepped by its owner.

A request takes seats. While there are some for everybody, it goes on at once. When there are none,
users wait, and the next seat is for the one who has been served least since he began to ask: each
user has a mark that grows by the seats he is given, and the lowest mark is next (start-time fair
queueing, Goyal and others, 1996). Who was away begins at the mark of who was served last, so nobody
saves up. A request that needs several seats holds the others back until they are free.

Where FlowSchemas sort requests, a flow stands in the place of a user. Pure module.
"""

from __future__ import annotations

import heapq
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Generic, TypeVar

Ticket = TypeVar("Ticket", bound=Hashable)
KNOWN_MAX = 1024
"""Users kept in mind; when there are more, those without requests are forgotten."""


@dataclass(frozen=True, slots=True)
class Limits:
    """seats: given out at a time, to all together and to one user. waiting: requests that may wait
    for some."""

    seats: int = 256
    seats_of_one: int = 32
    waiting: int = 4096
    waiting_of_one: int = 256


@dataclass(slots=True)
class _User(Generic[Ticket]):
    """mark: see above. waiting: the seats each needs, oldest first. in_line: whether he stands in
    the heap, which is when his first could go on if there were seats."""

    mark: int
    taken: int = 0
    waiting: dict[Ticket, int] = field(default_factory=dict)
    in_line: bool = False


class Queues(Generic[Ticket]):
    """All queues of a priority level. taken: seats that are given out; waiting: requests."""

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self._users: dict[str, _User[Ticket]] = {}
        self._line: list[tuple[int, int, _User[Ticket]]] = []  # a heap, lowest mark first
        self._mark = 0
        self._count = 0
        self.taken = 0
        self.waiting = 0

    def enter(self, name: str, seats: int) -> bool:
        """Whether a request of this user goes on at once; then it has its seats."""
        user = self._users.get(name)
        if user is None:
            user = self._known(name)
        limits = self.limits
        if user.waiting or self._line or self.taken + seats > limits.seats:
            return False
        if user.taken + seats > limits.seats_of_one:
            return False
        self._give(user, seats)
        return True

    def wait(self, name: str, seats: int, ticket: Ticket) -> bool:
        """Put a request in line that could not enter. False: too many wait."""
        user, limits = self._users[name], self.limits
        if self.waiting >= limits.waiting or len(user.waiting) >= limits.waiting_of_one:
            return False
        user.waiting[ticket] = seats
        self.waiting += 1
        self._line_up(user)
        return True

    def leave(self, name: str, ticket: Ticket) -> list[Ticket]:
        """A request waits no more. Those that go on instead."""
        user = self._users[name]
        del user.waiting[ticket]
        self.waiting -= 1
        self._line_up(user)
        return self._next()

    def done(self, name: str, seats: int) -> list[Ticket]:
        """A request is over. Those that go on now."""
        user = self._users[name]
        user.taken -= seats
        self.taken -= seats
        if not self.waiting:
            return []
        self._line_up(user)
        return self._next()

    def _next(self) -> list[Ticket]:
        found: list[Ticket] = []
        while self._line:
            _, _, user = self._line[0]
            if self._fits(user):
                ticket, seats = next(iter(user.waiting.items()))
                if self.taken + seats > self.limits.seats:
                    break
                del user.waiting[ticket]
                self.waiting -= 1
                self._give(user, seats)
                found.append(ticket)
            heapq.heappop(self._line)
            user.in_line = False
            self._line_up(user)
        return found

    def _give(self, user: _User[Ticket], seats: int) -> None:
        self._mark = max(self._mark, user.mark)
        user.mark = self._mark + seats
        user.taken += seats
        self.taken += seats

    def _fits(self, user: _User[Ticket]) -> bool:
        """Whether his first request is within what one user may have."""
        if not user.waiting:
            return False
        return user.taken + next(iter(user.waiting.values())) <= self.limits.seats_of_one

    def _line_up(self, user: _User[Ticket]) -> None:
        if not user.in_line and self._fits(user):
            user.in_line = True
            self._count += 1
            heapq.heappush(self._line, (user.mark, self._count, user))

    def _known(self, name: str) -> _User[Ticket]:
        """A user who is new."""
        if len(self._users) >= KNOWN_MAX:
            self._users = {
                name: user for name, user in self._users.items() if user.taken or user.waiting
            }
        user = self._users[name] = _User(self._mark)
        return user
