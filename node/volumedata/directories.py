"""Fills the directories of built-in volumes so that they appear only when they are complete.

The data is written to a staging directory beside the volumes, flushed, and then renamed. The
functions that are not coroutines block, and all raise OSError.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import shutil
import stat
import uuid
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from holdfast.node.volumedata import inodes
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumes import project_quotas
from holdfast.system.files import atomic_files

_LIBC = ctypes.CDLL(None, use_errno=True)
_AT_FDCWD, _RENAME_NOREPLACE, _RENAME_EXCHANGE = -100, 1, 2
_FUSE_SUPER_MAGIC = 0x65735546
_STAGING_PREFIX = ".staging-"
_CONFINE = (
    'mkdir -p -- "$3" && mount --bind -o "nosymfollow,nodev,$1" -- "$2" "$3" && shift 3'
    ' && exec "$@"'
)


@contextlib.asynccontextmanager
async def staging(path: Path) -> AsyncIterator[Path]:
    """Provide an empty directory to `publish` at `path`, and afterwards remove what is left."""
    stage = path.with_name(f"{_STAGING_PREFIX}{uuid.uuid4().hex}")
    try:
        await run_to_end(lambda: stage.mkdir(0o700))
        await run_to_end(lambda: project_quotas.assign(stage))
        yield stage
    finally:
        await run_to_end(lambda: shutil.rmtree(stage, ignore_errors=True))


def publish(stage: Path, path: Path, *, replace: bool = False) -> None:
    """Flush `stage` and rename it to `path`, which must not exist.

    With `replace`, `path` must exist, and its old contents end up in `stage`. Call it with
    `run_to_end`, or the cleanup of a cancelled task could empty the directory that it renames.
    """
    flush(stage)
    flags = _RENAME_EXCHANGE if replace else _RENAME_NOREPLACE
    if _LIBC.renameat2(_AT_FDCWD, os.fsencode(stage), _AT_FDCWD, os.fsencode(path), flags):
        if replace or path.exists():
            raise _last_error(path)
        stage.rename(path)  # Some file systems, such as NFS, do not support the flags.
    flush(path)


def flush(path: Path) -> None:
    """Write all data of the file system that holds the directory `path` to its disk."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if _LIBC.syncfs(descriptor):
            raise _last_error(path)
    finally:
        os.close(descriptor)
    atomic_files.sync(path)  # FUSE ignores syncfs.


def flush_mounted(path: Path) -> None:
    """Like `flush`, for a driver's volume that no pod writes to.

    The kernel does not pass syncfs on to a FUSE client, which has a cache of its own.
    """
    flush(path)
    if not is_fuse(path):
        return

    def fail(error: OSError) -> None:
        raise error

    for _, _, names, parent in os.fwalk(path, onerror=fail):
        directory = inodes.path_of(parent)
        files = (directory / name for name in names)
        atomic_files.sync(
            *(file for file in files if stat.S_ISREG(file.lstat().st_mode)), directory
        )


def is_fuse(path: Path) -> bool:
    """Return whether a FUSE client serves the file system that holds `path`."""
    statfs = (ctypes.c_long * 32)()  # Its first field is the type of the file system.
    if _LIBC.statfs(os.fsencode(path), statfs):
        raise _last_error(path)
    return bool(statfs[0] == _FUSE_SUPER_MAGIC)


def remove(path: Path) -> None:
    """Remove a directory if it exists. It is renamed first, so that half of it is never used.

    This needs no new inode or block, which a full disk would refuse. If it is interrupted, the
    next call or the next agent completes it.
    """
    doomed = path.with_name(f"{_STAGING_PREFIX}{path.name}")
    if doomed.exists():
        shutil.rmtree(doomed)
    if path.is_dir():
        path.rename(doomed)
        flush(path.parent)
        shutil.rmtree(doomed)


def staging_leftovers(parent: Path) -> list[Path]:
    """Return the staging directories in `parent`."""
    return list(parent.glob(f"{_STAGING_PREFIX}*"))


def confined(path: Path, mountpoint: str, *, writable: bool = False) -> Sequence[str]:
    """Return the start of a command line whose program sees the directory `path` at `mountpoint`.

    A pod could replace a directory with a symlink while root reads the volume, and so obtain the
    node's files. The mount, which only that program sees, therefore follows no symlinks. A relative
    `mountpoint` is created in the working directory. Concatenate results for several directories.
    """
    mount = ("rw" if writable else "ro", str(path.resolve()), mountpoint)
    return ("unshare", "--mount", "--propagation=slave", "sh", "-c", _CONFINE, "sh", *mount)


def _last_error(path: Path) -> OSError:
    error_number = ctypes.get_errno()
    return OSError(error_number, os.strerror(error_number), str(path))
