"""The agent's periodic work on images: listing them for the Node's status, and collecting them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.client import needed_images
from holdfast.api.errors import ApiError, Reason
from holdfast.node.images import image_gc, pull_records
from holdfast.node.images.image_gc import ImageGarbageCollector
from holdfast.node.images.retention import ImportedImageRetention
from holdfast.runtime.interface import ContainerRuntimeError, Runtime

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.dependencies import NodeDependencies
    from holdfast.node.images.gc_policy import ImageGcPolicy
    from holdfast.node.machine.pod import PodMachine

log = structlog.get_logger()


def create_collector(
    deps: NodeDependencies, policy: ImageGcPolicy, now: Callable[[], float]
) -> ImageGarbageCollector:
    """Return a node's collector, which keeps the imported images that the cluster needs."""

    async def select_needed(names: Sequence[str]) -> set[str]:
        if deps.objects.client is None:
            raise ApiError(Reason.UNAVAILABLE, "the node is not connected to the control plane")
        return await needed_images.select(deps.objects.client, names)

    retention = ImportedImageRetention(deps.node_context.data / pull_records.FILE, select_needed)
    return ImageGarbageCollector(deps.runtime, policy, now, retention=retention)


class ImageMaintenance:
    """Lists and collects one node's images. `now` is the agent's clock."""

    def __init__(
        self, runtime: Runtime, collector: ImageGarbageCollector, now: Callable[[], float]
    ) -> None:
        self._runtime = runtime
        self._collector = collector
        self._now = now
        self._listed_pulls, self._listed_at = -1, 0.0

    async def list_if_outdated(self, pulls: int) -> tuple[tuple[tuple[str, ...], int], ...] | None:
        """Return the largest images, unless no pull and no collection can have changed them."""
        now = self._now()
        if pulls != self._listed_pulls or now >= self._listed_at + image_gc.EVERY_S:
            with contextlib.suppress(ContainerRuntimeError):  # The PLEG reports that.
                largest = image_gc.largest(await self._runtime.list_images())
                self._listed_pulls, self._listed_at = pulls, now
                return largest
        return None

    async def collect(self, machines: Mapping[str, PodMachine], sandbox_image: str) -> str:
        """Remove unused images. Return why that did not free enough space, or ""."""

        def pods() -> list[core.Pod]:
            return [machine.pod for machine in machines.values()]

        try:
            return await self._collector.collect(pods(), sandbox_image, current=pods)
        except (ContainerRuntimeError, OSError) as error:
            log.warning("image garbage collection failed", why=str(error))
            return ""
