"""The kubelet_volume_stats_* metrics: the file system of each mounted PersistentVolumeClaim.

A call to an unreachable NFS server can block forever. Volumes are therefore measured in a daemon
thread that a scrape waits for only briefly, and a pod whose volumes still block an earlier thread
is skipped.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Iterable
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import claims
from holdfast.node.volumemanager import mounter
from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels

TIMEOUT_S = 2.0
_FAMILIES = (
    MetricFamily("kubelet_volume_stats_capacity_bytes", "Size of the volume's file system."),
    MetricFamily("kubelet_volume_stats_available_bytes", "Space that is available."),
    MetricFamily("kubelet_volume_stats_used_bytes", "Space in use."),
    MetricFamily("kubelet_volume_stats_inodes", "Inodes of the volume's file system."),
    MetricFamily("kubelet_volume_stats_inodes_free", "Free inodes."),
    MetricFamily("kubelet_volume_stats_inodes_used", "Inodes in use."),
)

_StatsByClaim = dict[tuple[str, str], os.statvfs_result]
"""By the claim's namespace and name."""


class VolumeStats:
    """Measures the claims of a node's pods."""

    def __init__(self) -> None:
        self._in_progress: set[Path] = set()  # The directories of the pods being measured.

    async def collect(self, text: MetricsText, pods: Iterable[tuple[core.Pod, Path]]) -> None:
        """Add the metrics of these pods, each given with its directory."""
        users = [(pod, path) for pod, path in pods if any(map(claims.is_claim, pod.spec.volumes))]
        if not users:
            return
        by_claim: _StatsByClaim = {}
        thread = threading.Thread(target=self._measure, args=(users, by_claim), daemon=True)
        thread.start()
        await asyncio.to_thread(thread.join, TIMEOUT_S)
        for (namespace, name), stats in by_claim.copy().items():
            blocks = (stats.f_blocks, stats.f_bavail, stats.f_blocks - stats.f_bfree)
            inodes = (stats.f_files, stats.f_ffree, stats.f_files - stats.f_ffree)
            values = (*(count * stats.f_frsize for count in blocks), *inodes)
            labels = format_labels(namespace=namespace, persistentvolumeclaim=name)
            for family, value in zip(_FAMILIES, values, strict=True):
                text.add(family, value, labels)

    def _measure(self, pods: Iterable[tuple[core.Pod, Path]], by_claim: _StatsByClaim) -> None:
        for pod, directory in pods:
            if directory in self._in_progress:
                continue
            self._in_progress.add(directory)
            with contextlib.suppress(OSError):  # The pod is being removed.
                paths = mounter.paths(pod, directory)
                for volume in filter(claims.is_claim, pod.spec.volumes):
                    if (path := paths[volume.name]).is_dir():  # It is not a block volume.
                        claim = pod.metadata.namespace, claims.name_of(pod, volume)
                        by_claim[claim] = os.statvfs(path)
            self._in_progress.discard(directory)
