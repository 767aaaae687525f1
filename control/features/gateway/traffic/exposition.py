"""Presents the series of requests as Prometheus metrics.

The exporter calls this from its own thread while the event loop changes the table, so every
container is copied in one step before it is read.
"""

from __future__ import annotations

from itertools import accumulate
from typing import TYPE_CHECKING

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from holdfast.control.features.gateway.traffic.series import BOUNDS_MS

if TYPE_CHECKING:
    from prometheus_client.metrics_core import Metric

    from holdfast.control.features.gateway.traffic.series import SeriesTable

_PREFIX = "holdfast_gateway_"
_SERVICE_LABELS = ("service_namespace", "service")
_LABELS = ("namespace", "route_kind", "route", *_SERVICE_LABELS, "owner_kind", "owner_name")
_BOUNDS = (*(repr(bound_ms / 1000) for bound_ms in BOUNDS_MS), "+Inf")


def metric_families(table: SeriesTable) -> list[Metric]:
    """Return the current values."""
    requests = CounterMetricFamily(
        f"{_PREFIX}requests", "Finished requests, by status class.", labels=(*_LABELS, "code")
    )
    failed = CounterMetricFamily(
        f"{_PREFIX}requests_failed", "Server errors and cut-off responses.", labels=_LABELS
    )
    durations = HistogramMetricFamily(
        f"{_PREFIX}request_duration_seconds", "Duration of finished requests.", labels=_LABELS
    )
    in_flight = GaugeMetricFamily(
        f"{_PREFIX}requests_in_flight", "Requests that are being served.", labels=_LABELS
    )
    held = GaugeMetricFamily(
        f"{_PREFIX}requests_held", "Requests that wait for a pod to start.", labels=_SERVICE_LABELS
    )
    lost = CounterMetricFamily(
        f"{_PREFIX}requests_unmeasured", "Requests missing from the other metrics.", table.lost
    )
    for labels, series in table.series.copy().items():
        owner_kind, _, owner_name = labels.controller.partition("/")
        route = (labels.namespace, labels.route_kind, labels.route)
        values = (*route, labels.service_namespace, labels.service, owner_kind, owner_name)
        for status_class, count in sorted(dict(series.by_status_class).items()):
            requests.add_metric((*values, f"{status_class}xx" if status_class else "none"), count)
        buckets = list(zip(_BOUNDS, accumulate(series.buckets.copy()), strict=True))
        durations.add_metric(values, buckets, series.duration_sum_ms / 1000)
        failed.add_metric(values, series.failed)
        in_flight.add_metric(values, series.in_flight)
    for namespace, services in table.held.copy().items():
        for service, count in dict(services).items():
            held.add_metric((namespace, service), count)
    return [requests, failed, durations, in_flight, held, lost]
