"""Takes one backup, or resumes one that another leader began.

The steps are:

1. Wait for the backup's turn, and open the repository.
2. Save the objects at one revision, and list the claims among them in the status.
3. For each namespace: run the before hooks, have the nodes save the volumes, run the after hooks.
   Then mount and save, one at a time, the replicated volumes that no pod has mounted.
4. Commit the backup with its manifest. Only then does the status say Completed.

Steps 2 and 3 overlap if there are no hooks. Each result is stored in the status, and each step is
safe to repeat. Losing leadership cancels the run and leaves the nodes' tasks to the next leader.
Anything else that ends it early first stops those tasks, and then runs the after hooks that are
owed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Sequence
from functools import partial
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backup_damage, backups
from holdfast.api.features.backups.backups import BackupPhase, BackupSkipReason
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.features.images import images
from holdfast.api.features.operations import operations
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeBackupResult, VolumeTask, VolumeTaskUpdate
from holdfast.control.access import decide
from holdfast.control.features.backups import (
    access,
    archive,
    catalog,
    claim_plan,
    cluster_file,
    hooks,
    idle_claims,
    image_archives,
    manifest,
    omissions,
    verification,
)
from holdfast.control.features.backups.hook_runner import BackupHookRunner
from holdfast.control.features.backups.lifecycle import event
from holdfast.control.features.backups.progress import BackupFailedError, BackupProgress
from holdfast.control.features.backups.repository import prepared_commit
from holdfast.control.store.engine import StoreError
from holdfast.control.timeslice import Slices
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import in_background
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import (
        Backup,
        BackupSkippedClaim,
        BackupStatus,
        BackupVolumeStatus,
    )
    from holdfast.api.kinds import Kind
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.backups.claim_plan import ClaimGroup
    from holdfast.control.features.backups.repository import OpenedRepository
    from holdfast.control.features.backups.term import BackupTerm

    _Selection = Sequence[tuple[Kind, Sequence[CacheEntry]]]

NODES_AT_ONCE_MAX = 8
REPORT_EVERY_S = 5.0
CANCEL_S = 15.0
"""How long to wait for a node to stop a task. One that nobody follows soon stops anyway."""
CHUNK_BYTES = 64 << 10
WARNING_CHARACTERS_MAX = 200

log = structlog.get_logger()


class BackupRun:
    """The work on one unfinished Backup."""

    def __init__(self, term: BackupTerm, backup: Backup) -> None:
        self._term = term
        self._progress = BackupProgress(term, backup)
        self._backup = self._progress.backup
        self._hooks = BackupHookRunner(term, self._progress)
        self._node_tasks: dict[str, str] = {}
        """The node of each task that may be running, by the task's ID."""
        self._wasted_s: dict[str, float] = {}
        """By namespace, the time spent on idle claims that could not be mounted."""
        self._limit: asyncio.Timeout | None = None
        self._stop_reason = ""
        if backup.status.phase == BackupPhase.RUNNING:  # It keeps its turn.
            term.queue.running[backup.metadata.uid] = backup

    def stop(self, reason: str) -> None:
        """Make the backup fail with this message."""
        self._stop_reason = self._stop_reason or reason
        if self._limit is not None and not self._limit.expired():
            self._limit.reschedule(0)

    async def run(self) -> None:
        """Bring the Backup to its final phase."""
        backup, progress = self._backup, self._progress
        try:
            final = None if progress.has_failed else await self._attempt()
            if final is None:
                await progress.store()
                await asyncio.gather(*map(self._cancel_task, self._node_tasks))
                await self._hooks.finish()
                final = progress.finished()
            backup.status.CopyFrom(final.status)
            await progress.store()
        finally:
            self._term.queue.running.pop(backup.metadata.uid, None)
            self._term.queue.waiting.pop(backup.metadata.uid, None)
            self._term.notify()
        text, reason = backups.summary(backup), f"Backup{backups.grade(backup)}"
        self._term.recorder.record(
            event(backup, reason, text or "The backup is complete", warning=bool(text))
        )

    async def _attempt(self) -> Backup | None:
        """Return the committed backup, or record the failure and return None."""
        meta, limit_s = self._backup.metadata, self._backup.spec.activeDeadlineSeconds
        left_s = meta.creationTimestamp.seconds + limit_s - self._term.clock()
        failure = f"it did not finish within {limit_s} s (spec.activeDeadlineSeconds)"
        try:
            if left_s > 0 and not self._stop_reason:
                async with concurrency.timeout(left_s) as self._limit:
                    return await self._take()
        except TimeoutError:
            failure += f" while {self._backup.status.message}"
        except (BackupFailedError, StoreError) as error:
            failure = str(error)
        except Exception:
            log.exception("backup failed", backup=meta.name)
            failure = "internal error: see the leader's log"
        finally:
            self._limit = None
        self._progress.fail(self._stop_reason or failure)
        return None

    async def _take(self) -> Backup | None:
        backup, progress = self._backup, self._progress
        is_resumed = bool(backup.status.id)
        await self._wait_for_turn()
        await progress.retrying(self._open)
        if is_resumed:
            committed = await progress.retrying(
                lambda: self._repository().committed(backup.status.id)
            )
            if committed is not None:
                return committed
        selected = None
        if not backup.status.objectsSnapshot:
            selected = await progress.retrying(self._select_objects)
        async with in_background(self._save_selected(selected)) as saving_objects:
            return await self._save_and_commit(saving_objects)

    async def _save_and_commit(self, saving_objects: asyncio.Task[None]) -> Backup | None:
        backup, progress = self._backup, self._progress
        with_hooks = {backups.hook_namespace(backup.spec, hook) for hook in backup.spec.hooks}
        namespaces = sorted(with_hooks | {item.namespace for item in backup.status.volumes})
        if with_hooks:  # They have effects, so they wait until the repository has worked.
            await saving_objects
        # The volumes wait for their relay's key, which a third derivation beside it would delay.
        after = saving_objects if backup.status.volumes else None
        async with prepared_commit(self._repository, backup, after) as commit:
            try:
                for namespace in namespaces:
                    await self._save_namespace(namespace)
                    if progress.has_failed:  # An after command has failed.
                        return None
            except BackupFailedError:
                await saving_objects  # If the repository is at fault, its error is more precise.
                raise
            await saving_objects
            await progress.retrying(self._verify_after_damage)
            progress.describe("committing the backup")
            final = progress.finished()
            await progress.retrying(lambda: commit(final))
        return final

    async def _verify_after_damage(self) -> None:
        """Read the backup if it may share damaged data, lest it displace one that is readable."""
        backup, damage = self._backup, None
        history = catalog.listed(self._term.cache, backup.spec.repository)
        if not backup_damage.needs_verification(backup, history):
            return
        self._progress.describe("verifying the backup, because an earlier one is damaged")
        await self._progress.store()
        try:
            async for _ in verification.read_parts(self._repository(), backup):
                self._progress.advanced_at = self._term.clock()
        except ResticError as error:
            if error.cause not in verification.DAMAGE:
                raise
            damage = error
        verification.record(backup.status, damage, self._term.clock())

    def _repository(self) -> OpenedRepository:
        return self._term.repository(self._backup.spec.repository)

    async def _wait_for_turn(self) -> None:
        term, backup = self._term, self._backup
        while backup.metadata.uid not in term.queue.running:
            change = term.next_change
            if obstacle := term.queue.obstacle(backup):
                term.queue.waiting[backup.metadata.uid] = backup
                self._progress.describe(obstacle)
                await self._progress.store()
                await change.wait()
            else:
                term.queue.waiting.pop(backup.metadata.uid, None)
                term.queue.running[backup.metadata.uid] = backup
        backup.status.phase = BackupPhase.RUNNING
        self._progress.describe("opening the repository")

    async def _open(self) -> None:
        name = self._backup.spec.repository
        entry = self._term.cache.get(backups.REPOSITORIES, "", name)
        if entry is None:  # It may come later in the same manifest.
            raise ApiError(Reason.UNAVAILABLE, f'the BackupRepository "{name}" does not exist')
        if entry.message.spec.readOnly:
            raise BackupFailedError(f'repository "{name}" is read-only')
        ready = conditions.condition(entry.message.status.conditions, backups.READY)
        if not entry.message.status.id:  # Only its worker creates it, so that happens once.
            message = ready.message if ready else f'repository "{name}" has not been opened yet'
            raise ApiError(Reason.UNAVAILABLE, message)
        if ready is None or ready.status != "True":  # Otherwise its worker has just listed it.
            await self._repository().open()

    async def _select_objects(self) -> _Selection:
        """Return the objects at this revision, and list their claims in the status."""
        cache, backup, status = self._term.cache, self._backup, self._backup.status
        if problem := archive.scope_problem(cache, backup.spec.namespaces):
            raise BackupFailedError(problem)
        selected = archive.select(cache, backup.spec.namespaces)
        by_resource = {kind.resource: entries for kind, entries in selected}
        all_claims = by_resource.get(claims.CLAIMS, ())
        if len(all_claims) > claim_plan.CLAIMS_MAX:
            message = f"it has {len(all_claims)} claims, and the limit is {claim_plan.CLAIMS_MAX}"
            raise BackupFailedError(f"{message}: divide the namespaces among several backups")
        status.id = backup.metadata.uid.replace("-", "")
        status.cluster = backups.cluster_uid(cache)
        status.startTime.seconds = status.startTime.seconds or int(self._term.clock())
        status.objects = sum(len(entries) for entries in by_resource.values())
        # An earlier leader may have listed other claims, and not saved the objects.
        del status.namespaces[:], status.volumes[:], status.skipped[:]
        status.namespaces.extend(entry.key.name for entry in by_resource["namespaces"])
        for entry in all_claims:
            _, namespace, name = entry.key
            if claim_plan.is_excluded(backup.spec, entry.message):
                status.skipped.append(
                    claim_plan.skipped(namespace, name, BackupSkipReason.EXCLUDED)
                )
            else:
                status.volumes.add(namespace=namespace, claim=name)
        await _list_omissions(selected, status)
        self._progress.describe("saving the objects")
        await self._progress.store()  # With the ID, deleting the Backup finds its snapshots.
        return selected

    async def _save_selected(self, selected: _Selection | None) -> None:
        """Save the selected objects. None means that an earlier leader has saved them."""
        if selected is not None:
            await self._progress.retrying(partial(self._save_objects, selected))

    async def _save_objects(self, selected: _Selection) -> None:
        backup = self._backup
        repository, tags = self._repository(), manifest.tags(backup)
        try:
            snapshot = await repository.save(partial(_encode, selected), archive.FILE_NAME, tags)
        except ResticError:
            await repository.open()  # Its error is more precise.
            raise
        if not backup.spec.namespaces:
            await self._save_cluster_file(repository)
        backup.status.imageSnapshots.clear()
        for kind, entries in selected:
            if kind.resource == images.RESOURCE and entries and self._term.images:
                blobs = await self._term.images.blobs()
                await image_archives.save(blobs, repository, backup, (e.message for e in entries))
        backup.status.objectsSnapshot = snapshot
        await self._progress.store()

    async def _save_cluster_file(self, repository: OpenedRepository) -> None:
        status = self._backup.status
        # The file holds the CA's key, so the rule of `backup save` applies: RBAC cannot grant it.
        if decide(backups.creator(status.creator), "create", backups.BACKUPS).allowed:
            status.clusterSnapshot = await repository.save(
                self._term.cluster_file.chunks, cluster_file.FILE_NAME, manifest.tags(self._backup)
            )
        else:
            message = "the cluster's CA is not included, because only system:masters may save it"
            status.warnings.append(message)

    def _unsaved(self, namespace: str) -> dict[str, BackupVolumeStatus]:
        volumes = self._backup.status.volumes
        return {
            item.claim: item
            for item in volumes
            if item.namespace == namespace and not item.snapshot
        }

    async def _save_namespace(self, namespace: str) -> None:
        progress = self._progress
        await self._hooks.prepare(namespace)
        await progress.retrying(partial(self._save_volumes, namespace))
        await self._hooks.finish(namespace)
        while not progress.has_failed and (idle := self._unsaved(namespace)):
            await progress.retrying(partial(self._save_idle_volume, namespace, min(idle)))

    async def _save_idle_volume(self, namespace: str, name: str) -> None:
        """Save a claim through a reader, or skip it: one team must not fail everyone's backup."""
        self._progress.describe(f"mounting claim {namespace}/{name}")
        await self._progress.store()
        wasted_s, began = self._wasted_s.get(namespace, 0.0), self._term.clock()
        if problem := await idle_claims.mount(self._term, self._backup, namespace, name, wasted_s):
            self._wasted_s[namespace] = wasted_s + self._term.clock() - began
            skipped = claim_plan.skipped(namespace, name, BackupSkipReason.NOT_MOUNTED)
            text = f"no running pod has it mounted, and {operations.printable(problem)}"
            skipped.message = text[: 2 * WARNING_CHARACTERS_MAX]
            self._skip(skipped)
        await self._save_volumes(namespace)
        await self._progress.store()  # This ends the reader.

    def _skip(self, skipped: BackupSkippedClaim) -> None:
        if volume := self._unsaved(skipped.namespace).get(skipped.claim):
            self._backup.status.volumes.remove(volume)
            self._backup.status.skipped.append(skipped)

    async def _save_volumes(self, namespace: str) -> None:
        """Save the claims that have no snapshot yet, wherever they are now. Raises ApiError."""
        groups, unreadable = claim_plan.plan(self._term.cache, namespace, self._unsaved(namespace))
        for skipped in unreadable:
            if claim_plan.idle_claim(self._term.cache, namespace, skipped.claim) is None:
                self._skip(skipped)
        if not groups:
            return
        by_node: dict[str, list[ClaimGroup]] = {}
        for group in groups:
            by_node.setdefault(group.node, []).append(group)
        parents = claim_plan.parents(self._term.cache, self._backup, namespace)
        slots = asyncio.Semaphore(NODES_AT_ONCE_MAX)

        async def save_on_node(node_groups: Sequence[ClaimGroup]) -> None:
            async with slots:
                for group in node_groups:
                    await self._save_group(group, parents)

        self._progress.describe(f"saving the volumes of namespace {namespace}")
        try:
            async with in_background(self._report_progress()), asyncio.TaskGroup() as tasks:
                for node_groups in by_node.values():
                    tasks.create_task(save_on_node(node_groups))
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    async def _report_progress(self) -> None:
        while True:
            await self._progress.store()
            await asyncio.sleep(REPORT_EVERY_S)

    async def _save_group(self, group: ClaimGroup, parents: dict[str, str]) -> None:
        backup, progress, namespace = self._backup, self._progress, group.locations[0].namespace
        names = [location.claim for location in group.locations]
        subject = f"claim {namespace}/{', '.join(names[:3])}"
        task = VolumeTask(id=group.task_id(backup.status.id))
        task.backup.repository.CopyFrom(access.volumes_access(self._term.cache, backup, namespace))
        task.backup.tags.extend(manifest.tags(backup))
        task.backup.max_pause_s = backups.pause_limit_s(backup.spec)
        for location in group.locations:
            task.backup.volumes.add(location=location, parent=parents.get(location.claim, ""))
        done_bytes: int | None = None

        def on_progress(update: VolumeTaskUpdate) -> None:
            nonlocal done_bytes
            if done_bytes is not None and update.bytes_done > done_bytes:
                progress.advanced_at = self._term.clock()
            done_bytes = update.bytes_done
            sizes = map(size_text, (update.bytes_done, update.bytes_total))
            progress.describe(f"saving {subject}: {' of '.join(sizes)}")

        self._node_tasks[task.id], started_at = group.node, self._term.clock()
        try:
            results = (await self._term.agents.run(group.node, task, on_progress)).backups
        except ApiError as error:
            raise self._explain(error, group, subject) from None
        del self._node_tasks[task.id]
        is_valid = all(manifest.is_snapshot_id(result.snapshot) for result in results)
        if len(results) != len(names) or not is_valid:
            raise ApiError(Reason.INTERNAL, f'node "{group.node}" sent no snapshot of {subject}')
        unsaved = self._unsaved(namespace)
        for name, result in zip(names, results, strict=True):
            _record_result(unsaved[name], group.node, result)
            if not result.point_in_time:
                unsaved[name].hook = hooks.covering(self._term.cache, backup, namespace, name)
            unsaved[name].durationMilliseconds = int((self._term.clock() - started_at) * 1000)
        progress.advanced_at = self._term.clock()

    def _explain(self, error: ApiError, group: ClaimGroup, subject: str) -> ApiError:
        """Return a task's error for the status. It is retried if a claim has moved meanwhile."""
        reason, detail = error.reason, operations.printable(error.message)
        if reason is Reason.NOT_BUILT:
            detail = f'node "{group.node}" is hollow, or its agent needs an upgrade'
        names = [location.claim for location in group.locations]
        now_planned, _ = claim_plan.plan(self._term.cache, group.locations[0].namespace, names)
        places = [(item.node, item.locations) for item in now_planned]
        if places != [(group.node, group.locations)]:
            reason = Reason.UNAVAILABLE
        return ApiError(reason, f"cannot save {subject}: {detail}")

    async def _cancel_task(self, task_id: str) -> None:
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(CANCEL_S):
                await self._term.agents.cancel(self._node_tasks[task_id], task_id)


def _record_result(volume: BackupVolumeStatus, node: str, result: VolumeBackupResult) -> None:
    volume.node, volume.snapshot, volume.pointInTime = node, result.snapshot, result.point_in_time
    volume.files, volume.bytes, volume.addedBytes = result.files, result.bytes, result.added_bytes
    if manifest.is_snapshot_id(result.base_snapshot):
        volume.baseSnapshot = result.base_snapshot
    if result.paused_ms:
        volume.pausedMilliseconds = result.paused_ms
    if result.warning:
        volume.warning = operations.printable(result.warning)[:WARNING_CHARACTERS_MAX]


async def _list_omissions(selected: _Selection, status: BackupStatus) -> None:
    by_resource = {kind.resource: (kind, entries) for kind, entries in selected}
    namespaces = (entry.message for entry in by_resource["namespaces"][1])
    slices, omitted = Slices(), omissions.OmissionList(status, namespaces)
    for kind, entries in filter(None, map(by_resource.get, omissions.RESOURCES)):
        for entry in entries:
            await slices.pause()
            omitted.add(kind, entry.message)


async def _encode(selected: _Selection) -> AsyncGenerator[bytes, None]:
    slices, chunk = Slices(), bytearray()
    for kind, entries in selected:
        for entry in entries:
            await slices.pause()
            chunk += archive.encode(kind, entry)
            if len(chunk) >= CHUNK_BYTES:
                yield bytes(chunk)
                chunk.clear()
    yield bytes(chunk) + archive.END
