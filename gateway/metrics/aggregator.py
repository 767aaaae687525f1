"""Turns the proxy's log lines into reports. `gateway.dataplane` describes the lines.

`add` runs for every request, so it only counts equal fields. They are parsed once per report.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import defaultdict, deque
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.routing.keys import backend_service
from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport, TrafficReport

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from holdfast.gateway.dataplane import RequestTarget
    from holdfast.gateway.metrics.access_log import AccessLog, LineRing

SERIES_MAX = 5000
"""The most series in one report. The requests of further series are counted as lost."""
EXACT_MS_MAX = 10_000
"""Longer latencies are rounded up to three significant digits, which bounds a report's size."""
_ABANDONED = (b"CR", b"CQ", b"CC", b"CH")
"""The termination states of a client that left before the response. HAProxy makes up a status."""
_TRUNCATED = (b"SD", b"sD")
"""The termination states of a response whose pod closed the connection or fell silent."""
_HOLD = b"hold "
_DROPPED = re.compile(rb"(\d+) events? dropped")


class _TargetTally(NamedTuple):
    counts: defaultdict[tuple[bytes, bytes], int]
    """The requests by their status and duration."""
    ring: LineRing
    target: RequestTarget


def round_up_ms(duration_ms: int, digits: int = 2) -> int:
    """Round up to some significant digits, so that "at most 200 ms" can be counted exactly."""
    unit: int = 10 ** max(len(str(duration_ms)) - digits, 0)
    return -(-duration_ms // unit) * unit


class RequestAggregator:
    """The requests that have finished since the last report."""

    def __init__(self, target_of: Callable[[bytes], RequestTarget], log: AccessLog) -> None:
        self._target_of = target_of
        self._log = log
        self._tallies: dict[bytes, _TargetTally] = {}  # by the first field
        self._dropped = 0

    def add(self, lines: Iterable[bytes], time_us: int) -> bool:
        """Count and log lines. Return whether one of them announces a held request."""
        tallies, announces_hold = self._tallies, False
        for line in lines:
            try:
                token, status, duration, _ = line.split(b" ", 3)
            except ValueError:
                announces_hold = announces_hold or line.startswith(_HOLD)
                if dropped := _DROPPED.match(line):
                    self._dropped += int(dropped[1])
                continue
            counts, ring, _target = tallies.get(token) or self._start_tally(token)
            counts[status, duration] += 1
            ring.append((time_us, line))
        return announces_hold

    def take_report(
        self, in_flight: Iterable[tuple[RequestTarget, int]], held: Mapping[str, int]
    ) -> TrafficReport:
        """Return the report without its period, and start counting anew."""
        report, self._dropped = TrafficReport(lost=self._dropped), 0
        by_labels: dict[tuple[str, ...], SeriesReport] = {}
        for target, count in in_flight:
            if series := _series_of(target, report, by_labels):
                series.in_flight += count
        for counts, _, target in self._tallies.values():
            if series := _series_of(target, report, by_labels):
                _add_counts(series, counts)
            else:
                report.lost += sum(counts.values())
        for key, count in held.items():
            namespace, service = backend_service(key)
            report.held.add(namespace=namespace, service=service, count=count)
        if self._tallies:
            self._tallies.clear()
            self._log.trim()
        return report

    def _start_tally(self, token: bytes) -> _TargetTally:
        target = self._target_of(token)
        ring = self._log.ring_of(target.owner) if target.owner else deque(maxlen=0)
        tally = self._tallies[token] = _TargetTally(defaultdict(int), ring, target)
        return tally


def _series_of(
    target: RequestTarget, report: TrafficReport, by_labels: dict[tuple[str, ...], SeriesReport]
) -> SeriesReport | None:
    """Return a target's series in the report, adding it if there is room."""
    route, backend, endpoint = target
    namespace, service = (backend.namespace, backend.service) if backend else ("", "")
    controller, revision = (endpoint.controller, endpoint.revision) if endpoint else ("", "")
    route_labels = (route.kind, route.namespace, route.name) if route else ()
    labels = (*route_labels, namespace, service, controller, revision)
    if labels not in by_labels and len(by_labels) < SERIES_MAX:
        by_labels[labels] = report.series.add(
            route=route,
            service_namespace=namespace,
            service=service,
            controller=controller,
            revision=revision,
            failed=0,
        )
    return by_labels.get(labels)


def _add_counts(series: SeriesReport, counts: Mapping[tuple[bytes, bytes], int]) -> None:
    for (outcome, duration), count in counts.items():
        status, termination, stream, *_ = (*outcome.split(b":"), b"", b"")
        # HAProxy writes -1 for a status or a duration that does not exist.
        status_class = int(status) // 100 if status.isdigit() else 0
        duration_ms = int(duration) if duration.isdigit() else 0
        series.by_status_class[status_class] += count
        series.by_duration_ms[round_up_ms(duration_ms)] += count
        series.duration_sum_ms += duration_ms * count
        if status == b"0":
            continue  # A TLS connection is not a request.
        is_stream = b"+" in stream
        is_error = status_class == 5 and termination not in _ABANDONED
        # A pod that rejects a request may close the connection without reading its body.
        if is_error or (termination in _TRUNCATED and status_class == 2 and not is_stream):
            series.failed += count
            continue
        if is_stream:
            duration_ms = sum(int(part) for part in stream.split(b"+") if part.isdigit())
        if duration_ms > EXACT_MS_MAX:
            duration_ms = round_up_ms(duration_ms, 3)
        series.succeeded_by_latency_ms[duration_ms] += count
