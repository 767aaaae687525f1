"""The kernel's own clients, `rbd` and `ceph`, which need no process.

A shared volume is mounted with `sync`, because `nopagecache` would also give up the cache for
reads.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.storaged import commands
from holdfast.storaged.ceph import config
from holdfast.storaged.commands import EngineError

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser

VERSION_MIN = (5, 11)
"""The first Linux whose clients can encrypt."""
_BUS = Path("/sys/bus/rbd")
_OPTIONS = "ms_mode=secure,noshare"
_CONNECT_S = 90.0


async def is_available() -> bool:
    """Load the modules, and return whether this machine can use them."""
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < VERSION_MIN:
        return False
    with contextlib.suppress(EngineError, OSError):
        await commands.run("modprobe", "--all", "rbd", "ceph")
    return os.access(_BUS / "add", os.W_OK) and os.access("/sys/module/ceph", os.F_OK)


class KernelClient:
    """A `VolumeClient`."""

    def __init__(self, user: CephUser, _directory: Path) -> None:
        self._user = user

    async def map(self, volume_id: str) -> Path:
        """See `VolumeClient.map`."""
        image = f"{config.BLOCK_POOL}/{volume_id}/{config.IMAGE}"
        flags = ("--options", f"{_OPTIONS},noudev")
        output = await self._user.rbd("device", "map", *flags, image, timeout_s=_CONNECT_S)
        return Path(output.strip())

    def device(self) -> Path | None:
        """See `VolumeClient.device`."""
        for path in _BUS.glob("devices/*/config_info"):
            with contextlib.suppress(OSError):  # Another device may just have been removed.
                if f"name={self._user.name}" in re.split(r"[ ,]", path.read_text()):
                    return Path(f"/dev/rbd{path.parent.name}")
        return None

    async def grow(self, _size_bytes: int) -> None:
        """See `VolumeClient.grow`. This matters only if the kernel has missed the notification."""
        if device := self.device():
            refresh = _BUS / "devices" / device.name.removeprefix("rbd") / "refresh"
            await asyncio.to_thread(refresh.write_text, "1")

    async def mount(self, path: str, target: Path, options: Sequence[str]) -> None:
        """See `VolumeClient.mount`."""
        own = (f"name={self._user.name}", f"conf={self._user.path}", _OPTIONS)
        flags = ("-t", "ceph", "-o", ",".join(("sync", *options, *own)))
        await commands.run("mount", *flags, f":{path}", target, timeout_s=_CONNECT_S)

    async def disconnect(self, *, force: bool) -> None:
        """See `VolumeClient.disconnect`."""
        while device := self.device():
            options = "noudev,force" if force else "noudev"
            await self._user.rbd("device", "unmap", "--options", options, str(device))
