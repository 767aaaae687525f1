"""Runs the controllers of backups, a worker for each repository, and each unfinished backup."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.features.backups import backups
from holdfast.api.features.operations import operations
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.features.backups.lifecycle import (
    BackupObjectController,
    BackupScheduleController,
)
from holdfast.control.features.backups.run import BackupRun
from holdfast.control.features.backups.worker import RepositoryWorker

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
        self._workers: dict[str, asyncio.Task[None]] = {}  # by the repository's UID
        self._runs: dict[str, tuple[Backup, BackupRun]] = {}  # by the backup's UID
        self._secrets: set[tuple[str, str]] = set()

    async def run(self) -> None:
        """Run until cancelled."""
        term = self._term
        controllers = (BackupScheduleController(), BackupObjectController())
        runner = ControllerRunner(term.cache, term.registry, controllers, term.clock, term.recorder)
        with contextlib.ExitStack() as subscriptions:
            for resource in (backups.REPOSITORIES, backups.BACKUPS, operations.RESOURCE):
                subscriptions.callback(term.cache.subscribe(resource, term.notify))
            subscriptions.callback(term.cache.subscribe("secrets", self._secrets_changed))
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(runner.run(term.number))
                while True:
                    self._dispatch_backups(tasks)  # Resumed backups claim their turn first.
                    self._dispatch_repositories(tasks)
                    await term.next_change.wait()

    def _secrets_changed(self, updates: Sequence[CacheUpdate]) -> None:
        entries = (update.new or update.old for update in updates)
        if any(entry is not None and entry.key[1:] in self._secrets for entry in entries):
            self._term.notify()

    def _dispatch_repositories(self, tasks: asyncio.TaskGroup) -> None:
        entries = self._term.cache.list(backups.REPOSITORIES)
        existing = {entry.message.metadata.uid: entry.message for entry in entries}
        references = (repository.spec.secretRef for repository in existing.values())
        self._secrets = {(reference.namespace, reference.name) for reference in references}
        for uid in self._workers.keys() - existing.keys():
            self._workers.pop(uid).cancel()
        for uid, repository in existing.items():
            if uid not in self._workers:
                self._workers[uid] = tasks.create_task(self._keep(repository))

    def _dispatch_backups(self, tasks: asyncio.TaskGroup) -> None:
        term = self._term
        entries = term.cache.by_index(backups.BACKUPS, backups.BY_WORK, backups.UNFINISHED)
        for entry in sorted(entries, key=lambda entry: entry.created):
            if (uid := entry.message.metadata.uid) not in self._runs:
                self._runs[uid] = entry.message, BackupRun(term, entry.message)
                tasks.create_task(self._take(uid))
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

    async def _take(self, uid: str) -> None:
        backup, run = self._runs[uid]
        try:
            await run.run()
        except Exception:
            log.exception("backup run failed", backup=backup.metadata.name)
            await asyncio.sleep(CRASH_PAUSE_S)
        del self._runs[uid]
        self._term.notify()
