"""Finds the pod that takes most of a node's memory or CPU while little of it is left.

The agent reports it as an Event that repeats while this lasts, and readers rely on that. A pod that
stays within its request is never named, nor one whose limit says that it may take so much.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import requests
from holdfast.api.objects.fault_events import EXCESSIVE_CPU, EXCESSIVE_MEMORY
from holdfast.node.stats import kernel
from holdfast.node.stats.cgroup_stats import CgroupReader, CgroupUsage, read

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.cgroups import CgroupManager

SCARCE_SHARE = 0.1
"""A resource is scarce when less than this share of it is free."""
GREEDY_SHARE = 0.25
"""How much of the node a pod must use beyond its request to be named."""
BUSY_S = 45.0
"""How long a pod must have taken the CPUs, because many do that while they start."""
_MESSAGES = {
    requests.MEMORY: "its node is short of memory, and it uses far more than it requests",
    requests.CPU: "it keeps its node's CPUs busy, and uses far more of them than it requests",
}
"""They have no figures, so that an Event counts its repetitions."""


class GreedyPod(NamedTuple):
    """A pod's UID, and the reason and message of its Event."""

    uid: str
    reason: str
    message: str


class GreedyPodDetector:
    """Reads the pods' cgroups only while a resource is scarce. Its method blocks."""

    def __init__(self, cgroups: CgroupManager) -> None:
        self._cgroups = cgroups
        self._reader = CgroupReader(cgroups.mount, cgroups.version)
        self._polled_at = self._busy_s = 0.0
        self._cpu_us: Mapping[str, int] = {}
        self._suspect, self._suspect_since = "", 0.0

    def poll(self, pods: Mapping[str, core.Pod], now: float) -> Iterator[GreedyPod]:
        """Yield the greedy ones among these pods, which are given by UID. Raises OSError."""
        cores = os.cpu_count() or 1
        busy_s = kernel.parse_cpu_time(read("/proc/stat"), os.sysconf("SC_CLK_TCK")).busy_s
        elapsed_s = now - self._polled_at
        is_busy = busy_s - self._busy_s > (1 - SCARCE_SHARE) * cores * elapsed_s > 0
        self._polled_at, self._busy_s = now, busy_s
        memory_bytes = self._scarce_memory_bytes()
        usage = self._usage(pods) if is_busy or memory_bytes else {}
        used_bytes = {uid: each.memory_bytes for uid, each in usage.items()}
        if memory_bytes and (uid := greediest(pods, used_bytes, requests.MEMORY, memory_bytes)):
            yield GreedyPod(uid, EXCESSIVE_MEMORY, _MESSAGES[requests.MEMORY])
        millicores = {
            uid: int((each.cpu_us - self._cpu_us[uid]) / elapsed_s / 1000)
            for uid, each in usage.items()
            if is_busy and uid in self._cpu_us
        }
        self._cpu_us = {uid: each.cpu_us for uid, each in usage.items()}
        uid = greediest(pods, millicores, requests.CPU, cores * 1000)
        if uid != self._suspect:
            self._suspect, self._suspect_since = uid, now - elapsed_s
        if uid and now - self._suspect_since >= BUSY_S:
            yield GreedyPod(uid, EXCESSIVE_CPU, _MESSAGES[requests.CPU])

    def _scarce_memory_bytes(self) -> int:
        """Return the memory of the pods or of the machine if it is scarce, or else 0."""
        of_machine = kernel.memory_available(read("/proc/meminfo"))
        for available, total in filter(
            None, (self._reader.headroom(self._cgroups.top), of_machine)
        ):
            if available < SCARCE_SHARE * total:
                return total
        return 0

    def _usage(self, pods: Mapping[str, core.Pod]) -> dict[str, CgroupUsage]:
        return {uid: usage for uid in pods if (usage := self._reader.read(self._cgroups.path(uid)))}


def greediest(
    pods: Mapping[str, core.Pod], used: Mapping[str, int], resource: str, capacity: int
) -> str:
    """Return the UID of the pod that is furthest beyond its request, or "" if none is far."""
    excess = {
        uid: amount - requests.reserved(pods[uid])[resource]
        for uid, amount in used.items()
        if not 0 < requests.effective_total(pods[uid], "limits").get(resource, 0) < capacity
    }
    uid = max(excess, key=excess.__getitem__, default="")
    return uid if uid and excess[uid] >= GREEDY_SHARE * capacity else ""
