"""Shared volumes, each of which is a CephFS subvolume with a quota and a RADOS namespace.

Ceph's own clones lose hard links, extended attributes and special files, so `_copy_tree` makes the
copies (I13). Each attempt fills a new subvolume, whose name becomes the volume's ID only once it is
complete. A node that resumes an old attempt therefore cannot touch the volume (I12).
"""

from __future__ import annotations

import contextlib
import errno
import json
import secrets
import shutil
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Any

from holdfast.storaged import commands
from holdfast.storaged.ceph.config import FILE_SYSTEM, FILES_POOL
from holdfast.storaged.commands import EngineError, ignoring
from holdfast.storaged.csi import _copy_tree, handles

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser
    from holdfast.storaged.clients.interface import VolumeClient
    from holdfast.storaged.csi.requests import NewVolume

_GROUP = "/volumes/_nogroup"


class SharedVolumes:
    """A `VolumeBackend`. While it copies, it mounts the file system below `directory`."""

    def __init__(self, admin: CephUser, client: type[VolumeClient], directory: Path) -> None:
        self._admin = admin
        self._client = client
        self._directory = directory

    async def create(self, volume: NewVolume) -> str:
        """See `VolumeBackend.create`."""
        if not volume.source:
            await self._create(volume.id, size=volume.size_bytes)
            return volume.id
        name = f"{volume.id}_{secrets.token_hex(4)}"
        snapshot = volume.snapshot or name
        try:
            await self._create(name)  # The source may be slightly over its quota.
            if not volume.snapshot:
                await self.create_snapshot(volume.source, snapshot)
            await self._copy(volume.source, snapshot, name)
            # A snapshot that is deleted during the copy reads as zeros.
            await self._send("snapshot info", volume.source, snap_name=snapshot)
            await self._send("resize", name, new_size=str(volume.size_bytes))
        except (EngineError, OSError):
            with contextlib.suppress(EngineError):
                await self._send("rm", name, force=True)
            raise
        finally:
            with contextlib.suppress(EngineError):  # Otherwise it goes with the source.
                await self.delete_snapshot(volume.source, name)
        return name

    async def _create(self, name: str, **options: int) -> None:
        await self._send("create", name, namespace_isolated=True, mode="777", **options)

    async def _copy(self, source: str, snapshot: str, name: str) -> None:
        await self._send("snapshot info", source, snap_name=snapshot)
        root = self._directory / name / "mount"
        target = root / PurePosixPath((await self._info(name))["path"]).relative_to(_GROUP)
        root.mkdir(parents=True)
        try:
            await self._client(self._admin, root.parent).mount(_GROUP, root, ())
            # The data is in a directory with a random name, which a deleted source cannot report.
            search = ("-mindepth", "1", "-maxdepth", "1", "-type", "d", "-name", "*-*-*-*-*")
            found = await commands.run("find", root / source / ".snap" / snapshot, *search)
            await commands.run(*_copy_tree.ARGV, found.strip(), target, timeout_s=None)
            await commands.unmount(root)
        finally:
            await self._end_copy(root.parent)

    async def end_copies(self) -> None:
        """Remove the mounts of the copies that an earlier run of the daemon was making."""
        for directory in list(self._directory.glob("*")):
            await self._end_copy(directory)

    async def _end_copy(self, directory: Path) -> None:
        await commands.unmount(directory / "mount", "--force", "--lazy")
        await self._client(self._admin, directory).disconnect(force=False)
        shutil.rmtree(directory)

    async def delete(self, volume_id: str) -> None:
        """See `VolumeBackend.delete`. It also removes the interrupted attempts to copy."""
        with ignoring(errno.ENOENT):
            for entry in json.loads(await self._send("snapshot ls", volume_id)):
                if handles.is_shared(entry["name"]):
                    await self.delete_snapshot(volume_id, entry["name"])
        for entry in await self._admin.query("fs subvolume ls", vol_name=FILE_SYSTEM):
            if entry["name"].partition("_")[0] == volume_id.partition("_")[0]:
                await self._send("rm", entry["name"], force=True, retain_snapshots=True)

    async def expand(self, volume_id: str, size_bytes: int) -> int:
        """See `VolumeBackend.expand`."""
        size: int = max(size_bytes, (await self._info(volume_id))["bytes_quota"])
        await self._send("resize", volume_id, new_size=str(size))
        return size

    async def create_snapshot(self, volume_id: str, name: str) -> int:
        """See `VolumeBackend.create_snapshot`."""
        with ignoring(errno.EEXIST):
            await self._send("snapshot create", volume_id, snap_name=name)
        return int((await self._info(volume_id))["bytes_quota"])

    async def delete_snapshot(self, volume_id: str, name: str) -> None:
        """See `VolumeBackend.delete_snapshot`."""
        with ignoring(errno.ENOENT):
            await self._send("snapshot rm", volume_id, snap_name=name, force=True)

    async def access(self, volume_id: str) -> tuple[dict[str, str], dict[str, str]]:
        """See `VolumeBackend.access`."""
        info = await self._info(volume_id)
        path, namespace = info["path"], info["pool_namespace"]
        permissions = {
            "mon": f"allow r fsname={FILE_SYSTEM}",
            "mds": f"allow rw path={path}",
            "osd": f"allow rw pool={FILES_POOL} namespace={namespace}",
        }
        return permissions, {"path": path, "namespace": namespace}

    async def shut_out(self, _volume_id: str, user: str) -> bool:
        """See `VolumeBackend.shut_out`. The file server blocklists the clients that it evicts."""
        filters = [f"auth_name={user}"]
        server = await self._active_server()
        sessions = json.loads(await self._admin.ask_file_server("client ls", filters=filters))
        if sessions:
            await self._admin.ask_file_server("client evict", filters=filters)
        if await self._active_server() != server:
            raise EngineError(errno.EAGAIN, "the pool's file server has restarted")
        return bool(sessions)

    async def list_volumes(self) -> list[str]:
        """See `VolumeBackend.list_volumes`."""
        entries = await self._admin.query("fs subvolume ls", vol_name=FILE_SYSTEM)
        return [entry["name"] for entry in entries]

    async def list_handles(self, volume_id: str) -> list[str]:
        """See `VolumeBackend.list_handles`. An incomplete copy has no quota."""
        found: list[str] = []
        with ignoring(errno.ENOENT):
            snapshots = json.loads(await self._send("snapshot ls", volume_id))
            found += (f"{volume_id}@{snapshot['name']}" for snapshot in snapshots)
        with ignoring(errno.ENOENT):
            if isinstance((await self._info(volume_id))["bytes_quota"], int):
                found.append(volume_id)
        return found

    async def size_bytes(self, volume_id: str) -> int:
        """See `VolumeBackend.size_bytes`."""
        return int((await self._info(volume_id))["bytes_quota"])

    async def _active_server(self) -> int:
        """Return the file server's instance. One that is still starting knows no clients."""
        for rank in (await self._admin.query("status"))["fsmap"]["by_rank"]:
            if rank["status"] == "up:active":
                return int(rank["gid"])
        raise EngineError(errno.EAGAIN, "the pool's file server is starting")

    async def _info(self, name: str) -> Any:
        info = json.loads(await self._send("info", name))
        if "path" not in info:  # Only its snapshots are left.
            raise EngineError(errno.ENOENT, f"the storage pool has no volume {name}")
        return info

    async def _send(self, verb: str, name: str, **arguments: object) -> bytes:
        prefix = f"fs subvolume {verb}"
        return await self._admin.send(prefix, vol_name=FILE_SYSTEM, sub_name=name, **arguments)
