"""Forecasts when a volume, or a disk of a machine, will be full.

A period is cut into four parts, and the slowest of them gives the rate. One large write, such as
an image pull, touches at most two parts, and so forecasts nothing. A short period notices a fast
leak early, and a long one notices growth that comes in bursts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

SAMPLE_INTERVAL_S = 300.0
_PARTS = 4
_INTERVALS_PER_PART = (1, 6, 24)
"""They make periods of 20 minutes, 2 hours and 8 hours."""
_REACH = 12
"""A period is extrapolated to at most this many times its length."""
SAMPLES_MAX = _PARTS * _INTERVALS_PER_PART[-1] + 1
FULL_WITHIN_S = 86400.0
CALM_S = 1800.0
"""How long a disk stays reported after its last bad forecast, unless space has been freed."""


class FreeSpace(NamedTuple):
    """One measurement of a disk."""

    at: float
    """Seconds on a monotonic clock."""
    free_bytes: int


def add_sample(samples: Sequence[FreeSpace], sample: FreeSpace) -> Sequence[FreeSpace]:
    """Return the samples to keep. One that follows the last too closely is left out."""
    if samples and sample.at < samples[-1].at + SAMPLE_INTERVAL_S:
        return samples
    return (*samples, sample)[-SAMPLES_MAX:]


def seconds_until_full(samples: Sequence[FreeSpace]) -> float | None:
    """Return the time from the last sample until the disk is full, or None if none is in sight."""
    forecasts = []
    for step in _INTERVALS_PER_PART:
        points = samples[::-step][: _PARTS + 1]  # newest first
        if len(points) <= _PARTS:
            break
        rate = min(
            (old.free_bytes - new.free_bytes) / (new.at - old.at) for new, old in pairwise(points)
        )
        if rate > 0 and points[0].free_bytes / rate <= _REACH * (points[0].at - points[-1].at):
            forecasts.append(points[0].free_bytes / rate)
    return min(forecasts, default=None)


class DiskTrend:
    """Follows the free space of one disk."""

    def __init__(self) -> None:
        self._samples: Sequence[FreeSpace] = ()
        self._last_bad = FreeSpace(-math.inf, 0)

    def is_filling(self, sample: FreeSpace, total_bytes: int) -> bool:
        """Add a measurement, and return whether the disk is full or will be within a day."""
        self._samples = add_sample(self._samples, sample)
        left_s = seconds_until_full(self._samples)
        if left_s is not None and left_s <= FULL_WITHIN_S:
            self._last_bad = self._samples[-1]
        if sample.free_bytes < min(total_bytes // 100, 1 << 30):
            return True  # A full disk no longer shows a trend.
        bad = self._last_bad
        return sample.at < bad.at + CALM_S and sample.free_bytes <= 2 * bad.free_bytes
