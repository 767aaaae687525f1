"""Finds the machines whose clocks are wrong, for the leader and for `holdfast check`.

Each machine measures its offset from the leader, whose own clock may be the wrong one. The
cluster's time is therefore that of the largest group of machines that agree. Between groups of one
size, the number of synchronized clocks decides, and then the leader.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Collection
from typing import NamedTuple

WRONG_S = 5.0
"""The offset from which a clock is wrong."""
RIGHT_S = 2.0
"""The offset within which clocks agree, and a wrong one is right again."""


class ClockSample(NamedTuple):
    """One machine's clock."""

    offset_s: float
    """How far it is ahead of the leader's."""
    is_synchronized: bool


def cluster_offset_s(samples: Collection[ClockSample]) -> float:
    """Return how far the cluster's time is ahead of the leader's clock."""
    offsets = sorted(sample.offset_s for sample in samples)
    synchronized = sorted(sample.offset_s for sample in samples if sample.is_synchronized)

    def near(ordered: list[float], offset_s: float) -> int:
        return bisect_right(ordered, offset_s + RIGHT_S) - bisect_left(ordered, offset_s - RIGHT_S)

    return max(
        sorted({round(offset_s) for offset_s in offsets}),
        key=lambda each: (near(offsets, each), near(synchronized, each), -abs(each)),
        default=0,
    )


def offset_to_store_s(stored_s: int, measured_s: float) -> int:
    """Return the offset for the status, or 0 for a right clock. Noise does not change it."""
    if abs(measured_s) < (RIGHT_S if stored_s else WRONG_S):
        return 0
    is_close = abs(measured_s - stored_s) < max(WRONG_S, abs(stored_s) / 10)
    return stored_s if is_close else round(measured_s)
