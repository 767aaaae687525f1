"""Inspects, creates and wipes the devices and files that hold the pool's data.

A disk is ours only if it starts with BlueStore's label for its UID. Its path proves nothing,
because device names can change at any boot.
"""

from __future__ import annotations

import asyncio
import errno
import os
import re
import shutil
import stat
from pathlib import Path

from holdfast.api.features.storagepool.pools import DISK_BYTES_MIN
from holdfast.storaged import commands
from holdfast.system.files import atomic_files

END_BYTES = 1 << 20
"""How much of each end of a new device must be zeros. Raw data has no signature to find."""
FREE_SHARE_MIN = 0.15
"""What a new file must leave of its file system. Nodes evict pods when a tenth is left."""
_GIB = 1 << 30
_LABEL_COPIES = (_GIB, 10 * _GIB, 100 * _GIB, 1000 * _GIB)
"""Where newer versions of Ceph repeat the label."""
GROWTH_BYTES_MIN = 64 << 20
"""A smaller gain is not worth a restart of the disk's server."""
_LABEL_BYTES = 4096
_MANAGED_SIZE = re.compile(rb"\x08\0\0\0bfm_size(.)\0\0\0(\d+)", re.DOTALL)
"""The label's entry for the space that BlueStore allocates from. Each string follows its length.

The label also has a field for the size, but Ceph does not update that when it expands a disk.
"""


class DiskRejectedError(Exception):
    """A disk cannot be taken. The message says why."""


def has_label(path: Path, uid: str) -> bool:
    """Return whether a file or device is the disk with this UID. It blocks."""
    label = f"bluestore block device\n{uid}\n".encode()
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        try:
            os.posix_fadvise(descriptor, 0, END_BYTES, os.POSIX_FADV_DONTNEED)
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)
            return os.read(descriptor, len(label)) == label
        finally:
            os.close(descriptor)
    except OSError:
        return False


def growth_bytes(path: Path) -> int:
    """Return the space of a disk that BlueStore does not manage, or 0 if unknown. It blocks."""
    try:
        with path.open("rb", buffering=0) as disk:
            os.posix_fadvise(disk.fileno(), 0, END_BYTES, os.POSIX_FADV_DONTNEED)
            os.posix_fadvise(disk.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
            entry, size = _MANAGED_SIZE.search(disk.read(_LABEL_BYTES)), disk.seek(0, os.SEEK_END)
    except OSError:
        return 0
    growth = size - int(entry[2][: ord(entry[1])]) if entry else 0
    return growth if growth >= GROWTH_BYTES_MIN else 0


def find(uid: str, *likely: Path) -> Path | None:
    """Return the device that is the disk with this UID. It blocks.

    Loop and RBD devices count only among `likely`, because they may be a pod's volumes.
    """
    names = sorted(path.name for path in Path("/sys/class/block").glob("*"))
    others = (Path("/dev", name) for name in names if not name.startswith(("loop", "rbd", "nbd")))
    found = (path for path in (*likely, *others) if path.is_block_device() and has_label(path, uid))
    return next(found, None)


async def check_empty(path: Path) -> None:
    """Raise DiskRejectedError unless this is an unused block device that holds nothing."""
    has_data = await asyncio.to_thread(_has_data, path)
    signatures = await commands.run("wipefs", "--noheadings", "--output=TYPE", "--", path)
    if found := sorted(set(signatures.split())):
        raise DiskRejectedError(f"{path} is not empty: it holds {' and '.join(found)}")
    if has_data:
        raise DiskRejectedError(f"{path} is not empty: it has data in its first or last MiB")


def _has_data(path: Path) -> bool:
    try:
        if not stat.S_ISBLK(path.stat().st_mode):
            raise DiskRejectedError(f"{path} is not a block device")
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_EXCL), "rb") as device:
            size = device.seek(0, os.SEEK_END)
            if size < DISK_BYTES_MIN:
                raise DiskRejectedError(f"{path} is smaller than {DISK_BYTES_MIN // _GIB}Gi")
            ends = (os.pread(device.fileno(), END_BYTES, at) for at in (0, size - END_BYTES))
            return any(end != bytes(END_BYTES) for end in ends)
    except OSError as error:
        causes = {errno.ENOENT: "does not exist", errno.EBUSY: "is in use"}
        cause = causes.get(error.errno or 0, f"cannot be read: {error.strerror}")
        raise DiskRejectedError(f"{path} {cause}") from None


def check_room(directory: Path, size_bytes: int) -> None:
    """Raise DiskRejectedError unless a file of this size fits into a directory."""
    usage = shutil.disk_usage(directory)
    room = max(0.0, usage.free - FREE_SHARE_MIN * (usage.used + usage.free))
    if size_bytes > room:
        raise DiskRejectedError(
            f"the node's disk has room for a file of {room // _GIB:.0f}Gi, because"
            f" {FREE_SHARE_MIN:.0%} of it must stay free"
        )


def allocate(path: Path, size_bytes: int) -> None:
    """Create a file and reserve its space, so that the node cannot take that. It blocks."""
    with atomic_files.replacing(path, atomic_files.Durability.NEW) as file:
        os.posix_fallocate(file.fileno(), 0, size_bytes)


def wipe(path: Path) -> None:
    """Overwrite both ends of a device with zeros, so that it counts as empty. It blocks."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_EXCL), "wb", 0) as device:
        last = device.seek(0, os.SEEK_END) - END_BYTES
        for offset in (*(offset for offset in _LABEL_COPIES if offset < last), last, 0):
            os.pwrite(device.fileno(), bytes(END_BYTES), offset)
    atomic_files.sync(path)
