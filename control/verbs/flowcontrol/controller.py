"""The flow controller: makes requests wait for seats, and limits open watches and streams.

It implements API Priority and Fairness, in which a seat is the unit of concurrency. Administrators,
control nodes (the group `MEMBERS`) and nodes are exempt, because they must get through when users
overload the server. Only the limit on large writes, which bounds their memory, applies to everyone.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from types import TracebackType
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, MEMBERS, NODES, Identity
from holdfast.api.objects.flowcontrol import LEVELS, SCHEMAS
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.cache import Cache
from holdfast.control.verbs.flowcontrol import flowschemas
from holdfast.control.verbs.flowcontrol.fairqueue import FairQueues, FlowLimits
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import shield

WAIT_S = 15.0
"""The longest wait in a queue, as in Kubernetes. Clients time out after 30 s or more."""
RETRY_S = 1
"""The Retry-After value for rejected requests."""
LONG_RUNNING_PER_USER_MAX = 4_096
"""Watches and pod streams that one user may have open.

The limit is high because the pods of a DaemonSet, one on every node, may share one user.
"""
LONG_RUNNING_MAX = 16_384  # the same limit for all users together
LARGE_WRITES = FlowLimits(seats=48, seats_per_user=16, waiting=128, waiting_per_user=64)
"""The limits of writes that take several seats. They apply in addition to the priority levels."""
_EXEMPT_GROUPS = frozenset((ADMINS, MEMBERS, NODES))
_QUEUE_FULL, _TIME_OUT = "queue-full", "time-out"


class SeatReservation:
    """Seats or a long-running slot, held until `release` is called or the `with` block ends."""

    __slots__ = ("_release",)

    def __init__(self, release: Callable[[], None] | None = None) -> None:
        self._release = release

    def release(self) -> None:
        """Release the reservation. Further calls do nothing."""
        release, self._release = self._release, None
        if release is not None:
            release()

    def __enter__(self) -> SeatReservation:
        return self

    def __exit__(
        self,
        _kind: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self.release()


_EXEMPT_RESERVATION = SeatReservation()
"""The reservation of an exempt request, which holds no seats."""
_Level = FairQueues[asyncio.Future[None]]
"""The queues of one priority level."""
AttributesFunction = Callable[[Any], AccessAttributes]
"""Returns the attributes of a gRPC or REST request, for matching FlowSchemas."""


def no_resource(_request: Any) -> AccessAttributes:
    """Return the attributes of a call that names no resource: a `get` of the path "/"."""
    return AccessAttributes("get", "", path="/")


class FlowController:
    """Grants seats to requests.

    `long_running` counts open watches and streams, and `rejected` counts rejected requests.
    """

    def __init__(self, limits: FlowLimits | None = None) -> None:
        self._limits = limits or FlowLimits()
        self._levels: dict[str, _Level] = {flowschemas.DEFAULT_LEVEL: FairQueues(self._limits)}
        self._draining: list[_Level] = []  # queues with outdated limits that still have requests
        self._large_writes: _Level = FairQueues(LARGE_WRITES)
        self._schemas: list[Any] = []
        self._level_uids: dict[str, str] = {}  # by name
        self.has_schemas = False
        """Whether any FlowSchema is in effect."""
        self._long_running_by_user: dict[str, int] = {}
        self.long_running = 0
        self.rejected = 0
        self.dispatched: dict[str, int] = {}
        """The number of requests that were granted seats, by priority level."""
        self.rejections: dict[tuple[str, str], int] = {}
        """The number of requests that got no seats, by priority level and reason."""

    def watch_configuration(self, cache: Cache) -> None:
        """Apply the cluster's FlowSchemas and priority levels, now and whenever they change."""
        for resource in (LEVELS, SCHEMAS):
            cache.subscribe(resource, lambda _: self._configure(cache))
        self._configure(cache)

    def _configure(self, cache: Cache) -> None:
        """Rebuild the priority levels. Running and queued requests finish under the old limits."""
        levels = {entry.key.name: entry.message for entry in cache.list(LEVELS)}
        self._schemas = flowschemas.active_schemas(
            (entry.message for entry in cache.list(SCHEMAS)), levels
        )
        self.has_schemas = bool(self._schemas)
        self._level_uids = {name: level.metadata.uid for name, level in levels.items()}
        before, self._levels = self._levels, {}
        for name, limits in flowschemas.divide_seats([*levels.values()], self._limits).items():
            unchanged = name in before and before[name].limits == limits
            self._levels[name] = before.pop(name) if unchanged else FairQueues(limits)
        self._draining = [level for level in (*self._draining, *before.values()) if level.taken]
        self.dispatched = {name: self.dispatched.get(name, 0) for name in self._levels}
        self.rejections = {
            (name, reason): self.rejections.get((name, reason), 0)
            for name in self._levels
            for reason in (_QUEUE_FULL, _TIME_OUT)
        }

    @property
    def levels(self) -> dict[str, _Level]:
        """The queues of the limited priority levels, by name. Any thread may read this."""
        return self._levels.copy()

    @property
    def taken(self) -> int:
        """The number of seats in use."""
        return sum(level.taken for level in (*self._levels.values(), *self._draining))

    @property
    def waiting(self) -> int:
        """The number of queued requests."""
        return sum(level.waiting for level in (*self._levels.values(), *self._draining))

    async def acquire(
        self,
        identity: Identity,
        seats: int = 1,
        attributes: AttributesFunction = no_resource,
        request: Any = None,
    ) -> SeatReservation:
        """Wait for seats and return their reservation. Raises ApiError TooManyRequests.

        `attributes(request)` is called only if there are FlowSchemas.
        """
        if not _EXEMPT_GROUPS.isdisjoint(identity.groups):
            return _EXEMPT_RESERVATION
        level, flow = flowschemas.DEFAULT_LEVEL, identity.name
        if self._schemas:
            level, flow = flowschemas.classify(self._schemas, identity, attributes(request))
        queues = self._levels.get(level)
        if queues is None:
            return _EXEMPT_RESERVATION  # the level is exempt
        if seats > 1:  # cap the cost, or a large request could never run in a small level
            seats = min(seats, queues.limits.seats_per_user)
        if not queues.enter(flow, seats):
            await self._wait(level, queues, flow, seats)
        self.dispatched[level] = self.dispatched.get(level, 0) + 1
        return SeatReservation(partial(_release_seats, queues, flow, seats))

    async def acquire_large_write(self, identity: Identity, seats: int) -> SeatReservation:
        """Wait until a large write may be decoded. Raises ApiError TooManyRequests."""
        queues, user = self._large_writes, identity.name
        if not queues.enter(user, seats):
            await self._wait("large-writes", queues, user, seats)
        return SeatReservation(partial(_release_seats, queues, user, seats))

    def matched_uids(
        self, identity: Identity, request: AccessAttributes
    ) -> flowschemas.MatchedUids:
        """Return the FlowSchema and the priority level that `acquire` applies to a request."""
        schema = flowschemas.first_match(self._schemas, identity, request)
        if schema is None or not _EXEMPT_GROUPS.isdisjoint(identity.groups):
            return flowschemas.UNMATCHED
        level_name = schema.spec.priorityLevelConfiguration.name
        return flowschemas.MatchedUids(schema.metadata.uid, self._level_uids[level_name])

    def acquire_long_running(self, identity: Identity) -> SeatReservation:
        """Reserve a slot for a watch or stream. Raises ApiError TooManyRequests."""
        if not _EXEMPT_GROUPS.isdisjoint(identity.groups):
            return _EXEMPT_RESERVATION
        name = identity.name
        if self._long_running_by_user.get(name, 0) >= LONG_RUNNING_PER_USER_MAX:
            raise self._reject(f'"{name}" has {LONG_RUNNING_PER_USER_MAX} watches and streams open')
        if self.long_running >= LONG_RUNNING_MAX:
            raise self._reject(f"{LONG_RUNNING_MAX} watches and streams are open")
        self._long_running_by_user[name] = self._long_running_by_user.get(name, 0) + 1
        self.long_running += 1
        return SeatReservation(partial(self._release_long_running, name))

    async def _wait(self, level: str, queues: _Level, flow: str, seats: int) -> None:
        loop = asyncio.get_running_loop()
        granted: asyncio.Future[None] = loop.create_future()  # resolved by _wake
        if not queues.wait(flow, seats, granted):
            self._count_rejection(level, _QUEUE_FULL)
            raise self._reject(f'"{flow}" has too many concurrent requests')
        try:
            async with concurrency.timeout(WAIT_S):
                # The seats may be granted between a cancellation and the handler below.
                await shield(granted)
        except BaseException as error:
            if granted.done():  # the seats were granted just now
                _release_seats(queues, flow, seats)
            else:
                _wake(queues.leave(flow, granted))
            if isinstance(error, TimeoutError):
                message = (
                    f"this control node is overloaded: the request was queued for {WAIT_S:g} s"
                )
                self._count_rejection(level, _TIME_OUT)
                raise self._reject(message) from None
            raise

    def _count_rejection(self, level: str, reason: str) -> None:
        self.rejections[level, reason] = self.rejections.get((level, reason), 0) + 1

    def _release_long_running(self, name: str) -> None:
        self.long_running -= 1
        self._long_running_by_user[name] -= 1
        if not self._long_running_by_user[name]:
            del self._long_running_by_user[name]

    def _reject(self, detail: str) -> ApiError:
        self.rejected += 1
        message = f"{detail}: try again in {RETRY_S} s"
        return ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=RETRY_S)


def is_exempt(identity: Identity) -> bool:
    """Return whether flow control never limits a caller."""
    return not _EXEMPT_GROUPS.isdisjoint(identity.groups)


def _release_seats(queues: _Level, name: str, seats: int) -> None:
    """Release the seats of the user or flow `name`, and wake the requests that can now run."""
    _wake(queues.done(name, seats))


def _wake(waiters: Iterable[asyncio.Future[None]]) -> None:
    for granted in waiters:
        granted.set_result(None)
