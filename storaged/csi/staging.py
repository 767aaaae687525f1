"""One volume on this node: its connection to the pool, and the mount that its pods share.

Its record is written before anything is connected, so a restarted daemon can take it over or remove
it. Only child processes touch the volume, because I/O on it can block without limit.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import shutil
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from holdfast.api.features.machines.host import boot_id
from holdfast.storaged import commands
from holdfast.storaged.ceph import config
from holdfast.storaged.ceph.user import REJECTED, CephUser
from holdfast.storaged.clients.fuse import FuseClient
from holdfast.storaged.clients.kernel import KernelClient
from holdfast.storaged.commands import EngineError, ignoring
from holdfast.storaged.csi import _io_probe, fencing, file_systems, fsck, handles
from holdfast.storaged.csi.images import BLANK, SUSPECT, USED
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from holdfast.api.csi.v1 import csi_pb2 as csi
    from holdfast.storaged.clients.interface import VolumeClient

CLIENTS: dict[str, type[VolumeClient]] = {"kernel": KernelClient, "fuse": FuseClient}
RECORD = "record.json"
_UNKNOWN_PATH = "unknown"

log = structlog.get_logger()


@dataclass
class StagingRecord:
    """What is stored about a staged volume. The field names must not change."""

    volume_id: str
    user: str
    client: str
    """A key of `CLIENTS`."""
    path: str
    """The staging directory."""
    is_raw: bool
    """Whether pods get the device, rather than a file system."""
    boot_id: str = ""
    """The boot in which staging was completed, or "" before that and once unstaging has begun."""
    pods: dict[str, str] = field(default_factory=dict)
    """The UIDs of the pods that have the volume, by their target paths."""


def read_record(directory: Path, client: str) -> StagingRecord:
    """Return the record in a volume's directory.

    If it is lost, return one with which the volume can be removed, but not used.
    """
    try:
        return StagingRecord(**json.loads((directory / RECORD).read_bytes()))
    except (FileNotFoundError, ValueError, TypeError):
        log.warning("the record of a volume is lost", directory=str(directory))
        volume_id, path = directory.name.rpartition(".")[0], str(directory / _UNKNOWN_PATH)
        return StagingRecord(volume_id, directory.name, client, path, is_raw=False)


class StagedVolume:
    """A volume whose files are below `parent`. The methods raise EngineError or OSError."""

    def __init__(self, parent: Path, record: StagingRecord) -> None:
        self.record = record
        self.directory = parent / record.user
        self.user = CephUser(record.user, self.directory / "ceph.conf")
        self.path = Path(record.path)
        self._client = CLIENTS[record.client](self.user, self.directory)
        self._aborted = self.directory / "aborted"
        self.repair_outcome = ""
        """What the repair in `connect` has done, if there was one."""

    def save(self) -> None:
        """Write the record."""
        self.directory.mkdir(parents=True, exist_ok=True)
        data = json.dumps(asdict(self.record)).encode()
        atomic_files.write(self.directory / RECORD, data, atomic_files.Durability.OLD_OR_NEW)

    def may_have_unknown_pods(self, staging_path: str) -> bool:
        """Return whether the record is lost while the volume is connected or mounted there."""
        if self.record.path != str(self.directory / _UNKNOWN_PATH):
            return False
        return bool(self._client.device()) or commands.is_mounted(Path(staging_path))

    def source(self) -> Path | None:
        """Return the directory or device for pods, or None unless the volume is fully staged."""
        if self.record.boot_id != boot_id():
            return None
        if self.record.is_raw:
            return self._client.device()
        return self.path if commands.is_mounted(self.path) else None

    def pods(self) -> list[str]:
        """Return the UIDs of the pods that have the volume mounted."""
        return [uid for path, uid in self.record.pods.items() if commands.is_mounted(Path(path))]

    async def is_broken(self) -> bool:
        """Return whether I/O fails, as after fencing. This waits while the pool is unavailable."""
        if self._aborted.exists():
            return True
        if (device := self._client.device()) and await self._has_io_error("device", device):
            return True
        if not self.record.is_raw and await self._has_io_error("mount", self.path):
            return True
        return bool(device and not self.record.is_raw and file_systems.has_errors(device))

    async def _has_io_error(self, kind: str, path: Path) -> bool:
        try:
            await commands.run(*_io_probe.ARGV, kind, path, timeout_s=None)
        except EngineError as error:
            if error.code == os.EX_IOERR:
                return True
            log.warning("cannot probe a volume", volume=self.record.volume_id, why=str(error))
        return False

    async def abort(self) -> None:
        """Fail all I/O for good. The pods keep their mounts, so that they count as broken."""
        if not self._aborted.exists():
            self._aborted.touch()
            await self._client.disconnect(force=True)
            await commands.unmount(self.path, "--force", "--lazy")

    async def mark_if_suspect(self) -> None:
        """Have a broken volume's file system checked at its next mount, if its device works."""
        if not (self.record.is_raw or self._aborted.exists()) and (device := self._client.device()):
            with contextlib.suppress(EngineError):
                await fsck.read_first_block(device)
                image = fencing.image_of(self.record.volume_id)
                await self.user.rbd("image-meta", "set", image, SUSPECT, "true")

    async def is_rejected(self, request: csi.NodeStageVolumeRequest) -> bool:
        """Return whether Ceph does not know the user's key, or has revoked its permissions."""
        try:
            await self.user.log_in()
        except EngineError as error:
            return error.code in REJECTED
        try:
            if handles.is_shared(request.volume_id):
                await self._check_access(request.publish_context.get("namespace", ""))
            else:
                await self._check_access(request.volume_id, config.BLOCK_POOL)
        except EngineError as error:
            return f"/nothing: ({errno.EPERM})" in str(error)
        return False

    async def connect(self, request: csi.NodeStageVolumeRequest, *, repair: bool = False) -> None:
        """Connect and mount. After an error, call `remove`."""
        mount = request.volume_capability.mount
        self.path.mkdir(mode=0o750, exist_ok=True)
        if handles.is_shared(request.volume_id):
            context = dict(request.publish_context)
            await self._client.mount(context["path"], self.path, mount.mount_flags)
            await self._check_access(context["namespace"])
        else:
            await self._connect_image(mount, repair=repair)
        self.record.boot_id = boot_id()
        self.save()

    async def _check_access(self, namespace: str, pool: str = config.FILES_POOL) -> None:
        """Log in again, which is step (3) of `fencing`. The file server lists its own clients."""
        place = ("--pool", pool, "--namespace", namespace)
        try:
            await commands.run("rados", *self.user.flags, *place, "stat", "nothing")
        except EngineError as error:
            if f"/nothing: ({errno.ENOENT})" not in str(error):  # Its exit code is always 1.
                raise

    async def _connect_image(
        self, mount: csi.VolumeCapability.MountVolume, *, repair: bool
    ) -> None:
        volume_id = self.record.volume_id
        await fencing.shut_out_earlier_clients(self.user, volume_id)
        device = await self._client.map(volume_id)
        metadata = await fencing.register(self.user, volume_id)
        if metadata.get(BLANK) == volume_id != metadata.get(USED):
            if not self.record.is_raw:
                await file_systems.create(device, mount.fs_type, self.path)
            await self.user.rbd("image-meta", "set", fencing.image_of(volume_id), USED, volume_id)
        if not self.record.is_raw:
            if repair:
                self.repair_outcome = await fsck.repair(device, self.path)
            if SUSPECT in metadata:
                await fsck.check(device, self.path)
                with ignoring(errno.ENOENT):
                    await self.user.rbd(
                        "image-meta", "remove", fencing.image_of(volume_id), SUSPECT
                    )
            try:
                await file_systems.mount(device, self.path, mount.mount_flags)
            except EngineError:
                await fsck.check(device, self.path)
                raise
            try:  # A copy can be larger than its source.
                await file_systems.grow(device, self.path)
            except EngineError as error:
                log.warning("the file system was not grown", volume=volume_id, why=str(error))

    async def grow(self) -> int:
        """Grow the device and its file system to the size of the image, and return that."""
        image = fencing.image_of(self.record.volume_id)
        size: int = (await self.user.query_rbd("info", image))["size"]
        await self._client.grow(size)
        if not self.record.is_raw and (device := self._client.device()):
            await file_systems.grow(device, self.path)
        return size

    async def remove(self, *, force: bool = False) -> None:
        """Flush, unmount and disconnect. With `force`, give up what has not been written."""
        force = force or self._aborted.exists()
        self.record.boot_id = ""
        with contextlib.suppress(OSError):  # A full disk must not keep the volume here.
            self.save()
        is_shared, device = handles.is_shared(self.record.volume_id), self._client.device()
        if force:
            await self._client.disconnect(force=True)
        for path in (*map(Path, self.record.pods), self.path):
            await commands.remove_mount(path, *(("--force", "--lazy") if force else ()))
        await self._client.disconnect(force=force)
        if device and not (force or is_shared):
            await fencing.unregister(self.user, self.record.volume_id)
        shutil.rmtree(self.directory)
