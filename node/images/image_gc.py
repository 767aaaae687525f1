"""Image garbage collection: remove unused images when their disk is full, following `gc_policy`."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.values.names import image_on_node
from holdfast.node.images import gc_policy, image_volumes
from holdfast.node.images.gc_policy import ImageDisk, ImageGcPolicy, ImageRecord
from holdfast.node.images.retention import ImportedImageRetention
from holdfast.runtime.images import usage
from holdfast.runtime.interface import ContainerRuntimeError, Runtime, RuntimeImage

EVERY_S = 300.0  # The interval at which the agent runs image garbage collection.
REPORTED_MAX, NAMES_MAX = 50, 5
"""The kubelet's limits for Node.status.images: the number of images, and of names per image."""

log = structlog.get_logger()


def largest(images: Iterable[RuntimeImage]) -> tuple[tuple[tuple[str, ...], int], ...]:
    """Return the names and sizes of the largest images, for Node.status.images."""
    by_size = sorted(images, key=lambda image: (-image.size_bytes, image.id))[:REPORTED_MAX]
    return tuple(((*image.digests, *image.tags)[:NAMES_MAX], image.size_bytes) for image in by_size)


class ImageGarbageCollector:
    """Tracks when each image of a runtime was last used, and removes images on request."""

    def __init__(
        self,
        runtime: Runtime,
        policy: ImageGcPolicy,
        clock: Callable[[], float],
        measure: Callable[[Path], ImageDisk] | None = None,
        retention: ImportedImageRetention | None = None,
    ) -> None:
        """`measure` returns the size and free space of a directory's disk.

        Without `retention`, imported images are removed like pulled ones.
        """
        self._retention = retention
        self._runtime = runtime
        self._policy = policy
        self._clock = clock
        self._measure = measure or _measure
        self._records: dict[str, ImageRecord] = {}

    async def collect(
        self,
        pods: Iterable[core.Pod],
        sandbox: str = "",
        *,
        every: bool = False,
        current: Callable[[], Iterable[core.Pod]] = tuple,
    ) -> str:
        """Run one collection. Return a message if it did not free enough space, or else "".

        `pods` are this node's pods, and `sandbox` is the sandbox image. If `every` is set, all
        removable images are removed, regardless of disk usage. `current` returns the up-to-date
        pods, so that the image of a pod that arrives meanwhile is kept. Raises
        ContainerRuntimeError or OSError.
        """
        pods = tuple(pods)
        known_uids = {pod.metadata.uid for pod in pods}
        images = await self._runtime.list_images()
        now = self._clock()
        self._records = gc_policy.observe(
            self._records, images, await self._images_in_use(pods), now
        )
        disk = await asyncio.to_thread(self._measure, await self._runtime.image_directory())
        bytes_to_free = disk.size_bytes if every else gc_policy.excess_bytes(disk, self._policy)
        if not bytes_to_free:
            return ""
        unused = gc_policy.removable_images(images, self._records, sandbox, now)
        removable = await self._retention.dispensable(unused, now) if self._retention else unused
        freed = 0
        for image in removable:
            if freed >= bytes_to_free:
                break
            arrived = [pod for pod in current() if pod.metadata.uid not in known_uids]
            if arrived and image.id in await self._images_in_use(arrived):
                continue
            try:
                await self._runtime.remove_image(image.id)
            except ContainerRuntimeError as failure:
                log.warning("image not removed", image=image.tags or image.id, why=failure.message)
                continue
            log.info("removed an unused image", image=image.tags or image.id, disk=disk)
            freed += image.size_bytes
        if freed >= bytes_to_free:
            return ""
        return (
            f"Insufficient free disk space on the node's image filesystem ({disk.used_percent}% of"
            f" {disk.size_bytes >> 20} MiB used). Failed to free sufficient space by deleting"
            f" unused images (freed {freed} bytes). Investigate disk usage, as it could be used by"
            " active images, logs, volumes, or other data."
        ) + _retention_advice(set(unused) - set(removable))

    async def _images_in_use(self, pods: Iterable[core.Pod]) -> set[str]:
        """Return the images that pods refer to, and those of all containers, even exited ones."""
        pods = tuple(pods)
        used = usage.image_references(await self._runtime.list_containers())
        names = {
            image_on_node(pod.metadata.namespace, name)
            for pod in pods
            for name in (
                *(item.image for item in (*pod.spec.initContainers, *pod.spec.containers)),
                *(item.ephemeralContainerCommon.image for item in pod.spec.ephemeralContainers),
                *image_volumes.referenced_images(pod),
            )
        }
        for name in names - used:
            image = await self._runtime.image_status(name)
            if image is not None:
                used.add(image.id)
        return used


def _retention_advice(kept: set[RuntimeImage]) -> str:
    if not kept:
        return ""
    return (
        f" Imported images of {sum(image.size_bytes for image in kept) >> 20} MiB are kept, because"
        " workloads or their previous revisions may need them: lower revisionHistoryLimit, or"
        " delete workloads that you no longer use."
    )


def _measure(directory: Path) -> ImageDisk:
    stats = os.statvfs(directory)
    return ImageDisk(stats.f_blocks * stats.f_frsize, stats.f_bavail * stats.f_frsize)
