"""Answer the leader's questions about a node's usage history.

The node adds up each group of pods itself, so the size of a sum does not depend on the number of
pods. The work yields to the event loop after each pod.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from holdfast.api.features.usage import rings
from holdfast.api.features.usage.rings import Aggregation, DayHistory, MeasurementRing, TimeGrid
from holdfast.api.rpc.v1 import usage_history_pb2 as wire
from holdfast.api.rpc.v1.sessions_pb2 import Frame
from holdfast.node.features.usage.history import COLUMNS, GAP_S, NodeHistory

CLOCK_ERROR_S_MAX = 30
"""A larger difference from the leader's clock is not latency, and is corrected."""
_FRAME_BYTES_MAX = 64 << 10
_MEANS, _PEAKS, _COUNTS = (
    [index for index, column in enumerate(COLUMNS) if column is aggregation]
    for aggregation in (Aggregation.MEAN, Aggregation.PEAK, Aggregation.COUNT)
)


async def serve(
    history: NodeHistory | None,
    request: wire.NodeHistoryRequest,
    now: float,
    write: Callable[[Frame], Awaitable[Any]],
) -> None:
    """Write the reply to a ticket's stream. `history` is None if the agent keeps none."""
    reply = await answer(history, request, now) if history else wire.NodeHistoryReply(disabled=True)
    data = reply.SerializeToString()
    for start in range(0, len(data), _FRAME_BYTES_MAX):
        await write(Frame(data=data[start : start + _FRAME_BYTES_MAX]))
    await write(Frame(end=True))


async def answer(
    history: NodeHistory, request: wire.NodeHistoryRequest, now: float
) -> wire.NodeHistoryReply:
    """Return the requested series or observations. `now` is in Unix seconds."""
    if request.observe:
        return await _observe(history, request, now)
    clock_error_s = round(now - request.now) if abs(now - request.now) > CLOCK_ERROR_S_MAX else 0
    grid = TimeGrid(request.start_time + clock_error_s, request.step_s, request.points)
    # Nodes sample at different moments. Without this, every sum would dip in its last step.
    last_sample = history.usage.fine.end
    current_from = last_sample if now - last_sample <= GAP_S else math.inf
    node = _Totals(grid, current_from)
    node.add(history.usage)
    if not request.groups:
        return wire.NodeHistoryReply(series=[node.series(node.seconds)])
    reply = wire.NodeHistoryReply()
    for group in request.groups:
        totals = _Totals(grid, current_from)
        for uid in group.uids:
            if pod := history.pods.get(uid):
                totals.add(pod.usage)
                await asyncio.sleep(0)
        reply.series.append(totals.series(node.seconds if request.sum else totals.seconds))
    return reply


class _Totals:
    """The integrals of some histories over each step of a grid.

    A row that ends at or after `current_from` is taken to last until the end of the grid.
    """

    def __init__(self, grid: TimeGrid, current_from: float) -> None:
        self._grid = grid
        self._current_from = current_from
        self.seconds = [0.0] * grid.points
        self._integrals = [[0.0] * grid.points for _ in COLUMNS]
        self._highest = {column: [0.0] * grid.points for column in _PEAKS}

    def add(self, history: DayHistory) -> None:
        grid, integrals = self._grid, self._integrals
        seconds = [0.0] * grid.points
        peaks = {column: [0.0] * grid.points for column in _PEAKS}
        after = min(grid.start, self._current_from - 1)  # A short grid may begin after that row.
        for start, end, values in history.ring_for(grid).rows(after):
            index = -1
            until = grid.end if end >= self._current_from else end
            for index, overlap_s in grid.overlaps(start, until):
                seconds[index] += overlap_s
                for column in _MEANS:
                    integrals[column][index] += values[column] * overlap_s
                for column, points in peaks.items():
                    points[index] = max(points[index], values[column])
            if index >= 0 and end > grid.start:
                index = min(index, (end - 1 - grid.start) // grid.step_s)
                for column in _COUNTS:
                    integrals[column][index] += values[column]
        for index, covered_s in enumerate(seconds):
            if covered_s:
                self.seconds[index] += covered_s
                for column, points in peaks.items():
                    integrals[column][index] += points[index] * covered_s
                    self._highest[column][index] = max(self._highest[column][index], points[index])

    def series(self, divisors_s: Sequence[float]) -> wire.UsageSeries:
        """Return the means over the given part of each step.

        Peaks are weighted like means, so that a pod and its replacement do not add up. The result
        is at least the highest single peak.
        """
        series = wire.UsageSeries()
        if not any(self.seconds):
            return series
        for column, name in enumerate(rings.USAGE_COLUMNS):
            points = [math.nan] * self._grid.points
            for index, integral in enumerate(self._integrals[column]):
                if not (self.seconds[index] and divisors_s[index]):
                    continue
                points[index] = integral if column in _COUNTS else integral / divisors_s[index]
                if column in _PEAKS:
                    points[index] = max(points[index], self._highest[column][index])
            getattr(series, name).extend(points)
        return series


async def _observe(
    history: NodeHistory, request: wire.NodeHistoryRequest, now: float
) -> wire.NodeHistoryReply:
    reply = wire.NodeHistoryReply()
    for number, group in enumerate(request.groups):
        by_name: dict[str, wire.ContainerObservation] = {}
        for pod in filter(None, map(history.pods.get, group.uids)):
            for name, ring in pod.containers.items():
                if name not in by_name:
                    by_name[name] = reply.observations.add(
                        group=number, name=name, last_age_s=rings.DAY_S
                    )
                _add_rows(by_name[name], ring, int(now))
            await asyncio.sleep(0)
    return reply


def _add_rows(observation: wire.ContainerObservation, ring: MeasurementRing, now: int) -> None:
    for start, end, values in ring.rows(now - rings.DAY_S):
        cores, throttled_share, memory, oom_kills, oom_limit = values
        observation.first_age_s = max(observation.first_age_s, min(now - start, rings.DAY_S))
        observation.last_age_s = min(observation.last_age_s, max(now - end, 0))
        observation.oom_kills += round(oom_kills)
        observation.oom_limit_bytes = max(observation.oom_limit_bytes, round(oom_limit))
        if memory:
            observation.seconds_by_cpu_level[rings.cpu_level(cores)] += end - start
            observation.throttled_s += round(throttled_share * (end - start))
            observation.memory_peak_bytes = max(observation.memory_peak_bytes, round(memory))
