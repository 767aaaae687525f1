"""Turns the proxy's log lines into reports. `gateway.dataplane` describes the lines.

`add` runs for every request, so it only counts equal fields. They are parsed once per report.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import defaultdict
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.routing.keys import backend_service
from holdfast.api.objects.stalled_requests import STALLED_MS
from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport, TrafficReport
from holdfast.gateway.metrics import pages
from holdfast.gateway.metrics.access_log import MAINTENANCE_MARK, logged_route

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable, Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint
    from holdfast.gateway.dataplane import RequestTarget
    from holdfast.gateway.metrics.access_log import AccessLog, LoggedRoute


SERIES_MAX = 5000
"""The most series in one report. The requests of further series are counted as lost."""
EXACT_MS_MAX = 10_000
"""Longer latencies are rounded up to three significant digits, which bounds a report's size."""
_HOLD = b"hold "
_CLOCK_TOLERANCE_MS = 5
_MAINTENANCE = MAINTENANCE_MARK.encode()
_DROPPED = re.compile(rb"(\d+) events? dropped")
ABANDONED_MS = 500
"""A client that leaves sooner has probably changed its mind, and not run out of patience."""

LONG_POLL_MARGIN = 1.5
"""How many times its Service's slowest answer a request may wait before it hangs."""
MEMORY_S = 600.0
"""How long a slow answer is remembered, plus twice its own duration."""
SERVICES_MAX = 5000

ServiceName = tuple[str, str]
"""A namespace and a name."""


class StalledRequest(NamedTuple):
    """A request that has waited for `STALLED_MS` or longer."""

    target: RequestTarget
    is_new: bool
    """Whether it had not stalled at the previous update."""
    is_hanging: bool
    """Whether it has also waited too long for a long poll of its Service."""


class WaitingRequests:
    """The unanswered requests, which HAProxy's connection limit bounds. Times are in seconds.

    HAProxy logs a request only when it ends. A request that hangs would therefore stay invisible
    until its route's timeout.
    """

    def __init__(self) -> None:
        self._now = 0.0
        self._first_seen: dict[str, float] = {}
        self._slowest: dict[ServiceName, tuple[int, float]] = {}  # milliseconds, and the expiry

    def update(self, waiting: Mapping[str, RequestTarget], now: float) -> list[StalledRequest]:
        """Take the result of `DataPlane.waiting`, and return the stalled requests."""
        before, self._now = self._now, now
        self._first_seen = {key: self._first_seen.get(key, now) for key in waiting}
        self._slowest = {key: slow for key, slow in self._slowest.items() if slow[1] > now}
        stalled = []
        for key, since in self._first_seen.items():
            target, waited_ms = waiting[key], (now - since) * 1000
            if waited_ms >= STALLED_MS and (backend := target.backend) is not None:
                is_new = (before - since) * 1000 < STALLED_MS
                is_usual = self.is_long_poll((backend.namespace, backend.service), waited_ms)
                stalled.append(StalledRequest(target, is_new, not is_usual))
        return stalled

    def add_answer(self, service: ServiceName, latency_ms: int) -> None:
        """Learn from a successful response how long the Service may take."""
        if latency_ms < STALLED_MS:
            return
        slowest_ms = self._slowest.get(service, (0, 0.0))[0]
        has_room = slowest_ms or len(self._slowest) < SERVICES_MAX
        if has_room and LONG_POLL_MARGIN * latency_ms >= slowest_ms:
            expires_at = self._now + MEMORY_S + 2 * latency_ms / 1000
            self._slowest[service] = max(latency_ms, slowest_ms), expires_at

    def is_long_poll(self, service: ServiceName, waited_ms: float) -> bool:
        """Return whether a wait is long, but no longer than the Service's answers have taken."""
        return STALLED_MS <= waited_ms <= LONG_POLL_MARGIN * self._slowest.get(service, (0, 0.0))[0]


class RequestEnding(StrEnum):
    """How a request ended."""

    ANSWERED = "Answered"
    """The response was no server error, or the client left before a pod had the request."""
    FAILED = "Failed"
    """The pod sent a server error, broke its response off, or timed out."""
    CANCELLED = "Cancelled"
    """The client left, through no known fault of the pod."""
    ABANDONED = "Abandoned"
    """The client gave up waiting for the pod's response."""
    NOT_CONNECTED = "NotConnected"
    """The connection failed. HAProxy does not say whether the pod or the network rejected it."""
    UNREACHED = "Unreached"
    """The connection timed out, or the gateway sent a server error of its own."""


class _TargetTally(NamedTuple):
    counts: defaultdict[tuple[bytes, bytes], int]
    """The requests by their status and duration."""
    route: LoggedRoute | None
    target: RequestTarget
    sample: list[bytes]
    """The first lines."""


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
        self._waiting = WaitingRequests()
        self._stalled: list[StalledRequest] = []
        self._pages = pages.ServedPages()

    def add(self, lines: Iterable[bytes], time_us: int) -> bool:
        """Count and log lines. Return whether one of them announces a held request."""
        announces_hold = False
        by_route: dict[LoggedRoute, list[bytes]] = {}
        by_token: dict[bytes, tuple[dict[tuple[bytes, bytes], int], list[bytes], list[bytes]]] = {}
        for line in lines:
            try:
                token, status, duration, _ = line.split(b" ", 3)
            except ValueError:
                announces_hold = announces_hold or line.startswith(_HOLD)
                if dropped := _DROPPED.match(line):
                    self._dropped += int(dropped[1])
                continue
            if (known := by_token.get(token)) is None:
                tally = self._tallies.get(token) or self._start_tally(token)
                if tally.route:
                    self._log.name_target(tally.route, token)
                logged = by_route.setdefault(tally.route, []) if tally.route else []
                known = by_token[token] = tally.counts, logged, tally.sample
            counts, logged, sample = known
            counts[status, duration] += 1
            logged.append(line)
            if len(sample) < pages.SAMPLE_MAX:
                sample.append(line)
        self._log.extend(by_route, time_us)
        return announces_hold

    def set_waiting(self, waiting: Mapping[str, RequestTarget], now: float) -> None:
        """Take the result of `DataPlane.waiting` for the next reports. `now` is in seconds."""
        self._stalled = self._waiting.update(waiting, now)

    def unconnected_endpoints(self) -> set[tuple[str, int]]:
        """Return the addresses and ports to which a connection has failed for an unknown reason."""
        return {
            (target.endpoint.address, target.endpoint.port)
            for counts, _, target, _ in self._tallies.values()
            if target.endpoint and any(b":SC" in status or b":CC" in status for status, _ in counts)
        }

    def take_report(
        self,
        in_flight: Iterable[tuple[RequestTarget, int]],
        held: Mapping[str, int],
        reachable: Container[tuple[str, int]] | None = None,
    ) -> TrafficReport:
        """Return the report without its period, and start counting again.

        `reachable` has those of `unconnected_endpoints` that the network reaches. None means all.
        """
        report, self._dropped = TrafficReport(lost=self._dropped), 0
        by_labels: dict[tuple[str, ...], SeriesReport] = {}
        for target, count in in_flight:
            if series := _series_of(target, report, by_labels):
                series.in_flight += count
        if self._stalled:
            _add_stalled(report, self._stalled)
            self._stalled = [request._replace(is_new=False) for request in self._stalled]
        for counts, route, target, sample in self._tallies.values():
            endpoint = target.endpoint
            if endpoint and reachable is not None:
                endpoint = endpoint if (endpoint.address, endpoint.port) in reachable else None
            if series := _series_of(target, report, by_labels):
                _add_counts(series, counts, endpoint, self._waiting)
                if target.endpoint:
                    series.missing += self._pages.count_missing(route, sample)
            else:
                report.lost += sum(counts.values())
        for key, count in held.items():
            namespace, service = backend_service(key)
            report.held.add(namespace=namespace, service=service, count=count)
        self._tallies.clear()
        return report

    def _start_tally(self, token: bytes) -> _TargetTally:
        target = self._target_of(token)
        route = logged_route(target.owner) if target.owner else None
        tally = self._tallies[token] = _TargetTally(defaultdict(int), route, target, [])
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


def _add_counts(
    series: SeriesReport,
    counts: Mapping[tuple[bytes, bytes], int],
    reachable_endpoint: BackendEndpoint | None,
    waiting: WaitingRequests,
) -> None:
    service = series.service_namespace, series.service
    for (outcome, duration), count in counts.items():
        status, termination, stream, errors, timeout, *_ = outcome.split(b":") + 4 * [b""]
        # HAProxy writes -1 for a status or a duration that does not exist.
        status_class = int(status) // 100 if status.isdigit() else 0
        duration_ms = int(duration) if duration.isdigit() else 0
        series.by_status_class[status_class] += count
        series.by_duration_ms[round_up_ms(duration_ms)] += count
        series.duration_sum_ms += duration_ms * count
        if outcome == b"0" or _MAINTENANCE in outcome:
            continue  # A TLS connection or the maintenance page neither succeeds nor fails.
        is_stream = b"+" in stream
        is_late = timeout.isdigit() and duration_ms >= int(timeout) - _CLOCK_TOLERANCE_MS
        if termination == b"CD" and errors == b"00" and is_late:
            termination = b"sD"  # HAProxy 3.0.11 blames the client if a pod stalls within a body.
        ending = classify(status_class, termination, duration_ms, is_stream=is_stream)
        is_long_poll = ending is RequestEnding.ABANDONED and waiting.is_long_poll(
            service, duration_ms
        )
        if ending not in (RequestEnding.ANSWERED, RequestEnding.CANCELLED) and not is_long_poll:
            _add_failures(series, ending, count, reachable_endpoint)
            continue
        if is_stream:
            duration_ms = sum(int(part) for part in stream.split(b"+") if part.isdigit())
        if ending is RequestEnding.CANCELLED:
            series.cancelled += count
        elif termination == b"--":
            waiting.add_answer(service, duration_ms)
        if duration_ms > EXACT_MS_MAX:
            duration_ms = round_up_ms(duration_ms, 3)
        series.succeeded_by_latency_ms[duration_ms] += count


def _add_failures(
    series: SeriesReport,
    ending: RequestEnding,
    count: int,
    reachable_endpoint: BackendEndpoint | None,
) -> None:
    series.failed += count
    if ending is RequestEnding.ABANDONED:
        series.abandoned += count
    elif ending is RequestEnding.NOT_CONNECTED and reachable_endpoint is not None:
        series.refused += count
        series.refused_by.CopyFrom(reachable_endpoint)
    elif ending is not RequestEnding.FAILED:
        series.unreached += count


def _add_stalled(report: TrafficReport, stalled: Iterable[StalledRequest]) -> None:
    """Add each request to the busiest series of its revision, because its route is not known."""
    busiest = {
        (series.service_namespace, series.service, series.controller, series.revision): series
        for series in sorted(report.series, key=lambda series: series.in_flight)
    }
    for (_, backend, endpoint), is_new, is_hanging in stalled:
        if backend is None or endpoint is None:
            continue
        key = backend.namespace, backend.service, endpoint.controller, endpoint.revision
        if series := busiest.get(key):
            series.stalled += is_new
            series.hanging += is_hanging


def classify(
    status_class: int, termination: bytes, duration_ms: int, *, is_stream: bool
) -> RequestEnding:
    """Return how a request ended. HAProxy makes up the status if the client has left.

    The first character of its `termination` state says who ended the request (client, server,
    proxy, …, in lower case for a timeout), and the second at which stage (request, queue,
    connection, headers, data).
    """
    if termination in (b"CH", b"CC") and duration_ms >= ABANDONED_MS:
        return RequestEnding.ABANDONED if termination == b"CH" else RequestEnding.NOT_CONNECTED
    if termination in (b"CR", b"CQ", b"CC"):
        return RequestEnding.ANSWERED
    if termination == b"CH":
        return RequestEnding.CANCELLED
    if status_class != 5:
        # A pod that rejects a request may close the connection without reading its body.
        is_truncated = (
            termination in (b"SD", b"sD", b"PD") and status_class in (0, 2) and not is_stream
        )
        return RequestEnding.FAILED if is_truncated else RequestEnding.ANSWERED
    if termination == b"SC":
        return RequestEnding.NOT_CONNECTED
    if termination == b"LH":  # The gateway has responded because the pod did not.
        return RequestEnding.FAILED
    is_own = termination[:1] in (b"L", b"R", b"I") or termination[1:] in (b"R", b"Q", b"C")
    return RequestEnding.UNREACHED if is_own else RequestEnding.FAILED
