"""Keeps one BackupRepository: opens or creates it, lists its backups, and deletes their data.

Listing and deleting take turns in one task, so a backup that is being deleted is never found again.
A Backup object is removed for being absent only after the same repository was listed successfully.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backup_retention, backups
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.objects import conditions
from holdfast.control.features.backups import catalog
from holdfast.control.features.backups.lifecycle import IN_USE_RECHECK_S, deletion, event
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import next_backoff_s
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRepository
    from holdfast.api.features.backups.restic.repository import ResticSnapshot
    from holdfast.control.features.backups.repository import OpenedRepository
    from holdfast.control.features.backups.term import BackupTerm

RETRY_S_MIN, RETRY_S_MAX = 5.0, 300.0
LIST_S = 600.0
"""The time limit for listing a repository's snapshots, or for reading a manifest."""
MANIFESTS_AT_ONCE_MAX = 4
TAKEOVER_S = 90.0
"""How long a former leader's restic may still run: a pause of a minute (I11), and time to stop."""

log = structlog.get_logger()


class RepositoryWorker:
    """The task of one BackupRepository."""

    def __init__(self, term: BackupTerm, repository: BackupRepository) -> None:
        self._term = term
        self._repository = repository
        self._name = repository.metadata.name
        self._sync_at = self._delete_at = 0.0
        self._sync_retry_s = self._delete_retry_s = RETRY_S_MIN
        self._is_open = False
        self._takeover_at = term.clock() + TAKEOVER_S
        self._invalid_manifests: set[str] = set()
        """The snapshots that were read and commit nothing, such as truncated ones."""

    async def run(self) -> None:
        """Run until cancelled."""
        term = self._term
        settings: tuple[int, int | None] | None = None
        try:
            while entry := term.current(backups.REPOSITORIES, self._repository):
                change, self._repository = term.next_change, entry.message
                reference = entry.message.spec.secretRef
                secret = term.cache.get("secrets", reference.namespace, reference.name)
                latest = entry.message.metadata.generation, secret.revision if secret else None
                if latest != settings:
                    settings, self._is_open = latest, False
                    self._sync_at = self._delete_at = 0.0
                request = term.sync_requests.pop(self._name, None)
                if request or term.clock() >= self._sync_at:
                    await self._sync()
                if request:
                    request.set()
                wake_at = min(self._sync_at, await self._delete() or self._sync_at)
                await wait_for_event(change, wake_at - term.clock())
        finally:
            self._announce_deletion(is_due=False)

    async def _sync(self) -> None:
        """Bring the Backup objects and the condition Ready up to date."""
        period_s = self._repository.spec.syncPeriodSeconds
        try:
            ready = "True", "Synced", await self._list()
        except ResticError as error:
            ready = "False", error.cause, error.message
        except ApiError as error:
            ready = "False", "InvalidSecret", error.message
        except TimeoutError:
            text = f"the repository {self._repository.spec.url} did not respond in {LIST_S:g} s"
            ready = "False", ResticCause.UNREACHABLE, text
        except Exception:
            log.exception("listing failed", repository=self._name)
            ready = "False", "InternalError", "internal error: see the leader's log"
        self._is_open = ready[0] == "True"
        delay_s = period_s if self._is_open else min(period_s, self._sync_retry_s)
        self._sync_retry_s = (
            RETRY_S_MIN if self._is_open else next_backoff_s(delay_s, RETRY_S_MIN, RETRY_S_MAX)
        )
        now = self._term.clock()
        self._sync_at = now + delay_s
        previous = conditions.condition(self._repository.status.conditions, backups.READY)
        if not self._is_open and (previous is None or previous.reason != ready[1]):
            self._term.recorder.record(event(self._repository, *ready[1:], warning=True))

        def set_status(copy: BackupRepository) -> None:
            copy.status.observedGeneration = self._repository.metadata.generation
            conditions.set_condition(
                copy.status.conditions, backups.READY, ready[0], now, *ready[1:]
            )

        await self._term.update_status(backups.REPOSITORIES, self._repository, set_status)

    async def _list(self) -> str:
        """Add and remove Backup objects. Return what could not be added, or ""."""
        term, repository = self._term, self._term.repository(self._name)
        if not self._is_open:
            repository_id = await repository.open()
            await term.update_status(
                backups.REPOSITORIES,
                self._repository,
                lambda copy: setattr(copy.status, "id", repository_id),
            )
        known = catalog.listed(term.cache, self._name)
        async with concurrency.timeout(LIST_S):
            snapshots = await repository.objects.snapshots()
        ids = {snapshot.id for snapshot in snapshots}
        self._invalid_manifests &= ids
        manifests, vanished = catalog.compare(known, snapshots)
        manifests = [item for item in manifests if item.id not in self._invalid_manifests]
        if self._is_open and (manifests or vanished):
            await repository.open()  # Another repository may have taken its place.
        for backup in vanished:
            if await term.commit(deletion(backup, of_data=False)) is None:
                text = f"The repository no longer has backup {backup.metadata.name}"
                term.recorder.record(event(self._repository, "BackupVanished", text))
        problems = []
        for start in range(0, len(manifests), MANIFESTS_AT_ONCE_MAX):
            batch = manifests[start : start + MANIFESTS_AT_ONCE_MAX]
            problems += await self._import(repository, batch, ids)
        return f"cannot list {len(problems)} of its backups: {problems[0]}" if problems else ""

    async def _import(
        self,
        repository: OpenedRepository,
        manifests: Sequence[ResticSnapshot],
        ids: Collection[str],
    ) -> list[str]:
        """Make objects of the backups in these manifests. One that is damaged hides no other."""
        async with concurrency.timeout(LIST_S):
            results = await asyncio.gather(
                *map(repository.read_manifest, manifests), return_exceptions=True
            )
        problems = []
        for snapshot, result in zip(manifests, results, strict=True):
            if isinstance(result, BaseException):
                if not isinstance(result, ResticError) or result.cause is ResticCause.UNREACHABLE:
                    raise result
                problems.append(result.message)
            elif result is None or result.status.objectsSnapshot not in ids:
                self._invalid_manifests.add(snapshot.id)
            elif error := await self._store(result):
                problems.append(error.message)
        return problems

    async def _store(self, committed: Backup) -> ApiError | None:
        term = self._term
        for backup in catalog.listed(term.cache, self._name):
            if backup.status.id == committed.status.id:
                if not catalog.may_be_replaced(backup):
                    return None
                return await term.update_status(
                    backups.BACKUPS, backup, lambda copy: copy.status.CopyFrom(committed.status)
                )
        name = committed.metadata.name = catalog.import_name(term.cache, committed)
        committed.spec.repository = self._name
        return await term.commit(Intent(IntentVerb.CREATE, backups.BACKUPS, "", name, committed))

    async def _delete(self) -> float | None:
        """Delete the data of deleted Backups if it is time. Return when to try again, if at all."""
        term = self._term
        deleted: list[Backup] = [
            entry.message
            for entry in term.cache.by_index(backups.BACKUPS, backups.BY_WORK, backups.DELETED)
            if entry.message.spec.repository == self._name
            and entry.message.status.id
            and backups.FINALIZER in entry.message.metadata.finalizers
            and not self._repository.spec.readOnly
        ]
        if self._repository.status.pruningHost not in ("", socket.gethostname()):
            await self._take_over(deleted)
            return max(self._takeover_at, term.clock() + RETRY_S_MIN)
        if not deleted or term.clock() < self._delete_at:
            self._announce_deletion(is_due=False)
            return self._delete_at if deleted else None
        in_use = backup_retention.in_use(term.cache)
        for backup in deleted:
            if claim := in_use.get(backup.metadata.name):
                message = f"waiting until claim {claim} has been restored"
                await self._describe([backup], backups.IN_USE, message)
        unused = [backup for backup in deleted if backup.metadata.name not in in_use]
        self._announce_deletion(is_due=bool(unused))
        if unused and term.queue.is_idle(self._name):
            await self._delete_data(unused)
            self._announce_deletion(is_due=False)
        return max(self._delete_at, term.clock() + (IN_USE_RECHECK_S if in_use else RETRY_S_MIN))

    async def _take_over(self, deleted: Sequence[Backup]) -> None:
        """Remove the locks of a leader that was lost while it deleted data, once it has stopped."""
        if self._term.clock() >= self._takeover_at:
            host = self._repository.status.pruningHost
            try:
                await self._term.repository(self._name).unlock(deleted, host, self._takeover_at)
            except (ResticError, ApiError) as error:  # They become stale later.
                log.warning("locks were not removed", repository=self._name, why=error.message)
            await self._set_pruning_host("")

    async def _set_pruning_host(self, host: str) -> None:
        def change(copy: BackupRepository) -> None:
            copy.status.ClearField("pruningHost")
            if host:
                copy.status.pruningHost = host

        await self._term.update_status(backups.REPOSITORIES, self._repository, change)

    async def _delete_data(self, deleted: Sequence[Backup]) -> None:
        term = self._term
        await self._set_pruning_host(socket.gethostname())
        try:
            await term.repository(self._name).delete(deleted)
            for backup in deleted:
                if rejection := await term.commit(deletion(backup, of_data=False)):
                    raise rejection
        except (ResticError, ApiError) as error:
            self._delete_at = term.clock() + self._delete_retry_s
            self._delete_retry_s = next_backoff_s(self._delete_retry_s, RETRY_S_MIN, RETRY_S_MAX)
            message = f"cannot delete its data: {error.message}"
            await self._describe(deleted, backups.DELETION_FAILED, message)
        else:
            self._delete_retry_s = RETRY_S_MIN
        await self._set_pruning_host("")

    async def _describe(self, deleted: Sequence[Backup], reason: str, message: str) -> None:
        def change(copy: Backup) -> None:
            copy.status.message, now = message, self._term.clock()
            conditions.set_condition(copy.status.conditions, backups.DELETED, "False", now, reason)

        for backup in deleted:
            await self._term.update_status(backups.BACKUPS, backup, change)

    def _announce_deletion(self, *, is_due: bool) -> None:
        deleting = self._term.queue.deleting
        if is_due:
            deleting.add(self._name)
        elif self._name in deleting:
            deleting.remove(self._name)
            self._term.notify()
