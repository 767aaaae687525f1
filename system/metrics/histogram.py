"""A histogram of plain numbers, cheap enough for hot paths.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_left

DEFAULT_BOUNDS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0)


class BucketCounts:
    """Counts observations in buckets with the inclusive upper `bounds`.

    `counts` is not cumulative, and ends with a bucket for the values above the last bound.
    """

    __slots__ = ("bounds", "counts", "sum")

    def __init__(self, bounds: tuple[float, ...] = DEFAULT_BOUNDS_S) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.sum = 0.0

    def observe(self, value: float, times: int = 1) -> None:
        """Count a value. A negative one, from a clock that was set back, counts as 0."""
        self.counts[bisect_left(self.bounds, value)] += times
        if value > 0:
            self.sum += value * times


def doubling_bounds(first: float, count: int) -> tuple[float, ...]:
    """Return `count` bounds, each twice the one before."""
    return tuple(first * 2**exponent for exponent in range(count))
