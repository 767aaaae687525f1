"""Reclaim disk space under disk pressure, before any pod is evicted."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.agent import sandboxes
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.images.image_gc import ImageGarbageCollector
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.runtime.interface import ContainerRuntimeError

log = structlog.get_logger()


async def reclaim_disk(
    deps: NodeDependencies,
    machines: Collection[PodMachine],
    images: ImageGarbageCollector,
    sandbox: str,
) -> None:
    """Remove archived logs, the containers and logs of finished pods, and unused images.

    `machines` is a live view of the state machines of this node's pods. `sandbox` names the sandbox
    (pause) image, which is kept.
    """

    def live_pods() -> list[core.Pod]:
        """Return the pods that have not finished (OVER), whose images must be kept."""
        return [machine.pod for machine in machines if machine.lifecycle is not PodLifecycle.OVER]

    try:
        await asyncio.to_thread(deps.log_archive.clear)
        for machine in list(machines):
            if machine.lifecycle is PodLifecycle.OVER:
                await sandboxes.clean(deps, machine.uid)
        await asyncio.to_thread(deps.log_archive.clear)  # Cleaning archived those pods' logs.
        # `every` ignores the disk usage thresholds. `current` protects the images of pods that
        # arrive during the collection.
        await images.collect(live_pods(), sandbox, every=True, current=live_pods)
    except (ContainerRuntimeError, OSError) as error:
        log.warning("failed to reclaim disk space", why=str(error))
