"""Simulate the resource usage of pods on hollow nodes, which run no real containers.

By default a pod uses half of its requests. Annotations override this, so that autoscalers can be
tested without load. Under the prefix `hollow.holdfast.dev/`, the annotations `cpu` and `memory` set
each container's usage, and `metrics` holds the pod's metrics in the Prometheus text format.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import requests
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.api.values import quantity
from holdfast.node.stats import exposition
from holdfast.node.stats.exposition import MetricQuery

ANNOTATION_PREFIX = "hollow.holdfast.dev/"
_CPU_MILLI_MIN = 1
_MEMORY_BYTES_MIN = 1 << 20
"""The minimum usage, which applies to a container without requests."""


def usage(pods: Iterable[core.Pod]) -> wire.NodeUsage:
    """Return the usage of a node that runs these pods."""
    node_usage = wire.NodeUsage()
    for pod in pods:
        item = node_usage.pods.add(uid=pod.metadata.uid)
        for container in pod.spec.containers:
            requested = requests.amounts(container.resources.requests)
            cpu = _annotated_usage(
                pod, requests.CPU, max(_CPU_MILLI_MIN, requested.get(requests.CPU, 0) // 2)
            )
            memory = max(_MEMORY_BYTES_MIN, requested.get(requests.MEMORY, 0) // 2)
            amounts = item.containers.add(name=container.name).amounts
            amounts.cpu_micros = cpu * 1000
            amounts.memory_bytes = _annotated_usage(pod, requests.MEMORY, memory)
            for totals in (item.amounts, node_usage.amounts):
                totals.cpu_micros += amounts.cpu_micros
                totals.memory_bytes += amounts.memory_bytes
    return node_usage


class HollowUsageMeter:
    """Reports one node's usage. It computes a pod's usage once for each version of the pod."""

    def __init__(self) -> None:
        # By pod UID: the resourceVersion, and the serialized usage of a node with only that pod.
        self._known: dict[str, tuple[str, bytes]] = {}
        self._usage = wire.NodeUsage()

    def measure(self, pods: Mapping[str, core.Pod]) -> wire.NodeUsage:
        """Return the usage of these pods, by UID. It is reused while the same pods run."""
        if pods.keys() == self._known.keys():
            return self._usage
        before, self._known = self._known, {}
        for uid, pod in pods.items():
            known, version = before.get(uid), pod.metadata.resourceVersion
            if known is None or known[0] != version:
                known = version, usage([pod]).SerializeToString()
            self._known[uid] = known
        self._usage = wire.NodeUsage.FromString(b"".join(data for _, data in self._known.values()))
        if amounts := [item.amounts for item in self._usage.pods]:
            self._usage.amounts.cpu_micros = sum(item.cpu_micros for item in amounts)
            self._usage.amounts.memory_bytes = sum(item.memory_bytes for item in amounts)
        return self._usage


def _annotated_usage(pod: core.Pod, resource: str, default: int) -> int:
    """Return the usage from the pod's annotation, in the unit of `requests.amount`."""
    text = pod.metadata.annotations.get(ANNOTATION_PREFIX + resource)
    try:
        return max(0, requests.amount(resource, text)) if text else default
    except quantity.QuantityError:
        return default


def pod_report(
    pod: core.Pod, metrics: Collection[MetricQuery], period_start: float, *, counts: bool
) -> wire.FollowedPod:
    """Return the metrics report (`FollowedPod`) for a pod that an autoscaler monitors.

    `period_start` is the start of the period that the report covers, in Unix seconds. `counts` says
    whether to include CPU and memory usage. A parse error goes into the report's `trouble` field.
    """
    report = wire.FollowedPod(since_ms=round(period_start * 1000))
    report.usage.uid = pod.metadata.uid
    if counts:
        report.usage.CopyFrom(usage([pod]).pods[0])
    try:
        sums = exposition.parse_sums(
            pod.metadata.annotations.get(ANNOTATION_PREFIX + "metrics") or "", metrics
        )
    except ValueError as error:
        report.trouble = str(error)
        return report
    for metric, total in sums.items():
        report.values.add(value=total.value).metric.MergeFrom(wire.Metric(**metric._asdict()))
    return report
