"""Rank pods for eviction, and build the evicted pod's status message.

The order is the kubelet's (pkg/kubelet/eviction/helpers.go): pods that exceed their requests, then
lower priority, then the largest excess. One difference is that critical pods are evicted when no
other pod is left. The kubelet never evicts them. Another is that a full disk evicts only pods whose
files matter, whereas the kubelet evicts one pod after the other even if that frees nothing.

A signal measures either bytes or, if `is_counted` is true for it, a number of inodes or processes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import requests
from holdfast.node.eviction.pressure import (
    CONDITIONS,
    DISK,
    SignalObservation,
    format_amount,
    is_counted,
)
from holdfast.node.eviction.thresholds import EvictionSignal, EvictionThreshold
from holdfast.node.stats.counters import PodCounters

CRITICAL = 2_000_000_000
"""The lowest priority of a system-critical pod."""
NOTABLE_BYTES, NOTABLE_INODES = 256 << 20, 10_000
"""A pod's files matter on any disk from this amount, which is well above that of rotated logs."""
NOTABLE_DIVISOR = 10
"""An amount is negligible beside one that is this many times as large."""

_RESOURCES = {
    EvictionSignal.MEMORY: "memory",
    EvictionSignal.PODS_MEMORY: "memory",
    EvictionSignal.NODE_DISK: "ephemeral-storage",
    EvictionSignal.NODE_INODES: "inodes",
    EvictionSignal.IMAGE_DISK: "ephemeral-storage",
    EvictionSignal.IMAGE_INODES: "inodes",
    EvictionSignal.PROCESSES: "pids",
}


class EvictionCandidate(NamedTuple):
    """A running pod, with its usage and request of the scarce resource."""

    uid: str
    priority: int
    used: int
    requested: int = 0


def resource(signal: EvictionSignal) -> str:
    """Return the name of a signal's resource, as messages show it."""
    return _RESOURCES[signal]


def build_candidate(
    pod: core.Pod, counters: PodCounters, signal: EvictionSignal, *, dedicated_image_fs: bool
) -> EvictionCandidate:
    """Build a pod's ranking data. `dedicated_image_fs` says that images are on a separate disk."""
    requested = 0
    if not is_counted(signal):
        requested = requests.of_pod(pod).get(resource(signal), 0)
    used = _usage(counters, signal, dedicated_image_fs=dedicated_image_fs)
    return EvictionCandidate(pod.metadata.uid, pod.spec.priority, used, requested)


def _usage(counters: PodCounters, signal: EvictionSignal, *, dedicated_image_fs: bool) -> int:
    files = counters.files
    if resource(signal) == "memory":
        return counters.whole.memory_bytes
    if signal is EvictionSignal.PROCESSES:
        return counters.processes
    in_bytes = not is_counted(signal)
    total = files.total_bytes if in_bytes else files.inodes
    in_layers = files.layers_bytes if in_bytes else files.layers_inodes
    if not dedicated_image_fs:
        return total
    is_image_signal = signal in (EvictionSignal.IMAGE_DISK, EvictionSignal.IMAGE_INODES)
    return in_layers if is_image_signal else total - in_layers


def worth_evicting(
    candidates: Iterable[EvictionCandidate],
    threshold: EvictionThreshold,
    observed: SignalObservation,
) -> list[EvictionCandidate]:
    """Return the candidates whose eviction relieves a shortage.

    On a disk, a pod's files must be notable, and those of all such pods must make up a notable part
    of what is missing. Otherwise something else fills the disk, such as a persistent volume.
    """
    if CONDITIONS[threshold.signal] != DISK:
        return list(candidates)
    minimum = threshold.minimum.resolve(observed.capacity)
    always_notable = NOTABLE_INODES if is_counted(threshold.signal) else NOTABLE_BYTES
    notable = [
        pod for pod in candidates if pod.used > min(minimum // NOTABLE_DIVISOR, always_notable)
    ]
    missing = minimum - observed.available
    return notable if NOTABLE_DIVISOR * sum(pod.used for pod in notable) >= missing else []


def rank_pods(
    candidates: Iterable[EvictionCandidate], signal: EvictionSignal
) -> list[EvictionCandidate]:
    """Return the candidates in eviction order."""

    def rank(pod: EvictionCandidate) -> tuple[bool, bool, int, int]:
        within_request = signal is not EvictionSignal.PROCESSES and pod.used <= pod.requested
        return (pod.priority >= CRITICAL, within_request, pod.priority, pod.requested - pod.used)

    return sorted(candidates, key=rank)


def eviction_message(
    pod: core.Pod, counters: PodCounters, threshold: EvictionThreshold, observed: SignalObservation
) -> str:
    """Return the eviction message: the scarce resource, its amounts, and who overused it."""
    resource_name = resource(threshold.signal)
    signal, minimum = threshold.signal, threshold.minimum.resolve(observed.capacity)
    text = (
        f"The node was low on resource: {resource_name}. Threshold quantity: "
        f"{format_amount(signal, minimum)}, available: "
        f"{format_amount(signal, observed.available)}. "
    )
    if is_counted(signal):
        return text
    pod_requests = requests.amounts(pod.spec.resources.requests)
    if resource_name == requests.MEMORY and resource_name in pod_requests:
        text += (
            f"Pod {pod.metadata.name} was using "
            f"{format_amount(signal, counters.whole.memory_bytes)},"
            f" request is {format_amount(signal, pod_requests[resource_name])}, has larger "
            f"consumption of {resource_name}. "
        )
    for container in (*pod.spec.containers, *pod.spec.initContainers):
        usage = counters.containers.get(container.name)
        if usage is None:
            continue
        used = usage.memory_bytes if resource_name == requests.MEMORY else usage.disk_bytes
        request = requests.amounts(container.resources.requests).get(resource_name, 0)
        if used > request:
            text += (
                f"Container {container.name} was using {format_amount(signal, used)}, request is"
                f" {format_amount(signal, request)}, has larger consumption of {resource_name}. "
            )
    if resource_name == requests.STORAGE:
        for name, used in counters.files.volumes.items():
            text += f'Volume "{name}" was using {format_amount(signal, used)}. '
    return text
