"""Measure how late the event loop runs its timers, and log the code that blocks it.

Raft, the API, the controllers and the scheduler share one loop, so no synchronous step may take
more than 10 ms. A timer that fires every 5 ms records its own delay. When a step lasts more than 50
ms, a watchdog thread logs the loop thread's stack once. Neither affects the loop's work.

Waking 200 times a second would be most of an idle control node's CPU time, so the timer fires every
0.2 s while the loop is idle. The first stall after an idle period can appear that much shorter.
"""

from __future__ import annotations

import asyncio
import bisect
import linecache
import sys
import threading
import traceback
from collections.abc import Callable

import structlog

INTERVAL_S = 0.005
IDLE_INTERVALS = 40
"""How many intervals pass between two timers while the loop is idle."""
BUSY_CPU_S = 0.012
"""The loop is busy if it uses this much CPU time within that many intervals."""
BUSY_HOLD_S = 0.5
"""How long the timer keeps its short interval after the loop was busy."""
STALL_S = 0.05
STACK_LINES_MAX = 12
BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0)
"""The upper bounds of the lag histogram's buckets."""

log = structlog.get_logger()


class LoopLag:
    """Measures the lag of the running loop between `start` and `stop`.

    `counts` has the number of samples in each bucket of BOUNDS_S, plus an overflow bucket. An idle
    loop adds a sample without lag for each timer that it skips, so that quantiles stay weighted by
    time. `max_s` is the largest lag since the last `take_max_s`.
    """

    def __init__(self, cpu_clock: Callable[[], float] | None = None) -> None:
        """`cpu_clock` returns the calling thread's CPU seconds. Without it, no loop is idle."""
        self._cpu_clock = cpu_clock
        self.counts = [0] * (len(BOUNDS_S) + 1)
        self.sum_s = 0.0
        self.max_s = 0.0
        self._due = 0.0  # loop time of the next timer; the watchdog reads it
        self._skipped = 0  # how many timers are skipped before the next one
        self._cpu_s = 0.0  # the loop thread's CPU time when `_intervals` was 0
        self._intervals = 0
        self._busy_until = 0.0
        self._stopped = threading.Event()
        self._handle: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start measuring. Call this on the loop's thread."""
        self._loop = asyncio.get_running_loop()
        self._thread_id = threading.get_ident()
        self._arm(1)
        threading.Thread(target=self._watch, name="loop-watchdog", daemon=True).start()

    def stop(self) -> None:
        """Stop measuring; the watchdog thread ends within its interval."""
        self._stopped.set()
        if self._handle is not None:
            self._handle.cancel()

    def take_max_s(self) -> float:
        """Return the largest lag since the last call."""
        worst, self.max_s = self.max_s, 0.0
        return worst

    def _arm(self, intervals: int) -> None:
        self._skipped = intervals - 1
        self._due = self._loop.time() + intervals * INTERVAL_S
        self._handle = self._loop.call_at(self._due, self._tick)

    def _tick(self) -> None:
        now = self._loop.time()
        late_s = max(0.0, now - self._due)
        self.counts[0] += self._skipped
        self.counts[bisect.bisect_left(BOUNDS_S, late_s)] += 1
        self.sum_s += late_s
        self.max_s = max(self.max_s, late_s)
        self._intervals += self._skipped + 1
        if self._cpu_clock and self._intervals >= IDLE_INTERVALS:
            cpu_s = self._cpu_clock()
            if cpu_s - self._cpu_s >= BUSY_CPU_S:
                self._busy_until = now + BUSY_HOLD_S
            self._cpu_s, self._intervals = cpu_s, 0
        self._arm(IDLE_INTERVALS if self._cpu_clock and now >= self._busy_until else 1)

    def _watch(self) -> None:
        """Log the loop thread's stack once for each stall. Runs in the watchdog thread."""
        reported_due, wait_s = 0.0, STALL_S
        while not self._stopped.wait(wait_s):
            due = self._due
            lasted_s = self._loop.time() - due
            # Sleep until the pending timer would be late enough to report.
            wait_s = max(STALL_S - lasted_s, INTERVAL_S) if lasted_s < STALL_S else STALL_S
            if lasted_s < STALL_S or due == reported_due:
                continue
            reported_due = due
            frame = sys._current_frames().get(self._thread_id)  # noqa: SLF001 - the documented way
            stack = traceback.format_stack(frame)[-STACK_LINES_MAX:] if frame else []
            linecache.clearcache()  # It would keep the source of every file in the stack.
            log.warning("loop stalled", lasted_s=round(lasted_s, 3), stack="".join(stack))
