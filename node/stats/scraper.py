"""Scrape the Prometheus metrics that autoscalers need, with one request to each pod's address.

Counters are reported as a rate per second over the last few scrapes, and other metrics as their
current value.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, NamedTuple

import h11

from holdfast.api.objects import scrape_annotations
from holdfast.node.prober.httpget import ProbeRequest, describe_error
from holdfast.node.stats import exposition
from holdfast.node.stats.exposition import MetricQuery, MetricSum
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

EVERY_S = 5.0
TIMEOUT_S = 3.0
CONCURRENCY = 8
"""How many pods are scraped at once."""
BODY_BYTES_MAX = 4 << 20
ERROR_CHARACTERS_MAX = 300
"""Error messages are truncated, because the pod may control part of them."""
READINGS = 4
"""The number of scrapes over which a rate is averaged."""
AGENT = "holdfast-autoscaler/1.0"
"""The User-Agent header of scrape requests."""


class ScrapeTarget(NamedTuple):
    """A pod and the metrics to scrape from it."""

    pod: core.Pod
    ip: str
    metrics: frozenset[MetricQuery]


class ScrapeResult(NamedTuple):
    """The result of a pod's last scrape. `trouble` is the error, or "" on success."""

    values: Mapping[MetricQuery, float] = {}
    trouble: str = ""


class MetricsScraper:
    """Scrapes pods and keeps their recent readings. `clock` must be monotonic."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.results: Mapping[str, ScrapeResult] = {}
        """The latest results by pod UID."""
        self._clock = clock
        self._readings: dict[str, deque[tuple[float, Mapping[MetricQuery, MetricSum]]]] = {}

    async def scrape(self, targets: Mapping[str, ScrapeTarget]) -> None:
        """Scrape all targets once, and drop the readings of pods that are no longer targets.

        `targets` is keyed by pod UID.
        """
        for uid in self._readings.keys() - targets.keys():
            del self._readings[uid]
        gate = asyncio.Semaphore(CONCURRENCY)

        async def scrape_pod(uid: str, target: ScrapeTarget) -> ScrapeResult:
            async with gate:
                return await self._scrape_pod(uid, target)

        results = await asyncio.gather(*map(scrape_pod, targets, targets.values()))
        self.results = dict(zip(targets, results, strict=True))

    async def _scrape_pod(self, uid: str, target: ScrapeTarget) -> ScrapeResult:
        try:
            sums = await read(scrape_annotations.url(target.pod, target.ip), target.metrics)
        except ValueError as error:
            return ScrapeResult(trouble=str(error)[:ERROR_CHARACTERS_MAX])
        readings = self._readings.setdefault(uid, deque(maxlen=READINGS))
        readings.append((self._clock(), sums))
        values = {metric: _value(metric, readings) for metric in sums}
        return ScrapeResult(
            {metric: value for metric, value in values.items() if value is not None}
        )


def _value(
    metric: MetricQuery, readings: deque[tuple[float, Mapping[MetricQuery, MetricSum]]]
) -> float | None:
    """Return a gauge's value or a counter's rate, or None if the rate needs another reading."""
    newest_at, newest = readings[-1]
    latest = newest[metric]
    if not latest.is_counter:
        return latest.value
    rise, start_at = 0.0, newest_at
    later = latest.value
    for earlier_at, sums in reversed(list(readings)[:-1]):
        if metric not in sums:
            break
        earlier = sums[metric].value
        # A lower value means that the counter was reset.
        rise += later - earlier if later >= earlier else later
        later, start_at = earlier, earlier_at
    return rise / (newest_at - start_at) if newest_at > start_at else None


async def read(url: str, metrics: Collection[MetricQuery]) -> Mapping[MetricQuery, MetricSum]:
    """Fetch and parse the metrics at a URL. Raises ValueError with the cause of a failure."""
    text = await fetch(url)
    try:
        return await asyncio.to_thread(exposition.parse_sums, text, metrics)
    except Exception as error:  # The parser may raise anything on untrusted text.
        raise ValueError(f"{url}: not Prometheus' text format: {error}") from None


async def fetch(url: str) -> str:
    """Return the text at a URL. Raises ValueError with the cause of a failure."""
    exchange = ProbeRequest(url, (), AGENT, BODY_BYTES_MAX)
    try:
        async with concurrency.timeout(TIMEOUT_S):
            await exchange.run()
    except TimeoutError:
        raise ValueError(f"{url}: no answer within {TIMEOUT_S:g} s") from None
    except OSError as error:
        raise ValueError(f"{url}: {describe_error(error)}") from None
    except h11.ProtocolError as error:
        raise ValueError(f"{url}: the answer is not HTTP: {error}") from None
    if exchange.code != 200:
        raise ValueError(f"{url}: answered with status {exchange.code}")
    if len(exchange.body) >= BODY_BYTES_MAX:
        raise ValueError(f"{url}: more than {BODY_BYTES_MAX >> 20} MiB")
    return exchange.body.decode(errors="replace")
