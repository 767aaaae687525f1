"""Saves volumes as restic snapshots that show one moment, as a power cut would have left it (I21).

1. restic saves the volumes while their pods run. If nothing changed meanwhile, that is all.
2. Otherwise these are the base snapshots. The files that changed are copied to a stage on the
   node's disk, and the pods are paused only for the last pass of that copy.
3. restic saves the stages while the pods run again.

If the disk has no room for the stages, restic saves the changes within the pause instead. Staging a
whole copy would need the volume's size in free space. The base snapshots stay in the repository,
with the same tags, as the parents of the next backup.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.features.backups.restic.repository import DATA, SavedSnapshot
from holdfast.api.rpc.v1.volume_files_pb2 import SnapshotSupplement
from holdfast.api.rpc.v1.volume_tasks_pb2 import (
    VolumeBackup,
    VolumeBackupResult,
    VolumeTask,
    VolumeTaskUpdate,
)
from holdfast.node.features.backups import repositories, supplement
from holdfast.node.features.backups.staging import StageRoom, VolumeStage
from holdfast.node.volumedata import capture, changes, directories, pause
from holdfast.node.volumedata.context import ReportBytes, VolumeContext
from holdfast.node.volumedata.threads import run_to_end
from holdfast.system.process.concurrency import in_background, wait_for_event

ROOM_CHECK_EVERY_S = 0.25
_CHANGED = "files changed while they were read"
_UNLISTED = "the volume has too many sparse and special files to restore all of them exactly"

_Scan = tuple[SnapshotSupplement, bool]
"""A result of `supplement.scan`."""

log = structlog.get_logger()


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
            async with (
                in_background(asyncio.to_thread(_take_baseline, paths)) as baseline,
                repositories.opened(context, request.repository) as repository,
            ):
                saver = _VolumeSaver(context, repository, request, paths, report)
                results = await saver.save(await baseline)
        except ResticError as error:
            raise error.to_api_error() from None
    await asyncio.to_thread(find_paths)  # If a pod has ended, restic may have read a mount point.
    return VolumeTaskUpdate(backups=results)


class _Baseline(NamedTuple):
    """The volumes before restic reads them. It is taken while the leader opens the repository."""

    since_ns: int
    surveys: Sequence[changes.TreeSurvey]
    first_scan: _Scan
    """Of the first volume only, because a supplement can be large."""


def _take_baseline(paths: Sequence[Path]) -> _Baseline:
    since_ns = changes.begin_watching(paths)
    return _Baseline(since_ns, [*map(changes.survey, paths)], supplement.scan(paths[0]))


class _Source(NamedTuple):
    """A directory for restic to save."""

    path: Path
    parent: str
    stage: VolumeStage | None = None
    """Set if the directory is a stage."""
    scan: _Scan | None = None
    """Set if it has been scanned already."""


class _Saved(NamedTuple):
    snapshot: SavedSnapshot
    is_listed: bool
    """Whether its supplement is complete."""


class _Outcome(NamedTuple):
    """The result of an attempt to save the changes since the base snapshots."""

    final: Sequence[_Saved] = ()
    """The snapshots of one moment. It is empty if there is a problem."""
    paused_ms: int = 0
    problem: str = ""
    """As in `CaptureResult`."""


class _VolumeSaver:
    """Saves the volumes of one request, whose directories are `paths`."""

    def __init__(
        self,
        context: VolumeContext,
        repository: repositories.NodeRepository,
        request: VolumeBackup,
        paths: Sequence[Path],
        report: ReportBytes,
    ) -> None:
        self._context = context
        self._restic = repository.restic
        self._parents = [repository.snapshot_id(volume.parent) for volume in request.volumes]
        self._request = request
        self._locations = [volume.location for volume in request.volumes]
        self._paths = paths
        self._report = report

    async def save(self, baseline: _Baseline) -> list[VolumeBackupResult]:
        since_ns, before, first_scan = baseline
        source, *others = map(_Source, self._paths, self._parents)
        base = await self._save_each([source._replace(scan=first_scan), *others])
        if await self._is_unchanged(before, since_ns):
            self._require_complete(base)
            return [_result(saved) for saved in base]
        for path in self._paths:
            await run_to_end(partial(changes.mark_changed_files, path, since_ns))
        outcome = _Outcome(problem="and maxPauseSeconds is 0")
        if self._request.max_pause_s:
            outcome = await self._catch_up(base, before, since_ns)
        if outcome.problem:
            await asyncio.to_thread(self._require_complete, base, since_ns)
            warning = f"{_CHANGED}, {outcome.problem}"
            return [_result(saved, None, outcome.paused_ms, warning) for saved in base]
        self._require_complete(outcome.final)
        return [
            _result(saved, first.snapshot, outcome.paused_ms)
            for saved, first in zip(outcome.final, base, strict=True)
        ]

    async def _survey(self) -> list[changes.TreeSurvey]:
        return [await asyncio.to_thread(changes.survey, path) for path in self._paths]

    async def _is_unchanged(self, before: Sequence[changes.TreeSurvey], since_ns: int) -> bool:
        return all(
            new.digest == old.digest and new.newest_ns < since_ns
            for old, new in zip(before, await self._survey(), strict=True)
        )

    async def _catch_up(
        self, base: Sequence[_Saved], before: Sequence[changes.TreeSurvey], since_ns: int
    ) -> _Outcome:
        try:
            return await self._save_through_stages(base, before, since_ns)
        except OSError as error:
            why = error.strerror or str(error)
        log.warning("a backup saves the changes within the pause", why=why)
        try:
            return await self._save_within_pause(base, why)
        except OSError as error:
            return _Outcome(problem=f"and the pods could not be paused: {error.strerror or error}")

    async def _save_through_stages(
        self, base: Sequence[_Saved], before: Sequence[changes.TreeSurvey], since_ns: int
    ) -> _Outcome:
        """Raises OSError if the stages cannot be used."""
        saved_ns = await asyncio.to_thread(changes.now_ns)
        async with self._context.temporary_directory() as directory:
            room = await asyncio.to_thread(StageRoom, self._context, directory)
            stages = [
                VolumeStage(
                    path, directory / str(position), room.require, since_ns, survey.directories
                )
                for position, (path, survey) in enumerate(zip(self._paths, before, strict=True))
            ]
            ended = asyncio.Event()
            async with in_background(self._fill_and_save(stages, base, saved_ns)) as saving:
                saving.add_done_callback(lambda _: ended.set())
                while not saving.done():  # Pods go on filling the disk, and the stages give way.
                    await asyncio.to_thread(room.require, 0)
                    await wait_for_event(ended, ROOM_CHECK_EVERY_S)
                return saving.result()

    async def _fill_and_save(
        self, stages: Sequence[VolumeStage], base: Sequence[_Saved], saved_ns: int
    ) -> _Outcome:
        for stage in stages:
            await run_to_end(stage.target.mkdir)
        limit_s = self._request.max_pause_s
        paused_ms, problem = await capture.capture(self._context, self._locations, stages, limit_s)
        if problem:
            return _Outcome((), paused_ms, problem)
        sources = []
        for stage, first in zip(stages, base, strict=True):
            await run_to_end(partial(stage.seal, saved_ns))
            sources.append(_Source(stage.target, first.snapshot.id, stage))
        final = await self._save_each(sources)
        for stage, first, last in zip(stages, base, final, strict=True):
            written = await self._restic.written_paths(first.snapshot.id, last.snapshot.id)
            if written is None or not await asyncio.to_thread(all, map(stage.has_data, written)):
                raise OSError(errno.ESTALE, "the base snapshot lacks an unchanged file")
        return _Outcome(final, paused_ms)

    async def _save_within_pause(self, base: Sequence[_Saved], why: str) -> _Outcome:
        limit_s = self._request.max_pause_s
        sources = list(map(_Source, self._paths, (saved.snapshot.id for saved in base)))
        try:
            async with pause.paused(self._context, self._locations, limit_s) as elapsed_ms:
                since_ns, before = await asyncio.to_thread(changes.now_ns), await self._survey()
                final = await self._save_each(sources)
                is_unchanged, paused_ms = await self._is_unchanged(before, since_ns), elapsed_ms()
        except TimeoutError:
            problem = f"and a pause of {limit_s} s is too short without a copy on the node ({why})"
            return _Outcome((), limit_s * 1000, problem)
        if is_unchanged:
            return _Outcome(final, paused_ms)
        return _Outcome((), paused_ms, "even while this node's pods are paused")

    async def _save_each(self, sources: Sequence[_Source]) -> list[_Saved]:
        results: list[_Saved] = []

        def report_sum(done: int, total: int) -> None:
            earlier = sum(saved.snapshot.bytes for saved in results)
            self._report(earlier + done, earlier + total)

        for location, source in zip(self._locations, sources, strict=True):
            results.append(await self._save_one(location.claim, source, report_sum))
        return results

    async def _save_one(self, claim: str, source: _Source, report: ReportBytes) -> _Saved:
        """Save a volume, and its supplement if it needs one. Count only the volume's files."""
        path, parent, stage, scan = source
        save = partial(
            self._restic.backup_directory,
            host=claim,
            tags=self._request.tags,
            parent=parent,
            on_bytes=report,
            ignore_inodes=stage is not None,
        )
        launcher = directories.confined(path, DATA)
        count_holes = stage.count_hole_bytes if stage else supplement.count_hole_bytes
        listed, is_listed = scan or await asyncio.to_thread(supplement.scan, path, count_holes)
        if not listed.files:
            return _Saved(await save(launcher), is_listed)
        async with self._context.temporary_directory() as directory:
            file = directory / supplement.FILE
            size_bytes = await run_to_end(lambda: file.write_bytes(listed.SerializeToString()))
            launcher = (*launcher, *directories.confined(directory, supplement.DIRECTORY))
            saved = await save(launcher, beside=[supplement.DIRECTORY])
        saved = saved._replace(files=saved.files - 1, bytes=saved.bytes - size_bytes)
        return _Saved(saved, is_listed)

    def _require_complete(self, results: Sequence[_Saved], since_ns: int | None = None) -> None:
        """Raise ApiError if a file is missing, unless it was removed or replaced since then."""
        for location, path, saved in zip(self._locations, self._paths, results, strict=True):
            for name in saved.snapshot.unreadable:
                if since_ns is None or not changes.was_replaced(path / name, since_ns):
                    message = f'cannot read {name[:200]!r} of claim "{location.claim}"'
                    raise ApiError(Reason.INTERNAL, message)


def _result(
    saved: _Saved, base: SavedSnapshot | None = None, paused_ms: int = 0, warning: str = ""
) -> VolumeBackupResult:
    snapshot = saved.snapshot
    return VolumeBackupResult(
        snapshot=snapshot.id,
        base_snapshot=base.id if base else "",
        files=snapshot.files,
        bytes=snapshot.bytes,
        added_bytes=snapshot.added_bytes + (base.added_bytes if base else 0),
        point_in_time=not warning,
        paused_ms=paused_ms,
        warning="; ".join(filter(None, (warning, "" if saved.is_listed else _UNLISTED))),
    )
