"""Keeps the node's deleted volumes for a week, lists them on the Node, and erases them in time.

They give way, oldest first, shortly before the disk is full enough for image collection or for an
eviction, so they never cause either. That needs no control plane. Age and number erase a volume
only after the control plane has confirmed that nobody has taken it back.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import math
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.objects.storage import claims, deleted
from holdfast.node.eviction.thresholds import EvictionSignal
from holdfast.node.stats import disks
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumemanager import deletion_records, pvc
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.storage.deleted import DeletionRecord
    from holdfast.node.agent.settings import AgentSettings
    from holdfast.node.extensions import AgentParts

DISK_POLL_S = 1.0
"""How often the free space is measured while there are deleted volumes."""
SYNC_S = 20.0
MARGIN_PERCENT, MARGIN_BYTES_MAX = 2, 1 << 30
"""How much of the disk lies between erasing deleted volumes and the first other reaction."""
ERASED_EARLY = "DeletedVolumeErased"
"""The reason of the Node's Event about a volume that did not get its whole week."""

log = structlog.get_logger()


class VolumeDisk(NamedTuple):
    """The disk that holds a node's volumes."""

    size_bytes: int
    free_bytes: int
    deleted_bytes: int
    """What the deleted volumes take."""
    has_images: bool


class KeeperInputs(NamedTuple):
    """What a `DeletedVolumeKeeper` needs from the agent."""

    client: Callable[[], Client]
    """Raises ApiError while the node has no connection."""
    clock: Callable[[], float]
    """Returns Unix seconds."""
    is_disk_short: Callable[[], Awaitable[bool]]
    removing: Callable[[str], contextlib.AbstractContextManager[None]]
    """Keeps backups and copies off a directory. Raises OSError if one uses it."""
    warn: Callable[[str, str], None]
    """Records an Event on the Node, given its reason and message."""


class DeletedVolumeKeeper:
    """Looks after the node `node`, whose agent has the directory `data`. Start `run` as a task."""

    def __init__(self, node: str, data: Path, inputs: KeeperInputs) -> None:
        self._node = node
        self._data = data
        self._inputs = inputs
        self._published = ""
        self._has_volumes = asyncio.Event()
        self._is_sync_due = asyncio.Event()
        self._erasing = asyncio.Lock()
        self._publishing = asyncio.Lock()

    def observe_node(self, node: core.Node) -> None:
        """Note what the Node lists."""
        self._published = node.metadata.annotations.get(deleted.ANNOTATION, "")

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch_disk())
            while True:
                self._is_sync_due.clear()
                try:
                    await self.sync()
                except (ApiError, OSError) as error:
                    log.info("deleted volumes were not synced", why=str(error))
                await wait_for_event(self._is_sync_due, SYNC_S)

    async def remove(self, volume: core.PersistentVolume) -> None:
        """Carry out the reclaim policy Delete. Raises ApiError or OSError.

        The Node lists the result before this returns, and so before the PersistentVolume goes.
        """
        directory = volume.spec.persistentVolumeSource.local.path
        if await asyncio.to_thread(pvc.is_used, volume, self._data):
            raise OSError("a terminating pod still uses the volume")
        with self._inputs.removing(directory):
            if not (deleted.is_kept(volume) and await self._keep(volume)):
                await asyncio.to_thread(deletion_records.take_back, self._data, directory)
                await asyncio.to_thread(pvc.remove_volume_data, volume, self._data)
        await self._publish()
        self._is_sync_due.set()

    async def erase_oldest(self) -> bool:
        """Erase one volume to free space, or return False if none is left that can be erased."""
        with contextlib.suppress(OSError):
            for record in await self._read():
                if await self._erase(record, "the disk was nearly full"):
                    return True
        return False

    async def make_room(self) -> None:
        """Erase volumes until the disk has enough room, or none is left."""
        while await self._inputs.is_disk_short() and await self.erase_oldest():
            continue

    async def sync(self) -> None:
        """Erase the volumes that are due, and list the others. Raises ApiError or OSError."""
        async with self._erasing:
            await run_to_end(lambda: deletion_records.finish_erasures(self._data))
        records, now = await self._read(), self._inputs.clock()
        if due := deleted.due(records, now):
            fields = f"spec.nodeName={self._node}"
            listing = await self._inputs.client().list(claims.VOLUMES, fields=fields)
            has_object = set(map(deleted.handle_of, listing.objects))
            surplus = f"a node keeps at most {deleted.KEPT_MAX} deleted volumes"
            for record in due:
                if record.handle not in has_object:
                    await self._erase(record, surplus if now < record.expires_at else "")
        await self._publish()

    async def _watch_disk(self) -> None:
        while True:
            await self._has_volumes.wait()
            await self.make_room()
            await asyncio.sleep(DISK_POLL_S)

    async def _read(self) -> list[DeletionRecord]:
        if records := await asyncio.to_thread(deletion_records.read, self._data):
            self._has_volumes.set()
        else:
            self._has_volumes.clear()
        return records

    async def _keep(self, volume: core.PersistentVolume) -> bool:
        """Record a volume as deleted. Return False if it has no data, or the disk has no room."""
        record = deleted.record_of(volume, self._inputs.clock())
        path = pvc.volumes_dir(self._data) / record.handle
        if not await asyncio.to_thread(path.is_dir):
            return False
        size = await asyncio.to_thread(disks.size_of, str(path))
        record = record._replace(used_bytes=size.size_bytes)
        while True:
            try:
                await asyncio.to_thread(deletion_records.write, self._data, record)
            except OSError as error:
                if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                    raise
                if not await self.erase_oldest():
                    self._report_early(record, "the disk was full")
                    return False
            else:
                return True

    async def _erase(self, record: DeletionRecord, early_because: str) -> bool:
        try:
            async with self._erasing:
                if not await run_to_end(lambda: deletion_records.erase(self._data, record)):
                    return False
        except OSError as error:
            log.warning("deleted volume not erased", volume=record.name, why=str(error))
            return False
        log.info("erased a deleted volume", volume=record.name, why=early_because or "it expired")
        if early_because:
            self._report_early(record, early_because)
        self._is_sync_due.set()
        return True

    def _report_early(self, record: DeletionRecord, cause: str) -> None:
        subject = f"the deleted volume {record.name} of the claim {record.namespace}/{record.claim}"
        self._inputs.warn(ERASED_EARLY, f"{subject} was erased early, because {cause}")

    async def _publish(self) -> None:
        async with self._publishing:
            text = deleted.encode(deleted.within_limits(await self._read()))
            if text != self._published:
                body = json.dumps({"metadata": {"annotations": {deleted.ANNOTATION: text or None}}})
                node = await self._inputs.client().patch(
                    "nodes", self._node, "", "merge", body.encode(), subresource="status"
                )
                self.observe_node(node)


def must_give_way(settings: AgentSettings, disk: VolumeDisk) -> bool:
    """Return whether deleted volumes must be erased now.

    They give way to images only if that can avert the collection. A large disk that other software
    has filled beyond that threshold may still have plenty of room.
    """
    room_bytes = disk.free_bytes + disk.deleted_bytes
    return disk.free_bytes < free_bytes_min(
        settings, disk.size_bytes, has_images=disk.has_images, room_bytes=room_bytes
    )


def would_keep(settings: AgentSettings, disk: VolumeDisk, volume_bytes: int | None) -> bool:
    """Return whether a volume would stay if it were deleted now. The older ones give way first."""
    size_bytes = disk.size_bytes if volume_bytes is None else volume_bytes
    alone = disk._replace(free_bytes=disk.free_bytes + disk.deleted_bytes, deleted_bytes=size_bytes)
    return not must_give_way(settings, alone)


def free_bytes_min(
    settings: AgentSettings, size_bytes: int, *, has_images: bool, room_bytes: float = math.inf
) -> int:
    """Return the free space below which deleted volumes are erased.

    `room_bytes` would be free without them. By default, the result is the highest that applies.
    """
    signals = {EvictionSignal.NODE_DISK, *([EvictionSignal.IMAGE_DISK] if has_images else [])}
    levels = [
        threshold.minimum.resolve(size_bytes)
        for threshold in settings.eviction.thresholds
        if threshold.signal in signals
    ]
    collection_bytes = size_bytes * (100 - settings.image_gc.high) // 100
    if has_images and room_bytes > collection_bytes:
        levels.append(collection_bytes)
    return max(levels, default=0) + min(size_bytes * MARGIN_PERCENT // 100, MARGIN_BYTES_MAX)


def create_keeper(
    node: str, agent: AgentParts, clock: Callable[[], float], warn: Callable[[str, str], None]
) -> DeletedVolumeKeeper:
    """Return the keeper of a real agent, and let the eviction manager use it."""
    deps, data = agent.deps, agent.deps.node_context.data
    images: Path | None = None

    def measure() -> VolumeDisk:
        volumes = pvc.volumes_dir(data)
        disk = shutil.disk_usage(volumes)
        has_images = images is not None and images.stat().st_dev == volumes.stat().st_dev
        used = deletion_records.used_bytes(data)
        return VolumeDisk(disk.total, disk.free, used, has_images)

    async def measured() -> VolumeDisk | None:
        nonlocal images
        with contextlib.suppress(ContainerRuntimeError):  # The runtime is still starting.
            images = images or await deps.runtime.image_directory()
        with contextlib.suppress(OSError):
            return await asyncio.to_thread(measure)
        return None

    async def is_disk_short() -> bool:
        return (disk := await measured()) is not None and must_give_way(agent.settings, disk)

    async def has_room(volume_bytes: int | None) -> bool:
        return (disk := await measured()) is None or would_keep(agent.settings, disk, volume_bytes)

    client, removing = deps.objects.require_client, agent.volume_tasks.removing
    inputs = KeeperInputs(client, clock, is_disk_short, removing, warn)
    keeper = DeletedVolumeKeeper(node, data, inputs)
    agent.disk_reclaimers.append(keeper.erase_oldest)
    agent.would_keep_deleted = has_room
    return keeper
