"""What autoscalers may ask about the requests that pass through the built-in gateway.

`control.features.gateway.traffic` answers these questions from the gateways' reports.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple, Protocol

WINDOW_S = 10.0
"""The period over which rates are averaged."""
_GAUGE_S = 3.0
"""How long a number that gateways repeat every second stays valid."""


class SeriesLabels(NamedTuple):
    """Identifies the requests of one route to one controller's pods behind one Service."""

    namespace: str = ""
    """The route's namespace. It, `route_kind` and `route` are empty if no route matched."""
    route_kind: str = ""
    route: str = ""
    service_namespace: str = ""
    """It and `service` are empty if the gateway responded itself."""
    service: str = ""
    controller: str = ""
    """Such as "ReplicaSet/web-5d9c". Empty if no pod was chosen, or the pod has no controller."""
    revision: str = ""
    """The pods' `controller-revision-hash` label, which StatefulSets and DaemonSets set."""


class FinishedRequests(NamedTuple):
    """The requests of one series that finished in a period of a second or two.

    They come from a gateway, or from the histogram that a ServiceLevelObjective names. In that
    case the labels' route is the objective, `service_namespace` is its namespace, and `service` is
    empty.
    """

    labels: SeriesLabels
    start: float
    end: float
    succeeded: Mapping[int, int]
    """The number of requests that were not server errors, by their duration in milliseconds."""
    failed: int
    """The number of server errors, timeouts and abandoned requests."""
    unreached: int = 0
    """Those of `failed` that reached no pod, and so say nothing about the pods."""
    abandoned: int = 0
    """Those of `failed` whose client gave up waiting for the pod."""
    cancelled: int = 0
    """Those of `succeeded` whose client left at once, without a response."""
    stalled: int = 0
    """The unfinished requests whose wait for a response reached `STALLED_MS` in the period."""
    hanging: int = 0
    """The stalled requests at the period's end that have waited too long to be long polls."""
    gateway: str = ""
    """The node of the gateway that reports them."""
    rejected: int = 0
    """Those of `succeeded` that were answered with a client error (4xx)."""
    missing: int = 0
    """Those of `rejected` that got 404 for a page which the route has served before, at least."""

    @property
    def total(self) -> int:
        """Return the number of all requests."""
        return self.failed + sum(self.succeeded.values())

    def slower_than(self, latency_ms: int) -> int:
        """Return the number of requests that succeeded, but took longer than this."""
        return sum(count for ms, count in self.succeeded.items() if ms > latency_ms)


class HangingRequests:
    """The sum of the latest `FinishedRequests.hanging` of each series and gateway."""

    def __init__(self) -> None:
        self._latest: dict[tuple[SeriesLabels, str], FinishedRequests] = {}

    def add(self, finished: FinishedRequests) -> None:
        """Replace the number of one series and gateway."""
        key = finished.labels, finished.gateway
        self._latest.pop(key, None)
        if finished.hanging:
            self._latest[key] = finished
            while self._latest[oldest := next(iter(self._latest))].end <= finished.end - _GAUGE_S:
                del self._latest[oldest]

    def count(self, now: float) -> int:
        """Return the number of requests that hang."""
        return sum(item.hanging for item in self._latest.values() if item.end > now - _GAUGE_S)


class RequestLoad(NamedTuple):
    """The recent requests of some series."""

    per_second: float
    is_active: bool
    """Whether a request is in flight or has finished within the window."""


class RequestMetrics(Protocol):
    """The gateways' measurements. Times are in Unix seconds."""

    def load(
        self, namespace: str, wanted: Callable[[SeriesLabels], bool], now: float
    ) -> RequestLoad:
        """Return the sum over the wanted series whose route or Service is in a namespace."""

    def incomplete(self, now: float) -> str:
        """Return why requests may be missing from the load, or "" if none are."""

    def held_services(self, namespace: str) -> Collection[str]:
        """Return the Services for which requests wait."""

    def routed_services(self, namespace: str) -> Collection[str]:
        """Return the Services to which any route leads."""

    def histogram_problem(self, namespace: str, name: str, now: float) -> str:
        """Return why an objective's histogram is missing or incomplete, or "" if it is not.

        When the answer changes, request observers get empty `FinishedRequests` of the objective.
        """

    def histogram_note(self, namespace: str, name: str) -> str:
        """Return what a user should know about an objective's complete histogram, or ""."""
