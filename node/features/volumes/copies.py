"""Takes and removes snapshots and clones of built-in volumes, which are directories beside them.

A copy always shows the files as they were at one moment, as a power cut would have left them. It is
made while the pods run. If files changed meanwhile, further passes catch up, and the pods are
paused for the last one.
"""

from __future__ import annotations

import asyncio
import errno
import shutil
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeCopy, VolumeTask, VolumeTaskUpdate
from holdfast.node.features.volumes.mirror import DirectoryMirror
from holdfast.node.volumedata import changes, directories, pause
from holdfast.node.volumedata.context import ReportBytes, VolumeContext
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumes import roots

LIVE_PASSES_MAX = 3
"""How many passes run before the pods are paused. Each has less to copy than the one before."""


async def copy(context: VolumeContext, task: VolumeTask, _report: ReportBytes) -> VolumeTaskUpdate:
    """Carry out a VolumeCopy. Raises ApiError or OSError."""
    request = task.copy
    source, target = map(context.builtin_path, (request.source.directory, request.target))
    context.expect_volumes()
    if await asyncio.to_thread(target.is_dir):
        await asyncio.to_thread(directories.flush, target)
        return VolumeTaskUpdate()
    await asyncio.to_thread(target.parent.mkdir, parents=True, exist_ok=True)
    try:
        async with context.copy_slots, directories.staging(target) as stage:
            if await asyncio.to_thread(source.is_dir):
                await _fill(context, request, source, stage)
            elif request.source_may_be_missing:
                await run_to_end(lambda: stage.chmod(roots.INITIAL_MODE))
            else:
                raise _missing(context, source)
            await run_to_end(lambda: directories.publish(stage, target))
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        raise ApiError(Reason.INTERNAL, f"node {context.node} has no room for the copy") from None
    return VolumeTaskUpdate()


async def check(context: VolumeContext, task: VolumeTask, _report: ReportBytes) -> VolumeTaskUpdate:
    """Raise ApiError unless a copy exists."""
    path = context.builtin_path(task.check_copy)
    if not await asyncio.to_thread(path.is_dir):
        raise _missing(context, path)
    return VolumeTaskUpdate()


async def remove(
    context: VolumeContext, task: VolumeTask, _report: ReportBytes
) -> VolumeTaskUpdate:
    """Remove a copy if it exists."""
    path = context.builtin_path(task.remove_copy)
    await run_to_end(lambda: directories.remove(path))
    return VolumeTaskUpdate()


async def _fill(context: VolumeContext, request: VolumeCopy, source: Path, stage: Path) -> None:
    disk = await asyncio.to_thread(shutil.disk_usage, stage)
    mirror = DirectoryMirror(source, stage, context.reserved_disk_bytes(disk.total))

    async def sync(started_ns: int) -> bool:
        return await run_to_end(lambda: mirror.sync(started_ns), mirror.stop.set)

    for _ in range(LIVE_PASSES_MAX):
        if await sync(await asyncio.to_thread(changes.begin_watching, [source])):
            return
    problem = f'the files of claim "{request.source.claim}" keep changing'
    if limit_s := request.max_pause_s:
        try:
            async with pause.paused(context, [request.source], limit_s):
                if await sync(await asyncio.to_thread(changes.now_ns)):
                    return
            problem += ", even while its pods are paused"
        except TimeoutError:
            problem += f", and a pause of {limit_s} s was too short to copy the changes"
    else:
        problem += ", and maxPauseSeconds is 0"
    raise ApiError(Reason.CONFLICT, problem)


def _missing(context: VolumeContext, path: Path) -> ApiError:
    message = f"the data is missing: node {context.node} has no directory {path}"
    return ApiError(Reason.NOT_FOUND, message)
