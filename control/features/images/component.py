"""Starts the image store at its first use. Until then, its code is not even loaded."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.features.images.images import RESOURCE
from holdfast.api.local import recovery_files
from holdfast.control.informer import subscribed, wait_until
from holdfast.control.store.engine import StoreError
from holdfast.system.process import imports
from holdfast.system.process.concurrency import cancel_and_wait, wait_for_event
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from holdfast.api.images.v1.images_pb2 import StoredImage
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm
    from holdfast.control.features.images.replication import BlobReplicator

PRUNE_EVERY_S = 600.0
PAUSE_S = 1.0

log = structlog.get_logger()


class ImageComponent:
    """The image store of one control node. Get it with `ControlManager.shared`."""

    def __init__(self, manager: ControlManager) -> None:
        self.manager = manager
        self.recoveries: list[Callable[[Sequence[StoredImage]], Awaitable[None]]] = []
        """Each tries to get back the blobs of one namespace's lost images, or raises ApiError."""
        self._directory = manager.config.data_dir / recovery_files.IMAGES
        self._blobs: BlobReplicator | None = None
        self._is_used = asyncio.Event()

    async def blobs(self) -> BlobReplicator:
        """Return the access to the blobs."""
        await imports.preload(f"{__package__}.replication")
        if self._blobs is None:
            from holdfast.control.features.images.replication import BlobReplicator
            from holdfast.control.features.images.store import BlobStore

            store = BlobStore(self.manager, self._directory)
            self._blobs = BlobReplicator(self.manager, store)
            self._is_used.set()
        return self._blobs

    async def run(self, _term: int) -> None:
        """Delete the blobs that are no longer needed, until cancelled."""
        if not self._directory.exists():
            await self._is_used.wait()
        store, changed = (await self.blobs()).store, asyncio.Event()

        def on_images(updates: Sequence[CacheUpdate]) -> None:
            for update in updates:
                if update.new is None:
                    store.end_leases(update.entry.message)
                    changed.set()

        with subscribed(self.manager.cache, on_images, RESOURCE):
            while True:
                await wait_for_event(changed, PRUNE_EVERY_S)
                changed.clear()
                with log_failure("unused layers not deleted"):
                    try:
                        await self.manager.engine.barrier()
                        await store.prune()
                    except (ApiError, StoreError) as error:
                        log.warning("unused layers not deleted", why=str(error))
                await asyncio.sleep(PAUSE_S)

    async def lead(self, term: LeaderTerm) -> None:
        """Keep every image on every control node, and delete unused ones, until cancelled."""
        cache = self.manager.cache
        await wait_until(cache, lambda: cache.count(RESOURCE), RESOURCE)
        blobs = await self.blobs()
        from holdfast.control.features.images.keeper import ImageKeeper

        await ImageKeeper(self, blobs, term.number).run()

    async def stop(self) -> None:
        """Stop the copies in progress, and the engine."""
        if self._blobs is not None:
            await cancel_and_wait(*self._blobs.tasks)
            await self._blobs.store.engine.close()
