"""The latest resource usage and custom metrics that a node's agent has reported.

No history is kept. The autoscaler and the metrics API read these values. The reports arrive over
the node's session, which is the stream between its agent and the leader.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.control.sessions.metric_subscriptions import CustomMetric

USAGE_S = 20.0
"""The greatest age of the data in a regular usage report.

A report is a 10-second average, and can itself be up to 10 seconds old.
"""


class PodMetricsSample(NamedTuple):
    """The latest metrics of one pod."""

    since: float
    """When the period over which rates are averaged began, in Unix seconds by the node's clock."""
    usage: wire.PodUsage
    values: Mapping[CustomMetric, float] = {}
    """The values of the pod's custom metrics."""
    scrape_error: str = ""
    """Why the pod's custom metrics could not be read, or ""."""


PodMetricsLookup = Callable[[str, str, float], PodMetricsSample | None]
"""Takes a node name, a pod uid and the Unix time, and returns the pod's metrics or None."""


def no_metrics(_node: str, _uid: str, _now: float) -> PodMetricsSample | None:
    """Return None for every pod. This is the lookup to use where there are no sessions."""
    return None


PodMetricsObserver = Callable[[str, wire.Followed], None]
"""Takes a node name and its agent's report on subscribed pods."""


def ignore_report(_node: str, _report: wire.Followed) -> None:
    """Do nothing. This is the observer to use where nobody counts requests."""


class NodeMetricsCache:
    """The metrics received over one session. They are discarded with it."""

    __slots__ = ("_pods", "_subscribed", "usage")

    def __init__(self) -> None:
        self.usage: wire.NodeUsage | None = None
        self._pods: dict[str, wire.PodUsage] | None = None  # `usage` by uid, built on demand
        self._subscribed: dict[str, PodMetricsSample] = {}

    def set_usage(self, usage: wire.NodeUsage) -> None:
        """Store the agent's regular usage report."""
        self.usage, self._pods = usage, None

    def set_subscribed(self, report: wire.Followed) -> None:
        """Store the agent's frequent report on the pods that autoscalers have subscribed to."""
        self._subscribed = {pod.usage.uid: _to_sample(pod) for pod in report.pods}

    def of(self, uid: str, now: float) -> PodMetricsSample | None:
        """Return a pod's metrics, or None if none were reported.

        For a pod that is only in the regular report, the sample is assumed to begin `USAGE_S`
        before `now`.
        """
        if (subscribed := self._subscribed.get(uid)) is not None:
            return subscribed
        if self._pods is None:
            self._pods = {pod.uid: pod for pod in self.usage.pods} if self.usage else {}
        usage = self._pods.get(uid)
        return None if usage is None else PodMetricsSample(now - USAGE_S, usage)


def _to_sample(pod: wire.FollowedPod) -> PodMetricsSample:
    """Convert one pod of a frequent report. Its `trouble` field is the scrape error."""
    values = {
        CustomMetric(sample.metric.name, sample.metric.selector): sample.value
        for sample in pod.values
    }
    return PodMetricsSample(pod.since_ms / 1000, pod.usage, values, pod.trouble)
