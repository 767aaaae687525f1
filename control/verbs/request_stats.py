"""Counts the API requests of REST and gRPC, with the labels of Kubernetes' `apiserver_*` metrics.

Label values come from the served kinds and methods, never from a caller's text. API workers report
their counts to the control process, which adds them to its own.

- A gRPC call without a REST equivalent has its method as the `subresource`, such as
  `/Planning/Why`. `version` is a built-in kind's stored version.
- A gRPC call that is redirected to the leader is counted only there.
- The status writes in a node's session and the controllers' writes are not requests.
- A write that waits for a rollout has no duration. An abandoned request has the code 499.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.system.metrics.histogram import BucketCounts

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

DURATION_BOUNDS_S = (
    *(0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5),
    *(2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60),
)
LABEL_SETS_MAX = 1_000
"""The limit on label sets. Requests with further ones are counted under their verb alone."""
WATCH, CONNECT = "WATCH", "CONNECT"
LONG_RUNNING = (WATCH, CONNECT)
STREAM_SUBRESOURCES = frozenset(("attach", "exec", "log", "portforward", "proxy"))
"""The subresources whose requests have the verb CONNECT."""
CLIENT_CLOSED = 499
"""The code of a request that was abandoned before its response."""
_UNAUTHORIZED = 401


class RequestLabels(NamedTuple):
    """The labels of a request."""

    verb: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    """For a request that names no resource, this is its path or gRPC method, if that is known."""
    scope: str = ""
    dry_run: str = ""


def resource_labels(
    verb: str, kind: Kind, subresource: str, scope: str, dry_run: bool
) -> RequestLabels:
    """Return the labels of a request for a resource. An unknown subresource is left out."""
    if subresource in STREAM_SUBRESOURCES:
        verb = CONNECT
    elif subresource and subresource not in kind.subresources:
        subresource = ""
    return RequestLabels(
        verb, kind.group, kind.version, kind.plural, subresource, scope, "All" if dry_run else ""
    )


def scope_of(verb: str, namespace: str, name: str) -> str:
    """Return the `scope` label. Source: CleanScope in the apiserver's endpoints/metrics."""
    if name or verb == "POST":
        return "resource"
    return "namespace" if namespace else "cluster"


class RequestTotals:
    """The finished requests of one label set: their number by HTTP code, and their durations."""

    __slots__ = ("codes", "durations_s")

    def __init__(self) -> None:
        self.codes: dict[int, int] = {}
        self.durations_s = BucketCounts(DURATION_BOUNDS_S)


class RequestStats:
    """The requests of one control node. Another thread must copy a dictionary before reading it."""

    def __init__(self) -> None:
        self.active: dict[RequestLabels, int] = {}
        self.finished: dict[RequestLabels, RequestTotals] = {}

    def begin(self, labels: RequestLabels) -> None:
        """Count a request as active. Exactly one `end` must follow."""
        self.active[labels] = self.active.get(labels, 0) + 1

    def end(self, labels: RequestLabels, code: int | None, duration_s: float | None) -> None:
        """Count a request as finished.

        `code` is None if the request was only redirected to the leader. `duration_s` is None if
        it says nothing about the server, because the caller asked to wait for a rollout.
        """
        if remaining := self.active[labels] - 1:
            self.active[labels] = remaining
        else:
            del self.active[labels]
        if code is None:
            return
        totals = self.finished.get(labels)
        # Callers without credentials must not be able to use up the label sets.
        if code == _UNAUTHORIZED or (totals is None and len(self.finished) >= LABEL_SETS_MAX):
            labels = RequestLabels(labels.verb)
            totals = self.finished.get(labels)
        if totals is None:
            totals = self.finished[labels] = RequestTotals()
        totals.codes[code] = totals.codes.get(code, 0) + 1
        if duration_s is not None:
            totals.durations_s.observe(duration_s)


class RequestReport(NamedTuple):
    """A worker's requests."""

    active: dict[RequestLabels, int]
    finished: dict[RequestLabels, RequestTotals]
    """Only those since its previous report."""


def take_report(stats: RequestStats) -> RequestReport:
    """Return a worker's report, and forget the finished requests."""
    finished, stats.finished = stats.finished, {}
    return RequestReport(stats.active.copy(), finished)


def add_report(
    stats: RequestStats, report: RequestReport, active_before: dict[RequestLabels, int]
) -> None:
    """Add a worker's report. `active_before` is `active` of its previous report."""
    for labels in report.active.keys() | active_before.keys():
        change = report.active.get(labels, 0) - active_before.get(labels, 0)
        if count := stats.active.get(labels, 0) + change:
            stats.active[labels] = count
        else:
            del stats.active[labels]
    for labels, added in report.finished.items():
        is_full = labels not in stats.finished and len(stats.finished) >= LABEL_SETS_MAX
        key = RequestLabels(labels.verb) if is_full else labels
        totals = stats.finished.setdefault(key, RequestTotals())
        for code, count in added.codes.items():
            totals.codes[code] = totals.codes.get(code, 0) + count
        for bucket, count in enumerate(added.durations_s.counts):
            totals.durations_s.counts[bucket] += count
        totals.durations_s.sum += added.durations_s.sum
