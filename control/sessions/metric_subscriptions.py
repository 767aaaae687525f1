"""Tracks which pods' metrics the autoscalers need, so that nodes report them every few seconds.

A controller sets its subscription under a key. When a node's subscriptions change, the leader sends
them over that node's session (its long-lived gRPC stream), in reply to the node's next message. A
node receives only the subscriptions that concern its own pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.system.structures import multimaps

INTERVAL_MS = 2000
NODES_PER_INTERVAL = 500
"""The interval grows by `INTERVAL_MS` per this many reporting nodes.

The leader then receives at most 250 reports a second.
"""

NOTHING = wire.Follow()
"""The empty subscription. `Follow` is the message that lists the metrics a node must report."""


class CustomMetric(NamedTuple):
    """A metric that pods expose."""

    name: str
    selector: str = ""
    """A label selector over the metric's series, as text."""


class RequestHistogram(NamedTuple):
    """A histogram of request durations that pods expose. `wire.HistogramSelector` describes it."""

    name: str
    selector: str
    errors: str


class MetricInterest(NamedTuple):
    """A set of pods in one namespace, and the metrics that are wanted from them."""

    namespace: str
    pods: str = ""
    """A label selector, as text."""
    metrics: tuple[CustomMetric, ...] = ()
    usage: bool = False
    """Whether their CPU and memory usage is wanted too."""
    histograms: tuple[RequestHistogram, ...] = ()


class MetricSubscription(NamedTuple):
    """The metrics that a controller needs for one key."""

    interests: tuple[MetricInterest, ...] = ()
    nodes: frozenset[str] = frozenset()
    """The nodes on which the pods run."""


class MetricSubscriptions:
    """All metric subscriptions of one leader term."""

    def __init__(self) -> None:
        self._wanted: dict[object, MetricSubscription] = {}
        self._nodes: dict[str, dict[object, tuple[MetricInterest, ...]]] = {}
        self._messages: dict[str, wire.Follow] = {}  # cached until something changes
        self._interval_ms = INTERVAL_MS

    def subscribe(self, key: object, subscription: MetricSubscription) -> None:
        """Replace a key's subscription. A subscription without nodes removes it."""
        before = self._wanted.get(key, MetricSubscription())
        if subscription == before:
            return
        self._wanted[key] = subscription
        if not subscription.nodes:
            del self._wanted[key]
        for node in before.nodes - subscription.nodes:
            multimaps.discard(self._nodes, node, key)
        for node in subscription.nodes:
            self._nodes.setdefault(node, {})[key] = subscription.interests
        self._invalidate_messages(before.nodes | subscription.nodes)

    def message_for(self, node: str) -> wire.Follow:
        """Return the message for a node. The same object is returned until it changes."""
        message = self._messages.get(node)
        if message is None:
            wanted = self._nodes.get(node)
            if wanted is None:
                return NOTHING
            all_interests = dict.fromkeys(
                interest for interests in wanted.values() for interest in interests
            )
            message = wire.Follow(
                interval_ms=self._interval_ms, interests=map(_to_wire, all_interests)
            )
            self._messages[node] = message
        return message

    def _invalidate_messages(self, nodes: Iterable[str]) -> None:
        interval_ms = INTERVAL_MS * -(-max(1, len(self._nodes)) // NODES_PER_INTERVAL)
        if interval_ms != self._interval_ms:
            self._interval_ms = interval_ms
            self._messages.clear()
        for node in nodes:
            self._messages.pop(node, None)


def _to_wire(interest: MetricInterest) -> wire.Interest:
    metrics = [
        wire.Metric(name=metric.name, selector=metric.selector) for metric in interest.metrics
    ]
    return wire.Interest(
        namespace=interest.namespace,
        pods=interest.pods,
        metrics=metrics,
        usage=interest.usage,
        histograms=[wire.HistogramSelector(**item._asdict()) for item in interest.histograms],
    )
