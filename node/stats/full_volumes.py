"""Reports each full volume of a pod as a warning Event, for `holdfast why` and the dashboard.

It checks claims, inline CSI volumes and emptyDirs in memory. An emptyDir on disk is left to
eviction. The Event repeats while the volume is full, and readers rely on that.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import fault_events, requests
from holdfast.api.objects.storage import claims
from holdfast.node.machine.instructions import AnnotatedPodEvent
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.volumemanager import mounter

EVERY_S = 15.0
FREE_BYTES_MIN = 16 << 20
FREE_SHARE_MIN = 0.01
"""A volume is full if it has less than this share, and less than FREE_BYTES_MIN, available."""

ClaimName = tuple[str, str]
"""The namespace and the name of a claim."""
ClaimObserver = Callable[[Mapping[ClaimName, os.statvfs_result]], Awaitable[None]]
"""Receives the measurements of the claims that pods write to."""


async def report(
    machines: Mapping[str, PodMachine],
    pod_directory: Callable[[str], Path],
    record: Callable[[PodMachine, AnnotatedPodEvent], None],
    observers: Sequence[ClaimObserver] = (),
) -> None:
    """Check the volumes of all running pods once. A mount that hangs makes this call hang."""
    mounted = [
        (machine, machine.pod, pod_directory(uid))
        for uid, machine in machines.items()
        if machine.lifecycle is PodLifecycle.LIVE
        and machine.volumes_ready
        and any(map(_can_fill_up, machine.pod.spec.volumes))
    ]
    if not mounted:
        return
    loop, finished = asyncio.get_running_loop(), asyncio.Event()
    found: list[tuple[PodMachine, AnnotatedPodEvent]] = []
    measured: dict[ClaimName, os.statvfs_result] = {}

    def check_all() -> None:
        try:
            for machine, pod, directory in mounted:
                with contextlib.suppress(OSError):  # The pod's volumes are being removed.
                    found.extend((machine, event) for event in _events_of(pod, directory))
                    for volume, stats in _measure(pod, directory):
                        if claims.is_claim(volume):
                            measured[pod.metadata.namespace, claims.name_of(pod, volume)] = stats
        finally:
            with contextlib.suppress(RuntimeError):  # The agent has stopped.
                loop.call_soon_threadsafe(finished.set)

    # Unlike the loop's executor, a daemon thread in a hung mount lets the agent exit.
    threading.Thread(target=check_all, name="full-volumes", daemon=True).start()
    await finished.wait()
    for machine, event in found:
        record(machine, event)
    if measured:
        for observe in observers:
            await observe(measured)


def _events_of(pod: core.Pod, directory: Path) -> Iterator[AnnotatedPodEvent]:
    for volume, stats in _measure(pod, directory):
        if state := describe(stats):
            claim = claims.name_of(pod, volume) if claims.is_claim(volume) else ""
            name = f'volume "{volume.name}"' + (claim and f' (claim "{claim}")')
            annotations = ((fault_events.FULL_CLAIM, claim),) if claim else ()
            yield AnnotatedPodEvent(
                "Warning", fault_events.VOLUME_FULL, f"{name} is full: {state}", annotations
            )


def _measure(pod: core.Pod, directory: Path) -> Iterator[tuple[core.Volume, os.statvfs_result]]:
    containers: Sequence[core.Container] = (*pod.spec.initContainers, *pod.spec.containers)
    writable = {m.name for item in containers for m in item.volumeMounts if not m.readOnly}
    paths = mounter.paths(pod, directory)
    for volume in filter(_can_fill_up, pod.spec.volumes):
        if volume.name in writable:
            yield volume, os.statvfs(paths[volume.name])


def describe(stats: os.statvfs_result) -> str:
    """Return what a file system has run out of, or "" if it has room or is read-only."""
    if stats.f_flag & os.ST_RDONLY:
        return ""
    size_bytes, free_bytes = stats.f_blocks * stats.f_frsize, stats.f_bavail * stats.f_frsize
    if free_bytes < min(FREE_BYTES_MIN, FREE_SHARE_MIN * size_bytes):
        size = requests.format_amount(requests.MEMORY, size_bytes >> 20 << 20 or size_bytes)
        return f"no space is left on its file system of {size}"
    return "no inodes are left on its file system" if stats.f_files and not stats.f_favail else ""


def _can_fill_up(volume: core.Volume) -> bool:
    source = volume.volumeSource
    return claims.is_claim(volume) or source.HasField("csi") or bool(source.emptyDir.medium)
