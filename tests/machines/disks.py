"""A test machine's disk: an ext4 file, overlaid on a read-only image that all machines share.

A full disk affects only its machine, and a power cut loses unsynced writes. Container layers are
stored directly on the ext4, because overlayfs cannot use another overlay as its upper layer.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
import subprocess
import time
from pathlib import Path

SIZE = "16G"
"""The file is sparse, so a new disk takes a few megabytes."""
DETACH_S = 30.0
PLAIN = ("var/lib/containerd", "var/lib/holdfast")
"""The directories that bypass the overlay."""
DATA_DISKS = Path("/mnt/disks")
"""Where a machine has those of the PLAIN directories that it mounts itself (see `data_disks`)."""
_SHUTDOWN = 0x8004587D
"""EXT4_IOC_SHUTDOWN of fs/ext4/ext4.h."""
_NO_LOG_FLUSH = struct.pack("I", 2)
"""EXT4_GOING_FLAGS_NOLOGFLUSH: nothing more reaches the disk, not even the journal."""


class Disk:
    """A disk whose file and mounts are in `directory`, on top of the system in `image`."""

    def __init__(self, directory: Path, image: Path) -> None:
        self._file = directory / "disk"
        self._mount = directory / "mount"
        self._image = image
        self.root = directory / "root"
        """The machine's / while the disk is attached."""

    def make(self) -> None:
        """Create an empty disk."""
        self._file.parent.mkdir(parents=True, exist_ok=True)
        _run("truncate", "--size", SIZE, str(self._file))
        _run(
            "mkfs.ext4", "-q", "-E", "lazy_itable_init,lazy_journal_init,nodiscard", str(self._file)
        )

    def copy_to(self, other: Disk) -> None:
        """Replace a detached disk with a snapshot of this one, which may be in use."""
        other._file.parent.mkdir(parents=True, exist_ok=True)
        if _is_mounted(self._mount):
            _run("fsfreeze", "--freeze", str(self._mount))
        try:
            _run("cp", "--sparse=always", str(self._file), str(other._file))
        finally:
            self.thaw()

    def attach(self) -> None:
        """Mount the disk and the machine's root."""
        for path in (self._mount, self.root):
            path.mkdir(exist_ok=True)
        # `mount -o loop` queries every loop device, and waits for those of a paused machine.
        device = _run("losetup", "--find", "--show", str(self._file))
        try:
            _run("mount", "-t", "ext4", "-o", "discard,noinit_itable", device, str(self._mount))
        finally:
            _run("losetup", "--detach", device)  # This takes effect when the disk is unmounted.
        for name in ("upper", "work", *PLAIN):
            (self._mount / name).mkdir(parents=True, exist_ok=True)
        layers = f"lowerdir={self._image},upperdir={self._mount}/upper,workdir={self._mount}/work"
        _run("mount", "-t", "overlay", "-o", layers, "overlay", str(self.root))

    @property
    def binds(self) -> list[str]:
        """Return the systemd-nspawn arguments that bind-mount the PLAIN directories."""
        binds = []
        for name in PLAIN:
            data_disk = DATA_DISKS / Path(name).name
            is_data_disk = (self.root / data_disk.relative_to("/")).exists()
            binds.append(f"--bind={self._mount}/{name}:{data_disk if is_data_disk else f'/{name}'}")
        return binds

    def sync(self) -> None:
        """Make all writes durable."""
        _run("sync", "--file-system", str(self._mount))

    def lose_power(self) -> None:
        """Discard unsynced writes, and make all further I/O fail."""
        if _is_mounted(self._mount):
            handle = os.open(self._mount, os.O_RDONLY)
            try:
                fcntl.ioctl(handle, _SHUTDOWN, _NO_LOG_FLUSH)
            finally:
                os.close(handle)

    def thaw(self) -> None:
        """Undo any fsfreeze, because a process that is blocked on it cannot be killed."""
        if _is_mounted(self._mount):
            subprocess.run(["fsfreeze", "--unfreeze", self._mount], capture_output=True)

    def detach(self) -> None:
        """Unmount the disk. The machine's processes must have exited."""
        _unmount(self.root, self._mount)
        for path in (self.root, self._mount):
            with contextlib.suppress(OSError):
                path.rmdir()  # This also ends the mount's copies in private mount namespaces.
        deadline = time.monotonic() + DETACH_S
        while self._in_use():
            if time.monotonic() > deadline:
                raise RuntimeError(f"{self._file} is still mounted in another mount namespace")
            time.sleep(0.01)

    def _in_use(self) -> bool:
        """Return whether a loop device still has the file."""
        for path in Path("/sys/block").glob("loop*/loop/backing_file"):
            with contextlib.suppress(OSError):
                if path.read_text().strip() == str(self._file):
                    return True
        return False


def share(directory: Path) -> None:
    """Make a directory a shared mount, so that unmounts below it reach all mount namespaces.

    Every machine starts with a copy of the host's mounts, and would otherwise pin the other disks.
    """
    _run("mount", "--bind", str(directory), str(directory))
    _run("mount", "--make-shared", str(directory))


def unshare(directory: Path) -> None:
    """Undo `share`."""
    _unmount(directory)


def _unmount(*paths: Path) -> None:
    for path in paths:
        while _is_mounted(path):
            _run("umount", str(path))


def _is_mounted(path: Path) -> bool:
    """Return whether a path is a mount point, even one bound to itself, which `ismount` misses."""
    lines = Path("/proc/self/mounts").read_text().splitlines()
    return str(path) in (line.split()[1] for line in lines)


def _run(*command: str) -> str:
    result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode:
        raise RuntimeError(f"{' '.join(command)}: {result.stderr.strip()}")
    return result.stdout.strip()
