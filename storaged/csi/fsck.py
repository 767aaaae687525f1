"""Tells a damaged file system from other reasons why a mount fails, and repairs it.

The device must not be mounted, and `scratch` is an empty directory. Nothing has a time limit.
"""

from __future__ import annotations

import contextlib
import errno
from functools import partial
from pathlib import Path

from holdfast.storaged import commands
from holdfast.storaged.commands import EngineError, ignoring
from holdfast.storaged.csi import _io_probe

_XFS_DIRTY_LOG = 2
_E2FSCK_CORRECTED = (1, 2, 3)
_BLKID_NOTHING_FOUND = 2
_TOO_NEW = ("unsupported filesystem features", "newer version of e2fsck")
"""The programs have no exit code of their own for that."""
_ORPHANS = "any files that had lost their directory are in lost+found"

_run = partial(commands.run, timeout_s=None)


class FileSystemDamageError(EngineError):
    """The device works, but its file system does not."""

    def __init__(self, message: str) -> None:
        super().__init__(errno.EUCLEAN, message)


async def read_first_block(device: Path) -> None:
    """Raise EngineError unless the read works. Its code is EX_IOERR if the device itself fails."""
    await _run(*_io_probe.ARGV, "device", device)


async def check(device: Path, scratch: Path) -> None:
    """Raise FileSystemDamageError if there is damage. It writes only what a mount would."""
    fs_type = await _probe(device)
    text = "its file system is damaged so that its type cannot be read"
    try:
        if fs_type == "xfs":
            text = "its XFS file system is damaged"
            await _replay_log(device, scratch)
            await _run("xfs_repair", "-n", device)
        elif fs_type == "ext4":
            text = "its ext4 file system is damaged"
            with ignoring(*_E2FSCK_CORRECTED):
                await _run("e2fsck", "-p", device)
        if fs_type:
            return
    except EngineError as error:
        if _is_inconclusive(error):
            raise
    await read_first_block(device)
    raise FileSystemDamageError(text)


async def repair(device: Path, scratch: Path) -> str:
    """Repair the file system, and say what that has cost. Raises FileSystemDamageError."""
    fs_type = await _probe(device)
    try:
        if not fs_type:  # Both programs look for a copy of their superblock.
            with contextlib.suppress(EngineError):
                return await _repair_ext4(device)
        return await (_repair_ext4(device) if fs_type == "ext4" else _repair_xfs(device, scratch))
    except EngineError as error:
        if _is_inconclusive(error):
            raise
        await read_first_block(device)
        raise FileSystemDamageError(f"its file system could not be repaired: {error}") from None


def _is_inconclusive(error: EngineError) -> bool:
    """Return whether a signal has ended a program, or the file system is too new for it."""
    return error.code < 0 or any(text in str(error) for text in _TOO_NEW)


async def _repair_ext4(device: Path) -> str:
    with ignoring(*_E2FSCK_CORRECTED):
        await _run("e2fsck", "-f", "-y", device)
    return f"e2fsck has repaired it; {_ORPHANS}"


async def _repair_xfs(device: Path, scratch: Path) -> str:
    for _ in range(2):  # The first run may restore the superblock that replaying the log needs.
        await _replay_log(device, scratch)
        with ignoring(_XFS_DIRTY_LOG):
            await _run("xfs_repair", device)
            return f"xfs_repair has repaired it; {_ORPHANS}"
    await _run("xfs_repair", "-L", device)
    return f"xfs_repair has repaired it, but had to drop the last changes in its log; {_ORPHANS}"


async def _replay_log(device: Path, scratch: Path) -> None:
    with contextlib.suppress(EngineError):
        await _run("mount", "-t", "xfs", "-o", "nouuid", device, scratch)
    await commands.unmount(scratch)


async def _probe(device: Path) -> str:
    found = ""
    with ignoring(_BLKID_NOTHING_FOUND):
        found = await _run("blkid", "--probe", "--match-tag=TYPE", "-ovalue", device)
    return found.strip()
