"""Runs the controllers of backups, a worker for each repository, and each unfinished backup."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.features.backups import backups
from holdfast.api.features.operations import operations
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.backups import claim_plan
from holdfast.control.features.backups.lifecycle import (
    BackupObjectController,
    BackupScheduleController,
)
from holdfast.control.features.backups.run import BackupRun
from holdfast.control.features.backups.worker import RepositoryWorker
from holdfast.control.features.volumes.readers import ReaderPodController
from holdfast.control.informer import subscribed

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRepository
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.features.backups.term import BackupTerm

CRASH_PAUSE_S = 30.0
"""How long a task that raised an unexpected error waits before it starts again."""

log = structlog.get_logger()


class BackupDispatcher:
    """Starts and stops the tasks of one leader term."""

    def __init__(self, term: BackupTerm) -> None:
        self._term = term
        self._tasks = asyncio.TaskGroup()
        # Both are keyed by UID.
        self._workers = TaskDispatcher[str, "BackupRepository"](self._tasks, self._keep)
        self._runs = TaskDispatcher[str, tuple["Backup", BackupRun]](self._tasks, self._take)
        self._secrets: set[tuple[str, str]] = set()

    async def run(self) -> None:
        """Run until cancelled."""
        term = self._term
        controllers = (
            BackupScheduleController(),
            BackupObjectController(),
            ReaderPodController(backups.BACKUPS, claim_plan.needs_reader),
        )
        runner = ControllerRunner(term.cache, term.registry, controllers, term.clock, term.recorder)
        resources = backups.REPOSITORIES, backups.BACKUPS, operations.RESOURCE
        with (
            subscribed(term.cache, term.notify, *resources),
            subscribed(term.cache, self._secrets_changed, "secrets"),
        ):
            async with self._tasks:
                self._tasks.create_task(runner.run(term.number))
                while True:
                    self._dispatch_backups()  # Resumed backups claim their turn first.
                    self._dispatch_repositories()
                    await term.next_change.wait()

    def _secrets_changed(self, updates: Sequence[CacheUpdate]) -> None:
        if any(update.entry.key[1:] in self._secrets for update in updates):
            self._term.notify()

    def _dispatch_repositories(self) -> None:
        entries = self._term.cache.list(backups.REPOSITORIES)
        existing = {entry.message.metadata.uid: entry.message for entry in entries}
        references = (repository.spec.secretRef for repository in existing.values())
        self._secrets = {(reference.namespace, reference.name) for reference in references}
        self._workers.sync(existing)

    def _dispatch_backups(self) -> None:
        term = self._term
        entries = term.cache.by_index(backups.BACKUPS, backups.BY_WORK, backups.UNFINISHED)
        for entry in sorted(entries, key=lambda entry: entry.created):
            if (uid := entry.message.metadata.uid) not in self._runs:
                self._runs.start(uid, (entry.message, BackupRun(term, entry.message)))
        for backup, run in self._runs.values():
            latest = term.current(backups.BACKUPS, backup)
            if latest is None or backups.is_deleted(latest.message):
                run.stop("it was deleted")
            elif latest.message.status.id and not term.cache.get(
                backups.REPOSITORIES, "", backup.spec.repository
            ):
                run.stop("its repository was removed")

    # An error in one of these tasks must not end the control node.

    async def _keep(self, repository: BackupRepository) -> None:
        while self._term.current(backups.REPOSITORIES, repository):
            try:
                await RepositoryWorker(self._term, repository).run()
            except Exception:
                log.exception("repository worker failed", repository=repository.metadata.name)
                await asyncio.sleep(CRASH_PAUSE_S)

    async def _take(self, started: tuple[Backup, BackupRun]) -> None:
        backup, run = started
        try:
            await run.run()
        except Exception:
            log.exception("backup run failed", backup=backup.metadata.name)
            await asyncio.sleep(CRASH_PAUSE_S)
        self._runs.stop(backup.metadata.uid)  # If it is unfinished, it starts again.
        self._term.notify()
