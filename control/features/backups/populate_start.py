"""Starts the populator when the first claim from a backup exists. Until then it is not imported."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from holdfast.api.features.backups import restores
from holdfast.api.objects.storage import claims
from holdfast.control.informer import subscribed

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.sessions.volume_tasks import VolumeAgents


async def run_populator(
    cache: Cache,
    registry: Registry,
    agents: VolumeAgents,
    clock: Callable[[], float],
    recorder: EventRecorder,
    term: int,
) -> None:
    """Fill claims from backups until cancelled."""
    is_needed = asyncio.Event()

    def on_updates(updates: list[CacheUpdate]) -> None:
        if _has_work(update.new for update in updates if update.new and not update.old):
            is_needed.set()

    # An earlier leader may have left a helper pod whose claim is gone.
    if not _has_work((*cache.list(claims.CLAIMS), *cache.list("pods", restores.HELPER_NAMESPACE))):
        with subscribed(cache, on_updates, claims.CLAIMS):
            await is_needed.wait()
    from holdfast.control.features.backups.populate import BackupPopulator

    await BackupPopulator(cache, registry, agents, clock, recorder).run(term)


def _has_work(entries: Iterable[CacheEntry]) -> bool:
    return any(
        entry.key.name.startswith(restores.HELPER_PREFIX)
        or (entry.key.resource == claims.CLAIMS and restores.is_incomplete(entry.message))
        for entry in entries
    )
