"""Admits writes against their namespace's ResourceQuotas, and keeps `status.used` up to date.

Enforcement is exact, because every write passes here. A write is checked against all stored objects
and all writes in flight, and is handed to the storage engine before the next one is checked.

The caller must call `admit`, then commit to the engine without awaiting anything in between, and
then call `finish` (or `abandon` if it has stopped waiting for the commit). While a quota itself is
being written, other writes in its namespace wait.

A write returns only once the quota's `status.used` includes it. One commit updates that status for
all waiting writers.

An intent is one requested write, and a draft is that write prepared for the store.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.control.registry.admission.attributes import needs_admission
from holdfast.control.registry.drafts import Draft, probe
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.quotas.accounts import InFlightWrite, NamespaceUsage, QuotaBill
from holdfast.control.registry.quotas.ledger import QuotaLedger
from holdfast.control.store.commands import Commit, Key, StoreWrite
from holdfast.control.store.engine import StoreError
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.store.engine import Engine

ROUNDS_MAX = 3
"""The most status writes that `sync_status` waits for.

One is not enough, because it may have started before the caller's own write.
"""
PAUSE_S = 0.1
"""The pause between two passes of `run`. It delays no caller: `sync_status` writes at once."""

log = structlog.get_logger()


class QuotaRejection(NamedTuple):
    """A draft that quota admission has rejected."""

    at: int
    """The draft's index in the sequence that was passed to `admit`."""
    error: ApiError
    transient: bool
    """Whether it may be admitted once the other writes in flight have finished."""


class QuotaTicket:
    """The result of one call of `admit`, which must be passed to `finish` or `abandon`.

    `flights` holds the admitted writes that are in flight, each with the usage of its namespace.
    `rejected` holds the drafts that were not admitted.
    """

    __slots__ = ("changing", "flights", "rejected")

    def __init__(self) -> None:
        self.flights: list[tuple[NamespaceUsage, InFlightWrite]] = []
        self.rejected: list[QuotaRejection] = []
        self.changing: list[str] = []  # namespaces whose quotas are being written


class QuotaEnforcer:
    """Quota admission for all namespaces. `clock` returns Unix seconds."""

    def __init__(self, engine: Engine, cache: Cache, clock: Callable[[], float]) -> None:
        self._engine = engine
        self._clock = clock
        self._changing: dict[str, asyncio.Event] = {}  # set once the quota has been written
        self._stale: dict[str, None] = {}  # namespaces whose quota status may be stale
        self._writing: dict[str, asyncio.Event] = {}  # set once the status has been written
        self._wake = asyncio.Event()  # set when a status becomes stale; `run` waits
        self._tasks = TaskSet()
        self._ledger = QuotaLedger(cache, self._mark_stale)

    @property
    def has_stale_status(self) -> bool:
        """Whether the status of any quota may be stale."""
        return bool(self._stale or self._writing)

    def is_changing(self, namespace: str) -> bool:
        """Return whether a write to one of a namespace's quotas is in flight."""
        return namespace in self._changing

    def recount(self) -> None:
        """Discard all usage. Call it after objects were added without a cache notification."""
        self._ledger.reset()

    def applies_to(self, drafts: Sequence[Draft], *, atomic: bool) -> bool:
        """Return whether `admit` must be called for these drafts."""
        if self._ledger or self._changing:
            return True
        return any(draft.key.resource == QUOTAS for draft in (drafts if atomic else drafts[:1]))

    async def admit(self, drafts: Sequence[Draft], intents: Sequence[Intent]) -> QuotaTicket:
        """Check the drafts against their quotas, in order. `intents` has the intent of each."""
        namespaces = {draft.key.namespace: None for draft in drafts}
        await self._wait_until_counted([name for name in namespaces if name])
        ticket = QuotaTicket()  # nothing below awaits
        now = self._clock()
        for position, (draft, intent) in enumerate(zip(drafts, intents, strict=True)):
            if not needs_admission(draft):
                continue
            usage = self._ledger.usage_of(draft.key.namespace)
            if usage is not None and draft.key.resource in usage.resources:
                if usage.expire(now):
                    self._mark_stale(draft.key.namespace)
                self._check(usage, position, draft, intent, ticket)
            if draft.key.resource == QUOTAS and draft.key.namespace not in self._changing:
                self._changing[draft.key.namespace] = asyncio.Event()
                ticket.changing.append(draft.key.namespace)
        return ticket

    def finish(self, ticket: QuotaTicket) -> None:
        """Finish a ticket whose writes are now stored, or never will be."""
        for usage, write in ticket.flights:
            usage.end(write)
        for namespace in ticket.changing:
            self._changing.pop(namespace).set()

    def abandon(self, ticket: QuotaTicket) -> None:
        """Finish a ticket whose commit nobody awaits any more, but which may still be applied.

        Its usage stays reserved until the storage engine has answered a later commit, by which time
        the abandoned one is decided.
        """
        if ticket.flights or ticket.changing:
            self._tasks.spawn(self._finish_later(ticket))

    async def sync_status(self, namespaces: Iterable[str]) -> None:
        """Wait until the quota status in these namespaces reflects the usage as of now or later."""
        for namespace in namespaces:
            for _ in range(ROUNDS_MAX):
                under_way = self._writing.get(namespace)
                if under_way is not None:
                    await under_way.wait()
                elif namespace in self._stale:
                    await self._write_status(namespace)
                else:
                    break

    async def run(self) -> None:
        """Keep the status of all quotas correct until cancelled. Only the leader runs this.

        It covers the start of a term, writes that nobody waited for, and usage that changes with
        time alone.
        """
        self._stale.update(dict.fromkeys(self._ledger.namespaces))
        while True:
            self._wake.clear()
            self._ledger.expire(self._clock())
            await self.sync_status([*self._stale])
            if not self._stale:
                deadline = self._ledger.deadline()
                with contextlib.suppress(TimeoutError):
                    async with concurrency.timeout(
                        None if deadline == math.inf else max(0.0, deadline - self._clock())
                    ):
                        await self._wake.wait()
            await asyncio.sleep(PAUSE_S)

    def _check(
        self,
        usage: NamespaceUsage,
        position: int,
        draft: Draft,
        intent: Intent,
        ticket: QuotaTicket,
    ) -> None:
        """Admit or reject the draft at `position` against its namespace's usage."""
        key = draft.key
        if not draft.data:  # the write removes the object, which is always admitted
            empty_bill = QuotaBill((None,) * len(usage.accounts))
            ticket.flights.append((usage, InFlightWrite(key, b"", empty_bill)))
            usage.start(ticket.flights[-1][1])
            return
        if intent.subresource not in ("", "resize"):
            return
        bill, missing = self._ledger.bill(usage, draft, intent)
        violation = None if missing else usage.check(key, bill, new=draft.base is None)
        if missing or violation is not None:
            reason = missing or (violation.why if violation else "")
            message = f'{key.resource} "{key.name}" is forbidden: {reason}'
            error = ApiError(Reason.FORBIDDEN, message, key.resource, key.name)
            ticket.rejected.append(
                QuotaRejection(position, error, violation is not None and violation.transient)
            )
            return
        write = InFlightWrite(key, draft.data, bill)
        usage.start(write)
        ticket.flights.append((usage, write))

    async def _wait_until_counted(self, namespaces: Sequence[str]) -> None:
        """Wait until these namespaces have no quota write in flight and are fully counted."""
        while True:
            changing = next((self._changing[n] for n in namespaces if n in self._changing), None)
            if changing is not None:
                await changing.wait()
                continue
            uncounted = [name for name in namespaces if not self._ledger.is_counted(name)]
            if not uncounted:
                return
            await self._ledger.count(uncounted[0])

    async def _write_status(self, namespace: str) -> None:
        """Write the status of each quota in the namespace that is out of date."""
        finished = self._writing[namespace] = asyncio.Event()
        try:
            await self._wait_until_counted([namespace])
            usage = self._ledger.usage_of(namespace)
            self._stale.pop(namespace, None)
            writes = [*_status_writes(usage)] if usage is not None else []
            if writes:
                result = await self._engine.commit(Commit(b"", writes))
                if any(outcome.rejection is not None for outcome in result.outcomes):
                    self._mark_stale(namespace)
        except StoreError as error:
            log.info("failed to update quota status", namespace=namespace, why=str(error))
            self._mark_stale(namespace)
        except asyncio.CancelledError:
            self._mark_stale(namespace)
            raise
        finally:
            del self._writing[namespace]
            finished.set()

    async def _finish_later(self, ticket: QuotaTicket) -> None:
        """Finish a ticket after a no-op commit, which is ordered behind the abandoned one."""
        key = ticket.flights[0][1].key if ticket.flights else Key(QUOTAS, ticket.changing[0], "-")
        try:
            await self._engine.commit(Commit(b"", [probe(key)]))
        except StoreError as error:
            log.info("outcome of an abandoned write is unknown", why=str(error))
        finally:
            self.finish(ticket)

    def _mark_stale(self, namespace: str) -> None:
        self._stale[namespace] = None
        self._wake.set()


def _status_writes(usage: NamespaceUsage) -> Iterable[StoreWrite]:
    """Yield a store write for each of a namespace's quotas whose status is out of date."""
    for account in usage.accounts:
        entry: CacheEntry = account.entry
        status = account.status()
        if status != entry.message.status:
            message = type(entry.message)()
            message.CopyFrom(entry.message)
            message.status.CopyFrom(status)
            yield StoreWrite(
                entry.key, message.SerializeToString(deterministic=True), entry.revision
            )
