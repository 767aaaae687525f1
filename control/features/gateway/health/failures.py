"""Decides from the gateways' reports whether requests are failing.

This is the only rule for that. `failing_requests` relates its results to objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import STALLED_MS
from holdfast.control.features.gateway.health.wording import owner_key
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport
    from holdfast.control.features.gateway.traffic.series import (
        RequestSample,
        RequestSeries,
        SeriesTable,
    )
    from holdfast.control.sessions.request_metrics import SeriesLabels

WINDOW_S = 7.0
"""The period whose requests are evaluated."""
IDLE_S = 30.0
"""If no request follows, how long the last ones count, so that a user has time to ask why."""
FAILED_MIN, FAILED_SHARE_MIN = 2, 0.01
"""Fewer failures than either of these are ignored, unless no request succeeded."""
_SEEN_STALLED_MS = STALLED_MS + 2000
"""A request that ends sooner may appear in no report as stalled, because gateways only sample."""
_UPGRADE, _SERVER_ERROR = 1, 5


class RequestSymptom(StrEnum):
    """How a request failed."""

    UNREACHED = "Unreached"
    REFUSED = "Refused"
    NO_ANSWER = "NoAnswer"
    SERVER_ERROR = "ServerError"


class RequestFailure(NamedTuple):
    """The recent requests of one route to one Service, of which too many failed."""

    route: Key
    service: Key | None
    """None if the gateway responded without choosing a backend."""
    total: int
    failed: int
    symptom: RequestSymptom
    """How most of them failed."""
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
    return [] if any(_succeeded(sample.report) for sample in last) else last


def _evaluate(samples: Sequence[RequestSample]) -> RequestFailure | None:
    failing = [sample for sample in samples if _failed(sample.report) or sample.report.hanging]
    if not failing:
        return None
    succeeded = sum(_succeeded(sample.report) for sample in samples)
    # Requests that stall without hanging look like long polls, and only their timeouts show more.
    stalls_unnoticed = any(sample.report.stalled > sample.report.hanging for sample in samples)
    by_controller: Counter[str] = Counter()
    by_symptom: Counter[RequestSymptom] = Counter()
    for sample in failing:
        symptoms = _symptoms(sample.report, counts_timeouts=stalls_unnoticed or not succeeded)
        by_controller[sample.report.controller] += symptoms.total()
        by_symptom += symptoms
    last = max(failing, key=lambda sample: sample.end)
    report = last.report
    if not (by_symptom or succeeded):  # Nothing new has happened, but requests still hang.
        by_controller[report.controller] = by_symptom[RequestSymptom.NO_ANSWER] = report.hanging
    failed = by_symptom.total()
    if succeeded and failed < max(FAILED_MIN, FAILED_SHARE_MIN * (failed + succeeded)):
        return None
    service = Key("services", report.service_namespace, report.service)
    return RequestFailure(
        route=owner_key(report.route),
        service=service if report.service else None,
        total=failed + succeeded,
        failed=failed,
        symptom=by_symptom.most_common(1)[0][0],
        controllers=tuple(name for name, count in by_controller.most_common() if count),
        last_failed_at=last.end,
    )


def _symptoms(report: SeriesReport, *, counts_timeouts: bool) -> Counter[RequestSymptom]:
    """Count a report's failures. A request that hangs counts as soon as it stalls.

    Its timeout can come a minute after the application has recovered, so that counts only with
    `counts_timeouts`.
    """
    delivered = _failed(report) - report.unreached - report.refused
    slow = _stalled(report.by_duration_ms) - _stalled(report.succeeded_by_latency_ms)
    timeouts = max(0, min(delivered, slow - report.by_status_class.get(_UPGRADE, 0)))
    unanswered = max(timeouts, report.abandoned)
    hangs = min(report.stalled, report.hanging)
    return Counter(
        {
            RequestSymptom.UNREACHED: report.unreached,
            RequestSymptom.REFUSED: report.refused,
            RequestSymptom.NO_ANSWER: hangs + unanswered - (0 if counts_timeouts else timeouts),
            RequestSymptom.SERVER_ERROR: delivered - unanswered,
        }
    )


def _stalled(by_duration_ms: Mapping[int, int]) -> int:
    return sum(count for ms, count in by_duration_ms.items() if ms >= _SEEN_STALLED_MS)


def _failed(report: SeriesReport) -> int:
    if not report.HasField("failed"):  # An older gateway reports only statuses.
        return report.by_status_class.get(_SERVER_ERROR, 0)
    return report.failed


def _succeeded(report: SeriesReport) -> int:
    return sum(report.by_status_class.values()) - _failed(report) - report.cancelled
