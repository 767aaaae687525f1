"""The workqueue of a controller: which keys need reconciling, and when each may run.

Keys are queued in arrival order and deduplicated. A key whose writes are in flight is not handed
out, and is requeued afterwards if it was added in the meantime. A failed key backs off for 10 ms,
doubling with each further failure up to 30 s. The first conflict is retried at once, because the
cache contains the other writer's change by then.

Every `take` must be followed by exactly one `finish` for the same key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict
from enum import StrEnum

from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.system.metrics.histogram import BucketCounts
from holdfast.system.process.backoff import backoff_s

BACKOFF_BASE_S = 0.01
BACKOFF_MAX_S = 30.0
DURATION_BOUNDS_S = (1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 0.001, 0.01, 0.1, 1.0, 10.0)


class ReconcileResult(StrEnum):
    """How the processing of a key ended."""

    DONE = "done"
    CONFLICT = "conflict"  # another writer was faster
    FAILED = "failed"  # a write was rejected, or the reconcile raised


class WorkQueue:
    """The queue of one controller. `interval_s` is the minimum time between a key's reconciles."""

    def __init__(self, interval_s: float = 0.0) -> None:
        self._interval_s = interval_s
        # The keys that can be taken, oldest first, and since when.
        self._ready = OrderedDict[ReconcileKey, float]()
        self._demoted = OrderedDict[ReconcileKey, float]()  # likewise; see `demote_ready`
        self._took_demoted = True  # whether the latest key came from `_demoted`
        self._taken_at: dict[ReconcileKey, float] = {}  # when each key in progress was taken
        # The keys in progress. The value is True if the key was added again after it was taken.
        self._busy: dict[ReconcileKey, bool] = {}
        self._due: dict[ReconcileKey, float] = {}  # when each delayed key becomes ready
        # `_due` as a heap ordered by time. An entry whose time differs from `_due` is stale.
        self._heap: list[tuple[float, ReconcileKey]] = []
        # The time of each key's last `take` plus the interval, earliest first.
        self._rate_limited_until: dict[ReconcileKey, float] = {}
        self._backoff_until: dict[ReconcileKey, float] = {}  # when each key's backoff ends
        self._failures: dict[ReconcileKey, int] = {}
        self.adds = 0
        """How often a key has become ready."""
        self.retries = 0
        self.queue_durations_s = BucketCounts(DURATION_BOUNDS_S)
        """How long keys were ready before they were taken."""
        self.work_durations_s = BucketCounts(DURATION_BOUNDS_S)
        """How long keys were in progress, including their commits."""

    def __len__(self) -> int:
        return len(self._ready) + len(self._demoted)

    @property
    def is_idle(self) -> bool:
        """Whether `take` has nothing to do: no key is ready, delayed or within its interval."""
        return not (self._ready or self._demoted or self._heap or self._rate_limited_until)

    @property
    def ready_keys(self) -> set[ReconcileKey]:
        """Return the keys that can be taken."""
        return {*self._ready, *self._demoted}

    @property
    def busy(self) -> int:
        """Return the number of keys whose writes are in flight."""
        return len(self._busy)

    @property
    def taken_times(self) -> list[float]:
        """Return when each key in progress was taken. Any thread may read this."""
        return list(self._taken_at.values())

    def add(self, key: ReconcileKey, now: float) -> None:
        """Queue the key, or schedule it for the end of its interval or backoff."""
        if key in self._busy:
            self._busy[key] = True
        elif key not in self._ready:
            wait_until = max(
                self._rate_limited_until.get(key, 0.0), self._backoff_until.get(key, 0.0)
            )
            if wait_until <= now:
                self._make_ready(key, now)
            else:
                self._add_at(key, wait_until)

    def add_at_once(self, key: ReconcileKey, now: float) -> None:
        """Queue the key regardless of its interval, because work that it began has ended."""
        self._rate_limited_until.pop(key, None)
        self.add(key, now)

    def demote_ready(self, now: float) -> None:
        """Let keys that are added from now on overtake those that are ready.

        The two groups take turns, so neither starves. A demoted key that is added again moves up.
        """
        self._demoted.update(dict.fromkeys(self._ready, now))
        self._ready.clear()

    def take(self, now: float) -> ReconcileKey | None:
        """Return the next key to reconcile, or None if no key is ready."""
        self._promote_due(now)
        if not self._ready and not self._demoted:
            return None
        self._took_demoted = bool(self._demoted) and not (self._ready and self._took_demoted)
        key, ready_at = (self._demoted if self._took_demoted else self._ready).popitem(last=False)
        self.queue_durations_s.observe(now - ready_at)
        self._taken_at[key] = now
        self._due.pop(key, None)
        self._backoff_until.pop(key, None)
        self._busy[key] = False
        if self._interval_s:
            self._rate_limited_until.pop(key, None)
            self._rate_limited_until[key] = now + self._interval_s
        return key

    def finish(
        self,
        key: ReconcileKey,
        result: ReconcileResult,
        now: float,
        requeue_at: float | None = None,
        *,
        pause_s: float = 0.0,
    ) -> None:
        """Mark a key as processed.

        `requeue_at` is when to reconcile the key again, or None to wait until it is next added. It
        is ignored unless the result is DONE, because a failed key is always retried. After DONE,
        nothing makes the key ready for `pause_s`, and then it is reconciled in any case.
        """
        dirty = self._busy.pop(key)
        self.work_durations_s.observe(now - self._taken_at.pop(key))
        if result is not ReconcileResult.DONE:
            self._back_off(key, result, now)
            return
        self._failures.pop(key, None)
        if pause_s:
            self._backoff_until[key] = now + pause_s
            self._add_at(key, now + pause_s)
            return
        if requeue_at is not None and requeue_at <= now:
            self._make_ready(key, now)
            return
        if requeue_at is not None:
            self._add_at(key, requeue_at)
        if dirty:
            self.add(key, now)

    def deadline(self) -> float | None:
        """Return when the next delayed key becomes ready, or None if there is none."""
        while self._heap and self._due.get(self._heap[0][1]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def _make_ready(self, key: ReconcileKey, now: float) -> None:
        self._ready[key] = self._demoted.pop(key, now)
        self.adds += 1

    def _add_at(self, key: ReconcileKey, when: float) -> None:
        due = self._due.get(key)
        if due is None or when < due:
            self._due[key] = when
            heapq.heappush(self._heap, (when, key))

    def _promote_due(self, now: float) -> None:
        while self._heap and self._heap[0][0] <= now:
            when, key = heapq.heappop(self._heap)
            if self._due.get(key) == when:
                del self._due[key]
                if key not in self._busy and key not in self._ready:
                    self._make_ready(key, when)
        while self._rate_limited_until:
            key, until = next(iter(self._rate_limited_until.items()))
            if until > now:
                break
            del self._rate_limited_until[key]

    def _back_off(self, key: ReconcileKey, result: ReconcileResult, now: float) -> None:
        self.retries += 1
        failures = self._failures.get(key, 0)
        self._failures[key] = failures + 1
        if result is ReconcileResult.CONFLICT and failures == 0:
            self._make_ready(key, now)
            return
        self._backoff_until[key] = now + backoff_s(failures, BACKOFF_BASE_S, BACKOFF_MAX_S)
        self._add_at(key, self._backoff_until[key])
