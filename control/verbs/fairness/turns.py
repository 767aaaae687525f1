"""Waiting for one's turn: the shell around the queues, and the bound on what lasts.

Those who keep the cluster running, and its administrators, never wait: when users ask for too much,
they are the ones who must get through.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from types import TracebackType
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, MEMBERS, NODES, Identity
from holdfast.api.objects.flows import LEVELS, SCHEMAS
from holdfast.control.access.request import Request
from holdfast.control.cache import Cache
from holdfast.control.verbs.fairness import flows
from holdfast.control.verbs.fairness.queues import Limits, Queues

WAIT_S = 15.0
"""Longest time in a queue, as long as Kubernetes': clients give up after 30 s or more."""
RETRY_S = 1
"""What those are told who are sent away."""
LASTING_OF_ONE = 4_096
"""Watches and streams into pods that a user may have open: agents on every node may share one."""
LASTING = 16_384
_AT_ONCE = frozenset((ADMINS, MEMBERS, NODES))


class Turn:
    """The right to be worked for, until `end`, or until the block that it opens is left."""

    __slots__ = ("_give_back",)

    def __init__(self, give_back: Callable[[], None] | None = None) -> None:
        self._give_back = give_back

    def end(self) -> None:
        """Let others go on. Once is enough, more do no harm."""
        give_back, self._give_back = self._give_back, None
        if give_back is not None:
            give_back()

    def __enter__(self) -> Turn:
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:  # fmt: skip
        self.end()


_FREE = Turn()
_Level = Queues[asyncio.Future[None]]
About = Callable[[Any], Request]
"""Says what a request, as its door has it, asks for."""


def no_resource(_request: Any) -> Request:
    """The About of calls that are not about objects of one kind."""
    return Request("get", "", path="/")


class Turns:
    """Gives them out. lasting: watches and streams that are open; refused: requests that were sent
    away."""

    def __init__(self, limits: Limits | None = None) -> None:
        self._limits = limits or Limits()
        self._levels: dict[str, _Level] = {flows.OTHERS: Queues(self._limits)}
        self._draining: list[_Level] = []  # of limits that have changed, with requests left
        self._schemas: list[Any] = []
        self._lasting: dict[str, int] = {}
        self.lasting = 0
        self.refused = 0

    def follow(self, cache: Cache) -> None:
        """Go by the cluster's FlowSchemas and priority levels from now on."""
        for resource in (LEVELS, SCHEMAS):
            cache.subscribe(resource, lambda _: self._configure(cache))
        self._configure(cache)

    def _configure(self, cache: Cache) -> None:
        """Requests that have come already end under the limits that they came to."""
        levels = {entry.key.name: entry.message for entry in cache.list(LEVELS)}
        self._schemas = flows.in_force((entry.message for entry in cache.list(SCHEMAS)), levels)
        before, self._levels = self._levels, {}
        for name, limits in flows.limits([*levels.values()], self._limits).items():
            same = name in before and before[name].limits == limits
            self._levels[name] = before.pop(name) if same else Queues(limits)
        self._draining = [each for each in (*self._draining, *before.values()) if each.taken]

    @property
    def taken(self) -> int:
        """Seats of requests under way."""
        return sum(each.taken for each in (*self._levels.values(), *self._draining))

    @property
    def waiting(self) -> int:
        """Requests that wait."""
        return sum(each.waiting for each in (*self._levels.values(), *self._draining))

    async def take(
        self, identity: Identity, seats: int = 1, about: About = no_resource, request: Any = None
    ) -> Turn:
        """A turn, at once or when it comes. about: asked of `request` only where there are
        FlowSchemas. Raises ApiError TooManyRequests."""
        if not _AT_ONCE.isdisjoint(identity.groups):
            return _FREE
        level, name = flows.OTHERS, identity.name
        if self._schemas:
            level, name = flows.classify(self._schemas, identity, about(request))
        queues = self._levels.get(level)
        if queues is None:
            return _FREE  # the level is exempt
        if seats > 1:  # in a small level a large request has all seats, or it would never go on
            seats = min(seats, queues.limits.seats_of_one)
        if not queues.enter(name, seats):
            await self._wait(queues, name, seats)
        return Turn(partial(_done, queues, name, seats))

    def stay(self, identity: Identity) -> Turn:
        """Room for a watch or a stream, as long as it lasts. Raises ApiError TooManyRequests."""
        if not _AT_ONCE.isdisjoint(identity.groups):
            return _FREE
        name = identity.name
        if self._lasting.get(name, 0) >= LASTING_OF_ONE:
            raise self._refusal(f'"{name}" has {LASTING_OF_ONE} watches and streams open')
        if self.lasting >= LASTING:
            raise self._refusal(f"{LASTING} watches and streams are open")
        self._lasting[name] = self._lasting.get(name, 0) + 1
        self.lasting += 1
        return Turn(partial(self._left, name))

    async def _wait(self, queues: _Level, name: str, seats: int) -> None:
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[None] = loop.create_future()  # settled by _wake
        if not queues.wait(name, seats, turn):
            raise self._refusal(f'"{name}" asks for too much at once')
        try:
            async with asyncio.timeout(WAIT_S):
                # Its turn may come between a cancellation and the lines below.
                await asyncio.shield(turn)
        except BaseException as error:
            if turn.done():  # it came in this very moment
                _done(queues, name, seats)
            else:
                _wake(queues.leave(name, turn))
            if isinstance(error, TimeoutError):
                why = f"this control node has more to do than it can in {WAIT_S:g} s"
                raise self._refusal(why) from None
            raise

    def _left(self, name: str) -> None:
        self.lasting -= 1
        self._lasting[name] -= 1
        if not self._lasting[name]:
            del self._lasting[name]

    def _refusal(self, why: str) -> ApiError:
        self.refused += 1
        message = f"{why}: try again in {RETRY_S} s"
        return ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=RETRY_S)


def _done(queues: _Level, name: str, seats: int) -> None:
    _wake(queues.done(name, seats))


def _wake(turns: Iterable[asyncio.Future[None]]) -> None:
    for turn in turns:
        turn.set_result(None)
