"""Summarizes the recent requests of routes, for `holdfast top routes`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from itertools import accumulate
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.gateways_pb2 import RouteOwner
from holdfast.api.rpc.v1.traffic_pb2 import RouteUsage, RouteUsageRequest

if TYPE_CHECKING:
    from collections.abc import Iterator

    from holdfast.control.features.gateway.traffic.series import RequestSeries, SeriesTable
    from holdfast.control.sessions.request_metrics import SeriesLabels

_SERVER_ERROR = 5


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
            errors += sample.report.by_status_class.get(_SERVER_ERROR, 0)
    if total := durations.total():
        usage.error_ratio = errors / total
        usage.p50_ms, usage.p99_ms = _percentile(durations, 50), _percentile(durations, 99)
    return usage


def _percentile(durations: Counter[int], percent: int) -> int:
    """Return the least duration that at least this share of the requests did not exceed."""
    ordered, total = sorted(durations), durations.total()
    ranks = zip(ordered, accumulate(durations[duration] for duration in ordered), strict=True)
    return next(duration for duration, rank in ranks if rank * 100 >= total * percent)
