"""Counts an objective's requests over its window, in a bounded number of buckets.

Every request is counted in each of five tiers, which trade reach for resolution. A query uses the
finest tier that reaches back far enough. Its oldest bucket usually lies only partly in the period,
and counts in proportion. That is the only inexactness, and it concerns at most a twelfth of the
period.

The metrics exporter reads a ledger from its own thread, so queries copy before they iterate.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from holdfast.api.slo.v1.slo_pb2 import RequestBuckets

BURN_WINDOWS_S = {
    "5m": 300,
    "30m": 1800,
    "1h": 3600,
    "2h": 7200,
    "6h": 21_600,
    "1d": 86_400,
    "3d": 259_200,
}
"""The periods of the multiwindow alerts in Google's SRE workbook, which Sloth also uses."""
_TIERS_S = ((10, 300), (120, 7200), (1800, 86_400), (7200, 259_200))
"""The step and the reach of the tiers for those periods. The fifth tier is for the window."""
_WINDOW_BUCKETS = 60
_LATENCY_MINUTES = 5
_COUNTS = re.compile(r"([0-9]{1,15})/([0-9]{1,15})")


class RequestCounts(NamedTuple):
    """The requests of some period."""

    total: float = 0
    bad: float = 0

    def burn_rate(self, ratio: float) -> float:
        """Return the share of bad requests divided by the allowed share. There must be requests."""
        return self.bad / self.total / (1 - ratio)


class _Tier:
    """Buckets of one length, by their start in Unix seconds. Empty ones are left out."""

    def __init__(self, step_s: int, reach_s: int) -> None:
        self.step_s = step_s
        self.reach_s = reach_s
        self.buckets: dict[int, tuple[int, int]] = {}

    def add(self, at: float, total: int, bad: int) -> None:
        start = int(at // self.step_s) * self.step_s
        if start not in self.buckets:
            # Dropping both sides keeps the tier bounded even if the clock jumps back.
            reach_s = self.reach_s + self.step_s
            self.buckets = {t: c for t, c in self.buckets.items() if abs(start - t) <= reach_s}
        old_total, old_bad = self.buckets.get(start, (0, 0))
        self.buckets[start] = (old_total + total, old_bad + bad)

    def since(self, cutoff: float) -> RequestCounts:
        total = bad = 0.0
        for start, counts in self.buckets.copy().items():
            share = min(1.0, (start + self.step_s - cutoff) / self.step_s)
            if share > 0:
                total += counts[0] * share
                bad += counts[1] * share
        return RequestCounts(total, bad)


class RequestLedger:
    """The request counts of one objective. Times are in Unix seconds."""

    def __init__(self, window_s: int, saved: Iterable[RequestBuckets] = ()) -> None:
        """Continue from what `save` returned, possibly for another window."""
        self.window_s = window_s
        window_tier = (math.ceil(window_s / _WINDOW_BUCKETS), window_s)
        self._tiers = [_Tier(*shape) for shape in (*_TIERS_S, window_tier)]
        for tier, buckets in zip(self._tiers, saved, strict=False):
            for index, (total, bad) in enumerate(_COUNTS.findall(buckets.counts)):
                if int(total):
                    at = buckets.start + index * buckets.stepSeconds
                    tier.add(at, int(total), min(int(bad), int(total)))

    def add(self, at: float, total: int, bad: int) -> None:
        """Count requests that finished at a time."""
        for tier in self._tiers:
            tier.add(at, total, bad)

    def last(self, period_s: int, now: float) -> RequestCounts:
        """Return the requests of the window, or of one of `BURN_WINDOWS_S`."""
        tiers = (tier for tier in self._tiers if tier.reach_s >= period_s)
        return min(tiers, key=lambda tier: tier.step_s).since(now - period_s)

    def burn_counts(self, now: float) -> dict[str, RequestCounts]:
        """Return the counts of those of `BURN_WINDOWS_S` that have requests."""
        counts = {name: self.last(period_s, now) for name, period_s in BURN_WINDOWS_S.items()}
        return {name: period for name, period in counts.items() if period.total}

    def newest(self) -> float | None:
        """Return the start of the newest bucket, or None if nothing was ever counted."""
        return max(self._tiers[0].buckets, default=None)

    def save(self) -> list[RequestBuckets]:
        """Return the counts for the status: about 240 buckets at most."""
        if self.newest() is None:
            return []
        saved = []
        for tier in self._tiers:
            first, last = min(tier.buckets, default=0), max(tier.buckets, default=0)
            counts = (tier.buckets.get(t, (0, 0)) for t in range(first, last + 1, tier.step_s))
            text = " ".join(f"{total}/{bad}" for total, bad in counts)
            saved.append(RequestBuckets(stepSeconds=tier.step_s, start=first, counts=text))
        return saved


class RecentLatencies:
    """The durations of the successful requests of the last five minutes, to three digits."""

    def __init__(self) -> None:
        self._minutes: dict[int, Counter[int]] = {}

    def add(self, at: float, durations_ms: Mapping[int, int]) -> None:
        """Count requests, which are given by their duration."""
        minute = int(at // 60)
        if minute not in self._minutes:
            self._minutes = {**self._recent(at), minute: Counter()}
        counts = self._minutes[minute]
        for duration_ms, count in durations_ms.items():
            counts[round(duration_ms, 3 - len(str(duration_ms)))] += count

    def quantile_ms(self, ratio: float, now: float) -> int | None:
        """Return the duration that this share of the requests did not exceed, if there are any."""
        counts: Counter[int] = sum(self._recent(now).values(), Counter())
        remaining = round(ratio * counts.total(), 6)
        for duration_ms, count in sorted(counts.items()):
            remaining -= count
            if remaining <= 0:
                return duration_ms
        return None

    def _recent(self, now: float) -> dict[int, Counter[int]]:
        return {m: c for m, c in self._minutes.items() if abs(now // 60 - m) < _LATENCY_MINUTES}
