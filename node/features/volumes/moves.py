"""Carries out a node's part of VolumeMoves, as volume_moves.proto describes it.

The receiver keeps its state beside the volumes, in a work directory for each volume and move:

    data/      the copy, until it is installed as the volume's directory
    manifest   the sender's manifest of the last completed copy
    final      the inode of the copy, once that is exact and on disk

A replicated volume is read and written where a pod has it mounted. The manifest of such a copy is
in that pod's directory, and is removed with it.

A volume's directory is never overwritten. It is removed only after the API has confirmed that the
volume belongs to another node, so a late or repeated request cannot delete data (I12).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakValueDictionary

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.volume_moves_pb2 import VolumeMoveRequest, VolumeMoveSize
from holdfast.api.values import names
from holdfast.node.features.volumes import move_manifests, move_rsync
from holdfast.node.features.volumes.move_rsync import FRAME_BYTES_MAX, TransferStream
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.volumedata import directories
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumemanager import pvc
from holdfast.node.volumes import mountpoints, project_quotas
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.node.object_cache import NodeObjectCache
    from holdfast.node.volumedata.executor import VolumeTaskExecutor

SPACE_CHECK_EVERY_BYTES = 16 << 20


class _MovePaths(NamedTuple):
    volume: Path
    work: Path
    copy: Path
    manifest: Path
    final: Path


@dataclass
class _VolumeLock:
    """Lets one action at a time work on a volume."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    tasks: dict[str, asyncio.Task[object] | None] = field(default_factory=dict)
    """The task of the latest request, by the UID of its move."""


class VolumeMover:
    """Serves the requests of VolumeMoves on one node."""

    def __init__(self, tasks: VolumeTaskExecutor, objects: NodeObjectCache) -> None:
        self._tasks = tasks
        self._context = tasks.context
        self._objects = objects
        self._locks: WeakValueDictionary[str, _VolumeLock] = WeakValueDictionary()

    async def serve(self, request: VolumeMoveRequest, stream: TransferStream) -> None:
        """Carry out a request, and report its success. Raises ApiError."""
        if names.subdomain(request.volume) or names.label(request.move_uid):
            raise ApiError(Reason.BAD_REQUEST, "the request names no valid volume and move")
        state = self._locks.setdefault(request.volume, _VolumeLock())
        if earlier := state.tasks.get(request.move_uid):
            earlier.cancel()  # Its leader is gone, but the stream may not have broken yet.
        task = state.tasks[request.move_uid] = asyncio.current_task()
        try:
            async with state.lock:
                await self._perform(request, stream)
        except OSError as error:
            raise ApiError(Reason.INTERNAL, str(error)) from None
        finally:
            if state.tasks.get(request.move_uid) is task:
                del state.tasks[request.move_uid]
        await stream.write(wire.Frame(exit_code=0))

    async def _perform(self, request: VolumeMoveRequest, stream: TransferStream) -> None:
        volume = pvc.volumes_dir(self._context.data) / request.volume
        work = volume.with_name(f".move-{request.volume}_{request.move_uid}")
        paths = _MovePaths(volume, work, work / "data", work / "manifest", work / "final")
        await run_to_end(lambda: self._context.work_dir.mkdir(mode=0o700, exist_ok=True))
        match request.action:
            case VolumeMoveRequest.SEND:
                await self._send(volume, stream, is_final=request.final)
            case VolumeMoveRequest.RECEIVE:
                await self._receive(paths, request, stream)
            case VolumeMoveRequest.SEND_MOUNTED:
                await self._send_mounted(request, stream)
            case VolumeMoveRequest.RECEIVE_MOUNTED:
                await self._receive_mounted(request, stream)
            case VolumeMoveRequest.INSTALL:
                self._context.expect_volumes()
                await run_to_end(lambda: _install(paths))
            case VolumeMoveRequest.COMMIT:
                self._context.expect_volumes()  # The agent may have restarted before the switch.
                await run_to_end(lambda: _remove_work(work))
            case VolumeMoveRequest.ABORT:
                if await run_to_end(lambda: _is_installed(paths)):
                    await self._remove_foreign_volume(volume)
                await run_to_end(lambda: _remove_work(work))
            case VolumeMoveRequest.REMOVE_SOURCE:
                # With a work directory, the data is that of a later move back to this node.
                if not await run_to_end(lambda: _work_directories(volume)):
                    await self._remove_foreign_volume(volume)
            case _:
                raise ApiError(Reason.NOT_BUILT, "the agent needs an upgrade for this request")

    async def _send(self, volume: Path, stream: TransferStream, *, is_final: bool) -> None:
        await run_to_end(lambda: _check_plain_directory(volume))
        if is_final:
            # From here on, a pod that wants to mount the volume learns that it is held.
            self._objects.forget(claims.VOLUMES, "", volume.name)
            await self._check_unused(volume)
        await self._send_files(volume, stream, is_final=is_final)
        if is_final:
            await self._check_unused(volume)

    async def _send_mounted(self, request: VolumeMoveRequest, stream: TransferStream) -> None:
        def check_unused() -> None:
            if not request.final:
                return
            for uid in self._context.pods_using([request.mount]):
                machine = self._context.machines[uid]
                if uid != request.mount.pod_uid and machine.lifecycle is not PodLifecycle.OVER:
                    name = machine.pod.metadata.name
                    raise ApiError(Reason.CONFLICT, f'pod "{name}" still uses the volume')

        self._objects.forget(claims.VOLUMES, "", request.volume)
        check_unused()
        async with self._mounted(request) as volume:
            await self._send_files(volume, stream, is_final=request.final)
        check_unused()

    async def _receive_mounted(self, request: VolumeMoveRequest, stream: TransferStream) -> None:
        await run_to_end(move_rsync.require_program)
        manifest, mountpoint = await _read_manifest(stream), self._context.work_dir
        async with self._mounted(request) as copy:
            record = self._context.data / "pods" / request.mount.pod_uid / "move-manifest"
            await run_to_end(lambda: _prepare_mounted_copy(copy, record, manifest, request))
            await move_rsync.receive(
                copy, mountpoint, stream, lambda _: None, is_final=request.final, in_place=False
            )
            await run_to_end(lambda: directories.flush_mounted(copy))
        await run_to_end(lambda: record.write_bytes(manifest))

    @contextlib.asynccontextmanager
    async def _mounted(self, request: VolumeMoveRequest) -> AsyncIterator[Path]:
        """Provide a mounted volume. Raise ApiError if the block may have seen its mount point."""

        def find() -> tuple[Path, int]:
            path = self._context.path_of(request.mount)
            return path, path.stat().st_dev

        before = await run_to_end(find)
        yield before[0]
        if await run_to_end(find) != before:
            raise ApiError(Reason.UNAVAILABLE, "the volume was mounted again during the copy")

    async def _send_files(self, volume: Path, stream: TransferStream, *, is_final: bool) -> None:
        await run_to_end(move_rsync.require_program)
        now_ns = time.time_ns()
        if not is_final:
            # A write through mmap changes a file's times only if the page was clean.
            await run_to_end(lambda: directories.flush(volume))
        manifest, size_bytes = await run_to_end(lambda: move_manifests.scan(volume, now_ns))
        size = VolumeMoveSize(size_bytes=size_bytes)
        await stream.write(wire.Frame(data=size.SerializeToString()))
        for start in range(0, len(manifest), FRAME_BYTES_MAX):
            await stream.write(wire.Frame(data=manifest[start : start + FRAME_BYTES_MAX]))
        await stream.write(wire.Frame(end=True))
        await move_rsync.send(volume, self._context.work_dir, stream, is_final=is_final)

    async def _check_unused(self, volume: Path) -> None:
        """Raise ApiError while a pod may write to the volume, even one that the API has lost."""
        for uid in await run_to_end(lambda: pvc.linking_pods(volume, self._context.data)):
            machine = self._context.machines.get(uid)
            if machine is None or machine.lifecycle is not PodLifecycle.OVER:
                name = machine.pod.metadata.name if machine else uid
                raise ApiError(Reason.CONFLICT, f'pod "{name}" still uses the volume')

    async def _receive(
        self, paths: _MovePaths, request: VolumeMoveRequest, stream: TransferStream
    ) -> None:
        await run_to_end(move_rsync.require_program)
        manifest = await _read_manifest(stream)
        if await run_to_end(lambda: os.path.lexists(paths.volume)):
            message = f"{paths.volume} already exists, and is not overwritten: if it is left from "
            raise ApiError(Reason.ALREADY_EXISTS, message + "an earlier move, remove it")
        present_bytes = await run_to_end(lambda: _prepare_copy(paths, manifest))
        self._check_space(paths.work, request.size_bytes - present_bytes)
        unchecked_bytes = 0

        def on_data(count: int) -> None:
            nonlocal unchecked_bytes
            unchecked_bytes += count
            if unchecked_bytes >= SPACE_CHECK_EVERY_BYTES:
                unchecked_bytes = 0
                self._check_space(paths.work, 0)

        mountpoint, is_final = self._context.work_dir, request.final
        await move_rsync.receive(paths.copy, mountpoint, stream, on_data, is_final=is_final)
        await run_to_end(lambda: _record_copy(paths, manifest, is_final=is_final))

    def _check_space(self, path: Path, needed_bytes: int) -> None:
        """Raise ApiError if more data would make the node evict pods."""
        spare_bytes = self._context.spare_bytes(path)
        if spare_bytes < max(0, needed_bytes):
            needed, spare = (size_text(max(0, n)) for n in (needed_bytes, spare_bytes))
            amounts = f": it needs {needed} more, and {spare} can be spared"
            message = "the disk has no room for the volume" + (amounts if needed_bytes > 0 else "")
            raise ApiError(Reason.BAD_REQUEST, message)

    async def _remove_foreign_volume(self, volume: Path) -> None:
        """Remove a volume's directory, unless the volume is on this node."""
        fields = f"spec.nodeName={self._context.node},metadata.name={volume.name}"
        if (await self._objects.require_client().list(claims.VOLUMES, fields=fields)).objects:
            return
        await self._check_unused(volume)
        with self._tasks.removing(volume.name):
            await run_to_end(lambda: _remove_volume(volume))


async def _read_manifest(stream: TransferStream) -> bytes:
    manifest = bytearray()
    while not (frame := await stream.read()).end:
        manifest += frame.data
        if len(manifest) > move_manifests.BYTES_MAX:
            raise ApiError(Reason.BAD_REQUEST, "the sender's list of files is too long")
    return bytes(manifest)


def _work_directories(volume: Path) -> list[Path]:
    return list(volume.parent.glob(f".move-{volume.name}_*"))


def _check_plain_directory(path: Path) -> None:
    if not path.is_dir():
        raise ApiError(Reason.BAD_REQUEST, f"the directory {path} is missing")
    if path.is_symlink() or mountpoints.list_under(path):
        raise ApiError(Reason.BAD_REQUEST, f"{path} is a symlink, or has a mount in it")


def _prepare_copy(paths: _MovePaths, manifest: bytes) -> int:
    """Create the copy or mark its outdated files, and return the space that it uses."""
    for abandoned in _work_directories(paths.volume):
        if abandoned != paths.work:
            _remove_work(abandoned)
    paths.final.unlink(missing_ok=True)
    paths.copy.mkdir(parents=True, exist_ok=True)
    project_quotas.assign(paths.copy)
    previous = paths.manifest.read_bytes() if paths.manifest.exists() else b""
    return move_manifests.mark_outdated(paths.copy, previous, manifest)


def _prepare_mounted_copy(
    copy: Path, record: Path, manifest: bytes, request: VolumeMoveRequest
) -> None:
    """Mark a copy's outdated files. Raise ApiError if the data exceeds the volume's size."""
    previous = record.read_bytes() if record.exists() else b""
    present_bytes = move_manifests.mark_outdated(copy, previous, manifest)
    room_bytes = present_bytes + shutil.disk_usage(copy).free
    if request.size_bytes > room_bytes:
        size, room = map(size_text, (request.size_bytes, room_bytes))
        message = f'claim "{request.mount.claim}" holds {size}, but its new volume has room for'
        advice = "raise its spec.resources.requests.storage, and start another move"
        raise ApiError(Reason.BAD_REQUEST, f"{message} {room}: {advice}")
    # A file must fit beside its old version, or else it is sent again as a whole.
    spare_bytes = room_bytes - max(request.size_bytes, present_bytes)
    move_manifests.remove_large_outdated(copy, previous, manifest, spare_bytes // 2)


def _record_copy(paths: _MovePaths, manifest: bytes, *, is_final: bool) -> None:
    """Flush the copy, and only then record what it holds."""
    directories.flush(paths.copy)
    if is_final:
        paths.final.write_text(str(paths.copy.stat().st_ino))
    else:  # A manifest that a crash has cut short only makes the next copy compare more files.
        paths.manifest.write_bytes(manifest)


def _is_final_copy(paths: _MovePaths, directory: Path) -> bool:
    try:
        return paths.final.read_text() == str(directory.lstat().st_ino)
    except FileNotFoundError:
        return False


def _is_installed(paths: _MovePaths) -> bool:
    return _is_final_copy(paths, paths.volume)


def _install(paths: _MovePaths) -> None:
    if _is_installed(paths):
        directories.flush(paths.volume)
    elif _is_final_copy(paths, paths.copy):
        directories.publish(paths.copy, paths.volume)
    else:
        raise ApiError(Reason.BAD_REQUEST, "the final copy of the volume is missing")


def _remove_work(work: Path) -> None:
    """Remove a work directory if it exists. This needs no free space."""
    (work / "final").unlink(missing_ok=True)
    if work.exists():
        shutil.rmtree(work)


def _remove_volume(path: Path) -> None:
    if os.path.lexists(path):
        _check_plain_directory(path)
    directories.remove(path)
