"""Limits the size of a directory with a project quota, on XFS and ext4.

A directory gets its project while it is empty, and all that is created in it inherits the project.
A directory with files never gets one: symlinks cannot be added to a project afterwards, and the
kernel would then refuse to rename them. The kernel keeps projects and limits on disk, so the agent
stores nothing. The functions block. They need quotactl_fd(2) of Linux 5.14.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import secrets
import struct
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from holdfast.api.objects.storage.size_limits import SizeLimitState

PROJECT_IDS = range(1 << 30, 1 << 31)
"""Far above the IDs that administrators and the kubelet use."""
ATTEMPTS_MAX = 100

_LIBC = ctypes.CDLL(None, use_errno=True)
_SYS_QUOTACTL_FD = 443
_Q_GETQUOTA, _Q_SETQUOTA, _Q_XGETQSTAT, _PRJQUOTA = 0x800007, 0x800008, 0x5805, 2
_FS_QUOTA_PDQ_ENFD, _QIF_BLIMITS, _QIF_DQBLKSIZE = 0x20, 1, 1024
_FS_IOC_FSGETXATTR, _FS_IOC_FSSETXATTR, _FS_XFLAG_PROJINHERIT = 0x801C581F, 0x401C5820, 0x200
_FSXATTR = struct.Struct("5I8x")
_DQBLK = struct.Struct("8QI4x")
_LIMIT_BYTES_MAX = 1 << 60

_allocation_lock = threading.Lock()


class _ProjectQuota(NamedTuple):
    limit_bytes: int = 0
    """0 means no limit."""
    used_bytes: int = 0
    used_inodes: int = 0


def assign(path: Path) -> None:
    """Give an empty directory a project of its own, without a limit.

    Do nothing if that is impossible, or if the directory already has a project. `enforce` then
    reports it.
    """
    with contextlib.suppress(OSError), _allocation_lock, _open(path) as descriptor:
        if not _is_enforcing(descriptor) or any(path.iterdir()):
            return
        flags, extent_size, extents, project, cow_extent_size = _attributes(descriptor)
        if project:
            return
        for _ in range(ATTEMPTS_MAX):
            project = secrets.choice(PROJECT_IDS)
            if not _quota(descriptor, project).used_inodes:
                _set_limit(descriptor, project, 0)  # A deleted volume may have left a limit.
                flags |= _FS_XFLAG_PROJINHERIT
                attributes = _FSXATTR.pack(flags, extent_size, extents, project, cow_extent_size)
                fcntl.ioctl(descriptor, _FS_IOC_FSSETXATTR, attributes)
                return


def enforce(path: Path, size_bytes: int | None) -> SizeLimitState:
    """Limit a directory to a size, unless it holds more. None lifts the limit. Raises OSError."""
    with _open(path) as descriptor:
        if not _is_enforcing(descriptor):
            return SizeLimitState.UNSUPPORTED
        project = _attributes(descriptor)[3]
        with _open(path.parent) as parent:
            if project not in PROJECT_IDS or project == _attributes(parent)[3]:
                return SizeLimitState.NO_PROJECT
        quota = _quota(descriptor, project)
        if size_bytes is None:
            if quota.limit_bytes:
                _set_limit(descriptor, project, 0)
            return SizeLimitState.NOMINAL
        size_bytes = -(-min(size_bytes, _LIMIT_BYTES_MAX) // 4096) * 4096
        # A limit is only ever raised, so a caller with an outdated size cannot undo an expansion.
        if quota.limit_bytes < size_bytes:
            if not quota.limit_bytes and quota.used_bytes > size_bytes:
                return SizeLimitState.OVER_SIZE
            _set_limit(descriptor, project, size_bytes)
        return SizeLimitState.ENFORCED


@contextlib.contextmanager
def _open(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _attributes(descriptor: int) -> tuple[int, ...]:
    return _FSXATTR.unpack(fcntl.ioctl(descriptor, _FS_IOC_FSGETXATTR, bytes(_FSXATTR.size)))


def _quotactl(descriptor: int, command: int, project: int, argument: bytes) -> bytes:
    buffer = ctypes.create_string_buffer(argument, len(argument))
    numbers = (_SYS_QUOTACTL_FD, descriptor, command << 8 | _PRJQUOTA, project)
    if _LIBC.syscall(*map(ctypes.c_long, numbers), buffer):
        error_number = ctypes.get_errno()
        raise OSError(error_number, os.strerror(error_number))
    return buffer.raw


def _is_enforcing(descriptor: int) -> bool:
    try:
        status = _quotactl(descriptor, _Q_XGETQSTAT, 0, bytes(256))
    except OSError:  # The kernel or the file system has no quotas, or they are off.
        return False
    return bool(struct.unpack_from("bH", status)[1] & _FS_QUOTA_PDQ_ENFD)


def _quota(descriptor: int, project: int) -> _ProjectQuota:
    try:
        fields = _DQBLK.unpack(_quotactl(descriptor, _Q_GETQUOTA, project, bytes(_DQBLK.size)))
    except OSError as error:
        if error.errno == errno.ENOENT:  # XFS has no record of an unused project.
            return _ProjectQuota()
        raise
    return _ProjectQuota(fields[0] * _QIF_DQBLKSIZE, fields[2], fields[5])


def _set_limit(descriptor: int, project: int, limit_bytes: int) -> None:
    limits = _DQBLK.pack(limit_bytes // _QIF_DQBLKSIZE, *[0] * 7, _QIF_BLIMITS)
    _quotactl(descriptor, _Q_SETQUOTA, project, limits)
