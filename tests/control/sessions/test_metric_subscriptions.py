"""Tests for metric subscriptions: what is sent to each node, and how its samples are read.

With a subscription, the autoscaler asks the nodes that run its target's pods to report metrics.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node. It sends a node its subscriptions in a `Follow` message,
and the node reports its samples in `Followed` messages. `NOTHING` is the empty `Follow`, and a
`Beat` is a heartbeat.
"""

from __future__ import annotations

from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1 import usage_pb2
from holdfast.control.sessions.metric_subscriptions import (
    INTERVAL_MS,
    NODES_PER_INTERVAL,
    NOTHING,
    CustomMetric,
    MetricInterest,
    MetricSubscription,
    MetricSubscriptions,
)
from holdfast.control.sessions.pod_metrics import USAGE_S, NodeMetricsCache, PodMetricsSample
from tests.control.sessions.conftest import Control, hello
from tests.support.async_waiting import until

WEB = MetricInterest("default", "app=web", (CustomMetric("jobs", "state=waiting"),), usage=True)
QUEUE = MetricInterest("default", "", (CustomMetric("jobs"),))


def subscription_on(*nodes: str, interest: MetricInterest = WEB) -> MetricSubscription:
    """Return a subscription on these nodes to the metrics that `interest` describes."""
    return MetricSubscription((interest,), frozenset(nodes))


def test_each_node_gets_its_own_subscriptions_and_only_on_change() -> None:
    subscriptions = MetricSubscriptions()
    subscriptions.subscribe("a", subscription_on("n1", "n2"))
    subscriptions.subscribe("b", subscription_on("n2", interest=QUEUE))
    first, second = subscriptions.message_for("n1"), subscriptions.message_for("n2")
    assert [interest.pods for interest in first.interests] == ["app=web"]
    assert [interest.pods for interest in second.interests] == ["app=web", ""]
    assert subscriptions.message_for("n3") is NOTHING
    subscriptions.subscribe("a", subscription_on("n1", "n2"))
    assert (
        subscriptions.message_for("n1") is first,
        subscriptions.message_for("n2") is second,
    ) == (True, True)
    subscriptions.subscribe("a", subscription_on("n1"))
    subscriptions.subscribe("b", MetricSubscription())
    assert (
        subscriptions.message_for("n1") == first,
        subscriptions.message_for("n2") is NOTHING,
    ) == (
        True,
        True,
    )


def test_interval_grows_with_the_number_of_nodes() -> None:
    subscriptions = MetricSubscriptions()
    subscriptions.subscribe("a", subscription_on(*map(str, range(NODES_PER_INTERVAL))))
    assert subscriptions.message_for("1").interval_ms == INTERVAL_MS
    subscriptions.subscribe("b", subscription_on("one more"))
    assert subscriptions.message_for("1").interval_ms == 2 * INTERVAL_MS
    subscriptions.subscribe("b", MetricSubscription())
    assert subscriptions.message_for("1").interval_ms == INTERVAL_MS


def test_regular_usage_report_is_used_without_a_subscribed_sample() -> None:
    """A sample's `since` and a report's `since_ms` are Unix times: when the period began."""
    now_s = 100.0
    cache, usage = NodeMetricsCache(), usage_pb2.PodUsage(uid="a")
    assert cache.of("a", now_s) is None
    cache.set_usage(usage_pb2.NodeUsage(pods=[usage]))
    assert cache.of("a", now_s) == PodMetricsSample(since=now_s - USAGE_S, usage=usage)
    cache.set_subscribed(usage_pb2.Followed(pods=[{"usage": {"uid": "b"}, "since_ms": 1500}]))
    assert cache.of("b", now_s) == PodMetricsSample(since=1.5, usage=usage_pb2.PodUsage(uid="b"))
    # The subscription's report does not include pod "a" yet, so the regular report is still used.
    assert cache.of("a", now_s) == PodMetricsSample(since=now_s - USAGE_S, usage=usage)


async def test_subscription_is_sent_in_reply_to_the_next_node_message(control: Control) -> None:
    control.sessions.subscribe_metrics("web", subscription_on("n1"))
    reporters: list[str] = []
    control.sessions.observe_pod_metrics(lambda node, _report: reporters.append(node))
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        assert (await call.read()).HasField("welcome")
        await call.write(wire.NodeMessage(beat=wire.Beat(sequence=1)))
        subscription = (await call.read()).follow
        assert subscription == usage_pb2.Follow(
            interval_ms=INTERVAL_MS,
            interests=[
                {
                    "namespace": "default",
                    "pods": "app=web",
                    "metrics": [{"name": "jobs", "selector": "state=waiting"}],
                    "usage": True,
                }
            ],
        )
        report = usage_pb2.FollowedPod(usage={"uid": "a"}, since_ms=7000)
        report.values.add(metric=subscription.interests[0].metrics[0], value=3.5)
        await call.write(wire.NodeMessage(followed=usage_pb2.Followed(pods=[report])))
        await until(lambda: control.sessions.pod_metrics("n1", "a", 0.0) is not None)
        pod_metrics = control.sessions.pod_metrics("n1", "a", 0.0)
        assert pod_metrics is not None
        assert reporters == ["n1"]
        assert (pod_metrics.since, pod_metrics.values) == (
            7.0,
            {CustomMetric("jobs", "state=waiting"): 3.5},
        )
        control.sessions.subscribe_metrics("web", MetricSubscription())
        await call.write(wire.NodeMessage(beat=wire.Beat(sequence=2)))
        assert (await call.read()).follow == NOTHING
        await call.done_writing()
    await until(lambda: control.sessions.pod_metrics("n1", "a", 0.0) is None)
