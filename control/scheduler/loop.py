"""Runs the scheduler in the leader: feeds it cache updates and commits its decisions."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import structlog

from holdfast.api import identity, kinds
from holdfast.api.errors import ApiError
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.pods.defaults import SCHEDULER
from holdfast.api.values.quantity import QuantityError
from holdfast.control.informer import Informer
from holdfast.control.scheduler.scheduler import RESOURCES, Scheduler, SchedulerStep
from holdfast.system.metrics.histogram import BucketCounts, doubling_bounds

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.scheduler.placement import FitAdvisor
    from holdfast.control.scheduler.table import NodeTable

COMMITS_MAX = 2
"""The most commits in flight: one is prepared while another is written."""
CONGESTED_EVERY_S = 0.5
"""The least time between two batches of bindings while the nodes' writes are congested."""
CONGESTED_POLL_S = 0.02
"""How often a waiting scheduler checks whether the congestion is over."""
ATTEMPT_BOUNDS_S = doubling_bounds(0.001, 15)
SOURCE = events.EventSource(SCHEDULER)

log = structlog.get_logger()


@dataclass(slots=True)
class SchedulerCounters:
    """Running totals for the scheduler."""

    bound: int = 0
    rejected: int = 0
    """Bindings that were not written."""
    unschedulable: int = 0
    """Attempts that found no node."""


class SchedulerLoop:
    """Schedules pods while `run` is running.

    `clock` returns Unix seconds. `rng` breaks ties between nodes. `advice` adds suggestions to the
    messages of unschedulable pods. `packs` selects bin packing instead of spreading.
    """

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        recorder: EventRecorder,
        clock: Callable[[], float],
        rng: np.random.Generator,
        advice: FitAdvisor | None = None,
        *,
        packs: bool = False,
    ) -> None:
        self.counters = SchedulerCounters()
        self.attempt_durations_s = {
            result: BucketCounts(ATTEMPT_BOUNDS_S)
            for result in ("scheduled", "unschedulable", "error")
        }
        """The time from the start of a pod's batch to its result, including the commit."""
        self._registry = registry
        self._recorder = recorder
        self._clock = clock
        self._scheduler = Scheduler(cache, rng, advice, packs=packs)
        self._commits: dict[asyncio.Task[None], None] = {}
        self.informer = Informer(cache, RESOURCES, self._handle_updates)
        self._identity = identity.for_controller("scheduler")
        self._term = 0
        self._is_congested: Callable[[], bool] = lambda: False
        self._bound_at = -math.inf  # when the latest bindings were made, on the event loop's clock
        self._is_paused = False  # whether the latest step was skipped because of congestion

    @property
    def waiting(self) -> int:
        """Return the number of pods that are not bound to a node yet."""
        return self._scheduler.waiting

    @property
    def table(self) -> NodeTable:
        """Return the live node table. The `planning` package copies it to try out placements."""
        return self._scheduler.table

    @property
    def core(self) -> Scheduler:
        """Return the scheduler's core, for reading its metrics."""
        return self._scheduler

    async def run(self, term: int = 0, is_congested: Callable[[], bool] = lambda: False) -> None:
        """Schedule until cancelled. Every commit carries `term`, the leader's term.

        Every binding causes writes from a node. While `is_congested` reports that those have to
        wait, pods are bound slowly, so that the statuses of the running pods stay current.
        """
        self._term, self._is_congested = term, is_congested
        await self.informer.run(self._step, self._timeout_s)

    def _handle_updates(self, resource: str, updates: Sequence[CacheUpdate]) -> None:
        now = self._clock()
        for update in updates:
            try:
                self._scheduler.observe(resource, update, now)
            except QuantityError as error:
                log.warning(
                    "object with an invalid quantity ignored",
                    object=repr(update.entry),
                    error=str(error),
                )

    async def _step(self) -> bool:
        """Place one batch, and start its commit. Return False if there is nothing to do."""
        if len(self._commits) >= COMMITS_MAX:
            return False
        loop_time = asyncio.get_running_loop().time()
        self._is_paused = loop_time < self._bound_at + CONGESTED_EVERY_S and self._is_congested()
        if self._is_paused:
            return False
        started_at = self._clock()
        step = self._scheduler.step(started_at)
        if failures := self._scheduler.unschedulable - self.counters.unschedulable:
            self.attempt_durations_s["unschedulable"].observe(self._clock() - started_at, failures)
        self._record_events()
        if step is None:
            return False
        if step.placement.bindings:
            self._bound_at = loop_time
        if step.writes or step.placement.awaiting_volumes or step.preemptions:
            self.informer.spawn(self._commits, self._commit(step, started_at))
        return True

    async def _commit(self, step: SchedulerStep, started_at: float) -> None:
        """Commit a batch, and report each result to the scheduler so that it can undo failures."""
        placement, scheduler = step.placement, self._scheduler
        intents = [*step.writes, *step.preemptions]
        try:
            results = await self._registry.commit(intents, self._identity, term=self._term)
        except Exception:
            log.exception("bindings not written", bindings=len(placement.bindings))
            results = []
        now = self._clock()
        for index, binding in enumerate(placement.bindings):
            result = results[index] if results else None
            if result is None or isinstance(result, ApiError):
                self.counters.rejected += 1
                self.attempt_durations_s["error"].observe(now - started_at)
                if result is not None:
                    log.info(
                        "binding rejected", pod="/".join(binding.pod.key), error=result.message
                    )
                scheduler.binding_rejected(binding, now)
            else:
                self.counters.bound += 1
                self.attempt_durations_s["scheduled"].observe(now - started_at)
                scheduler.bound(binding, result.entry)
        for binding in placement.awaiting_volumes:
            scheduler.node_selected(binding, now)
        for index, deletion in enumerate(step.preemptions, len(step.writes)):
            if not results or isinstance(results[index], ApiError):
                scheduler.preemption_rejected(deletion, now)
        self._record_events()

    def _record_events(self) -> None:
        """Record the scheduler's pending Events, and update the count of failed attempts."""
        self.counters.unschedulable = self._scheduler.unschedulable
        pods = kinds.by_resource("pods")
        for entry, event in self._scheduler.take_events():
            reference = events.object_reference(pods, entry.message)
            self._recorder.record(RecordedEvent(reference, event, SOURCE))

    def _timeout_s(self) -> float | None:
        """Return the time until the scheduler's next deadline, or None to wait for a wake-up."""
        if self._is_paused:
            return CONGESTED_POLL_S
        due = self._scheduler.deadline()
        if len(self._commits) >= COMMITS_MAX or due is None:
            return None
        return due - self._clock()
