"""The last day's usage of a node and of its pods, including the pods that are gone.

The stats collector adds each sample, and `history_queries` reads the result. Pods are known only by
UID: the leader decides which of them a question is about. Times are in Unix seconds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from holdfast.api.features.usage import rings
from holdfast.api.features.usage.rings import Aggregation, DayHistory, MeasurementRing
from holdfast.api.objects import requests
from holdfast.api.rpc.v1.usage_pb2 import Amounts, NodeUsage
from holdfast.node.machine.containers import OUT_OF_MEMORY, ContainerRecord
from holdfast.node.machine.pod import PodMachine

ENDED_PODS_MAX = 500
"""The most pods that are kept after their last sample. The earliest to end is dropped first."""
GAP_S = 60
"""Samples that are further apart than this leave a gap in the history."""
THROTTLED_SHARE = 0.9
"""A container counts as throttled while it uses this share of its CPU limit."""
COLUMNS = tuple(rings.USAGE_COLUMNS.values())
_CONTAINER_COLUMNS = (
    Aggregation.MEAN,  # CPU cores
    Aggregation.MEAN,  # 1 while throttled
    Aggregation.PEAK,  # memory bytes, or 0 if it did not run
    Aggregation.COUNT,  # OOM kills
    Aggregation.PEAK,  # the memory limit at an OOM kill
)


def _container_ring() -> MeasurementRing:
    return MeasurementRing(_CONTAINER_COLUMNS, rings.COARSE_STEP_S, rings.DAY_S)


@dataclass(slots=True)
class PodHistory:
    """The history of one pod."""

    usage: DayHistory = field(default_factory=lambda: DayHistory(COLUMNS))
    containers: dict[str, MeasurementRing] = field(default_factory=dict)
    """By name."""
    restarts: int = 0
    """The restarts of all containers at the last sample."""
    oom_killed: dict[str, str] = field(default_factory=dict)
    """The ID of the last container that was counted as killed, by name."""


class NodeHistory:
    """The history of one node. `pods` is by UID, in the order of their last samples."""

    def __init__(self) -> None:
        self.usage = DayHistory(COLUMNS)
        self.pods: dict[str, PodHistory] = {}

    def add_sample(self, usage: NodeUsage, machines: Mapping[str, PodMachine], now: float) -> None:
        """Add the usage since the previous sample."""
        end, previous = int(now), self.usage.fine.end
        if end != previous:
            start = previous if 0 < end - previous <= GAP_S else end - 1
            self.add_span(usage, machines, start, end)

    def add_span(
        self, usage: NodeUsage, machines: Mapping[str, PodMachine], start: int, end: int
    ) -> None:
        """Add usage that lasted from `start`, or from each pod's later start, until `end`."""
        node_restarts = 0
        for item in usage.pods:
            if (machine := machines.get(item.uid)) is None:
                continue
            restarts = sum(record.restarts for record in machine.records())
            pod = self.pods.pop(item.uid, None)
            if pod is None:
                # The time of an older pod's restarts is unknown.
                pod = PodHistory(restarts=restarts if machine.started_at < start - GAP_S else 0)
            self.pods[item.uid] = pod
            new_restarts, pod.restarts = max(restarts - pod.restarts, 0), restarts
            node_restarts += new_restarts
            pod_start = min(max(start, int(machine.started_at)), end - 1)
            pod.usage.add(pod_start, end, _usage_row(item.amounts, new_restarts))
            running = {container.name: container.amounts for container in item.containers}
            for record in machine.records():
                if row := _container_row(pod, record, running.get(record.name)):
                    if record.name not in pod.containers:
                        pod.containers[record.name] = _container_ring()
                    pod.containers[record.name].add(pod_start, end, row)
        self.usage.add(start, end, _usage_row(usage.amounts, node_restarts))
        while self.pods:
            uid, oldest = next(iter(self.pods.items()))
            has_room = len(self.pods) <= len(usage.pods) + ENDED_PODS_MAX
            if has_room and oldest.usage.coarse.end > end - rings.DAY_S:
                break
            del self.pods[uid]

    def dump(self) -> list[Any]:
        """Return the history as records for a `HistoryFile`."""
        pods = [
            {
                "uid": uid,
                "usage": pod.usage.dump(),
                "containers": {name: ring.dump() for name, ring in pod.containers.items()},
                "restarts": pod.restarts,
                "oom_killed": dict(pod.oom_killed),
            }
            for uid, pod in self.pods.items()
        ]
        return [{"usage": self.usage.dump()}, *pods]

    def load(self, record: Any) -> None:
        """Restore one record of `dump`."""
        if "uid" not in record:
            self.usage.load(record["usage"])
            return
        pod = PodHistory(restarts=int(record["restarts"]), oom_killed=dict(record["oom_killed"]))
        pod.usage.load(record["usage"])
        for name, rows in dict(record["containers"]).items():
            pod.containers[name] = _container_ring()
            pod.containers[name].load(rows)
        self.pods[record["uid"]] = pod


def simulated(
    usage: NodeUsage | None, machines: Mapping[str, PodMachine], now: float
) -> NodeHistory:
    """Return a hollow node's history, in which the present usage has always been the same."""
    history = NodeHistory()
    if usage is not None:
        start = min((machine.started_at for machine in machines.values()), default=0)
        end = int(now)
        history.add_span(usage, machines, min(max(int(start), end - rings.DAY_S), end - 1), end)
    return history


def _usage_row(amounts: Amounts, restarts: int) -> tuple[float, ...]:
    cores, memory = amounts.cpu_micros / 1e6, amounts.memory_bytes
    return cores, memory, amounts.received_bytes_s, amounts.sent_bytes_s, cores, memory, restarts


def _container_row(
    pod: PodHistory, record: ContainerRecord, amounts: Amounts | None
) -> tuple[float, ...]:
    """Return a container's row, or () if it neither runs nor was newly killed."""
    oom_kills = _new_oom_kills(pod, record)
    oom_limit = _limit(record, requests.MEMORY) if oom_kills else 0
    if amounts is None:
        return (0, 0, 0, oom_kills, oom_limit) if oom_kills else ()
    limit_micros = _limit(record, requests.CPU) * 1000
    is_throttled = 0 < limit_micros * THROTTLED_SHARE <= amounts.cpu_micros
    return amounts.cpu_micros / 1e6, is_throttled, amounts.memory_bytes, oom_kills, oom_limit


def _new_oom_kills(pod: PodHistory, record: ContainerRecord) -> int:
    """Count the kills among the two exits that the agent remembers, and mark them as counted."""
    counted, kills = pod.oom_killed.get(record.name), 0
    for ended in filter(None, (record.ended, record.ended_before)):
        if ended.id == counted:
            break
        if ended.reason == OUT_OF_MEMORY:
            if not kills:
                pod.oom_killed[record.name] = ended.id
            kills += 1
    return kills


def _limit(record: ContainerRecord, resource: str) -> int:
    return requests.amounts(record.spec.resources.limits).get(resource, 0)
