"""The last day's HTTP requests to the pods of each controller. Times are in Unix seconds.

Gateways report only to the leader, so a control node knows only the requests of its own terms.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from holdfast.api.features.usage.rings import DAY_S, Aggregation, DayHistory, TimeGrid

if TYPE_CHECKING:
    from holdfast.control.sessions.request_metrics import FinishedRequests

CONTROLLERS_MAX = 1000
"""Beyond this, the controller that has gone longest without a request is dropped."""
TERMS_MAX = 100
_COLUMNS = (Aggregation.COUNT, Aggregation.COUNT)  # All requests, and the failed ones.

ControllerKey = tuple[str, str]
"""A namespace, and a controller such as "ReplicaSet/web-5d9c"."""


class GatewayRequestHistory:
    """The request counts that this control node has received."""

    def __init__(self) -> None:
        self._histories: dict[ControllerKey, DayHistory] = {}  # least recently used first
        self._terms: deque[tuple[float, float]] = deque(maxlen=TERMS_MAX)
        self._leading_since: float | None = None

    def __contains__(self, key: ControllerKey) -> bool:
        return key in self._histories

    def begin_term(self, now: float) -> None:
        """Record that from now on, no report means no requests."""
        self._leading_since = now

    def end_term(self, now: float) -> None:
        """Record that the gateways report elsewhere from now on."""
        self._terms = deque(self._terms_until(now), TERMS_MAX)
        self._leading_since = None

    def add(self, finished: FinishedRequests) -> None:
        """Count requests that a gateway has reported."""
        labels, second = finished.labels, int(finished.end)
        if not labels.controller:
            return
        key = (labels.service_namespace, labels.controller)
        history = self._histories.pop(key) if key in self._histories else DayHistory(_COLUMNS)
        self._histories[key] = history
        history.add(second, second + 1, (finished.total, finished.failed))
        oldest_key, oldest = next(iter(self._histories.items()))
        if len(self._histories) > CONTROLLERS_MAX or oldest.coarse.end < second - DAY_S:
            del self._histories[oldest_key]

    def counts(
        self, key: ControllerKey, grid: TimeGrid, since: float = 0.0
    ) -> Iterator[tuple[int, float, float]]:
        """Yield the index of a step with some of its requests and failed requests after `since`."""
        if history := self._histories.get(key):
            for start, _, (total, failed) in history.ring_for(grid).rows(max(grid.start, since)):
                if grid.start <= start < grid.end:
                    yield (start - grid.start) // grid.step_s, total, failed

    def rates(self, counts: Iterable[float], grid: TimeGrid, now: float) -> list[float]:
        """Convert the count of each step to a rate, or to NaN if this node was not the leader."""
        seconds = [0.0] * grid.points
        for start, end in self._terms_until(now):
            for index, overlap_s in grid.overlaps(start, end):
                seconds[index] += overlap_s
        return [
            count / max(measured_s, 1) if measured_s else math.nan
            for count, measured_s in zip(counts, seconds, strict=True)
        ]

    def dump(self, now: float) -> list[Any]:
        """Return the history as records for a `HistoryFile`."""
        histories = [
            {"controller": key, "requests": history.dump()}
            for key, history in self._histories.items()
        ]
        return [{"terms": self._terms_until(now)}, *histories]

    def load(self, record: Any) -> None:
        """Restore one record of `dump`."""
        if "terms" in record:
            self._terms.extend((float(start), float(end)) for start, end in record["terms"])
            return
        (namespace, controller), history = record["controller"], DayHistory(_COLUMNS)
        history.load(record["requests"])
        self._histories[namespace, controller] = history

    def _terms_until(self, now: float) -> list[tuple[float, float]]:
        current = [] if self._leading_since is None else [(self._leading_since, now)]
        return [*self._terms, *current]
