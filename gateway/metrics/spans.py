"""Turns the log lines of traced requests into spans. `gateway.dataplane` describes the lines.

The attributes follow OpenTelemetry's semantic conventions for HTTP servers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from holdfast.api.features.tracing.otlp_spans import ExportedSpan
from holdfast.gateway.metrics.access_log import MAINTENANCE_MARK

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from holdfast.api.rpc.v1.traffic_pb2 import TrafficReport
    from holdfast.gateway.dataplane import RequestTarget

SPANS_MAX = 1000
"""The most spans in one report. Further ones are counted as dropped."""
_METHODS = ("CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE")
_ABANDONED = ("CR", "CQ", "CC", "CH")
"""The termination states of a client that left before the response. HAProxy makes up a status."""


class RequestSpans:
    """The spans of the requests that have finished since the last report."""

    def __init__(self, target_of: Callable[[bytes], RequestTarget]) -> None:
        self._target_of = target_of
        self._spans: list[bytes] = []
        self.dropped = 0

    def add(self, lines: Iterable[bytes]) -> None:
        """Make a span for each line of a traced request."""
        for line in lines:
            if b"+http" not in line:
                continue
            fields = line.decode(errors="replace").split(" ", 9)[:9]
            if len(fields) < 9 or "+" not in fields[7]:
                continue
            if len(self._spans) >= SPANS_MAX:
                self.dropped += 1
                continue
            with contextlib.suppress(ValueError):
                target = self._target_of(fields[0].encode())
                self._spans.append(_span(fields, target).encode())

    def move_to(self, report: TrafficReport) -> None:
        """Move the queued spans and the number of dropped ones into a report."""
        report.spans.extend(self._spans)
        report.dropped_spans = self.dropped
        self._spans, self.dropped = [], 0


def _span(fields: list[str], target: RequestTarget) -> ExportedSpan:
    """Return the span of a log line. Raises ValueError if the line is malformed."""
    _, outcome, duration_ms, _, client, method, host, trace, path = fields
    trace_id, span_ids, start_us, scheme = trace.split("+")
    status, termination, *_ = outcome.split(":")
    route, backend, endpoint = target
    attributes: dict[str, str | int] = {
        "http.request.method": method if method in _METHODS else "_OTHER",
        "http.request.method_original": "" if method in _METHODS else method,
        "url.scheme": scheme,
        "url.path": path,
        "server.address": "" if host == "-" else host,
        "client.address": client,
        "k8s.namespace.name": route.namespace if route else "",
        "holdfast.route": f"{route.kind}/{route.name}" if route else "",
        "holdfast.backend.service": backend.service if backend else "",
        "holdfast.backend.pod": endpoint.pod if endpoint else "",
    }
    error = ""
    if status.isdecimal() and termination not in _ABANDONED:
        attributes["http.response.status_code"] = int(status)
        if int(status) >= 500 and MAINTENANCE_MARK not in outcome:
            attributes["error.type"], error = status, f"status {status}"
    return ExportedSpan(
        trace_id,
        span_ids[:16],
        span_ids[16:],
        method if method in _METHODS else "HTTP",
        int(start_us),
        max(int(duration_ms), 0) * 1000,
        attributes,
        error,
        is_server=True,
    )
