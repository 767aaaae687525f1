"""The clients for kernels without Ceph's modules, each of which is a process.

qemu-storage-daemon shows an image as a file, for a loop device. Unlike rbd-fuse, it passes discards
on, so deleted files free space in the pool. ceph-fuse mounts shared volumes.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.storaged import commands
from holdfast.storaged.ceph import config
from holdfast.storaged.commands import EngineError
from holdfast.storaged.processes import DetachedProcess

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser

_CONNECT_S = 90.0
_RELEASE_S = 5.0
_POLL_S = 0.05


class FuseClient:
    """A `VolumeClient`."""

    def __init__(self, user: CephUser, directory: Path) -> None:
        self._user = user
        self._file = directory / "image"
        self._process = DetachedProcess(directory)

    async def map(self, volume_id: str) -> Path:
        """See `VolumeClient.map`."""
        image = {"pool": config.BLOCK_POOL, "namespace": volume_id, "image": config.IMAGE}
        user = {"user": self._user.name, "conf": str(self._user.path)}
        options = {"driver": "rbd", "discard": "unmap", "cache": {"direct": True}}
        node = json.dumps({"node-name": "volume", **image, **user, **options})
        export = "type=fuse,id=file,node-name=volume,mountpoint=image,writable=on,allow-other=off"
        self._file.touch()
        await self._start(
            ("qemu-storage-daemon", "--blockdev", node, "--export", export), self._file
        )
        output = await commands.run("losetup", "--find", "--show", "--direct-io=on", self._file)
        return Path(output.strip())

    def device(self) -> Path | None:
        """See `VolumeClient.device`."""
        for path in Path("/sys/block").glob("loop*/loop/backing_file"):
            device = Path("/dev", path.parent.parent.name)
            with contextlib.suppress(OSError):  # Another device may just have been detached.
                if path.read_bytes() == bytes(self._file) + b"\n" and device.exists():
                    return device
        return None

    async def grow(self, size_bytes: int) -> None:
        """See `VolumeClient.grow`. QEMU learns of a new size only by setting it."""
        if device := self.device():
            await commands.run("truncate", f"--size=>{size_bytes}", self._file)
            await commands.run("losetup", "--set-capacity", device)

    async def mount(self, path: str, target: Path, options: Sequence[str]) -> None:
        """See `VolumeClient.mount`."""
        flags = ("-f", "--client_mountpoint", path, "-o", ",".join(("suid", *options)))
        cache = f"--client_oc={str('async' in options).lower()}"
        await self._start(("ceph-fuse", *self._user.flags, cache, *flags, target), target)

    async def disconnect(self, *, force: bool) -> None:
        """See `VolumeClient.disconnect`."""
        if force:
            await self._process.stop(kill=True)
        if device := self.device():
            await commands.run("losetup", "--detach", device)
            deadline = time.monotonic() + _RELEASE_S
            while not force and self.device():  # The kernel detaches it after its last user.
                if time.monotonic() > deadline:
                    raise EngineError(errno.EBUSY, f"{device} is still in use")
                await asyncio.sleep(_POLL_S)
        await self._process.stop()
        await commands.unmount(self._file, "--lazy")

    async def _start(self, argv: Sequence[str | Path], mount_point: Path) -> None:
        await self._process.start(argv)
        deadline = time.monotonic() + _CONNECT_S
        while not commands.is_mounted(mount_point):
            if not self._process.is_running():
                raise EngineError(errno.EIO, self._process.last_words())
            if time.monotonic() > deadline:
                raise EngineError(errno.ETIMEDOUT, "the storage pool does not answer")
            await asyncio.sleep(_POLL_S)
