"""Report frequent metrics for the pods that autoscalers monitor.

The control plane's leader subscribes to these pods with a Follow message, and the node reports them
in Followed messages.

The reporter is idle without subscriptions. One pass reads three small files per container. Rates
are averages over up to WINDOW_S. For a pod that has just become ready they cover only the time
since then, because its startup cost says nothing about its load.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import structlog

from holdfast.api import selectors
from holdfast.api.errors import ApiError
from holdfast.api.objects import scrape_annotations
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle, SandboxState
from holdfast.node.stats import counters, scraper
from holdfast.node.stats.counters import PodCounters, StatsSample, UsageCounters
from holdfast.node.stats.exposition import MetricQuery
from holdfast.node.stats.histograms import HistogramQuery, HistogramScraper, HistogramTarget
from holdfast.node.stats.scraper import MetricsScraper, ScrapeResult, ScrapeTarget

WINDOW_S = 10.0
"""The longest window over which rates are averaged."""
FIRST_S = 1.0
"""The delay between the first two samples, since rates need two."""
INTERVAL_S_MIN = 0.5

log = structlog.get_logger()

Count = Callable[[Sequence[PodMachine]], Awaitable[Mapping[str, PodCounters]]]
"""Returns the cumulative counters of some pods by UID. It may raise OSError or ValueError."""


class MetricsSubscription(NamedTuple):
    """A subscription from the leader: which pods, which metrics, and whether to report usage."""

    namespace: str
    pods: selectors.LabelSelector
    metrics: frozenset[MetricQuery]
    usage: bool
    histograms: frozenset[HistogramQuery] = frozenset()


class SubscribedPod(NamedTuple):
    """A pod that matches a subscription, the metrics to scrape, and whether to report its usage."""

    machine: PodMachine
    """The pod's state machine, which holds its Pod object and its state on this node."""
    metrics: frozenset[MetricQuery]
    usage: bool
    histograms: frozenset[HistogramQuery] = frozenset()


class SubscriptionReporter:
    """Reports on subscribed pods. Start `run` as a task.

    `machines` holds each pod's state machine by UID. `count` reads the pods' cgroup counters, and
    `report` receives each report.
    """

    def __init__(
        self,
        machines: Mapping[str, PodMachine],
        clock: Callable[[], float],
        count: Count,
        report: Callable[[wire.Followed], None],
    ) -> None:
        self._machines = machines
        self._clock = clock
        self._count = count
        self._report = report
        self._subscriptions: tuple[MetricsSubscription, ...] = ()
        self._interval_s = 0.0
        # Set while there are subscriptions. All loops wait for it.
        self._has_subscriptions = asyncio.Event()
        self._readings: deque[StatsSample] = deque()  # The samples of the last WINDOW_S.
        self._scraper = MetricsScraper(clock)
        self._histograms = HistogramScraper(clock)

    def subscribe(self, follow: wire.Follow) -> None:
        """Replace the subscriptions with those in `follow`, which is empty when a session ends."""
        self._subscriptions = parse_subscriptions(follow)
        self._interval_s = max(INTERVAL_S_MIN, follow.interval_ms / 1000)
        if self._subscriptions:
            self._has_subscriptions.set()
        else:
            self._has_subscriptions.clear()
            self._readings.clear()

    async def run(self) -> None:
        """Measure and scrape forever."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep_measuring())
            group.create_task(self._keep_scraping())
            group.create_task(self._keep_scraping_histograms())

    async def _keep_measuring(self) -> None:
        while True:
            await self._has_subscriptions.wait()
            first = not self._readings
            await self.measure()
            await asyncio.sleep(FIRST_S if first else self._interval_s)

    async def _keep_scraping(self) -> None:
        while True:
            await self._has_subscriptions.wait()
            await self._scraper.scrape(dict(self._scrape_targets()))
            await asyncio.sleep(max(self._interval_s, scraper.EVERY_S))

    async def _keep_scraping_histograms(self) -> None:
        while True:
            await self._has_subscriptions.wait()
            await self.scrape_histograms()
            await asyncio.sleep(self._interval_s)

    async def scrape_histograms(self) -> None:
        """Scrape the subscribed histograms once. The next report has the results."""
        wanted = [item for item in self._subscriptions if item.histograms]
        targets = {}
        if wanted:
            targets = {
                pod.machine.uid: HistogramTarget(pod.machine.pod, ip, pod.histograms)
                for pod in select_pods(self._machines, wanted)
                if pod.histograms and (ip := _address_of(pod.machine))
            }
        await self._histograms.scrape(targets)

    async def measure(self) -> None:
        """Take one sample, and send a report if there is an earlier one."""
        now, selected = self._clock(), list(select_pods(self._machines, self._subscriptions))
        try:
            pods = await self._count([pod.machine for pod in selected if pod.usage])
        except (OSError, ValueError) as error:
            log.warning("failed to measure subscribed pods", why=str(error))
            return
        while self._readings and self._readings[0].at < now - WINDOW_S - self._interval_s / 2:
            self._readings.popleft()
        self._readings.append(StatsSample(now, UsageCounters(), pods))
        if len(self._readings) > 1:
            reported = map(self._pod_report, selected)
            at_ms = round(now * 1000)
            self._report(wire.Followed(at_ms=at_ms, pods=reported, scrapes_histograms=True))

    def _pod_report(self, subscribed: SubscribedPod) -> wire.FollowedPod:
        uid = subscribed.machine.uid
        scraped = self._scraper.results.get(uid, ScrapeResult())
        report = wire.FollowedPod(trouble=scraped.trouble, histograms=self._histograms.totals(uid))
        report.usage.uid = uid
        for metric, value in scraped.values.items():
            report.values.add(value=value).metric.MergeFrom(wire.Metric(**metric._asdict()))
        if uid in self._readings[-1].pods:
            before = self._baseline(subscribed.machine)
            newest = _pod_sample(uid, self._readings[-1])
            report.usage.CopyFrom(counters.usage(before, newest).pods[0])
            report.since_ms = round((before.at if before else subscribed.machine.started_at) * 1000)
        return report

    def _baseline(self, machine: PodMachine) -> StatsSample | None:
        """Return the sample from which rates are averaged, or None to use the pod's start."""
        status, changed_at = machine.conditions.get("Ready", ("", 0))
        samples = [sample for sample in list(self._readings)[:-1] if machine.uid in sample.pods]
        ready_by = changed_at + 1  # The transition time is rounded down to a whole second.
        ready = [sample for sample in samples if status == "True" and sample.at >= ready_by]
        first = next(iter(ready or samples), None)
        return None if first is None else _pod_sample(machine.uid, first)

    def _scrape_targets(self) -> Iterator[tuple[str, ScrapeTarget]]:
        for machine, metrics, *_ in select_pods(self._machines, self._subscriptions):
            if metrics and (ip := _address_of(machine)):
                yield machine.uid, ScrapeTarget(machine.pod, ip, metrics)


def _address_of(machine: PodMachine) -> str:
    """Return a pod's address. A host-network pod has no sandbox IP, but has one in its status."""
    return machine.ip or machine.pod.status.podIP


def _pod_sample(uid: str, reading: StatsSample) -> StatsSample:
    """Return a sample reduced to one pod."""
    return StatsSample(reading.at, UsageCounters(), {uid: reading.pods[uid]})


def parse_subscriptions(request: wire.Follow) -> tuple[MetricsSubscription, ...]:
    """Parse the subscriptions, skipping any whose selector this release cannot parse."""
    subscriptions = []
    for interest in request.interests:
        metrics = frozenset(
            MetricQuery(metric.name, metric.selector) for metric in interest.metrics
        )
        histograms = frozenset(
            HistogramQuery(item.name, item.selector, item.errors) for item in interest.histograms
        )
        try:
            for metric in metrics:
                selectors.parse_labels(metric.selector)
            for histogram in histograms:
                selectors.parse_labels(histogram.selector)
                selectors.parse_labels(histogram.errors)
            pods = selectors.parse_labels(interest.pods)
        except ApiError as error:
            log.warning(
                "invalid metrics subscription", namespace=interest.namespace, why=error.message
            )
            continue
        subscriptions.append(
            MetricsSubscription(interest.namespace, pods, metrics, interest.usage, histograms)
        )
    return tuple(subscriptions)


def select_pods(
    machines: Mapping[str, PodMachine], interests: Iterable[MetricsSubscription]
) -> Iterator[SubscribedPod]:
    """Yield the running pods that match a subscription in `interests` and have data to report."""
    for machine in machines.values():
        if (
            machine.lifecycle is not PodLifecycle.LIVE
            or machine.sandbox_state is not SandboxState.READY
        ):
            continue
        meta = machine.pod.metadata
        matching = [
            interest
            for interest in interests
            if interest.namespace == meta.namespace and interest.pods.matches(meta.labels)
        ]
        metrics: frozenset[MetricQuery] = frozenset()
        histograms: frozenset[HistogramQuery] = frozenset()
        if scrape_annotations.is_scrape_enabled(machine.pod):
            histograms = histograms.union(*(interest.histograms for interest in matching))
            metrics = metrics.union(*(interest.metrics for interest in matching))
        usage = any(interest.usage for interest in matching)
        if usage or metrics or histograms:
            yield SubscribedPod(machine, metrics, usage, histograms)
