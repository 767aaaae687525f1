"""CSI's node service, and the check for mounts that have lost their connection for good."""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.rpc.v1.storage_reports_pb2 import MountResult
from holdfast.storaged import commands
from holdfast.storaged.commands import EngineError
from holdfast.storaged.csi import handles
from holdfast.storaged.csi.fsck import FileSystemDamageError
from holdfast.storaged.csi.staging import StagedVolume, StagingRecord, read_record
from holdfast.storaged.processes import DetachedProcess
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment, VolumeKey

PROBE_S = 10.0
FLUSH_S = 20.0
"""How long a machine that shuts down waits for the pool, and again for the forced unmount."""
POD_UID = "csi.storage.k8s.io/pod.uid"

Login = Callable[[str], Awaitable[tuple["StorageAssignment", "VolumeKey"]]]
"""Returns the monitors and the key for a volume. Raises ApiError."""

log = structlog.get_logger()


class ReplicatedMounter:
    """Keeps this node's volumes. The caller must not make two calls for one volume at once."""

    def __init__(self, directory: Path, client: str, login: Login) -> None:
        self._directory = directory
        self._client = client
        self._login = login
        records = [read_record(path, client) for path in directory.glob("*/")]
        records.sort(
            key=lambda record: bool(record.boot_id)
        )  # A staged volume wins over a leftover.
        self.volumes = {record.volume_id: StagedVolume(directory, record) for record in records}
        self._probing: set[StagedVolume] = set()
        self._broken: set[StagedVolume] = set()
        self.results: dict[str, MountResult] = {}
        """What the leader must know of each volume's last mount, until it is unstaged."""

    async def stage_volume(self, request: csi.NodeStageVolumeRequest) -> None:
        """Connect and mount a volume, in place of any earlier connection that no longer works."""
        assignment, key = await self._login(request.volume_id)
        last = self.results.get(request.volume_id, MountResult())
        repair = key.repair not in ("", last.repair) or bool(key.repair and key.user != last.user)
        if key.repair and not repair:  # The leader has yet to record the outcome.
            key.damage = last.message if last.outcome == MountResult.DAMAGED else ""
        if key.damage and not repair:
            raise FileSystemDamageError(key.damage)
        if old := self.volumes.get(request.volume_id):
            is_current = old.record.user == key.user and not repair
            if is_current and old.source() and not await old.is_broken():
                return
            if old.pods():
                raise EngineError(errno.EBUSY, "a pod with a broken mount of it has yet to stop")
            if old.may_have_unknown_pods(request.staging_target_path):
                text = "this node has lost its record of it, so delete the pods that use it here"
                raise EngineError(errno.EBUSY, text)
            await self._remove(old)
        path, is_raw = request.staging_target_path, request.volume_capability.HasField("block")
        record = StagingRecord(request.volume_id, key.user, self._client, path, is_raw)
        volume = StagedVolume(self._directory, record)
        volume.save()
        self.volumes[request.volume_id] = volume
        try:
            volume.user.configure(assignment, key.key)
            await self._connect(volume, request, key.repair if repair else "")
        except (EngineError, OSError):
            await self._remove(volume)
            raise

    async def _connect(
        self, volume: StagedVolume, request: csi.NodeStageVolumeRequest, repair: str
    ) -> None:
        """Connect a volume, with the repair of this ID if there is one, and keep the result."""
        result = MountResult(volume_id=request.volume_id, user=volume.record.user, repair=repair)
        self.results.pop(request.volume_id, None)
        try:
            await volume.connect(request, repair=bool(repair))
        except FileSystemDamageError as error:
            result.outcome, result.message = MountResult.DAMAGED, str(error)
            raise
        except EngineError as error:
            if await volume.is_rejected(request):
                result.outcome, result.repair = MountResult.KEY_REJECTED, ""
                text = (
                    "the storage pool rejects the attachment's key, so the volume is attached anew"
                )
                raise EngineError(errno.EAGAIN, text) from error
            raise
        finally:
            if volume.repair_outcome and not result.outcome:
                result.outcome, result.message = MountResult.REPAIRED, volume.repair_outcome
            if result.outcome:
                self.results[request.volume_id] = result

    async def unstage_volume(self, request: csi.NodeUnstageVolumeRequest) -> None:
        """Flush, unmount and disconnect a volume."""
        self.results.pop(request.volume_id, None)
        if volume := self.volumes.get(request.volume_id):
            volume.path = Path(
                request.staging_target_path or volume.path
            )  # A lost record has none.
            await self._remove(volume)

    async def _remove(self, volume: StagedVolume) -> None:
        if is_broken := bool(volume.source()) and await volume.is_broken():
            await volume.mark_if_suspect()
        await volume.remove(force=is_broken)
        del self.volumes[volume.record.volume_id]

    async def publish_volume(self, request: csi.NodePublishVolumeRequest) -> None:
        """Bind the staged directory or device to a pod's path."""
        volume, source = self._staged(request.volume_id)
        target = Path(request.target_path)
        volume.record.pods[request.target_path] = request.volume_context.get(POD_UID, "")
        volume.save()
        if not commands.is_mounted(target):
            _create_mount_point(target, is_file=volume.record.is_raw)
            options = "bind,ro" if request.readonly else "bind"
            await commands.run("mount", "-o", options, source, target, timeout_s=None)

    async def unpublish_volume(self, request: csi.NodeUnpublishVolumeRequest) -> None:
        """Remove a pod's mount."""
        await commands.remove_mount(Path(request.target_path))
        if volume := self.volumes.get(request.volume_id):
            volume.record.pods.pop(request.target_path, None)

    async def expand_volume(
        self, request: csi.NodeExpandVolumeRequest
    ) -> csi.NodeExpandVolumeResponse:
        """Grow a block volume while it is in use."""
        volume, _ = self._staged(request.volume_id)
        size = 0 if handles.is_shared(request.volume_id) else await volume.grow()
        return csi.NodeExpandVolumeResponse(capacity_bytes=size)

    def _staged(self, volume_id: str) -> tuple[StagedVolume, Path]:
        volume = self.volumes.get(volume_id)
        if volume is None or (source := volume.source()) is None:
            raise EngineError(errno.EAGAIN, "the volume is not mounted on this node")
        return volume, source

    def broken_pods(self) -> list[str]:
        """Return the UIDs of the pods that need a new mount."""
        self._broken.intersection_update(self.volumes.values())
        return sorted(uid for volume in self._broken for uid in volume.pods())

    async def probe_forever(self) -> None:
        """Probe the volumes until cancelled, with at most one waiting probe for each."""
        async with asyncio.TaskGroup() as group:
            while True:
                await asyncio.sleep(PROBE_S)
                for volume in set(self.volumes.values()) - self._probing:
                    self._probing.add(volume)
                    group.create_task(self._probe(volume))

    async def _probe(self, volume: StagedVolume) -> None:
        with contextlib.suppress(OSError):
            DetachedProcess(volume.directory).rotate_log()
            # The second probe rules out an error that does not last.
            if volume.pods() and await volume.is_broken() and await volume.is_broken():
                if volume not in self._broken:
                    log.warning("a volume has lost its connection", volume=volume.record.volume_id)
                self._broken.add(volume)
            else:
                self._broken.discard(volume)
        self._probing.remove(volume)

    async def abort_all(self) -> None:
        """Fail the I/O of all volumes, whose connections can never work again."""
        for volume in list(self.volumes.values()):
            try:
                async with concurrency.timeout(FLUSH_S):
                    await volume.abort()
            except (EngineError, OSError) as error:
                log.warning("cannot disconnect", volume=volume.record.volume_id, why=str(error))
            self._broken.add(volume)

    async def remove_all(self) -> None:
        """Unmount all volumes, by force if the pool does not take their last writes."""

        async def remove(volume: StagedVolume) -> None:
            for force in (False, True):
                try:
                    async with concurrency.timeout(FLUSH_S):
                        return await volume.remove(force=force)
                except (EngineError, OSError) as error:
                    why = str(error) or "the storage pool does not answer"
                    log.warning("cannot unmount", volume=volume.record.volume_id, why=why)
            return None

        await asyncio.gather(*map(remove, self.volumes.values()))


def _create_mount_point(path: Path, *, is_file: bool) -> None:
    if is_file:
        path.touch()
    else:
        path.mkdir(exist_ok=True)
