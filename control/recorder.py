"""Write the Events of the controllers and the scheduler, on a best-effort basis.

Callers pass Events to `record`, and a task writes them twice a second within the Event budget.
Events over the budget wait in a bounded queue, and are dropped and counted when it is full. Losing
an Event is acceptable; delaying another write is not.

The budget (`EventBudget`) is a token bucket shared with the node agents. An `Intent` is a write
request to the registry, which validates and commits it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api import identity
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.event_correlator import EventCorrelator, EventWrite, RecordedEvent
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.event_budget import EventBudget
    from holdfast.control.registry import Registry
    from holdfast.control.registry.ids import IdGenerator

FLUSH_S = 0.5
FLUSH_MIN = 25
"""How many Events each flush may write even if node agents have used up the budget."""
FLUSH_MAX = 500
WAITING_MAX = 10_000
REMEMBERED_MAX = 4096
"""The number of recent Events that are remembered, so that repeats can be aggregated."""

log = structlog.get_logger()


class EventRecorder:
    """Aggregates and writes Kubernetes Events.

    `ids` generates name suffixes, and `clock` returns Unix seconds. The `EventCorrelator` is the
    queue: it merges repeated Events and decides which writes are due.
    """

    def __init__(
        self, budget: EventBudget, registry: Registry, clock: Callable[[], float], ids: IdGenerator
    ) -> None:
        self._budget = budget
        self._registry = registry
        self._clock = clock
        self._ids = ids
        self._correlator = EventCorrelator(WAITING_MAX, REMEMBERED_MAX)
        self._identity = identity.for_controller("event-recorder")
        self._recorded = asyncio.Event()

    @property
    def dropped(self) -> int:
        """The number of Events dropped so far, for /metrics."""
        return self._correlator.dropped

    @property
    def waiting(self) -> int:
        """The number of Events not written yet, for /metrics."""
        return len(self._correlator)

    def record(self, event: RecordedEvent) -> None:
        """Queue an Event. This never blocks and never fails."""
        self._correlator.add(event, self._clock())
        self._recorded.set()

    async def run(self, term: int = 0) -> None:
        """Write Events until cancelled.

        `term` is the leadership term of this control node. The writes are rejected in any other.
        """
        while True:
            if not self.waiting:
                self._recorded.clear()
                await self._recorded.wait()
            await asyncio.sleep(FLUSH_S)
            try:
                await self.flush(term)
            except Exception:
                log.exception("events not written")

    async def flush(self, term: int = 0) -> int:
        """Write the queued Events that the budget allows, and return how many were written."""
        now = self._clock()
        count = self._budget.take(self._correlator.due(now, FLUSH_MAX), FLUSH_MIN)
        writes = self._correlator.take(count, now, self._ids.suffix)
        return await self._write(writes, now, term) if writes else 0

    async def _write(self, writes: Sequence[EventWrite], now: float, term: int) -> int:
        intents = [_intent(write) for write in writes]
        try:
            results = await self._registry.commit(intents, self._identity, term=term)
        except Exception:
            for write in writes:
                self._correlator.mark_failed(write, now, now)  # retry without delay
            raise
        written = 0
        for write, result in zip(writes, results, strict=True):
            if not isinstance(result, ApiError):
                self._correlator.mark_stored(write)
                written += 1
                continue
            # Create an Event again at once if it expired before the update. Drop other failures.
            expired = write.is_update and result.reason is Reason.NOT_FOUND
            self._correlator.mark_failed(write, now, now if expired else None)
            # These errors are expected. Forbidden means that the namespace is terminating.
            if result.reason not in (Reason.NOT_FOUND, Reason.CONFLICT, Reason.FORBIDDEN):
                log.warning("event refused", reason=result.reason, message=result.message)
        return written


def _intent(write: EventWrite) -> Intent:
    verb = IntentVerb.UPDATE if write.is_update else IntentVerb.CREATE
    meta = write.event.metadata
    return Intent(verb, "events", meta.namespace, meta.name, message=write.event)
