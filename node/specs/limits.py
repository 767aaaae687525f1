"""Convert requests and limits into cgroup settings.

As in the kubelet, one CPU is 1024 shares (at least 2), and the quota is per 100 ms period (at least
1 ms). An unset request defaults to the limit.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.requests import amounts, is_sidecar, of_containers, peak, qos_class
from holdfast.api.values import quantity
from holdfast.node.specs.node_allocatable import page_name
from holdfast.runtime.interface import ContainerResources

SHARES_PER_CPU = 1024
SHARES_MIN = 2
PERIOD_US = 100_000
QUOTA_MIN_US = 1_000
_GUARANTEED_SCORE = -997
_BEST_EFFORT_SCORE = 1000
_NODE_CRITICAL = "system-node-critical"


class PodLimits(NamedTuple):
    """The settings of a pod's cgroup, where 0 means no limit."""

    cpu_shares: int
    cpu_quota_us: int
    memory_limit_bytes: int


def _milli(resources: core.ResourceRequirements, bound: str) -> int:
    """Return the CPU in millicores, or 0 if unset. `bound` is "requests" or "limits"."""
    cpu = (resources.limits if bound == "limits" else resources.requests).get("cpu")
    return quantity.to_milli(cpu.string) if cpu is not None else 0


def _bytes(resources: core.ResourceRequirements, bound: str) -> int:
    """Return the memory in bytes, or 0 if unset. `bound` is "requests" or "limits"."""
    memory = (resources.limits if bound == "limits" else resources.requests).get("memory")
    return quantity.to_int(memory.string) if memory is not None else 0


def _shares(milli: int) -> int:
    return max(SHARES_MIN, milli * SHARES_PER_CPU // 1000)


def _quota_us(milli: int) -> int:
    return max(QUOTA_MIN_US, milli * PERIOD_US // 1000) if milli else 0


def container_limits(
    pod: core.Pod, container: core.Container, memory_bytes: int, huge_pages: tuple[int, ...] = ()
) -> ContainerResources:
    """Return a container's cgroup settings.

    A container without a limit gets the pod-level one, because programs read their own cgroup to
    size themselves. `memory_bytes` is the host's memory, for the OOM score. `huge_pages` lists the
    huge page sizes, in bytes, that the node can limit. A size that is not requested is limited to
    0.
    """
    container_resources, pod_resources = container.resources, pod.spec.resources
    cpu_limit = _milli(container_resources, "limits") or _milli(pod_resources, "limits")
    request = _milli(container_resources, "requests") or cpu_limit
    quota_us = _quota_us(cpu_limit)
    return ContainerResources(
        cpu_shares=_shares(request),
        cpu_quota_us=quota_us,
        cpu_period_us=PERIOD_US if quota_us else 0,
        memory_limit_bytes=_bytes(container_resources, "limits") or _bytes(pod_resources, "limits"),
        oom_score_adj=_oom_score_adj(pod, container, memory_bytes),
        huge_pages=tuple(
            (size, _pages_bytes((container_resources, pod_resources), size)) for size in huge_pages
        ),
    )


def _pages_bytes(requirements: Iterable[core.ResourceRequirements], size_bytes: int) -> int:
    """Return the first limit in `requirements` for huge pages of this size, in bytes, or 0."""
    for resources in requirements:
        limit = resources.limits.get(page_name(size_bytes))
        if limit is not None:
            return quantity.to_int(limit.string)
    return 0


def _oom_score_adj(pod: core.Pod, container: core.Container, memory_bytes: int) -> int:
    """Return the OOM score adjustment, like the kubelet's GetContainerOOMScoreAdjust.

    A sidecar is not killed before the containers that it serves.
    """
    qos = pod.status.qosClass or qos_class(pod)
    if qos == "Guaranteed" or pod.spec.priorityClassName == _NODE_CRITICAL:
        return _GUARANTEED_SCORE
    if qos == "BestEffort" or memory_bytes <= 0:
        return _BEST_EFFORT_SCORE
    request_bytes = _bytes(container.resources, "requests")
    if is_sidecar(container):
        others = (_bytes(item.resources, "requests") for item in pod.spec.containers)
        request_bytes = max(request_bytes, min(others, default=0))
    request_bytes += _pod_request_per_container_bytes(pod.spec)
    score = 1000 - 1000 * request_bytes // memory_bytes
    return min(max(score, 3), 999)


def _pod_request_per_container_bytes(spec: core.PodSpec) -> int:
    """Divide the pod-level memory request, minus the containers' own, among the containers."""
    pod_request_bytes = _bytes(spec.resources, "requests")
    if not pod_request_bytes:
        return 0
    rest_bytes = pod_request_bytes - of_containers(spec, "requests").get("memory", 0)
    return rest_bytes // (len(spec.containers) + len(spec.initContainers))


def pod_limits(pod: core.Pod) -> PodLimits:
    """Return the settings of the pod's cgroup, including the pod overhead.

    A pod has a limit if it sets a pod-level one, or if all of its containers have one. In the
    latter case the limit covers the containers that can run at the same time.
    """
    pod_resources = pod.spec.resources
    overhead = amounts(pod.spec.overhead)
    overhead_milli, overhead_bytes = overhead.get("cpu", 0), overhead.get("memory", 0)
    cpu_request_milli = _milli(pod_resources, "requests") or _peak_total(
        pod.spec, lambda item: _milli(item, "requests"), bounded=False
    )
    cpu_limit_milli = _milli(pod_resources, "limits") or _peak_total(
        pod.spec, lambda item: _milli(item, "limits"), bounded=True
    )
    memory_limit_bytes = _bytes(pod_resources, "limits") or _peak_total(
        pod.spec, lambda item: _bytes(item, "limits"), bounded=True
    )
    return PodLimits(
        _shares(cpu_request_milli + overhead_milli),
        _quota_us(cpu_limit_milli + overhead_milli) if cpu_limit_milli else 0,
        memory_limit_bytes + overhead_bytes if memory_limit_bytes else 0,
    )


def max_limits(one: PodLimits, other: PodLimits) -> PodLimits:
    """Return the larger of each pair of settings, where a limit of 0 is unlimited."""
    pairs = zip(one[1:], other[1:], strict=True)
    quota_us, memory_bytes = (max(pair) if all(pair) else 0 for pair in pairs)
    return PodLimits(max(one.cpu_shares, other.cpu_shares), quota_us, memory_bytes)


def _peak_total(
    spec: core.PodSpec, measure: Callable[[core.ResourceRequirements], int], *, bounded: bool
) -> int:
    """Return the peak total over containers that run together.

    With `bounded`, return 0 (unlimited) if `measure` gives 0 for any container.
    """
    containers = [measure(item.resources) for item in spec.containers]
    inits = [(is_sidecar(item), measure(item.resources)) for item in spec.initContainers]
    if bounded and not (all(containers) and all(amount for _, amount in inits)):
        return 0
    return peak(sum(containers), inits)
