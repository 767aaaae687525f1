"""Check a pod's disk usage against its ephemeral storage limits.

As in the kubelet's localStorageEviction, each emptyDir is checked against its sizeLimit, the whole
pod against the sum of its containers' limits, and each container against its own.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import requests
from holdfast.api.values import quantity

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.stats.counters import PodDiskUsage


def exceeded_limit(pod: core.Pod, disk_usage: PodDiskUsage) -> str:
    """Return the eviction message if the pod exceeds a limit, or else ""."""
    for volume in pod.spec.volumes:
        limit = volume.volumeSource.emptyDir.sizeLimit.string
        limit_bytes = quantity.to_int(limit) if limit else 0
        if limit_bytes and disk_usage.volumes.get(volume.name, 0) > limit_bytes:
            return f'Usage of EmptyDir volume "{volume.name}" exceeds the limit "{limit}". '
    total = requests.total_of(pod.spec, "limits").get(requests.STORAGE)
    if total is None:
        return ""
    if disk_usage.total_bytes > total:
        text = requests.format_amount(requests.STORAGE, total)
        return f"Pod ephemeral local storage usage exceeds the total limit of containers {text}. "
    for container in pod.spec.containers:
        quantity_limit = container.resources.limits.get(requests.STORAGE)
        if quantity_limit is None:
            continue
        limit = quantity_limit.string
        limit_bytes = quantity.to_int(limit)
        if limit_bytes and disk_usage.containers.get(container.name, 0) > limit_bytes:
            return (
                f'Container {container.name} exceeded its local ephemeral storage limit "{limit}". '
            )
    return ""
