"""Pods' histograms, from the text that an agent scrapes to the requests on the leader."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from holdfast.api.features.objectives import slo
from holdfast.api.rpc.v1.usage_pb2 import Followed
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.gateway.traffic.histograms import (
    STALE_S,
    STARTUP_S,
    HistogramCollector,
)
from holdfast.control.sessions.metric_subscriptions import MetricSubscriptions
from holdfast.node.stats.exposition import parse_buckets
from holdfast.node.stats.histograms import HistogramAccumulator, HistogramQuery
from tests.node.stats.subscriptions import Agent, machine, page, server
from tests.support.objects import pod
from tests.support.world import World

QUERY = HistogramQuery("seconds", "path!=health", "code=500")
KEY = ReconcileKey("default", "web")


def text(fast: int, medium: int = 0, slow: int = 0, labels: str = 'code="200"') -> str:
    counts = {"0.1": fast, "0.2": fast + medium, "+Inf": fast + medium + slow}
    return "".join(f'seconds_bucket{{{labels},le="{le}"}} {n}\n' for le, n in counts.items())


class MeasuredCluster:
    """An objective, a leader, and the agent of the node "n1"."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.succeeded: Counter[int] = Counter()
        self.failed = 0
        self.accumulators: dict[str, HistogramAccumulator] = {}
        self.collector = HistogramCollector(lambda: None)

    async def change_leader(self) -> None:
        self.collector = HistogramCollector(lambda: None)
        self.world.start(self.collector)
        await self.world.settle()

    async def add_pod(self, name: str, scrape: str = "true") -> None:
        tree = pod(name, {"app": "web"}, nodeName="n1")
        tree["metadata"]["annotations"] = {"prometheus.io/scrape": scrape}
        await self.world.create("pods", tree)
        await self.world.settle()

    def scrape(self, name: str, body: str, *, is_lost: bool = False) -> None:
        self.world.now += 2
        accumulator = self.accumulators.setdefault(name, HistogramAccumulator(QUERY))
        accumulator.add(parse_buckets(body, QUERY.name) or {}, self.world.now)
        usage = {"uid": self.world.get("pods", name).metadata.uid}
        if not is_lost:
            pods: Any = [{"usage": usage, "histograms": [accumulator.totals]}]
            self.receive(Followed(pods=pods, scrapes_histograms=True))

    def receive(self, report: Followed, node: str = "n1") -> None:
        for finished in self.collector.add_report(node, report, self.world.now):
            assert finished.labels[:5] == ("default", slo.KIND, "web", "default", "")
            self.succeeded.update(finished.succeeded)
            self.failed += finished.failed

    def problem(self) -> str:
        return self.collector.problem(*KEY[:2], self.world.now)


async def measured(latency: str = "200ms", seed: int = 1) -> MeasuredCluster:
    world = await World(seed).boot()
    await world.node()
    spec = {"percent": "99%", "latency": latency, "selector": {"app": "web"}}
    metadata = {"name": "web", "namespace": "default"}
    await world.create(
        slo.RESOURCE, {"metadata": metadata, "spec": {**spec, "histogram": QUERY._asdict()}}
    )
    cluster = MeasuredCluster(world)
    await cluster.change_leader()
    return cluster


async def test_increases_are_counted_once() -> None:
    cluster = await measured()
    await cluster.add_pod("a")
    errors, health = text(2, labels='code="500"'), text(9, labels='path="health"')
    cluster.scrape("a", text(5, 1) + errors + health)  # A new pod counts from zero.
    cluster.scrape("a", text(7, 1, 1), is_lost=True)
    cluster.scrape("a", text(1) + errors)  # One series was reset, and one has returned.
    assert (cluster.succeeded, cluster.failed) == ({100: 8, 200: 1, 201: 1}, 2)
    cluster.accumulators.clear()  # The agent restarts.
    cluster.scrape("a", text(1))
    cluster.scrape("a", text(2))
    await cluster.change_leader()
    cluster.scrape("a", text(2))
    cluster.scrape("a", text(3))
    assert cluster.succeeded[100] == 10


async def test_a_huge_bound_counts_as_infinity() -> None:
    cluster = await measured()
    await cluster.add_pod("a")
    cluster.scrape("a", text(1, 2, 3).replace('le="0.2"', 'le="1.7e308"'))
    assert cluster.succeeded == {100: 1, 201: 5}


@pytest.mark.parametrize("seed", range(10))
async def test_no_order_of_failures_counts_a_request_twice(seed: int) -> None:
    cluster, rng = await measured(seed=seed), random.Random(seed)
    await cluster.add_pod("a")
    served = counter = 0
    for _ in range(60):
        event = rng.choice(["leader", "agent", "container", "labels", "lost", *["none"] * 5])
        if event == "leader":
            await cluster.change_leader()
        elif event == "agent":
            cluster.accumulators.clear()
        elif event == "container":
            counter = 0
        for value in ("other", "web") if event == "labels" else ():
            await cluster.world.change(
                "pods", "a", lambda item, app=value: item.metadata.labels.update({"app": app})
            )
        requests = rng.randrange(5)
        served, counter = served + requests, counter + requests
        cluster.scrape("a", text(counter), is_lost=event == "lost")
        assert cluster.succeeded.total() <= served
    cluster.scrape("a", text(counter))
    counted = cluster.succeeded.total()
    cluster.scrape("a", text(counter + 7))
    assert cluster.succeeded.total() == counted + 7


async def test_a_latency_inside_a_bucket_is_interpolated() -> None:
    cluster = await measured("125ms")
    await cluster.add_pod("a")
    for count in range(1, 41):
        cluster.scrape("a", text(0, count))
    assert cluster.succeeded == {125: 10, 200: 30}
    assert "interpolated between 100ms and 200ms" in cluster.collector.note(*KEY[:2])


async def test_problems_are_explained_and_announced() -> None:
    cluster = await measured()
    await cluster.add_pod("a")
    assert not cluster.problem()
    cluster.world.now += STARTUP_S + 1
    cluster.receive(Followed())
    assert 'pod "a": it has not been scraped yet' in cluster.problem()
    changes = [len(list(cluster.collector.take_changes(cluster.world.now))) for _ in range(2)]
    assert changes == [1, 0]
    cluster.scrape("a", text(1))
    assert not cluster.problem()
    cluster.world.now += STALE_S + 1
    assert "has stopped reporting" in cluster.problem()
    await cluster.add_pod("b", scrape="false")
    await cluster.world.delete("pods", "a")
    await cluster.world.settle()
    assert 'pod "b": it lacks the annotation prometheus.io/scrape' in cluster.problem()
    await cluster.world.delete(slo.RESOURCE, "web")
    await cluster.world.settle()
    assert cluster.collector.is_idle


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        (text(3), ""),
        ("other 1\n", 'there is no histogram "seconds"'),
        ('seconds_bucket{le="1"} 1\n', 'no bucket with le="+Inf"'),
        ('seconds_bucket{le="+Inf"} NaN\n', "invalid bound or count"),
        (text(3, -1), "not cumulative"),
    ],
)
async def test_an_agent_scrapes_what_the_leader_subscribes_to(body: str, problem: str) -> None:
    cluster = await measured()
    await cluster.add_pod("web")
    subscriptions = MetricSubscriptions()
    decision = cluster.collector.reconcile(cluster.world.cache, KEY, cluster.world.now)
    assert decision.subscription is not None
    subscriptions.subscribe(KEY, decision.subscription)
    async with server(page(body)) as port:
        agent = Agent(machine("web", scrape="true", port=str(port)))
        agent.subscription.subscribe(subscriptions.message_for("n1"))
        await agent.subscription.scrape_histograms()
    reported = (await agent.measure(200, 202))["web"]
    reported.usage.uid = cluster.world.get("pods", "web").metadata.uid
    cluster.world.now += STARTUP_S + 1
    cluster.receive(agent.reports[-1], "another-node")
    assert not cluster.succeeded
    cluster.receive(agent.reports[-1])
    assert problem in cluster.problem()
    assert cluster.succeeded == ({} if problem else {100: 3})
