"""Block volumes, each of which is an RBD image in a RADOS namespace of its own.

Every method can be repeated, also on another node at the same time. An image gets its final name
only when it is complete (I12).
"""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING, Any

from holdfast.storaged.ceph.config import BLOCK_POOL, IMAGE
from holdfast.storaged.commands import EngineError, ignoring
from holdfast.storaged.csi import fencing
from holdfast.storaged.csi.fencing import image_of
from holdfast.storaged.csi.requests import MIB, NewVolume

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser

BLANK, USED = "blank", "used"
"""The metadata entries that say that an image was created empty, and that a node has mounted it.

Their value is the volume's ID, because a clone inherits them. Neither is ever removed, so a late
repetition of `create` cannot have a volume formatted again.
"""
SUSPECT = "suspect"
"""The metadata entry that has the next mount check the file system, which has stopped itself."""
_INCOMPLETE = "incomplete"
_DELETED = "deleted"
"""The name of a deleted volume's image, which stays, without any size, until its last snapshot."""


class BlockVolumes:
    """A `VolumeBackend`."""

    def __init__(self, admin: CephUser) -> None:
        self._admin = admin

    async def create(self, volume: NewVolume) -> str:
        """See `VolumeBackend.create`."""
        rbd, image = self._admin.rbd, image_of(volume.id, _INCOMPLETE)
        with ignoring(errno.EEXIST):
            await rbd("namespace", "create", f"{BLOCK_POOL}/{volume.id}")
        existing = await self._images(volume.id)
        if IMAGE in existing:
            return volume.id
        if _INCOMPLETE in existing and not await self._list("info", image):
            await rbd("rm", "--no-progress", image, timeout_s=None)
            existing.remove(_INCOMPLETE)
        if _INCOMPLETE not in existing and volume.source:
            await self._clone(volume, image)
        elif _INCOMPLETE not in existing:
            await rbd("create", image, f"--size={volume.size_bytes // MIB}", timeout_s=None)
        if not volume.source or not await self._copy_data(volume, image):
            await rbd("image-meta", "set", image, BLANK, volume.id)
        await rbd("rename", image, image_of(volume.id), timeout_s=None)
        return volume.id

    async def _clone(self, volume: NewVolume, image: str) -> None:
        if not volume.snapshot:
            await self.create_snapshot(volume.source, volume.id)
        name = _DELETED if _DELETED in await self._images(volume.source) else IMAGE
        parent = f"{image_of(volume.source, name)}@{volume.snapshot or volume.id}"
        await self._admin.rbd("clone", parent, image, timeout_s=None)

    async def _copy_data(self, volume: NewVolume, image: str) -> bool:
        """Make a clone independent of its source, and return whether it holds anything."""
        rbd = self._admin.rbd
        if "parent" in await self._admin.query_rbd("info", image):
            await rbd("flatten", "--no-progress", image, timeout_s=None)
        await self.delete_snapshot(volume.source, volume.id)
        has_data = "data" in await rbd("diff", "--whole-object", image, timeout_s=None)
        await self._grow(image, volume.size_bytes)
        return has_data

    async def delete(self, volume_id: str) -> None:
        """See `VolumeBackend.delete`. Unlike renaming, removing works while the pool is full."""
        rbd = self._admin.rbd
        for name in await self._images(volume_id):
            image = image_of(volume_id, name)
            if not await self._snapshots(image):
                await rbd("rm", "--no-progress", image, timeout_s=None)
                continue
            deleted = image_of(volume_id, _DELETED)
            if image != deleted:
                await rbd("rename", image, deleted, timeout_s=None)
            with ignoring(errno.EINVAL):  # It has that size already.
                flags = ("--no-progress", "--allow-shrink", "--size=0")
                await rbd("resize", *flags, deleted, timeout_s=None)
            if not await self._snapshots(deleted):  # The last one was deleted meanwhile.
                await rbd("rm", "--no-progress", deleted)
        with ignoring(errno.ENOENT, errno.EBUSY):
            await rbd("namespace", "remove", f"{BLOCK_POOL}/{volume_id}")

    async def expand(self, volume_id: str, size_bytes: int) -> int:
        """See `VolumeBackend.expand`."""
        return await self._grow(image_of(volume_id), size_bytes)

    async def _grow(self, image: str, size_bytes: int) -> int:
        current: int = (await self._admin.query_rbd("info", image))["size"]
        if current < size_bytes:
            await self._admin.rbd("resize", "--no-progress", image, f"--size={size_bytes // MIB}")
        return max(current, size_bytes)

    async def create_snapshot(self, volume_id: str, name: str) -> int:
        """See `VolumeBackend.create_snapshot`."""
        image = image_of(volume_id)
        with ignoring(errno.EEXIST):
            flags = ("--no-progress", "--ignore-quiesce-error")
            await self._admin.rbd("snap", "create", *flags, f"{image}@{name}", timeout_s=90)
        return int((await self._admin.query_rbd("info", f"{image}@{name}"))["size"])

    async def delete_snapshot(self, volume_id: str, name: str) -> None:
        """See `VolumeBackend.delete_snapshot`."""
        for image in (IMAGE, _DELETED):  # In this order, because it may be renamed meanwhile.
            with ignoring(errno.ENOENT):
                snapshot = f"{image_of(volume_id, image)}@{name}"
                await self._admin.rbd("snap", "rm", "--no-progress", snapshot)
                break
        if await self._images(volume_id) in ([], [_DELETED]):
            await self.delete(volume_id)

    async def access(self, volume_id: str) -> tuple[dict[str, str], dict[str, str]]:
        """See `VolumeBackend.access`."""
        if IMAGE not in await self._images(volume_id):
            raise EngineError(errno.ENOENT, f"the storage pool has no volume {volume_id}")
        monitors = f"allow service mon r, allow service osd r, {fencing.BLOCKLIST_PERMISSION}"
        return {"mon": monitors, "osd": f"profile rbd pool={BLOCK_POOL} namespace={volume_id}"}, {}

    async def shut_out(self, volume_id: str, user: str) -> bool:
        """See `VolumeBackend.shut_out`."""
        addresses = []
        with ignoring(errno.ENOENT):
            addresses = (await fencing.metadata(self._admin, volume_id)).get(user, "").split()
        await fencing.blocklist(self._admin, addresses)
        return bool(addresses)

    async def list_volumes(self) -> list[str]:
        """See `VolumeBackend.list_volumes`."""
        return [each["name"] for each in await self._admin.query_rbd("namespace", "ls", BLOCK_POOL)]

    async def list_handles(self, volume_id: str) -> list[str]:
        """See `VolumeBackend.list_handles`."""
        images = await self._images(volume_id)
        found = [volume_id] if IMAGE in images else []
        for name in {IMAGE, _DELETED}.intersection(images):
            snapshots = await self._list("snap", "ls", image_of(volume_id, name))
            found += (f"{volume_id}@{snapshot['name']}" for snapshot in snapshots)
        return found

    async def size_bytes(self, volume_id: str) -> int:
        """See `VolumeBackend.size_bytes`."""
        return int((await self._admin.query_rbd("info", image_of(volume_id)))["size"])

    async def _images(self, volume_id: str) -> list[str]:
        return await self._list("ls", f"{BLOCK_POOL}/{volume_id}")

    async def _snapshots(self, image: str) -> list[object]:
        return await self._list("snap", "ls", "--all", image)

    async def _list(self, *arguments: str) -> list[Any]:
        """Return the items that `rbd` prints, or none if their subject does not exist."""
        items: list[Any] = []
        with ignoring(errno.ENOENT):
            items += await self._admin.query_rbd(*arguments)
        return items
