"""Decide which images garbage collection must keep, because the node could not get them back.

Every image that the agent has not pulled counts as imported, so an import needs no record. Such an
image is removed only after the control plane has confirmed that nothing names it. Pinning every
import would fill the disk, and a node may not list the workloads itself (I9).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import structlog

from holdfast.api.errors import ApiError
from holdfast.node.images.pull_records import PullRecords
from holdfast.runtime.images import usage
from holdfast.runtime.interface import RuntimeImage

KEPT_S = 60.0
"""How long an image is kept without asking again. Disk pressure repeats collections quickly."""

log = structlog.get_logger()


class ImportedImageRetention:
    """Holds back the imported images of one node that the cluster needs."""

    def __init__(
        self, pull_records: Path, select_needed: Callable[[Sequence[str]], Awaitable[set[str]]]
    ) -> None:
        """`select_needed` returns the needed ones among some names, or raises ApiError."""
        self._pull_records = pull_records
        self._select_needed = select_needed
        self._kept_until: dict[str, float] = {}  # By image ID.

    async def dispensable(self, unused: Sequence[RuntimeImage], now: float) -> list[RuntimeImage]:
        """Return the unused images that may be removed: the pulled ones, then the imported ones."""
        records = await asyncio.to_thread(PullRecords, self._pull_records)
        self._kept_until = {key: until for key, until in self._kept_until.items() if until > now}
        undecided = [image for image in unused if image.id not in self._kept_until]
        pulled = [image for image in undecided if records.was_pulled(image)]
        imported = [image for image in undecided if not records.was_pulled(image)]
        if not imported:
            return pulled
        try:
            needed = await self._select_needed(usage.names_of(imported))
        except ApiError as error:
            log.warning("imported images are kept, since their use is unknown", why=error.message)
            needed = {image.id for image in imported}
        kept = {image.id for image in imported if usage.is_used(needed, image)}
        self._kept_until |= dict.fromkeys(kept, now + KEPT_S)
        return pulled + [image for image in imported if image.id not in kept]
