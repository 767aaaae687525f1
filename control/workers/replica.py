"""The storage engine of an API worker: a copy of the cache, and calls to the control process.

It keeps the order that every engine keeps: a commit returns only once the worker's cache has it.
"""

from __future__ import annotations

import asyncio
import mmap
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from sys import intern
from typing import NamedTuple

from holdfast.api.identity import Identity
from holdfast.control.cache import Cache, CacheEntry
from holdfast.control.registry.drafts import IMPOSSIBLE_REVISION
from holdfast.control.store import records
from holdfast.control.store.commands import (
    Change,
    Commit,
    CommitResult,
    Key,
    StoreRow,
    WriteRejection,
    new_tuple,
)
from holdfast.control.store.engine import EngineStatus, Listener, NotLeaderError, Reset
from holdfast.control.workers.link import WorkerLink, outlive_callers
from holdfast.control.workers.messages import REVISION_BYTES, ControlNodeState, FeedRow
from holdfast.system.process.concurrency import shield


class WriteOrigin(NamedTuple):
    """What the control process must know about a commit, besides its writes."""

    caller: Identity
    subresource: str
    revision: int
    """The worker's revision when it began to prepare the writes."""


WRITE_ORIGIN: ContextVar[WriteOrigin | None] = ContextVar("write_origin", default=None)
"""The origin of the current task's commits."""


class ReplicaEngine:
    """An `Engine` that the control process feeds over `link`.

    `descriptor` is the shared memory in which the control process publishes its revision.
    """

    def __init__(self, link: WorkerLink, descriptor: int) -> None:
        self.state = ControlNodeState()
        self.state_listeners: list[Callable[[ControlNodeState], None]] = []
        self.revision = 0
        self._link = link
        memory = mmap.mmap(descriptor, REVISION_BYTES, access=mmap.ACCESS_READ)
        self._published = memoryview(memory).cast("q")
        self._listeners: list[Listener] = []
        self._waiters: list[tuple[int, asyncio.Future[None]]] = []  # each with its revision
        self._next_barrier: asyncio.Task[int] | None = None  # None once its call has been sent
        self.cache = Cache(self)
        link.handlers |= {"snapshot": self._load, "changes": self._apply}

    async def start(self) -> None:
        """Load the control process's cache."""
        await self._link.call("subscribe")

    async def stop(self) -> None:
        """Close the link."""
        self._link.close()
        await self._link.wait_closed()

    def listen(self, listener: Listener) -> None:
        """See Engine.listen."""
        self._listeners.append(listener)

    def on_reset(self, reset: Reset) -> None:
        """Never call `reset`, because a worker is restarted instead."""

    @property
    def is_behind(self) -> bool:
        """Whether the control process has applied a change that this worker has not."""
        return self.revision < self._published[0]

    async def catch_up(self) -> None:
        """Wait for the changes that the control process has applied by now."""
        await self._reach(self._published[0])

    async def commit(self, commit: Commit) -> CommitResult:
        """See Engine.commit. NotLeaderError means that the control process must prepare it."""
        origin = WRITE_ORIGIN.get()
        if origin is None:
            raise NotLeaderError("an API worker writes only API objects")
        data = await self._link.call("commit", records.encode([commit]), *origin)
        result = records.decode_result(data)
        await self._reach(result.revision)
        return _without_retries(commit, result)

    async def barrier(self) -> int:
        """See Engine.barrier. The barriers of one event loop iteration share a call."""
        await self.catch_up()
        if not self.state.alone:
            if self._next_barrier is None:
                self._next_barrier = outlive_callers(self._call_barrier())
            await self._reach(await shield(self._next_barrier))
        return self.revision

    def rows(self, resource: str) -> list[StoreRow]:
        """See Engine.rows."""
        return [*map(_row, self.cache.list(resource))]

    def row(self, key: Key) -> StoreRow | None:
        """See Engine.row."""
        entry = self.cache.get(*key)
        return None if entry is None else _row(entry)

    async def page(
        self, resource: str, namespace: str, revision: int, after: Key | None, limit: int
    ) -> list[StoreRow]:
        """See Engine.page."""
        rows = await self._link.call("page", resource, namespace, revision, after, limit)
        return [StoreRow(Key(*row[:3]), *row[3:]) for row in rows]

    async def history(self, after: int, limit: int) -> list[Change]:
        """See Engine.history."""
        changes = await self._link.call("history", after, limit)
        await self.catch_up()  # a watch must not get ahead of the cache
        return [Change(revision, Key(*key), *rest) for key, revision, *rest in changes]

    async def compact(self, _floor: int) -> None:
        """Raise NotLeaderError, because only the control process compacts."""
        raise NotLeaderError("an API worker does not compact the store")

    @property
    def term(self) -> int:
        """See Engine.term."""
        return self.state.term

    def status(self) -> EngineStatus:
        """See Engine.status. A worker has no history or database of its own."""
        state, revision = self.state, self.revision
        objects = sum(map(self.cache.count, self.cache.resources()))
        return EngineStatus(
            state.cluster_id, revision, revision, state.term, state.leads, objects, 0
        )

    async def _call_barrier(self) -> int:
        self._next_barrier = None  # a later read must see later writes
        revision: int = await self._link.call("barrier")
        return revision

    async def _reach(self, revision: int) -> None:
        if self.revision < revision:
            reached = asyncio.get_running_loop().create_future()
            self._waiters.append((revision, reached))
            await reached

    def _load(self, rows: Sequence[FeedRow]) -> None:
        changes = self._changes(rows)
        for listener in self._listeners:
            listener(changes)

    def _apply(
        self, commits: Sequence[Sequence[FeedRow]], revision: int, state: ControlNodeState | None
    ) -> None:
        for rows in commits:
            self.revision = rows[-1][4]
            self._load(rows)
        self.revision = revision
        if state is not None and state != self.state:
            self.state = state
            for listener in self.state_listeners:
                listener(state)
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if waiter[0] > revision:
                self._waiters.append(waiter)
            elif not waiter[1].done():
                waiter[1].set_result(None)

    def _changes(self, rows: Sequence[FeedRow]) -> list[Change]:
        """Return the changes of one commit. The feed leaves out the values that they replace."""
        end, find = rows[-1][4], self.cache.get
        changes: list[Change] = []
        earlier: dict[Key, Change] = {}  # a commit may change one key twice
        for resource, namespace, name, value, revision, created in rows:
            key = new_tuple(Key, (intern(resource), intern(namespace), name))
            previous, replaced = None, 0
            if (change := earlier.get(key)) is not None:
                if change.value is not None:
                    previous, replaced = change.value, change.revision
            elif (entry := find(resource, namespace, name)) is not None:
                previous, replaced = entry.data, entry.revision
            earlier[key] = new_tuple(
                Change, (revision, key, value, previous, created, replaced, end)
            )
            changes.append(earlier[key])
        return changes


def _row(entry: CacheEntry) -> StoreRow:
    return StoreRow(entry.key, entry.data, entry.revision, entry.created)


def _without_retries(commit: Commit, result: CommitResult) -> CommitResult:
    """Report each write that lost a race as one that the control process must prepare.

    It retries the writes of an object one at a time. Workers that retried by themselves could beat
    each other until they run out of attempts.
    """
    if not any(outcome.rejection is WriteRejection.STALE for outcome in result.outcomes):
        return result
    outcomes = tuple(
        outcome._replace(rejection=WriteRejection.TERM)
        if outcome.rejection is WriteRejection.STALE and write.expect != IMPOSSIBLE_REVISION
        else outcome
        for write, outcome in zip(commit.writes, result.outcomes, strict=True)
    )
    return result._replace(outcomes=outcomes)
