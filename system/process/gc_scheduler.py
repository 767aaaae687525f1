"""Scheduling of Python's cyclic garbage collector in long-lived processes, to avoid long pauses.

Reference counting frees most objects. The collector only finds cycles, and it costs up to 1 µs for
every object that it scans in a large heap, although nearly all of them survive. By default it
periodically rescans the whole heap, which takes half a second if the heap is large.

This module scans each object once or a few times while it is young, and then freezes it. A timer
starts a collection based on the number of surviving young objects. The larger a collection was, the
later the next one runs, so most temporary objects of a burst are freed without being scanned. The
young objects are counted directly, because the collector's own allocation counter subtracts freed
old objects, so under churn it stays low while the heap fills with young ones.

A single event loop callback that allocates tens of thousands of objects cannot wait for the timer,
so the collector also runs by itself after every `YOUNG_MAX` allocations. A cycle that becomes
garbage after it was frozen is never freed.
"""

from __future__ import annotations

import asyncio
import gc
import time

INTERVAL_S = 0.1
IDLE_INTERVAL_S = 1.0
"""The interval while the event loop is idle, in which it creates few objects."""
IDLE_CPU_SHARE = 0.02
"""The event loop is idle while it uses less than this share of a core."""
YOUNG_MIN = 200
"""No collection runs while there are fewer young objects than this."""
YOUNG_MAX = 20_000
"""The collector runs inline when allocations exceed deallocations by this number."""
SCAN_MAX = 40_000
"""The most objects to scan at once; more could block the event loop for 50 ms.

The young generation exceeds this only if that many objects were allocated within one interval while
as many old ones were freed. That is the only case in which objects are frozen without a scan.
"""
OLDER_MAX = 5_000
"""With at most this many unfrozen objects, survivors are scanned again later instead of frozen."""
SCAN_RATE = 2_000
"""The average number of objects scanned per interval, which takes about 1% of the interval.

The rate is exceeded only when there are `YOUNG_MAX` young objects.
"""
SKIPS_MAX = 3
"""The most intervals in a row in which the young objects are not counted.

Counting them in every interval of a burst would cost as much as the collections do.
"""
NEVER = 1 << 30
"""A collector threshold so high that it is never reached."""


def intervals_to_skip(young: int, growth: int, ahead: int) -> int:
    """Return in how many intervals no collection can be due, if each adds `growth` young objects.

    `ahead` is the number of objects that were scanned ahead of the average rate.
    """
    until_full = (YOUNG_MAX - young) // max(growth, 1)
    return max(0, min(SKIPS_MAX, ahead // SCAN_RATE - 1, until_full))


class GcScheduler:
    """Takes over garbage collection: none during start-up, then paced collections in `run`."""

    def __init__(self) -> None:
        self._thresholds = gc.get_threshold()
        self._ahead = 0  # objects scanned ahead of the average rate
        self._young = 0  # the young objects after the latest `collect_if_due`
        self._growth = 0  # how many more there were than after the one before
        gc.disable()

    def finish_startup(self) -> None:
        """End start-up: collect once, and freeze all objects that exist now."""
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_MAX, NEVER, NEVER)
        gc.enable()

    async def run(self) -> None:
        """Collect periodically until cancelled, then restore the default behaviour."""
        interval_s, skips = INTERVAL_S, 0
        try:
            while True:
                cpu_before_s = time.thread_time()
                await asyncio.sleep(interval_s)
                is_idle = time.thread_time() - cpu_before_s < IDLE_CPU_SHARE * interval_s
                self._ahead = max(0, self._ahead - skips * SCAN_RATE)
                self.collect_if_due()
                skips = intervals_to_skip(self._young, self._growth // (1 + skips), self._ahead)
                interval_s = IDLE_INTERVAL_S if is_idle else (1 + skips) * INTERVAL_S
        finally:
            self.restore_defaults()

    def restore_defaults(self) -> None:
        """Restore the collector's original thresholds."""
        gc.set_threshold(*self._thresholds)
        gc.enable()

    def collect_if_due(self) -> None:
        """Collect the young objects if a collection is due, and older ones too if there are few."""
        # `map` counts each list in C, so no other thread runs while the list exists. The list may
        # reference a tuple that another thread is still building, and that thread would get a
        # SystemError when it resized the tuple.
        sizes = map(len, map(gc.get_objects, range(3)))
        young = next(sizes)  # Listing takes time, so the older ones are listed only when needed.
        self._young, self._growth = young, young - self._young
        self._ahead = max(0, self._ahead - SCAN_RATE)
        if self._ahead and young < YOUNG_MAX:
            return
        if (count := young + next(sizes)) < YOUNG_MIN:
            return
        count += next(sizes)
        if count <= SCAN_MAX:
            gc.collect()  # scans everything that is not frozen
        elif young <= SCAN_MAX:
            gc.collect(0)
        self._young, self._ahead = 0, count
        if count > OLDER_MAX:
            gc.freeze()
