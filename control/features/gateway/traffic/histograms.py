"""Counts the requests in the histograms that ServiceLevelObjectives name.

The collector is a controller that writes nothing. It subscribes to the selected pods, and turns the
totals that their agents report into increases. No request is counted twice: the first totals of a
pod are only a baseline, unless the pod is newer than the subscription. So are the first totals
after its agent has restarted its counts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.features.objectives import slo
from holdfast.api.objects import owners, readiness, scrape_annotations
from holdfast.api.rpc.v1.usage_pb2 import Followed, HistogramTotals
from holdfast.control.controllers import history
from holdfast.control.controllers.reconcile import Decision, ReconcileKey
from holdfast.control.sessions.metric_subscriptions import (
    INTERVAL_MS,
    MetricInterest,
    MetricSubscription,
    RequestHistogram,
)
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView, EventHandler

STALE_S = 30.0
"""How long a pod may go unreported before its histogram counts as incomplete."""
STARTUP_S = 15.0
"""How long a new pod may be ready before its histogram must be there."""
_BOUND_S_MAX = 1e9
"""A higher bound of a bucket counts as infinity."""
_NOT_SCRAPED = "it has not been scraped yet"


@dataclass(slots=True)
class _ScrapedPod:
    pod: core.Pod
    is_new: bool
    """Whether the pod is newer than the subscription, so that nobody has counted its requests."""
    counted: HistogramTotals | None = None
    reported_at: float = math.inf
    error: str = _NOT_SCRAPED


@dataclass(slots=True)
class _HistogramObjective:
    message: ServiceLevelObjective
    interest: MetricInterest
    latency_ms: int | None = None
    created_max: int = 0
    """Pods that were created at or before this store revision may have been counted already."""
    pods: dict[str, _ScrapedPod] = field(default_factory=dict)
    """By UID."""
    announced: tuple[str, str] = ("", "")
    """The problem and the note of which observers were last notified."""


class HistogramCollector:
    """The subscriptions and counts of one leader term. `on_active` is called when there are any."""

    name = "histograms"
    interval_s = 0.0

    def __init__(self, on_active: Callable[[], None]) -> None:
        self._on_active = on_active
        self._objectives: dict[str, dict[str, _HistogramObjective]] = {}  # by namespace and name
        self._by_pod: dict[str, dict[str, _HistogramObjective]] = {}  # by pod UID and name
        self._pods_by_node: dict[str, set[str]] = {}  # UIDs
        self.event_handlers: dict[str, EventHandler] = {
            slo.RESOURCE: _objective_changed,
            "pods": self._pod_changed,
        }

    @property
    def is_idle(self) -> bool:
        """Whether no objective names a histogram."""
        return not self._objectives

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Subscribe to an objective's histogram on the nodes of its pods."""
        entry = view.get(slo.RESOURCE, key.namespace, key.name)
        interest = _interest_of(entry)
        objective = self._objectives.get(key.namespace, {}).get(key.name)
        if objective is not None and objective.interest != interest:
            self._forget(key, objective)
            objective = None
        if entry is None or interest is None:
            return Decision(subscription=MetricSubscription())
        if objective is None:
            pods = view.list("pods", key.namespace)
            objective = _HistogramObjective(entry.message, interest)
            objective.created_max = max((pod.created for pod in pods), default=0)
            self._objectives.setdefault(key.namespace, {})[key.name] = objective
            for pod in pods:
                self._update_pod(objective, pod, exists=True)
            self._on_active()
        objective.latency_ms = slo.service_level(entry.message).latency_ms
        nodes = frozenset(
            scraped.pod.spec.nodeName
            for scraped in objective.pods.values()
            if scrape_annotations.is_scrape_enabled(scraped.pod)
        )
        return Decision(subscription=MetricSubscription((interest,), nodes))

    def add_report(self, node: str, report: Followed, now: float) -> Iterator[FinishedRequests]:
        """Yield the requests that a node's pods have finished since their previous totals."""
        uids = self._pods_by_node.get(node, ())
        if not uids:
            return
        for pod in report.pods:
            uid = pod.usage.uid
            if uid not in uids:
                continue
            for totals in pod.histograms:
                wanted = totals.histogram
                histogram = RequestHistogram(wanted.name, wanted.selector, wanted.errors)
                for objective in self._by_pod[uid].values():
                    if histogram in objective.interest.histograms:
                        yield from _advance(objective, objective.pods[uid], totals, now)

    def problem(self, namespace: str, name: str, now: float) -> str:
        """Return why an objective's histogram is missing or incomplete, or "" if it is not."""
        objective = self._objectives.get(namespace, {}).get(name)
        if objective is None:
            return "the pods have not been scraped yet"
        problems = [
            (scraped.pod.metadata.name, problem)
            for scraped in objective.pods.values()
            if (problem := _pod_problem(scraped, now))
        ]
        if not problems:
            return ""
        pod, problem = min(problems)
        others = f" and {len(problems) - 1} more" if len(problems) > 1 else ""
        return f'cannot read the histogram of pod "{pod}"{others}: {problem}'

    def note(self, namespace: str, name: str) -> str:
        """Return what makes an objective's measurement inexact or empty, or ""."""
        objective = self._objectives.get(namespace, {}).get(name)
        if objective is None:
            return ""
        layouts = {tuple(pod.counted.bounds_s) for pod in objective.pods.values() if pod.counted}
        (histogram,) = objective.interest.histograms
        if layouts == {()} and histogram.selector:
            return f'no series of {histogram.name} matches "{histogram.selector}" so far'
        latency_ms = objective.latency_ms
        for lower_ms, upper_ms in (pair for layout in sorted(layouts) for pair in _edges(layout)):
            if latency_ms is not None and lower_ms < latency_ms < upper_ms:
                if upper_ms == math.inf:
                    return (
                        f"{latency_ms}ms is above the histogram's last bucket, so all requests "
                        f"above {lower_ms:g}ms count as slow"
                    )
                return (
                    f"{latency_ms}ms is not the edge of a bucket, so it is interpolated between "
                    f"{lower_ms:g}ms and {upper_ms:g}ms"
                )
        return ""

    def take_changes(self, now: float) -> Iterator[FinishedRequests]:
        """Yield empty requests for each objective whose problem or note has changed."""
        for namespace, objectives in self._objectives.items():
            for name, objective in objectives.items():
                state = (self.problem(namespace, name, now), self.note(namespace, name))
                if state != objective.announced:
                    objective.announced = state
                    yield FinishedRequests(_labels(objective), now - 1, now, {}, 0)

    def _pod_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if not (objectives := self._objectives.get(entry.key.namespace)):
            return ()
        return [
            ReconcileKey(entry.key.namespace, name)
            for name, objective in objectives.items()
            if self._update_pod(objective, entry, exists=update.new is not None)
        ]

    def _update_pod(
        self, objective: _HistogramObjective, entry: CacheEntry[core.Pod], *, exists: bool
    ) -> bool:
        """Add, update or remove a pod. Return whether the subscription may have changed."""
        pod = entry.message
        uid = pod.metadata.uid
        scraped = objective.pods.get(uid)
        if not (
            exists
            and slo.selects_labels(objective.message, pod.metadata.labels)
            and pod.spec.nodeName
            and not readiness.pod_finished(pod)
        ):
            if scraped is not None:
                self._remove_pod(objective, uid)
                if exists and not readiness.pod_finished(pod):  # It may get its labels back.
                    objective.created_max = max(objective.created_max, entry.created)
            return scraped is not None
        if scraped is None:
            objective.pods[uid] = _ScrapedPod(pod, is_new=entry.created > objective.created_max)
            self._by_pod.setdefault(uid, {})[objective.message.metadata.name] = objective
            self._pods_by_node.setdefault(pod.spec.nodeName, set()).add(uid)
            return True
        was_enabled, scraped.pod = scrape_annotations.is_scrape_enabled(scraped.pod), pod
        return was_enabled != scrape_annotations.is_scrape_enabled(pod)

    def _remove_pod(self, objective: _HistogramObjective, uid: str) -> None:
        node = objective.pods.pop(uid).pod.spec.nodeName
        del self._by_pod[uid][objective.message.metadata.name]
        if not self._by_pod[uid]:
            del self._by_pod[uid]
            multimaps.discard(self._pods_by_node, node, uid)

    def _forget(self, key: ReconcileKey, objective: _HistogramObjective) -> None:
        for uid in list(objective.pods):
            self._remove_pod(objective, uid)
        multimaps.discard(self._objectives, key.namespace, key.name)


def _objective_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Reconcile an objective with a histogram, unless only its status has changed."""
    versions = [entry for entry in (update.old, update.new) if entry]
    specs = [entry.message.spec for entry in versions]
    if not any(spec.HasField("histogram") for spec in specs) or specs[:1] == specs[1:]:
        return ()
    return (ReconcileKey(versions[0].key.namespace, versions[0].key.name),)


def _interest_of(entry: CacheEntry[ServiceLevelObjective] | None) -> MetricInterest | None:
    if entry is None or not entry.message.spec.HasField("histogram"):
        return None
    spec = entry.message.spec
    histogram = RequestHistogram(
        spec.histogram.name, spec.histogram.selector, spec.histogram.errors
    )
    pods = str(selectors.of_labels(spec.selector))
    return MetricInterest(entry.key.namespace, pods, histograms=(histogram,))


def _pod_problem(scraped: _ScrapedPod, now: float) -> str:
    """Return why a ready pod's requests are not counted, or ""."""
    pod = scraped.pod
    ready = readiness.condition(pod.status.conditions, "Ready")
    if ready is None or ready.status != "True" or not readiness.pod_active(pod):
        return ""
    if not scrape_annotations.is_scrape_enabled(pod):
        return f'it lacks the annotation {scrape_annotations.SCRAPE}: "true"'
    if scraped.is_new and now < ready.lastTransitionTime.seconds + STARTUP_S:
        return ""
    if now > scraped.reported_at + STALE_S:
        return f'node "{pod.spec.nodeName}" has stopped reporting it'
    return scraped.error


def _labels(objective: _HistogramObjective) -> SeriesLabels:
    metadata = objective.message.metadata
    return SeriesLabels(metadata.namespace, slo.KIND, metadata.name, metadata.namespace)


def _advance(
    objective: _HistogramObjective, scraped: _ScrapedPod, totals: HistogramTotals, now: float
) -> Iterator[FinishedRequests]:
    """Record a pod's totals, and yield their increase if there is one."""
    scraped.reported_at, scraped.error = now, totals.error
    previous = scraped.counted
    is_valid = len(totals.bounds_s) == len(totals.succeeded) and all(
        bound >= 0 for bound in totals.bounds_s
    )
    if not (totals.epoch_us and is_valid):
        return
    if previous is None and scraped.is_new:
        previous = HistogramTotals(
            epoch_us=totals.epoch_us, scraped_ms=totals.scraped_ms - INTERVAL_MS
        )
    is_comparable = previous is not None and previous.epoch_us == totals.epoch_us
    # A copy, because a part of a message keeps the memory of the whole report.
    scraped.counted = HistogramTotals.FromString(totals.SerializeToString())
    if previous is None or not is_comparable:
        return
    failed = max(totals.failed - previous.failed, 0)
    if not failed and totals.succeeded == previous.succeeded:
        return
    latency_ms = objective.latency_ms
    succeeded = _by_duration(totals, latency_ms) - _by_duration(previous, latency_ms)
    if succeeded or failed:
        metadata = scraped.pod.metadata
        owner = owners.controller_of(metadata)
        labels = _labels(objective)._replace(
            controller=f"{owner.kind}/{owner.name}" if owner else "",
            revision=metadata.labels.get(history.LABEL, ""),
        )
        period_s = max(totals.scraped_ms - previous.scraped_ms, 1) / 1000
        yield FinishedRequests(labels, now - period_s, now, succeeded, failed)


def _edges(bounds_s: Iterable[float]) -> Iterator[tuple[float, float]]:
    """Yield each bucket's lower and upper bound in milliseconds."""
    lower_ms = 0.0
    for bound_s in bounds_s:
        upper_ms = round(bound_s * 1000, 6) if bound_s <= _BOUND_S_MAX else math.inf
        yield lower_ms, upper_ms
        lower_ms = lower_ms if upper_ms == math.inf else upper_ms


def _by_duration(totals: HistogramTotals, latency_ms: int | None) -> Counter[int]:
    """Return the successes by the upper bound of their bucket.

    The bucket around the latency is divided in proportion, as Prometheus' `histogram_fraction`
    does. Dividing totals instead of increases keeps rounding errors from adding up.
    """
    durations: Counter[int] = Counter()
    for (lower_ms, upper_ms), count in zip(_edges(totals.bounds_s), totals.succeeded, strict=True):
        if upper_ms == math.inf:
            durations[max(math.floor(lower_ms), latency_ms or 0) + 1] += count
            continue
        in_time = 0
        if latency_ms is not None and lower_ms < latency_ms < upper_ms:
            in_time = round(count * (latency_ms - lower_ms) / (upper_ms - lower_ms))
            durations[latency_ms] += in_time
        durations[math.ceil(upper_ms)] += count - in_time
    return durations
