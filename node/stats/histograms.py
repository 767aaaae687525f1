"""Scrape the histograms of request durations that ServiceLevelObjectives name.

Resets are detected for each series, and the node reports totals that never decrease. A report that
is lost or repeated therefore changes nothing about what the leader counts.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.objects import scrape_annotations
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.node.stats import exposition, scraper

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.stats.exposition import SeriesKey

BOUNDS_MAX = 200
"""The most different upper bounds in one histogram."""


class HistogramQuery(NamedTuple):
    """A requested histogram. `wire.HistogramSelector` describes the fields."""

    name: str
    selector: str
    errors: str


class HistogramTarget(NamedTuple):
    """A pod and the histograms to scrape from it."""

    pod: core.Pod
    ip: str
    queries: frozenset[HistogramQuery]


class HistogramAccumulator:
    """Adds up the increases of one histogram of one pod."""

    def __init__(self, query: HistogramQuery) -> None:
        self.totals = wire.HistogramTotals(histogram=wire.HistogramSelector(**query._asdict()))
        self._selector = selectors.parse_labels(query.selector)
        self._errors = selectors.parse_labels(query.errors) if query.errors else None
        self._previous: dict[SeriesKey, dict[float, int]] = {}
        """Includes the series that have vanished, which may return with their old counts."""
        self._succeeded: Counter[float] = Counter()

    def add(self, series: Mapping[SeriesKey, Mapping[float, int]], now: float) -> None:
        """Add a scrape's cumulative buckets. Raises ValueError if they cannot be used."""
        selected = {
            key: _per_bucket(buckets)
            for key, buckets in series.items()
            if self._selector.matches(dict(key))
        }
        bounds = {bound for buckets in selected.values() for bound in buckets}
        if len(bounds) > BOUNDS_MAX:
            raise ValueError(f"the histogram has more than {BOUNDS_MAX} buckets")
        totals = self.totals
        if (
            not totals.epoch_us
            or (self._succeeded and not bounds.issubset(self._succeeded))
            or len(self._previous.keys() | selected.keys()) > exposition.SERIES_MAX
            or self._succeeded.total() + totals.failed > exposition.COUNT_MAX
        ):
            totals.epoch_us, totals.failed = max(round(now * 1e6), totals.epoch_us + 1), 0
            self._previous, self._succeeded = {}, Counter()
        self._succeeded.update(dict.fromkeys(bounds, 0))
        for key, buckets in selected.items():
            previous, self._previous[key] = self._previous.get(key, {}), buckets
            if any(buckets.get(bound, 0) < count for bound, count in previous.items()):
                previous = {}  # The counters were reset.
            increase = {bound: count - previous.get(bound, 0) for bound, count in buckets.items()}
            if self._errors is not None and self._errors.matches(dict(key)):
                totals.failed += sum(increase.values())
            else:
                self._succeeded.update(increase)
        totals.bounds_s[:] = sorted(self._succeeded)
        totals.succeeded[:] = [self._succeeded[bound] for bound in totals.bounds_s]
        totals.scraped_ms, totals.error = round(now * 1000), ""


def _per_bucket(cumulative: Mapping[float, int]) -> dict[float, int]:
    if math.inf not in cumulative:
        raise ValueError('the histogram has no bucket with le="+Inf"')
    counts, below = {}, 0
    for bound, count in sorted(cumulative.items()):
        if count < below:
            raise ValueError("the histogram's buckets are not cumulative")
        counts[bound], below = count - below, count
    return counts


class HistogramScraper:
    """Scrapes pods and keeps their totals. `clock` returns Unix seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._pods: dict[str, dict[HistogramQuery, HistogramAccumulator]] = {}  # by UID

    def totals(self, uid: str) -> list[wire.HistogramTotals]:
        """Return the totals of those histograms of a pod whose first scrape has ended."""
        all_totals = (accumulator.totals for accumulator in self._pods.get(uid, {}).values())
        return [totals for totals in all_totals if totals.epoch_us or totals.error]

    async def scrape(self, targets: Mapping[str, HistogramTarget]) -> None:
        """Scrape the targets, which are keyed by pod UID, and forget all other pods."""
        self._pods = {
            uid: {
                query: self._pods.get(uid, {}).get(query) or HistogramAccumulator(query)
                for query in target.queries
            }
            for uid, target in targets.items()
        }
        gate = asyncio.Semaphore(scraper.CONCURRENCY)

        async def scrape_pod(uid: str, target: HistogramTarget) -> None:
            async with gate:
                await self._scrape_pod(target, self._pods[uid])

        await asyncio.gather(*(scrape_pod(uid, target) for uid, target in targets.items()))

    async def _scrape_pod(
        self, target: HistogramTarget, accumulators: Mapping[HistogramQuery, HistogramAccumulator]
    ) -> None:
        try:
            url = scrape_annotations.url(target.pod, target.ip)
            text = await scraper.fetch(url)
        except ValueError as error:
            for accumulator in accumulators.values():
                accumulator.totals.error = str(error)[: scraper.ERROR_CHARACTERS_MAX]
            return
        for query, accumulator in accumulators.items():
            try:
                series = await asyncio.to_thread(exposition.parse_buckets, text, query.name)
                if series is not None:
                    accumulator.add(series, self._clock())
                    continue
                problem = f'there is no histogram "{query.name}"'
            except Exception as error:  # The parser may raise anything on untrusted text.
                problem = str(error) or "not Prometheus' text format"
            accumulator.totals.error = f"{url}: {problem}"[: scraper.ERROR_CHARACTERS_MAX]
