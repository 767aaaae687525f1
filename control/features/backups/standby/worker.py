"""Drives each Standby for one leader term: restores new backups, and carries out the promotion.

A backup is restored in this order: stash its objects, record it as `status.nextBackup`, fill the
volumes, write the passive objects, and record it as `status.backup`. Every step can be repeated.
A promotion settles on one backup and stores the phase Promoting before it creates anything that
runs. From then on no leader replaces or removes anything.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, standbys
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.features.backups.standbys import StandbyPhase, StandbyReason
from holdfast.api.objects import conditions
from holdfast.api.standbys.v1.standbys_pb2 import Standby, StandbyBackup, StandbyStatus
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.backups import catalog
from holdfast.control.features.backups.lifecycle import event
from holdfast.control.features.backups.standby import decisions
from holdfast.control.features.backups.standby.decisions import StandbyTarget
from holdfast.control.features.backups.standby.objects import StandbyObjects
from holdfast.control.features.backups.standby.stash import ObjectStash, StashedBackup
from holdfast.control.features.backups.standby.volumes import StandbyVolumes
from holdfast.system.process.backoff import backoff_s
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.bulk.batching import BulkKey
    from holdfast.api.client import Endpoint
    from holdfast.control.features.backups.term import BackupTerm

RETRY_S_MIN, RETRY_S_MAX = 5.0, 300.0
"""The limits of the wait after a failed attempt, which doubles each time."""
RECHECK_S = 30.0
"""How often the restored claims and their nodes are checked between two backups."""
ANSWER_S = 60.0
"""How long a promotion waits for the repository's list of backups."""
CATCH_UP_ATTEMPTS = 2
"""How often a promotion tries to restore the newest backup before it uses what is here."""
_GOOD = (StandbyReason.UP_TO_DATE, StandbyReason.PROMOTED)
_BUSY = (StandbyReason.RESTORING, StandbyReason.PROMOTING)

log = structlog.get_logger()


async def run_standbys(term: BackupTerm, endpoint: Callable[[], Endpoint]) -> None:
    """Run a worker for each Standby until cancelled, and restart it when the spec changes.

    `endpoint` returns the way to this cluster's API, with all permissions.
    """
    async with asyncio.TaskGroup() as tasks:
        workers = TaskDispatcher[tuple[str, int], StandbyWorker](tasks, StandbyWorker.run)
        while True:
            change = term.next_change
            listed = (entry.message for entry in term.cache.list(standbys.RESOURCE))
            wanted = {
                (standby.metadata.uid, standby.metadata.generation): standby
                for standby in listed
                if not standby.metadata.HasField("deletionTimestamp")
            }
            for key in workers.keys() - wanted.keys():
                await workers.stop_and_wait(key)
                if all(uid != key[0] for uid, _ in wanted):
                    tasks.create_task(StandbyVolumes(term, key[0]).cancel_replacements())
            for key in wanted.keys() - workers.keys():
                workers.start(key, StandbyWorker(term, wanted[key], endpoint))
            await change.wait()


class StandbyWorker:
    """The task of one generation of a Standby."""

    def __init__(
        self, term: BackupTerm, standby: Standby, endpoint: Callable[[], Endpoint]
    ) -> None:
        self._term = term
        self._initial = standby
        self._endpoint = endpoint
        self._stash = ObjectStash(term, standby)
        self._volumes = StandbyVolumes(term, standby.metadata.uid)
        self._restored_id = ""
        """The backup that this worker has restored without a failure."""
        self._local_claims: Collection[BulkKey] = ()
        """That backup's claims with built-in or replicated volumes."""

    @property
    def _standby(self) -> Standby:
        entry = self._term.current(standbys.RESOURCE, self._initial)
        return entry.message if entry else self._initial

    async def run(self) -> None:
        """Run until the standby is promoted, or until cancelled."""
        retries, promotes = 0, self._initial.spec.promote
        while True:
            try:
                if promotes:
                    await self._promote()
                    return
                await self._follow()
                retries = 0
                continue
            except (ApiError, ResticError) as error:
                message = error.message
            except Exception:  # It must not end the control node.
                log.exception("standby failed", standby=self._initial.metadata.name)
                message = "internal error: see the leader's log"
            with contextlib.suppress(ApiError):
                reason = StandbyReason.BLOCKED if promotes else StandbyReason.FAILED
                await self._report(reason, message)
            await asyncio.sleep(backoff_s(retries, RETRY_S_MIN, RETRY_S_MAX))
            retries += 1

    async def _follow(self) -> None:
        """Restore the newest backup if that is needed, and wait for a change."""
        change, absence = self._term.next_change, ""
        if not all(self._term.cache.get(*key) for key in self._local_claims):
            self._restored_id = ""
        try:
            backup = self._newest()
        except ApiError as error:
            absence = error.message
        else:
            if backup.status.id != self._restored_id:
                await self._restore(backup)
        standby, now = self._standby, self._term.clock()
        too_old_at = standby.status.backup.startTime.seconds + standby.spec.maxAgeSeconds
        if problem := self._volumes.unready_node(self._local_claims):
            await self._report(StandbyReason.NODE, problem)
        elif problem := self._repository_problem():
            await self._report(StandbyReason.REPOSITORY, problem)
        elif absence:
            await self._report(StandbyReason.NO_BACKUP, absence)
        elif now >= too_old_at:
            text = f"the newest backup is older than {standby.spec.maxAgeSeconds} s"
            await self._report(StandbyReason.TOO_OLD, f"{text}: check the other cluster's schedule")
        else:
            await self._report(StandbyReason.UP_TO_DATE, "")
        await wait_for_event(
            change, min(too_old_at - now, RECHECK_S) if now < too_old_at else RECHECK_S
        )

    def _newest(self) -> Backup:
        standby, cache = self._standby, self._term.cache
        available = catalog.listed(cache, standby.spec.repository)
        return decisions.newest_backup(standby, available, backups.cluster_uid(cache))

    def _repository_problem(self) -> str:
        name = self._initial.spec.repository
        entry = self._term.cache.get(backups.REPOSITORIES, "", name)
        if entry is None:
            return f'the BackupRepository "{name}" does not exist'
        condition = backups.failed_condition(entry.message)
        return str(condition.message) if condition else ""

    async def _restore(self, backup: Backup) -> None:
        """Bring the volumes and the passive objects up to a backup."""
        status, text = self._standby.status, f"restoring the backup {backup.metadata.name}"
        if not standbys.problem(self._standby):  # A problem stays visible while it is retried.
            await self._report(StandbyReason.RESTORING, text)
        try:
            await self._stash.keep_only((status.backup.id, status.nextBackup.id, backup.status.id))
            target = await self._target(await self._stash.fetch(backup))
            reference = _reference(backup)
            await self._set_status(lambda status: status.nextBackup.CopyFrom(reference))
            await self._objects().update(target, decisions.FOUNDATIONS)
            warnings = await self._volumes.refresh(target, backup)
            problems = await self._settle(target, backup, warnings)
        except (ApiError, ResticError) as error:
            problems = [error.message]
        if problems:
            raise ApiError(Reason.NOT_READY, f"{text} failed: {_first(problems)}")
        self._restored_id = backup.status.id
        self._local_claims = list(self._volumes.local_classes(target))

    async def _settle(
        self, target: StandbyTarget, backup: Backup, warnings: Sequence[str], *, final: bool = False
    ) -> list[str]:
        """Write the passive objects and record the backup. Return the objects' failures.

        With `final`, the same write of the status ends the phase Following.
        """
        objects = self._objects()
        await objects.remove_others(target)  # This frees addresses and ports for the new objects.
        failures, kept = await objects.update(target)
        local = len(self._volumes.local_classes(target))
        claims = decisions.claim_warnings(target, self._volumes.own_claims())
        texts = decisions.limited([*warnings, *claims, *failures, *backups.warnings(backup), *kept])

        def record(status: StandbyStatus) -> None:
            status.backup.CopyFrom(_reference(backup))
            status.ClearField("nextBackup")
            status.localClaims, status.deferredClaims = local, len(target.sources) - local
            status.warnings[:] = texts
            if final:
                status.phase = StandbyPhase.PROMOTING

        await self._set_status(record)
        await self._stash.keep_only([backup.status.id])
        return failures

    async def _promote(self) -> None:
        if self._standby.status.phase == StandbyPhase.FOLLOWING:
            await self._choose_backup()
        if self._standby.status.phase == StandbyPhase.PROMOTING:
            reference = self._standby.status.backup
            await self._report(StandbyReason.PROMOTING, f"creating the objects of {reference.name}")
            stashed = await self._stash.load(reference.id)
            if stashed is None:
                message = f"the stashed objects are gone: run `holdfast restore {reference.name}`"
                raise ApiError(Reason.NOT_FOUND, message)
            failures = await self._objects().create_all(await self._target(stashed))
            reason, text = StandbyReason.PROMOTED, ""
            if failures:
                reason = StandbyReason.INCOMPLETE
                text = f"{_first(failures)}; `holdfast restore {reference.name}` creates the rest"
            await self._report(reason, text, StandbyPhase.PROMOTED)
        await self._stash.keep_only(())

    async def _choose_backup(self) -> None:
        """Enter the phase Promoting with the newest backup whose volumes are complete."""
        force = self._initial.spec.force
        obstacle = "the promotion was forced" if force else await self._catch_up()
        await self._volumes.cancel_replacements()
        status, candidates = self._standby.status, []
        for reference in (status.nextBackup, status.backup):
            if reference.id and (stashed := await self._stash.load(reference.id)):
                target = await self._target(stashed)
                candidates.append((self._volumes.mismatches(target), target, stashed[0]))
        if not candidates:
            raise ApiError(Reason.NOT_READY, f"no backup has been restored, and {obstacle}")
        mismatches, target, backup = min(candidates, key=lambda candidate: len(candidate[0]))
        name = backup.metadata.name
        if mismatches and not force:
            message = (
                f"the objects are of the backup {name}, but {_first(mismatches)}; {obstacle}."
                " `holdfast standby promote --force` accepts that"
            )
            raise ApiError(Reason.CONFLICT, message)
        warnings = [f"the objects are of the backup {name}, but {text}" for text in mismatches]
        if obstacle:
            warnings.append(f"{name} may not be the newest backup, because {obstacle}")
        await self._volumes.remove_unfilled(target)
        warnings += await self._volumes.scheduling_warnings(target)
        await self._settle(target, backup, warnings, final=True)

    async def _catch_up(self) -> str:
        """Restore the repository's newest backup. Return why that is impossible, or ""."""
        name, listed = self._initial.spec.repository, asyncio.Event()
        if not self._is_blocked():
            await self._report(StandbyReason.PROMOTING, "looking for a newer backup")
        if self._term.cache.get(backups.REPOSITORIES, "", name):
            listed = self._term.sync_requests.setdefault(name, listed)
            self._term.notify()
            await wait_for_event(listed, ANSWER_S)
            if not listed.is_set():
                return f"the repository did not answer in {ANSWER_S:g} s"
        obstacle = self._repository_problem()
        for _ in range(0 if obstacle else CATCH_UP_ATTEMPTS):
            try:
                await self._restore(self._newest())
            except ApiError as error:
                obstacle = error.message
            else:
                return ""
        return obstacle

    def _is_blocked(self) -> bool:
        condition = standbys.problem(self._standby)
        is_current = self._standby.status.observedGeneration == self._initial.metadata.generation
        return is_current and condition is not None

    def _objects(self) -> StandbyObjects:
        return StandbyObjects(self._term, self._standby, self._endpoint())

    async def _target(self, stashed: StashedBackup) -> StandbyTarget:
        urls = [entry.message.spec.url for entry in self._term.cache.list(backups.REPOSITORIES)]
        return await asyncio.to_thread(decisions.build_target, self._initial, *stashed, urls)

    async def _report(self, reason: StandbyReason, message: str, phase: str = "") -> None:
        """Set the condition Ready, with an Event if it changes."""
        standby = self._standby
        previous = standbys.ready(standby)
        is_problem = reason not in (*_GOOD, *_BUSY)
        is_ready = reason in _GOOD or (reason in _BUSY and standby.status.HasField("backup"))
        value = "False" if is_problem else "True" if is_ready else "Unknown"

        def change(status: StandbyStatus) -> None:
            status.phase = phase or status.phase
            status.observedGeneration = self._initial.metadata.generation
            conditions.set_condition(
                status.conditions, standbys.READY, value, self._term.clock(), reason, message
            )

        await self._set_status(change)
        if previous is None or (previous.reason, previous.message) != (reason, message):
            text = message or standbys.summary(self._standby, self._term.clock())
            self._term.recorder.record(event(standby, reason, text, warning=is_problem))

    async def _set_status(self, change: Callable[[StandbyStatus], None]) -> None:
        def change_status(copy: Standby) -> None:
            if copy.metadata.generation != self._initial.metadata.generation:
                raise ApiError(Reason.CONFLICT, "the standby's spec has changed")
            change(copy.status)

        term = self._term
        if error := await term.update_status(standbys.RESOURCE, self._initial, change_status):
            raise error


def _reference(backup: Backup) -> StandbyBackup:
    status = backup.status
    return StandbyBackup(
        name=backup.metadata.name, id=status.id, cluster=status.cluster, startTime=status.startTime
    )


def _first(problems: Sequence[str]) -> str:
    return problems[0] + (f" (and {len(problems) - 1} more)" if len(problems) > 1 else "")
