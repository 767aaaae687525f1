"""Saves volumes as restic snapshots.

The volumes are first read while their pods run. If files changed meanwhile and the task allows it,
the pods are paused, and a second, incremental snapshot of each volume catches up. Those snapshots
show what a power cut would have left. The first ones stay in the repository, with the same tags.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.features.backups.restic.repository import DATA, SavedSnapshot
from holdfast.api.rpc.v1.volume_tasks_pb2 import (
    VolumeBackup,
    VolumeBackupResult,
    VolumeTask,
    VolumeTaskUpdate,
)
from holdfast.node.features.backups import repositories, supplement
from holdfast.node.volumedata import changes, directories, pause
from holdfast.node.volumedata.context import ReportBytes, VolumeContext
from holdfast.node.volumedata.threads import run_to_end

_CHANGED = "files changed while they were read"
_UNLISTED = "the volume has too many sparse and special files to restore all of them exactly"


async def back_up(
    context: VolumeContext, task: VolumeTask, report: ReportBytes
) -> VolumeTaskUpdate:
    """Carry out a VolumeBackup. Raises ApiError or OSError."""
    request = task.backup

    def find_paths() -> list[Path]:
        return [context.path_of(volume.location) for volume in request.volumes]

    async with context.restic_slots:
        paths = await asyncio.to_thread(find_paths)
        try:
            async with repositories.opened(context, request.repository) as repository:
                results = await _VolumeSaver(context, repository, request, paths).save(report)
        except ResticError as error:
            raise error.to_api_error() from None
    await asyncio.to_thread(find_paths)  # If a pod has ended, restic may have read a mount point.
    return VolumeTaskUpdate(backups=results)


class _VolumeSaver:
    """Saves the volumes of one request, whose directories are `paths`."""

    def __init__(
        self,
        context: VolumeContext,
        repository: repositories.NodeRepository,
        request: VolumeBackup,
        paths: Sequence[Path],
    ) -> None:
        self._context = context
        self._restic = repository.restic
        self._parents = [repository.snapshot_id(volume.parent) for volume in request.volumes]
        self._request = request
        self._paths = paths
        self._is_listed: dict[Path, bool] = {}
        """Whether each volume's latest supplement is complete."""

    async def save(self, report: ReportBytes) -> list[VolumeBackupResult]:
        results = await self._save_at_one_moment(report)
        for path, result in zip(self._paths, results, strict=True):
            if not self._is_listed[path]:
                result.warning = "; ".join(filter(None, (result.warning, _UNLISTED)))
        return results

    async def _save_at_one_moment(self, report: ReportBytes) -> list[VolumeBackupResult]:
        since_ns = await asyncio.to_thread(changes.begin_watching, self._paths)
        live = await self._save_each(self._parents, report)
        if not await asyncio.to_thread(changes.has_changed, self._paths, since_ns):
            self._require_complete(live)
            return [_result(snapshot) for snapshot in live]
        warning, paused_ms = _CHANGED, 0
        if limit_s := self._request.max_pause_s:
            locations = [volume.location for volume in self._request.volumes]
            try:
                async with pause.paused(self._context, locations, limit_s):
                    started = time.monotonic()
                    final = await self._catch_up(live, since_ns)
                    paused_ms = int((time.monotonic() - started) * 1000)
            except TimeoutError:
                warning += f", and a pause of {limit_s} s was too short to save the changes"
                paused_ms = limit_s * 1000
            except OSError as error:
                warning += f", and the pods could not be paused: {error.strerror or error}"
            else:
                if final is not None:
                    return [
                        _result(snapshot, first.added_bytes, paused_ms)
                        for snapshot, first in zip(final, live, strict=True)
                    ]
                warning += ", even while this node's pods were paused"
        await asyncio.to_thread(self._require_complete, live, since_ns)
        return [_result(snapshot, 0, paused_ms, warning) for snapshot in live]

    async def _catch_up(
        self, live: Sequence[SavedSnapshot], since_ns: int
    ) -> list[SavedSnapshot] | None:
        """Save the changes while the pods are paused. Return None if something still writes."""
        await asyncio.to_thread(changes.mark_changed_files, self._paths, since_ns)
        paused_ns = await asyncio.to_thread(changes.now_ns)
        final = await self._save_each([snapshot.id for snapshot in live], lambda _done, _all: None)
        if await asyncio.to_thread(changes.has_changed, self._paths, paused_ns):
            return None
        self._require_complete(final)
        return final

    async def _save_each(self, parents: Sequence[str], report: ReportBytes) -> list[SavedSnapshot]:
        snapshots: list[SavedSnapshot] = []

        def report_sum(done: int, total: int) -> None:
            earlier = sum(snapshot.bytes for snapshot in snapshots)
            report(earlier + done, earlier + total)

        for volume, path, parent in zip(self._request.volumes, self._paths, parents, strict=True):
            snapshots.append(await self._save_one(volume.location.claim, path, parent, report_sum))
        return snapshots

    async def _save_one(
        self, claim: str, path: Path, parent: str, report: ReportBytes
    ) -> SavedSnapshot:
        """Save a volume, and its supplement if it needs one. Count only the volume's files."""
        save = partial(
            self._restic.backup_directory,
            host=claim,
            tags=self._request.tags,
            parent=parent,
            on_bytes=report,
        )
        launcher = directories.confined(path, DATA)
        listed, self._is_listed[path] = await asyncio.to_thread(supplement.scan, path)
        if not listed.files:
            return await save(launcher)
        async with self._context.temporary_directory() as directory:
            file = directory / supplement.FILE
            size_bytes = await run_to_end(lambda: file.write_bytes(listed.SerializeToString()))
            launcher = (*launcher, *directories.confined(directory, supplement.DIRECTORY))
            saved = await save(launcher, beside=[supplement.DIRECTORY])
        return saved._replace(files=saved.files - 1, bytes=saved.bytes - size_bytes)

    def _require_complete(
        self, snapshots: Sequence[SavedSnapshot], since_ns: int | None = None
    ) -> None:
        """Raise ApiError if a file is missing, unless it was removed or replaced since then."""
        for volume, path, saved in zip(self._request.volumes, self._paths, snapshots, strict=True):
            for name in saved.unreadable:
                if since_ns is None or not changes.was_replaced(path / name, since_ns):
                    message = f'cannot read {name[:200]!r} of claim "{volume.location.claim}"'
                    raise ApiError(Reason.INTERNAL, message)


def _result(
    snapshot: SavedSnapshot, earlier_bytes: int = 0, paused_ms: int = 0, warning: str = ""
) -> VolumeBackupResult:
    return VolumeBackupResult(
        snapshot=snapshot.id,
        files=snapshot.files,
        bytes=snapshot.bytes,
        added_bytes=snapshot.added_bytes + earlier_bytes,
        point_in_time=not warning,
        paused_ms=paused_ms,
        warning=warning,
    )
