"""Bounded histories of measurements, and their conversion to evenly spaced points.

A ring is a list of rows. Each row covers a span of whole Unix seconds and has one value per column.
Measurements that begin in the same step of the ring share a row, and rows expire by age, so a ring
grows only as it fills and has at most one row per step.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple

FINE_STEP_S = 10
COARSE_STEP_S = 60
HOUR_S = 3600
DAY_S = 86_400
CPU_LEVEL_RATIO = 1.05
CPU_LEVEL_MAX = 300
"""About 2,300 cores."""


class Aggregation(StrEnum):
    """How the values of a column are combined over time."""

    MEAN = "mean"
    PEAK = "peak"
    COUNT = "count"


USAGE_COLUMNS = {
    "cpu_cores": Aggregation.MEAN,
    "memory_bytes": Aggregation.MEAN,
    "received_bytes_s": Aggregation.MEAN,
    "sent_bytes_s": Aggregation.MEAN,
    "cpu_peak_cores": Aggregation.PEAK,
    "memory_peak_bytes": Aggregation.PEAK,
    "restarts": Aggregation.COUNT,
}
"""The columns of a node or pod, by their fields in `UsageSeries`."""


class TimeGrid(NamedTuple):
    """Consecutive steps of equal length. `start` is in Unix seconds."""

    start: int
    step_s: int
    points: int

    @property
    def end(self) -> int:
        """The end of the last step."""
        return self.start + self.step_s * self.points

    def overlaps(self, start: float, end: float) -> Iterator[tuple[int, float]]:
        """Yield the index of each step that a span overlaps, and the overlap in seconds."""
        start, end = max(start, self.start), min(end, self.end)
        while start < end:
            index = int(start - self.start) // self.step_s
            until = min(end, self.start + (index + 1) * self.step_s)
            yield index, until - start
            start = until


def grid_until(now: float, since_s: int, points_max: int) -> TimeGrid:
    """Return the finest grid of at most `points_max` steps that the rings can fill."""
    step_s = math.ceil(since_s / points_max)
    is_fine = since_s <= HOUR_S and step_s < HOUR_S // 6
    unit_s = FINE_STEP_S if is_fine else COARSE_STEP_S
    step_s = math.ceil(step_s / unit_s) * unit_s
    points = math.ceil(since_s / step_s)
    return TimeGrid((int(now) // unit_s + 1) * unit_s - points * step_s, step_s, points)


def cpu_level(cores: float) -> int:
    """Return the lowest level n for which the usage is at most 1.05^n millicores."""
    return min(math.ceil(math.log(max(cores * 1000, 1), CPU_LEVEL_RATIO)), CPU_LEVEL_MAX)


class MeasurementRing:
    """The measurements of the last `keep_s` seconds, in one row per `step_s`."""

    __slots__ = ("_columns", "_ends", "_keep_s", "_starts", "_step_s", "_values")

    def __init__(self, columns: Sequence[Aggregation], step_s: int, keep_s: int) -> None:
        self._columns = columns
        self._step_s = step_s
        self._keep_s = keep_s
        self._starts = array("I")
        self._ends = array("I")
        self._values = array("f")

    @property
    def end(self) -> int:
        """The end of the last row, or 0 if there is none."""
        return self._ends[-1] if self._ends else 0

    def add(self, start: int, end: int, values: Sequence[float]) -> None:
        """Add a measurement. If the clock was set back, it replaces the rows that are later."""
        assert start < end
        assert len(values) == len(self._columns)
        if self._starts and self._starts[-1] > start:
            self._delete(bisect_right(self._ends, start), len(self._ends))
        if self._starts and self._starts[-1] // self._step_s == start // self._step_s:
            self._merge(start, end, values)
            return
        self._starts.append(start)
        self._ends.append(end)
        self._values.extend(values)
        self._delete(0, bisect_right(self._ends, end - self._keep_s))

    def rows(self, after: float) -> Iterator[tuple[int, int, Sequence[float]]]:
        """Yield the start, end and values of the rows that end after a time."""
        width = len(self._columns)
        for row in range(bisect_right(self._ends, after), len(self._ends)):
            yield self._starts[row], self._ends[row], self._values[row * width : (row + 1) * width]

    def dump(self) -> list[bytes]:
        """Return a copy of the rows, for `load` on the same machine."""
        return [self._starts.tobytes(), self._ends.tobytes(), self._values.tobytes()]

    def load(self, dumped: Sequence[bytes]) -> None:
        """Replace the rows. Raises ValueError if they are not a dump of such a ring."""
        start_bytes, end_bytes, value_bytes = dumped
        starts, ends = array("I", start_bytes), array("I", end_bytes)
        values = array("f", value_bytes)
        if len(ends) != len(starts) or len(values) != len(starts) * len(self._columns):
            raise ValueError("the rows are incomplete")
        self._starts, self._ends, self._values = starts, ends, values

    def _merge(self, start: int, end: int, values: Sequence[float]) -> None:
        weight = (end - start) / (end - start + self._ends[-1] - self._starts[-1])
        self._ends[-1] = max(end, self._ends[-1])
        stored = self._values
        for index, (column, value) in enumerate(
            zip(self._columns, values, strict=True), -len(values)
        ):
            if column is Aggregation.MEAN:
                stored[index] += (value - stored[index]) * weight
            elif column is Aggregation.PEAK:
                stored[index] = max(stored[index], value)
            else:
                stored[index] += value

    def _delete(self, first: int, last: int) -> None:
        width = len(self._columns)
        del self._starts[first:last], self._ends[first:last]
        del self._values[first * width : last * width]


class DayHistory:
    """An hour of measurements by 10 seconds, and a day by the minute."""

    __slots__ = ("coarse", "fine")

    def __init__(self, columns: Sequence[Aggregation]) -> None:
        # A grid may begin up to one of its steps before the requested period.
        self.fine = MeasurementRing(columns, FINE_STEP_S, HOUR_S + HOUR_S // 6)
        self.coarse = MeasurementRing(columns, COARSE_STEP_S, DAY_S)

    def add(self, start: int, end: int, values: Sequence[float]) -> None:
        """Add a measurement to both rings."""
        self.fine.add(start, end, values)
        self.coarse.add(start, end, values)

    def ring_for(self, grid: TimeGrid) -> MeasurementRing:
        """Return the finest ring that covers a grid."""
        return self.fine if grid.end - grid.start <= HOUR_S + HOUR_S // 6 else self.coarse

    def dump(self) -> list[list[bytes]]:
        """Return a copy of both rings."""
        return [self.fine.dump(), self.coarse.dump()]

    def load(self, dumped: Sequence[Sequence[bytes]]) -> None:
        """Replace both rings. Raises ValueError."""
        fine, coarse = dumped
        self.fine.load(fine)
        self.coarse.load(coarse)
