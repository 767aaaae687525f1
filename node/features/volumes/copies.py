"""Takes and removes snapshots and clones of built-in volumes, which are directories beside them.

A copy always shows the files as they were at one moment, as a power cut would have left them. It is
made while the pods run. If files changed meanwhile, further passes catch up, and the pods are
paused for the last one.
"""

from __future__ import annotations

import asyncio
import errno
from functools import partial
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeCopy, VolumeTask, VolumeTaskUpdate
from holdfast.node.volumedata import capture, directories
from holdfast.node.volumedata.context import ReportBytes, VolumeContext
from holdfast.node.volumedata.mirror import DirectoryMirror
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumes import roots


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
    mirror = DirectoryMirror(source, stage, partial(capture.require_room, context, stage))
    result = await capture.capture(context, [request.source], [mirror], request.max_pause_s)
    if result.problem:
        message = f'the files of claim "{request.source.claim}" keep changing, {result.problem}'
        raise ApiError(Reason.CONFLICT, message)


def _missing(context: VolumeContext, path: Path) -> ApiError:
    message = f"the data is missing: node {context.node} has no directory {path}"
    return ApiError(Reason.NOT_FOUND, message)
