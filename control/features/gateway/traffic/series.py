"""The totals and recent samples of each series of requests. Times are in Unix seconds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, deque
from itertools import accumulate
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.rpc.v1.gateways_pb2 import RouteOwner
from holdfast.api.rpc.v1.traffic_pb2 import RouteUsage, RouteUsageRequest
from holdfast.control.sessions.request_metrics import WINDOW_S, SeriesLabels
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport, TrafficReport

SERIES_MAX = 10_000
IDLE_S = 600.0
"""How long a series is kept without requests, unless its place is needed."""
REPORT_DELAY_S = 1.0
"""The window of a rate ends this long ago, because later requests may not be reported yet."""
BOUNDS_MS = (5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000)
"""The upper bounds of the histogram of all durations. Rounding moves no request across one."""
_SAMPLE_S = WINDOW_S + REPORT_DELAY_S


class RequestSample(NamedTuple):
    """The requests of one series that finished or hung in the period of one report."""

    start: float
    end: float
    requests: float
    """Their number, plus their share of the report's lost requests."""
    report: SeriesReport


class RequestSeries:
    """The requests with the same labels, from all gateways."""

    __slots__ = (
        "_samples",
        "buckets",
        "by_status_class",
        "duration_sum_ms",
        "failed",
        "in_flight",
        "last_sample",
        "used_at",
    )

    def __init__(self) -> None:
        self.by_status_class: Counter[int] = Counter()
        self.buckets = [0] * (len(BOUNDS_MS) + 1)
        """The requests up to each of `BOUNDS_MS` and above the previous one, and then the rest."""
        self.duration_sum_ms = 0
        self.failed = 0
        self.in_flight = 0
        self.used_at = 0.0
        self.last_sample: RequestSample | None = None
        """The newest sample, even if it has left the window."""
        self._samples: deque[RequestSample] = deque()

    def add(self, sample: RequestSample) -> None:
        """Add finished requests."""
        self.drop_samples(sample.end)
        self._samples.append(sample)
        self.last_sample = sample
        for status_class, count in sample.report.by_status_class.items():
            self.by_status_class[status_class] += count
        for duration_ms, count in sample.report.by_duration_ms.items():
            self.buckets[bisect_left(BOUNDS_MS, duration_ms)] += count
        self.duration_sum_ms += sample.report.duration_sum_ms
        self.failed += sample.report.failed - sample.report.abandoned

    def drop_samples(self, now: float) -> None:
        """Drop the samples that have left the window."""
        while self._samples and self._samples[0].end <= now - _SAMPLE_S:
            self._samples.popleft()

    def recent(self, now: float) -> Iterator[RequestSample]:
        """Yield the samples in the window, and the later ones."""
        return (sample for sample in self._samples if sample.end > now - _SAMPLE_S)

    def is_active(self, now: float) -> bool:
        """Return whether a request is in flight or has finished recently."""
        return self.in_flight > 0 or any(self.recent(now))

    def per_second(self, now: float) -> float:
        """Return the rate. A sample counts in proportion to its overlap with the window."""
        window_start, window_end = now - _SAMPLE_S, now - REPORT_DELAY_S
        total = 0.0
        for start, end, requests, _ in self.recent(now):
            overlap_s = min(end, window_end) - max(start, window_start)
            total += requests * max(overlap_s, 0.0) / (end - start)
        return total / WINDOW_S


class SeriesTable:
    """All series of one leader term."""

    def __init__(self) -> None:
        self.series: dict[SeriesLabels, RequestSeries] = {}
        self.held: dict[str, Counter[str]] = {}
        """The number of held requests, by namespace and Service."""
        self.lost = 0
        """The number of requests that are in no series."""
        self.overflowed_at = 0.0
        """When a series was last left out because the table was full."""
        self._by_namespace: dict[str, set[SeriesLabels]] = {}  # of the route and of the Service
        # What each gateway contributes to the gauges.
        self._in_flight_by_node: dict[str, list[tuple[RequestSeries, int]]] = {}
        self._held_by_node: dict[str, list[tuple[str, str, int]]] = {}

    def in_namespace(self, namespace: str) -> Collection[SeriesLabels]:
        """Return the labels of the series whose route or Service is in a namespace."""
        return self._by_namespace.get(namespace, ())

    def add(self, node: str, report: TrafficReport, now: float) -> None:
        """Add a gateway's report, which replaces its requests in flight and its held requests."""
        self.clear_gauges(node)
        start = now - max(report.period_ms, 1) / 1000
        counts = [sum(item.by_status_class.values()) for item in report.series]
        weight = 1 + report.lost / max(sum(counts), 1)
        self.lost += report.lost
        in_flight = self._in_flight_by_node[node] = []
        for item, count in zip(report.series, counts, strict=True):
            if (series := self._series_of(item)) is None:
                self.lost += count
                self.overflowed_at = now
                continue
            series.used_at = now
            if count or item.hanging:
                series.add(RequestSample(start, now, count * weight, item))
            if item.in_flight:
                series.in_flight += item.in_flight
                in_flight.append((series, item.in_flight))
        held = [(item.namespace, item.service, item.count) for item in report.held if item.count]
        self._held_by_node[node] = held
        for namespace, service, count in held:
            self.held.setdefault(namespace, Counter())[service] += count

    def clear_gauges(self, node: str) -> None:
        """Forget a gateway's requests in flight and its held requests."""
        for series, count in self._in_flight_by_node.pop(node, ()):
            series.in_flight -= count
        for namespace, service, count in self._held_by_node.pop(node, ()):
            services = self.held[namespace]
            services[service] -= count
            if not services[service]:
                del services[service]
            if not services:
                del self.held[namespace]

    def expire(self, now: float) -> None:
        """Drop old samples and idle series. Call it about once per window."""
        idle_s = _SAMPLE_S if len(self.series) >= SERIES_MAX * 0.9 else IDLE_S
        for labels, series in list(self.series.items()):
            series.drop_samples(now)
            if series.in_flight or series.used_at > now - idle_s:
                continue
            del self.series[labels]
            for namespace in {labels.namespace, labels.service_namespace}:
                multimaps.discard(self._by_namespace, namespace, labels)

    def _series_of(self, item: SeriesReport) -> RequestSeries | None:
        """Return a series, creating it if there is room. All revisions share one."""
        route = item.route
        backend = (item.service_namespace, item.service, item.controller)
        labels = SeriesLabels(route.namespace, route.kind, route.name, *backend)
        if labels not in self.series and len(self.series) < SERIES_MAX:
            self.series[labels] = RequestSeries()
            for namespace in (labels.namespace, labels.service_namespace):
                self._by_namespace.setdefault(namespace, set()).add(labels)
        return self.series.get(labels)


def route_usage(table: SeriesTable, request: RouteUsageRequest, now: float) -> Iterator[RouteUsage]:
    """Yield the requested items, sorted. The table may change between two of them."""
    namespace = request.namespace
    groups: dict[SeriesLabels, list[RequestSeries]] = {}
    for labels in table.in_namespace(namespace) if namespace else table.series:
        if labels.route and namespace in ("", labels.namespace):
            group = labels if request.by_controller else labels._replace(controller="")
            groups.setdefault(group, []).append(table.series[labels])
    for labels in sorted(groups):
        yield _summarize(labels, groups[labels], now)


def _summarize(labels: SeriesLabels, group: list[RequestSeries], now: float) -> RouteUsage:
    usage = RouteUsage(
        route=RouteOwner(kind=labels.route_kind, namespace=labels.namespace, name=labels.route),
        service_namespace=labels.service_namespace,
        service=labels.service,
        controller=labels.controller,
        requests_per_second=sum(series.per_second(now) for series in group),
        in_flight=sum(series.in_flight for series in group),
    )
    durations: Counter[int] = Counter()
    errors = 0
    for series in group:
        for sample in series.recent(now):
            durations.update(sample.report.by_duration_ms)
            errors += sample.report.failed - sample.report.abandoned
    if total := durations.total():
        usage.error_ratio = errors / total
        usage.p50_ms, usage.p99_ms = _percentile(durations, 50), _percentile(durations, 99)
    return usage


def _percentile(durations: Counter[int], percent: int) -> int:
    """Return the least duration that at least this share of the requests did not exceed."""
    ordered, total = sorted(durations), durations.total()
    ranks = zip(ordered, accumulate(durations[duration] for duration in ordered), strict=True)
    return next(duration for duration, rank in ranks if rank * 100 >= total * percent)
