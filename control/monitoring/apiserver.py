"""The metrics that kube-apiserver has: requests, flow control, stored objects and the version."""

from __future__ import annotations

import re
from collections.abc import Iterator

from prometheus_client.metrics_core import Metric

from holdfast.control.cache import Cache
from holdfast.control.monitoring.families import counter, gauge, histogram
from holdfast.control.rest.nonresource.version import version_info
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.request_stats import LONG_RUNNING, RequestLabels, RequestStats
from holdfast.control.verbs.verbs import ApiVerbs

_COMPONENT = "apiserver"
_LABELS = ("component", *RequestLabels._fields)
_MUTATING = ("APPLY", "DELETE", "PATCH", "POST", "PUT")
_DEFAULT_LEVEL = "global-default"
"""The label of the priority level for requests that match no FlowSchema."""


def families(verbs: ApiVerbs) -> Iterator[Metric]:
    """Yield the current values."""
    yield from _requests(verbs.request_stats)
    yield from _flow_control(verbs.flow_control)
    yield from _objects(verbs.cache)
    yield _build_info()


def _requests(stats: RequestStats) -> Iterator[Metric]:
    finished, active = stats.finished.copy(), stats.active.copy()
    yield counter(
        "apiserver_request_total",
        "Finished REST and gRPC requests.",
        (*_LABELS, "code"),
        {
            (_COMPONENT, *labels, str(code)): count
            for labels, totals in finished.items()
            for code, count in totals.codes.copy().items()
        },
    )
    yield histogram(
        "apiserver_request_duration_seconds",
        "Duration of requests, including their wait in flow control.",
        _LABELS,
        {(_COMPONENT, *labels): totals.durations_s for labels, totals in finished.items()},
    )
    in_flight = {("mutating",): 0, ("readOnly",): 0}
    long_running: dict[tuple[str, ...], int] = {}
    for labels in finished.keys() | active.keys():
        count = active.get(labels, 0)
        if labels.verb in LONG_RUNNING:
            key = (_COMPONENT, *labels[:-1])  # without dry_run
            long_running[key] = long_running.get(key, 0) + count
        else:
            in_flight["mutating" if labels.verb in _MUTATING else "readOnly",] += count
    text = "Requests in progress, except for watches and streams."
    yield gauge("apiserver_current_inflight_requests", text, ("request_kind",), in_flight)
    text = "Open watches and streams."
    yield gauge("apiserver_longrunning_requests", text, _LABELS[:-1], long_running)


def _flow_control(flow_control: FlowController) -> Iterator[Metric]:
    prefix, label = "apiserver_flowcontrol_", ("priority_level",)
    levels = {(name or _DEFAULT_LEVEL,): level for name, level in flow_control.levels.items()}
    for name, text, values in (
        ("current_executing_seats", "Seats in use.", [level.taken for level in levels.values()]),
        (
            "current_inqueue_requests",
            "Requests that wait for seats.",
            [level.waiting for level in levels.values()],
        ),
        (
            "nominal_limit_seats",
            "Seats of the priority level.",
            [level.limits.seats for level in levels.values()],
        ),
    ):
        yield gauge(prefix + name, text, label, dict(zip(levels, values, strict=True)))
    dispatched, rejections = flow_control.dispatched.copy(), flow_control.rejections.copy()
    yield counter(
        prefix + "dispatched_requests_total",
        "Requests that were granted seats.",
        label,
        {(name or _DEFAULT_LEVEL,): count for name, count in dispatched.items()},
    )
    yield counter(
        prefix + "rejected_requests_total",
        "Requests that were rejected for lack of seats.",
        (*label, "reason"),
        {(name or _DEFAULT_LEVEL, reason): count for (name, reason), count in rejections.items()},
    )


def _objects(cache: Cache) -> Iterator[Metric]:
    """Yield the object counts under both names, because Kubernetes 1.34 deprecated the first."""
    counts = {name: cache.count(name) for name in cache.resources() if not name.startswith("~")}
    text = "Stored objects."
    by_resource = {(name,): count for name, count in counts.items()}
    yield gauge("apiserver_storage_objects", text, ("resource",), by_resource)
    by_group = {name.partition(".")[::2]: count for name, count in counts.items()}
    yield gauge("apiserver_resource_objects", text, ("resource", "group"), by_group)


def _build_info() -> Metric:
    labels = {
        re.sub("[A-Z]", r"_\g<0>", name).lower(): value
        for name, value in version_info().items()
        if not name.startswith(("emulation", "minCompatibility"))
    }
    text = "The version that /version reports."
    return gauge("kubernetes_build_info", text, tuple(labels), {tuple(labels.values()): 1})
