"""Fills volumes from restic snapshots.

A built-in volume is staged and renamed. Any other volume is written in place, and holds a marker
file until it is complete, so that another attempt, on any node, knows that it may start over.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import hashlib
import os
import shutil
import time
from functools import partial
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeRestore, VolumeTask, VolumeTaskUpdate
from holdfast.node.features.backups import extraction, repositories
from holdfast.node.volumedata import directories, inodes
from holdfast.node.volumedata.context import ReportBytes, VolumeContext
from holdfast.node.volumedata.threads import run_to_end

MARKER = ".holdfast-restoring"
RECORD_KEEP_S = 30 * 86400
"""How long a node remembers a finished restore, in case the leader did not get the result."""
_SNAPSHOT_ATTRIBUTE = "trusted.holdfast.snapshot"
"""The extended attribute that names the snapshot from which a built-in volume was filled."""


async def restore(
    context: VolumeContext, task: VolumeTask, report: ReportBytes
) -> VolumeTaskUpdate:
    """Carry out a VolumeRestore. Raises ApiError or OSError."""
    if task.restore.location.directory:
        await _restore_builtin(context, task.restore, report)
    else:
        await _restore_in_place(context, task, report)
    return VolumeTaskUpdate()


async def _restore_builtin(
    context: VolumeContext, request: VolumeRestore, report: ReportBytes
) -> None:
    path = context.builtin_path(request.location.directory)
    context.expect_volumes()
    exists = await asyncio.to_thread(path.is_dir)
    if exists and (not request.replace or _snapshot_of(path) == request.snapshot):
        await asyncio.to_thread(directories.flush, path)
        return
    async with directories.staging(path) as stage:

        def check_and_report(done: int, total: int) -> None:
            if context.spare_bytes(stage) < 0:
                raise _no_room(context, request)
            report(done, total)

        check_and_report(0, 0)
        await _run_restic(context, request, stage, check_and_report)
        with contextlib.suppress(OSError):  # Without the attribute, `replace` only does more work.
            os.setxattr(stage, _SNAPSHOT_ATTRIBUTE, request.snapshot.encode())
        await asyncio.to_thread(directories.flush, stage)
        if exists and context.pods_using([request.location]):
            message = f'claim "{request.location.claim}" is in use, so its data was not replaced'
            raise ApiError(Reason.CONFLICT, message)
        await run_to_end(partial(directories.publish, stage, path, replace=exists))


async def _restore_in_place(context: VolumeContext, task: VolumeTask, report: ReportBytes) -> None:
    request = task.restore
    path = await asyncio.to_thread(context.path_of, request.location)
    key = hashlib.sha256(f"{task.id} {request.snapshot}".encode()).hexdigest()
    record = context.work_dir / "restored" / key
    if await run_to_end(partial(_begin, request, path, record)):
        await _run_restic(context, request, path, report)
        await run_to_end(partial(_finish, path, record))


def _begin(request: VolumeRestore, path: Path, record: Path) -> bool:
    """Empty and mark the volume. Return False instead if this node has already filled it."""
    marker = path / MARKER
    entries = [entry for entry in path.iterdir() if entry.name not in ("lost+found", MARKER)]
    is_marked = marker.is_file() and not marker.is_symlink()
    if entries and not is_marked:
        if record.exists():
            return False
        message = f'the volume of claim "{request.location.claim}" already has files'
        raise ApiError(Reason.ALREADY_EXISTS, f"{message}, which a restore never overwrites")
    if not is_marked:
        marker.touch(mode=0o600, exist_ok=False)
        directories.flush(path)
    for entry in entries:
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    with contextlib.suppress(OSError):  # Every restored file would inherit it, if there is one.
        os.removexattr(path, "system.posix_acl_default")
    return True


def _finish(path: Path, record: Path) -> None:
    directories.flush_mounted(path)
    record.parent.mkdir(exist_ok=True)
    for other in record.parent.iterdir():
        with contextlib.suppress(FileNotFoundError):
            if other.stat().st_mtime < time.time() - RECORD_KEEP_S:
                other.unlink()
    record.touch()
    directories.flush(record.parent)
    with inodes.keeping_times(path):
        (path / MARKER).unlink()
    directories.flush(path)


async def _run_restic(
    context: VolumeContext, request: VolumeRestore, path: Path, report: ReportBytes
) -> None:
    opening = repositories.opened(context, request.repository, read_only=True)
    try:
        async with context.restic_slots, opening as (restic, snapshot_id):
            await extraction.extract(context, restic, snapshot_id(request.snapshot), path, report)
    except ResticError as error:
        if error.cause is ResticCause.FULL:
            raise _no_room(context, request) from None
        raise error.to_api_error() from None
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise _no_room(context, request) from None
        raise


def _no_room(context: VolumeContext, request: VolumeRestore) -> ApiError:
    claim = f'claim "{request.location.claim}"'
    return ApiError(Reason.INTERNAL, f"node {context.node} has no room for the data of {claim}")


def _snapshot_of(path: Path) -> str:
    with contextlib.suppress(OSError):
        return os.getxattr(path, _SNAPSHOT_ATTRIBUTE).decode(errors="replace")
    return ""
