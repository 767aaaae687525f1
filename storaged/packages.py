"""Install the distribution's packages that this node needs for its part in the pool.

Holdfast's own package does not depend on them, so a cluster without a pool does not pay for them.
"""

from __future__ import annotations

import fcntl
import shutil
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.system.packages import apt, installed_programs, outside_programs

_CLIENT = {"rbd": "ceph-common", "mkfs.ext4": "e2fsprogs", "mkfs.xfs": "xfsprogs"}
_DISK = {"ceph-osd": "ceph-osd"}
_MONITOR = {"ceph-mon": "ceph-mon", "ceph-mgr": "ceph-mgr", "ceph-mds": "ceph-mds"}
# The daemon is in qemu-system-common before QEMU 8, and in qemu-utils since.
_FUSE = {"ceph-fuse": "ceph-fuse", "qemu-storage-daemon": "qemu-system-common qemu-utils"}
_QEMU_RBD_MODULES = ("lib/*-linux-gnu/qemu/block-rbd.so", "lib*/qemu*/block-rbd.so")
_LOCK = Path("/run/holdfast-packages.lock")
"""The nodes of `holdfast up` share a machine, and must not use a half-installed package."""


def ensure(*, has_disks: bool, has_monitor: bool, needs_fuse: bool) -> None:
    """Install what is missing, and check Ceph's version. Blocks, and raises ApiError."""
    with _LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if absent := missing(has_disks=has_disks, has_monitor=has_monitor, needs_fuse=needs_fuse):
            _install(absent)
    if error := installed_programs.find(outside_programs.CEPH).error:
        raise ApiError(Reason.UNAVAILABLE, error)


def missing(*, has_disks: bool, has_monitor: bool, needs_fuse: bool) -> list[str]:
    """Return the Debian packages whose files this machine needs and lacks."""
    groups = ((_CLIENT, True), (_DISK, has_disks), (_MONITOR, has_monitor), (_FUSE, needs_fuse))
    needed = {
        name: packages for group, is_used in groups if is_used for name, packages in group.items()
    }
    absent = [each for name in needed if not shutil.which(name) for each in needed[name].split()]
    if needs_fuse and not any(any(Path("/usr").glob(pattern)) for pattern in _QEMU_RBD_MODULES):
        absent.append("qemu-block-extra")
    return absent


def _install(packages: list[str]) -> None:
    need = f"replicated volumes need the packages {', '.join(packages)}"
    if not shutil.which("apt-get"):
        message = f"{need}, and this machine has no apt-get: install their equivalents"
        raise ApiError(Reason.UNAVAILABLE, message)
    try:
        apt.satisfy(packages, in_own_unit=Path("/run/systemd/system").is_dir())
    except apt.AptError as error:
        message = f"{need}, which apt-get could not install ({error}): install them on this machine"
        raise ApiError(Reason.UNAVAILABLE, message) from None
