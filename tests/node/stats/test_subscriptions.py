"""Test the resource usage and scraped Prometheus metrics that a node reports for autoscalers.

The control plane sends its subscriptions in a `Follow` message, each as one `Interest`. The node
reports in `Followed` messages. A scrape result's `trouble` is its error message.
"""

from __future__ import annotations

import asyncio

import pytest

from holdfast.api.objects import scrape_annotations
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.node.stats import exposition
from holdfast.node.stats.exposition import MetricQuery, MetricSum
from holdfast.node.stats.scraper import MetricsScraper, ScrapeTarget
from tests.node.stats.subscriptions import Agent, machine, page, server

PAGE = """# HELP jobs In the queue.
# TYPE jobs gauge
jobs{state="waiting",queue="a"} 3
jobs{state="waiting",queue="b"} 4.5 1700000000000
jobs{state="done"} 900
jobs_other 1
# TYPE requests_total counter
requests_total{code="200"} 40
requests_total{code="500"} 2
# TYPE errors counter
errors 7
# TYPE seconds histogram
seconds_bucket{le="+Inf"} 5
seconds_sum 12
broken NaN
"""
JOBS, WAITING, REQUESTS = (
    MetricQuery("jobs", ""),
    MetricQuery("jobs", "state=waiting"),
    MetricQuery("requests_total", ""),
)


def interest(usage: bool = True, namespace: str = "default", pods: str = "", **metrics: str):
    """Return the control plane's request to subscribe to the usage and metrics of some pods."""
    wanted = [wire.Metric(name=name, selector=selector) for name, selector in metrics.items()]
    message = wire.Interest(namespace=namespace, pods=pods, metrics=wanted, usage=usage)
    return wire.Follow(interval_ms=2000, interests=[message])


async def test_rates_average_ten_seconds_or_the_time_since_ready() -> None:
    agent = Agent(machine("old"), machine("new", ready_at=211))
    agent.subscription.subscribe(interest())
    reports = await agent.measure(200, 202, 204, 206, 208, 210, 212, 214)
    assert (reports["old"].since_ms, reports["new"].since_ms) == (204_000, 212_000)
    assert reports["old"].usage.containers[0].amounts.cpu_micros == 1_000_000
    assert reports["old"].usage.containers[0].amounts.memory_bytes == 5 << 20
    assert agent.reports[-1].at_ms == 214_000
    assert len(agent.reports) == 7  # A rate needs two samples.


async def test_sample_from_the_second_in_which_a_pod_became_ready_is_no_baseline() -> None:
    agent = Agent(machine("new", ready_at=211))
    agent.subscription.subscribe(interest())
    reports = await agent.measure(211.2, 213.2, 215.2)
    assert reports["new"].since_ms == 213_200


async def test_only_subscribed_pods_are_measured() -> None:
    exposing = machine("exposing", scrape="true")
    agent = Agent(machine("a"), machine("b"), machine("c", namespace="other"), exposing)
    agent.subscription.subscribe(interest(pods="app=b"))
    assert list(await agent.measure(200, 202)) == ["b"]
    agent.subscription.subscribe(interest(usage=False, jobs=""))
    assert list(await agent.measure(204, 206)) == ["exposing"]
    assert agent.counted == [["b"], ["b"], [], []]


async def test_invalid_selectors_are_skipped() -> None:
    agent = Agent(machine("a", scrape="true"))
    subscription = interest(pods="app=a")
    subscription.interests.add(namespace="default", pods="app ~ b", usage=True)
    subscription.interests.add(namespace="default").metrics.add(name="jobs", selector="a ~ b")
    agent.subscription.subscribe(subscription)
    assert list(await agent.measure(200, 202)) == ["a"]


async def test_nothing_is_measured_without_a_subscription() -> None:
    agent = Agent(machine())
    running = asyncio.create_task(agent.subscription.run())
    agent.subscription.subscribe(interest())
    await agent.begun.wait()
    agent.subscription.subscribe(wire.Follow())
    count_before = len(agent.counted)
    for _ in range(20):
        await asyncio.sleep(0)
    assert len(agent.counted) == count_before
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


def test_sums_of_series() -> None:
    counter_queries = MetricQuery("seconds_sum", ""), MetricQuery("errors", "")
    wanted = (
        JOBS,
        WAITING,
        REQUESTS,
        MetricQuery("broken", ""),
        MetricQuery("absent", ""),
        *counter_queries,
    )
    assert exposition.parse_sums(PAGE, wanted) == {
        JOBS: MetricSum(907.5, False),
        WAITING: MetricSum(7.5, False),
        REQUESTS: MetricSum(42, True),
        counter_queries[0]: MetricSum(12, True),
        counter_queries[1]: MetricSum(7, True),
    }


@pytest.mark.parametrize("line", ["jobs", "jobs{a=b} 1", 'jobs{a="b 1', "jobs many", 'jobs{a="b"}'])
def test_malformed_line_fails_only_its_own_metric(line: str) -> None:
    with pytest.raises(ValueError, match=r"\w"):
        exposition.parse_sums(f"{line}\nother 1\n", [JOBS])
    assert exposition.parse_sums(f"{line}\nother 1\n", [MetricQuery("other", "")])


@pytest.mark.parametrize(
    ("given_annotations", "url"),
    [
        ({}, "http://10.0.0.9:80/metrics"),
        (
            {"port": "9102", "path": "/stats?format=prometheus"},
            "http://10.0.0.9:9102/stats?format=prometheus",
        ),
        ({"scheme": "https", "path": "m"}, "https://10.0.0.9:80/m"),
    ],
)
def test_scrape_url_from_annotations(given_annotations: dict[str, str], url: str) -> None:
    assert scrape_annotations.url(machine(**given_annotations).pod, "10.0.0.9") == url


@pytest.mark.parametrize(
    "given_annotations", [{"port": "http"}, {"port": "0"}, {"port": "²"}, {"scheme": "ftp"}]
)
def test_invalid_scrape_annotations(given_annotations: dict[str, str]) -> None:
    with pytest.raises(ValueError, match=r"the annotation prometheus\.io/"):
        scrape_annotations.url(machine(**given_annotations).pod, "10.0.0.9")


async def test_counters_are_reported_as_rates() -> None:
    now = iter((0.0, 5.0, 10.0, 15.0))
    scraper = MetricsScraper(lambda: next(now))
    texts = [f"# TYPE requests_total counter\nrequests_total {n}\njobs 4\n" for n in (100, 150, 20)]
    async with server(*map(page, texts)) as port:
        pod_machine = machine(scrape="true", port=str(port))
        targets = {"a": ScrapeTarget(pod_machine.pod, pod_machine.ip, frozenset({JOBS, REQUESTS}))}
        samples = []
        for _ in texts:
            await scraper.scrape(targets)
            samples.append(scraper.results["a"].values)
    # The first scrape gives no rate. The counter is reset before the third, so the rate is then
    # (50 + 20) / 10 s.
    assert samples == [{JOBS: 4}, {JOBS: 4, REQUESTS: 10}, {JOBS: 4, REQUESTS: 7}]
    await scraper.scrape({})
    assert scraper.results == {}


@pytest.mark.parametrize(
    ("answer", "expected_error"),
    [
        (b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "answered with status 404"),
        (page("jobs many\n"), "not Prometheus' text format"),
        (page("#" * (4 << 20)), "more than 4 MiB"),
        (b"hello\r\n\r\n", "the answer is not HTTP"),
    ],
)
async def test_scrape_errors_are_reported(answer: bytes, expected_error: str) -> None:
    scraper = MetricsScraper(lambda: 0.0)
    async with server(answer) as port:
        pod_machine = machine(port=str(port))
        await scraper.scrape(
            {"a": ScrapeTarget(pod_machine.pod, pod_machine.ip, frozenset({JOBS}))}
        )
    assert expected_error in scraper.results["a"].trouble
    await scraper.scrape({"a": ScrapeTarget(pod_machine.pod, pod_machine.ip, frozenset({JOBS}))})
    assert scraper.results["a"].trouble.endswith("connection refused")
