"""The warm standby: a follower keeps the controllers and the scheduler ready for its next term.

Both must have seen every object before their first decision, which takes many seconds in a large
cluster. So a follower already passes them the cache's updates, as controller-runtime's warmup does.
It never reconciles or schedules, and so writes nothing. When it wins an election, they are in the
state of a leader that has not got round to any of its queued work.

Nothing empties the workqueues meanwhile, so they collect the keys of deleted objects. The standby
starts afresh when there are too many, when it cannot keep up, and when a snapshot is installed.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import structlog

from holdfast.system.process.concurrency import cancel_and_wait

if TYPE_CHECKING:
    from random import Random

    from holdfast.control.cache import Cache
    from holdfast.control.controllers.reconcile import Controller
    from holdfast.control.controllers.runner import ControllerRunner
    from holdfast.control.informer import Informer
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.scheduler.loop import SchedulerLoop

CHECK_S = 1.0
"""How often the limits are checked. It is also the first delay, within which most elections end."""
REBUILD_AFTER_S = 10.0
"""The pause before a discarded standby is replaced, so that a follower can catch up first."""
BACKLOG_MAX = 20_000
"""The most updates that may wait for the controllers or for the scheduler."""
EXTRA_KEYS_MAX = 50_000
"""The workqueues may hold twice their initial keys, and up to this many more.

Each follower draws its limit from the upper half, so that they do not all start afresh at once.
"""

log = structlog.get_logger()


@dataclass(frozen=True)
class ControlLoops:
    """The controllers and the scheduler of one term, which may not have begun yet."""

    recorder: EventRecorder
    controllers: Sequence[Controller]
    runner: ControllerRunner
    scheduler: SchedulerLoop

    def close(self) -> None:
        """Stop following the cache for good, and let the memory be freed."""
        self.runner.close()
        self.scheduler.informer.close()


class WarmStandby:
    """Provides the control loops of each term. `build` returns new ones."""

    def __init__(self, cache: Cache, build: Callable[[], ControlLoops], rng: Random) -> None:
        self._build = build
        self._rng = rng
        self._loops: ControlLoops | None = None
        # A snapshot reports an object that was deleted and created again as merely modified.
        cache.on_reset(self._discard)

    async def run(self) -> None:
        """Keep control loops warm until cancelled. They then queue their updates until `take`."""
        self._discard()
        await asyncio.sleep(CHECK_S)
        while True:
            await self._warm_up()
            self._discard()
            await asyncio.sleep(REBUILD_AFTER_S)

    def take(self) -> ControlLoops:
        """Return the warm control loops, or new ones if there are none. `run` must have ended."""
        loops, self._loops = self._loops, None
        return loops or self._build()

    async def _warm_up(self) -> None:
        """Build control loops, and feed them until they are discarded or exceed a limit."""
        loops = self._loops = self._build()
        informers = loops.runner.informer, loops.scheduler.informer
        feeds = [asyncio.create_task(self._feed(informer)) for informer in informers]
        keys_max, extra_keys = math.inf, EXTRA_KEYS_MAX * self._rng.uniform(0.5, 1)
        try:
            while self._loops is loops:
                keys = sum(loops.runner.queue_depths.values())
                backlog = max(informer.backlog for informer in informers)
                if keys > keys_max or backlog > BACKLOG_MAX:
                    log.info("standby starts afresh", keys=keys, backlog=backlog)
                    return
                if loops.runner.informer.has_synced:
                    keys_max = min(keys_max, 2 * keys + extra_keys)
                await asyncio.sleep(CHECK_S)
        finally:
            await cancel_and_wait(*feeds)

    async def _feed(self, informer: Informer) -> None:
        try:
            await informer.warm_up()
        except Exception:  # A follower can serve and vote without a standby.
            log.exception("standby failed")
            self._discard()

    def _discard(self) -> None:
        if self._loops is not None:
            self._loops.close()
            self._loops = None
