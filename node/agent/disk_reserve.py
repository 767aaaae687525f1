"""Says how much of the agent's disk a temporary copy must leave free, so that it harms nothing."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.node.agent import deleted_volumes
from holdfast.node.eviction.thresholds import EvictionSignal
from holdfast.node.volumemanager import deletion_records

if TYPE_CHECKING:
    from holdfast.node.agent.settings import AgentSettings


def untouched_bytes(settings: AgentSettings, data: Path, capacity_bytes: int) -> int:
    """Return the free space below which pods are evicted or deleted volumes erased. Blocks.

    It assumes that the images are on the same disk.
    """
    if deletion_records.read(data):
        return deleted_volumes.free_bytes_min(settings, capacity_bytes, has_images=True)
    levels = (
        threshold.minimum.resolve(capacity_bytes)
        for threshold in settings.eviction.thresholds
        if threshold.signal in (EvictionSignal.NODE_DISK, EvictionSignal.IMAGE_DISK)
    )
    return max(levels, default=0)
