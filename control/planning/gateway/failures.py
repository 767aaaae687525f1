"""Decides from the gateways' reports whether requests are failing.

This is the only rule for that. `diagnosis.requests` relates its results to objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from holdfast.control.planning.gateway.wording import owner_key
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport
    from holdfast.control.gateway.metrics.series import RequestSample, RequestSeries, SeriesTable
    from holdfast.control.sessions.request_metrics import SeriesLabels

WINDOW_S = 7.0
"""The period whose requests are evaluated."""
IDLE_S = 30.0
"""If no request follows, how long the last ones count, so that a user has time to ask why."""
FAILED_MIN, FAILED_SHARE_MIN = 2, 0.01
"""Fewer failures than either of these are ignored, unless no request succeeded."""
_SERVER_ERROR = 5


class RequestFailure(NamedTuple):
    """The recent requests of one route to one Service, of which too many failed."""

    route: Key
    service: Key | None
    """None if the gateway responded without choosing a backend."""
    total: int
    failed: int
    controllers: tuple[str, ...]
    """The controllers of the pods that were chosen for the failed requests, the worst first.

    Each is like "ReplicaSet/web-5d9c", or is "" for no pod or a pod without a controller.
    """
    last_failed_at: float
    """In Unix seconds."""


def find_failures(table: SeriesTable, namespace: str, now: float) -> Iterator[RequestFailure]:
    """Yield the failures whose route or Service is in a namespace. `now` is in Unix seconds."""
    groups: dict[SeriesLabels, list[RequestSeries]] = {}
    for labels in sorted(table.in_namespace(namespace)):
        if labels.route:
            groups.setdefault(labels._replace(controller=""), []).append(table.series[labels])
    for group in groups.values():
        samples = [s for series in group for s in series.recent(now) if s.end > now - WINDOW_S]
        if failure := _evaluate(samples or _last_samples(group, now)):
            yield failure


def _last_samples(group: Sequence[RequestSeries], now: float) -> list[RequestSample]:
    """Return the last report of idle series, unless it is too old or has a success."""
    samples = [series.last_sample for series in group if series.last_sample]
    end = max([now - IDLE_S, *(sample.end for sample in samples)])
    last = [sample for sample in samples if sample.end == end]
    return last if all(_failed(item.report) == _total(item.report) for item in last) else []


def _evaluate(samples: Sequence[RequestSample]) -> RequestFailure | None:
    failing = [sample for sample in samples if _failed(sample.report)]
    if not failing:
        return None
    by_controller: Counter[str] = Counter()
    for sample in failing:
        by_controller[sample.report.controller] += _failed(sample.report)
    failed, total = by_controller.total(), sum(_total(sample.report) for sample in samples)
    if failed < min(total, max(FAILED_MIN, FAILED_SHARE_MIN * total)):
        return None
    first = failing[0].report
    return RequestFailure(
        route=owner_key(first.route),
        service=Key("services", first.service_namespace, first.service) if first.service else None,
        total=total,
        failed=failed,
        controllers=tuple(name for name, _ in by_controller.most_common()),
        last_failed_at=max(sample.end for sample in failing),
    )


def _failed(report: SeriesReport) -> int:
    if not report.HasField("failed"):  # An older gateway reports only statuses.
        return report.by_status_class.get(_SERVER_ERROR, 0)
    return report.failed


def _total(report: SeriesReport) -> int:
    return sum(report.by_status_class.values())
