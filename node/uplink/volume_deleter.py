"""Carry out the reclaim policy of built-in local volumes when their objects are deleted.

Built-in volumes are directories that Holdfast provisions on a node's disk, without a CSI driver. A
finalizer holds the PersistentVolume until its node has erased the data, or has recorded it as a
deleted volume. Most nodes have no volumes, so the watch starts only when the first one appears.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

import structlog

from holdfast.api.client import Client, Event, EventType, Reflector
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.messages import remove_where
from holdfast.api.objects.storage import claims
from holdfast.system.process.concurrency import cancel_and_wait

CONCURRENCY_MAX = 2
"""The most deletions at once, since they load the disk."""

Remove = Callable[[core.PersistentVolume], Awaitable[None]]
"""Erases or records a volume's data. It raises ApiError or OSError if that is not possible yet."""

log = structlog.get_logger()


async def remove_nothing(_volume: core.PersistentVolume) -> None:
    """Do nothing. This is the remover for nodes without a disk."""


class LocalVolumeDeleter:
    """Watches a node's volumes and deletes their data. Start `run` as a task.

    `on_batch` also gets the events of the watch.
    """

    def __init__(
        self,
        client: Client,
        node: str,
        remove: Remove = remove_nothing,
        on_batch: Callable[[list[Event]], None] | None = None,
    ) -> None:
        self._on_batch = on_batch
        self.wanted = asyncio.Event()  # Set once the node may have volumes. This starts the watch.
        self._remove = remove
        self._client = client
        self._fields = f"spec.nodeName={node}"
        self._gate = asyncio.Semaphore(CONCURRENCY_MAX)
        self._removing: dict[str, asyncio.Task[None]] = {}  # Keyed by UID.

    def observe_pod(self, pod: core.Pod) -> None:
        """Start the watch if this pod uses a claim, because the node may then have a volume."""
        if pod.spec.volumes and any(map(claims.is_claim, pod.spec.volumes)):
            self.wanted.set()

    async def run(self) -> None:
        """Run until cancelled. The next run resumes any interrupted deletions."""
        try:
            if await self._may_have_volumes():
                self.wanted.set()
            await self.wanted.wait()
            await Reflector(
                self._client,
                claims.VOLUMES,
                fields=self._fields,
                on_batch=self._on_volumes,
                latest_only=True,
            ).run()
        finally:
            await cancel_and_wait(*self._removing.values())

    async def _may_have_volumes(self) -> bool:
        """Return whether the node may already have volumes."""
        try:
            listing = await self._client.list(claims.VOLUMES, fields=self._fields, limit=1)
        except ApiError:
            return True
        return bool(listing.objects)

    def _on_volumes(self, batch: list[Event]) -> None:
        if self._on_batch is not None:
            self._on_batch(batch)
        for event in batch:
            volume: core.PersistentVolume = event.object
            uid = volume.metadata.uid
            nothing_to_delete = event.type is EventType.DELETED or not _is_due(volume)
            if not nothing_to_delete and uid not in self._removing:
                task = self._removing[uid] = asyncio.create_task(self._delete_volume(volume))
                task.add_done_callback(partial(self._on_removal_done, uid))

    def _on_removal_done(self, uid: str, _: asyncio.Task[None]) -> None:
        self._removing.pop(uid, None)

    async def _delete_volume(self, volume: core.PersistentVolume) -> None:
        """Remove the data and then the finalizer, retrying until both succeed."""
        backoff, name = JitteredBackoff(max_s=60.0), volume.metadata.name
        while True:
            try:
                async with self._gate:
                    if (current := await self._read_if_due(name, volume.metadata.uid)) is None:
                        return
                    await self._remove(current)
                # If it was discarded meanwhile, this conflicts, and the next attempt erases it.
                await self._remove_finalizer(current)
            except (OSError, ApiError) as error:
                log.warning("volume not removed", volume=name, why=str(error))
                await asyncio.sleep(backoff.next_s(0.5))
            else:
                log.info("volume removed", volume=name)
                return

    async def _read_if_due(self, name: str, uid: str) -> core.PersistentVolume | None:
        """Return the volume if its data must still be deleted. Raises ApiError.

        It may have been discarded, or have got the policy Retain, while the deletion was queued.
        """
        try:
            current = await self._client.get(claims.VOLUMES, name)
        except ApiError as error:
            # A node gets Forbidden for a volume that is gone.
            if error.reason in (Reason.NOT_FOUND, Reason.FORBIDDEN):
                return None
            raise
        return current if current.metadata.uid == uid and _is_due(current) else None

    async def _remove_finalizer(self, volume: core.PersistentVolume) -> None:
        remove_where(volume.metadata.finalizers, lambda f: f == claims.NODE_DATA_FINALIZER)
        with tolerating(Reason.NOT_FOUND):
            await self._client.update(claims.VOLUMES, volume)


def _is_due(volume: core.PersistentVolume) -> bool:
    """Return whether the volume's data must be deleted now.

    That requires a volume that is being deleted, has the Delete reclaim policy, and has only the
    node data finalizer left.
    """
    meta = volume.metadata
    return (
        meta.HasField("deletionTimestamp")
        and volume.spec.persistentVolumeReclaimPolicy == "Delete"
        and [*meta.finalizers] == [claims.NODE_DATA_FINALIZER]
    )
