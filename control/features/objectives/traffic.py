"""One workload's requests of the last two minutes, second by second, for the scaling policy.

Reports cover arbitrary periods, so each is spread over the seconds that it overlaps. Counts are
therefore fractions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
import math
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from holdfast.control.sessions.request_metrics import FinishedRequests

HISTORY_S = 120
NEAR = 0.6
"""A request that takes more than this share of the objective's latency is near the limit."""


class TrafficSum(NamedTuple):
    """The requests of some seconds."""

    seconds: float = 1.0
    total: float = 0.0
    failed: float = 0.0
    slow: float = 0.0
    """Those that succeeded, but took longer than the objective's latency."""
    near: float = 0.0
    """Those that succeeded, but were near the limit or above it."""
    busy_s: float = 0.0
    """The sum of the durations of those that succeeded."""

    @property
    def rate(self) -> float:
        """Return the requests per second."""
        return self.total / self.seconds

    @property
    def noise(self) -> float:
        """Return the standard deviation of the rate, if requests arrive at random."""
        return math.sqrt(self.total) / self.seconds

    @property
    def bad(self) -> float:
        """Return the number of requests that failed or were slow."""
        return self.failed + self.slow

    @property
    def bad_share(self) -> float:
        """Return the share of requests that failed or were slow."""
        return self.bad / self.total if self.total else 0.0


class RecentTraffic:
    """The requests of one workload. Periods end with the newest report, not with the clock."""

    def __init__(self) -> None:
        self._seconds: dict[int, list[float]] = {}  # the counts of `TrafficSum`
        self._first = math.inf
        self.newest = 0.0
        """The end of the newest report, in Unix seconds."""

    def add(self, finished: FinishedRequests, latency_ms: int) -> None:
        """Count a report, without the requests that reached no pod.

        An abandoned request counts as slow, because more pods may have answered it in time.
        """
        end = finished.end
        start = min(max(finished.start, end - HISTORY_S), end - 0.001)
        if abs(end - self.newest) > HISTORY_S:
            self._seconds.clear()
            self._first, self.newest = start, end
        self._first, self.newest = min(self._first, start), max(self.newest, end)
        counts = (
            finished.total - finished.unreached,
            finished.failed - finished.unreached - finished.abandoned,
            finished.slower_than(latency_ms) + finished.abandoned,
            finished.slower_than(int(latency_ms * NEAR)) + finished.abandoned,
            sum(ms * count for ms, count in finished.succeeded.items()) / 1000,
        )
        for second in range(int(start), math.ceil(end)):
            share = (min(end, second + 1) - max(start, second)) / (end - start)
            slot = self._seconds.setdefault(second, [0.0] * len(counts))
            for index, count in enumerate(counts):
                slot[index] += count * share
        if len(self._seconds) > 2 * HISTORY_S:
            self._seconds = {t: c for t, c in self._seconds.items() if t > end - HISTORY_S}

    def last(self, seconds: float, not_before: float = 0.0, ignored_s: int = 0) -> TrafficSum:
        """Return the requests of the last seconds, leaving out those before a time.

        In the `ignored_s` seconds with the most requests near the limit, none counts as near or
        slow.
        """
        first = max(round(self.newest - seconds), math.ceil(not_before))
        slots = (self._seconds.get(second) for second in range(first, math.ceil(self.newest)))
        counts = [*filter(None, slots)]
        sums = map(sum, zip(*counts, strict=True))
        traffic = TrafficSum(max(1.0, self.newest - max(first, self._first)), *sums)
        if not (ignored_s and traffic.near):
            return traffic
        by_second = (TrafficSum(1.0, *slot) for slot in counts)
        worst = heapq.nlargest(ignored_s, by_second, key=lambda second: second.near)
        return traffic._replace(
            slow=traffic.slow - sum(second.slow for second in worst),
            near=traffic.near - sum(second.near for second in worst),
        )
