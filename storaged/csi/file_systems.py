"""Formats, mounts and grows the file systems of block volumes.

Nothing here has a time limit, because I/O waits for as long as the pool is full or unavailable.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from holdfast.storaged import commands
from holdfast.storaged.commands import EngineError, ignoring
from holdfast.storaged.csi import mkfs
from holdfast.storaged.csi.requests import FILE_SYSTEM_BYTES_MIN

_MOUNT_OPTIONS = {"xfs": "nouuid", "ext4": "errors=remount-ro"}
"""A clone has the UUID of its source."""
_REPAIRED, _NOTHING_FOUND = 1, 2
"""Exit codes of e2fsck and blkid."""

_run = partial(commands.run, timeout_s=None)


async def create(device: Path, fs_type: str, scratch: Path) -> None:
    """Create a file system whose root is like that of a local volume: empty, with mode 0777."""
    size = int(await _run("blockdev", "--getsize64", device))
    fs_type = fs_type or ("xfs" if size >= FILE_SYSTEM_BYTES_MIN["xfs"] else "ext4")
    await _run(f"mkfs.{fs_type}", "-q", *await _format_flags(fs_type), device)
    await _run("mount", "-t", fs_type, device, scratch)
    await _run("rm", "--dir", "--force", scratch / "lost+found")
    await _run("chmod", "0777", scratch)
    await _run("sync", "--file-system", scratch)
    await commands.unmount(scratch)


async def _format_flags(fs_type: str) -> tuple[str, ...]:
    if fs_type == "ext4":
        return mkfs.EXT4_FLAGS
    # Without a device, it prints its usage as an error.
    return mkfs.xfs_flags(await _run("sh", "-c", "mkfs.xfs 2>&1; test $? = 1"))


async def mount(device: Path, target: Path, options: Sequence[str]) -> None:
    """Mount a device so that deleted files free space in the pool."""
    fs_type = await _type_of(device)
    if fs_type == "ext4":
        with ignoring(_REPAIRED):
            await _run("e2fsck", "-p", device)
    joined = ",".join(("discard", _MOUNT_OPTIONS[fs_type], *options))
    await _run("mount", "-t", fs_type, "-o", joined, device, target)


def has_errors(device: Path) -> bool:
    """Return whether ext4 has become read-only. XFS fails all requests instead."""
    counter = Path("/sys/fs/ext4", device.name, "errors_count")
    return counter.exists() and int(counter.read_text()) > 0


async def grow(device: Path, target: Path) -> None:
    """Make a mounted file system as large as its device."""
    is_xfs = await _type_of(device) == "xfs"
    await (_run("xfs_growfs", "-d", target) if is_xfs else _run("resize2fs", device))


async def _type_of(device: Path) -> str:
    with ignoring(_NOTHING_FOUND):
        found = (await _run("blkid", "--probe", "--match-tag=TYPE", "-ovalue", device)).strip()
        if found in _MOUNT_OPTIONS:
            return found
    text = "the volume has been used, but has no XFS or ext4 file system that can be read"
    raise EngineError(errno.EIO, text)
