"""Mount a `local` PersistentVolume whose path is a block device and whose mode is Filesystem.

A device on which blkid finds neither a file system nor a partition table is formatted first, as the
kubelet does. Nothing else is ever formatted. Each pod gets its own mount, and the kernel shares one
file system among them, so no record of a device's users is needed.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import re
import subprocess
from pathlib import Path

from holdfast.node.volumes import mountpoints
from holdfast.node.volumes.files import VolumeError
from holdfast.system.process import subprocesses

DEFAULT_FS_TYPE = "ext4"
COMMAND_S = 600.0
"""The time limit for blkid and for mkfs."""
_FS_TYPE = re.compile(r"[a-z0-9]+")
_NOTHING_FOUND = 2
"""The exit status of blkid for a blank device, but also for one that it cannot read."""
_PROBED_BYTES = 1 << 20
"""How much of each end of a device must be readable before it counts as blank."""


async def mount(device: Path, fs_type: str, target: Path, *, readonly: bool) -> None:
    """Mount the device at `target` unless it is already mounted. Raises VolumeError or OSError.

    `fs_type` may be empty. With `readonly`, a blank device is an error. The mount itself is
    writable, because the kernel refuses to mount one device both ways; the runtime makes it
    read-only for the container.
    """
    if await asyncio.to_thread(mountpoints.list_under, target):
        return
    fs_type = fs_type or DEFAULT_FS_TYPE
    # Cancellation does not stop a thread, so the slow step must not be the one that mounts.
    content = await asyncio.to_thread(format_if_blank, device, fs_type, readonly=readonly)
    await asyncio.to_thread(target.mkdir, parents=True, exist_ok=True)
    try:
        await asyncio.to_thread(mountpoints.mount_device, device, target, fs_type)
    except OSError as error:
        reason = error.strerror if content == fs_type else f"it contains {content}"
        raise VolumeError(f"cannot mount {device} as {fs_type}: {reason}") from None


def format_if_blank(device: Path, fs_type: str, *, readonly: bool) -> str:
    """Create a file system on a blank device, and return what the device then contains.

    Blocks, and raises VolumeError or OSError.
    """
    if not _FS_TYPE.fullmatch(fs_type):
        raise VolumeError(f'spec.local.fsType "{fs_type}" is not the name of a file system')
    with device.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # Another pod of the same claim may be starting too.
        if content := _probe(device):
            return content
        if readonly:
            raise VolumeError(f"{device} has no file system, and the pod uses it read-only")
        # A read error must not pass for a blank device.
        for offset in (0, max(0, file.seek(0, os.SEEK_END) - _PROBED_BYTES)):
            os.pread(file.fileno(), _PROBED_BYTES, offset)
        no_reserved_blocks = ["-m0"] if fs_type in ("ext3", "ext4") else []
        _run(f"mkfs.{fs_type}", *no_reserved_blocks, str(device))
        return fs_type


def _probe(device: Path) -> str:
    """Return the type of the device's content, or "" if blkid recognizes none."""
    output = _run("blkid", "--probe", "--output", "export", str(device), also_ok=_NOTHING_FOUND)
    tags = dict(line.partition("=")[::2] for line in output.splitlines())
    return tags.get("TYPE") or ("a partition table" if "PTTYPE" in tags else "")


def _run(*command: str, also_ok: int = 0) -> str:
    """Return a command's output. An exit status of `also_ok` is a success if it prints no error."""
    try:
        result = subprocesses.run(command, env={**os.environ, "LC_ALL": "C"}, timeout_s=COMMAND_S)
    except FileNotFoundError:
        raise VolumeError(f"the node has no {command[0]}: install it there") from None
    except subprocess.TimeoutExpired:
        raise VolumeError(f"{command[0]} did not finish within {COMMAND_S:g} s") from None
    if result.returncode and (result.returncode != also_ok or result.stderr):
        raise VolumeError(f"{command[0]} failed: {' '.join(result.stderr.split())}")
    return result.stdout
