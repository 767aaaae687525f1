"""The status of a backup that is being taken. It is all that a new leader needs to resume."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

import structlog

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.control.features.backups.term import BackupTerm

Result = TypeVar("Result")

FAILING = "Failing"
"""The reason of the condition Reconciling while a backup that has failed runs its after hooks."""
MESSAGE_CHARACTERS_MAX = 1000
RETRY_S = 2.0
WRITE_RETRY_S = 5.0
_RETRIED_REASONS = (Reason.UNAVAILABLE, Reason.CONFLICT, Reason.TIMEOUT, Reason.TOO_MANY_REQUESTS)
_RETRIED_CAUSES = (ResticCause.UNREACHABLE, ResticCause.LOCKED)

log = structlog.get_logger()


class BackupFailedError(Exception):
    """Ends a backup. The argument is one sentence for its status."""


class BackupProgress:
    """Holds a copy of a Backup, whose status its owner changes and then stores."""

    def __init__(self, term: BackupTerm, backup: Backup) -> None:
        self.backup = Backup(metadata=backup.metadata, spec=backup.spec, status=backup.status)
        self.advanced_at = 0.0
        """When a node last reported more bytes, in Unix seconds."""
        self._term = term
        self._storing = asyncio.Lock()

    @property
    def has_failed(self) -> bool:
        """Whether the backup can no longer complete."""
        reconciling = conditions.condition(self.backup.status.conditions, backups.RECONCILING)
        return reconciling is not None and reconciling.reason == FAILING

    def describe(self, activity: str, reason: str = "") -> None:
        """Set the message to what the backup is doing, unless it holds a failure."""
        if not self.has_failed:
            self._set_message(activity, reason or self.backup.status.phase)

    def fail(self, message: str) -> None:
        """Record a failure. The first one is the backup's message, and later ones are warnings."""
        if self.has_failed:
            self.backup.status.warnings.append(message[:MESSAGE_CHARACTERS_MAX])
        else:
            self._set_message(message, FAILING)

    def finished(self) -> Backup:
        """Return a copy of the backup in its final phase."""
        final, now = copy_of(self.backup), self._term.clock()
        status = final.status
        status.phase = BackupPhase.FAILED if self.has_failed else BackupPhase.COMPLETED
        status.completionTime.seconds = int(now)
        if not self.has_failed:
            status.ClearField("message")
        conditions.set_condition(status.conditions, backups.RECONCILING, "False", now, status.phase)
        reason, message = backups.grade(final), status.message or backups.defect_text(final)
        for name in (backups.FAILED, backups.STALLED) if self.has_failed else (backups.COMPLETE,):
            conditions.set_condition(status.conditions, name, "True", now, reason, message)
        return final

    async def store(self) -> None:
        """Write the status, however long that takes. It does nothing if the Backup is gone."""
        async with self._storing:
            while error := await self._term.update_status(
                backups.BACKUPS, self.backup, lambda copy: copy.status.CopyFrom(self.backup.status)
            ):
                log.warning("backup status rejected", backup=error.name, error=error.message)
                await asyncio.sleep(WRITE_RETRY_S)

    async def retrying(self, attempt: Callable[[], Awaitable[Result]]) -> Result:
        """Repeat a step for `spec.retrySeconds` while it may succeed. Raises BackupFailedError."""
        failing_since = None
        while True:
            try:
                return await attempt()
            except ApiError as error:
                message, may_succeed = error.message, error.reason in _RETRIED_REASONS
            except ResticError as error:
                message, may_succeed = error.message, error.cause in _RETRIED_CAUSES
            now = self._term.clock()
            if failing_since is None or self.advanced_at > failing_since:
                failing_since = now
            if not may_succeed or now >= failing_since + self.backup.spec.retrySeconds:
                raise BackupFailedError(message)
            self.describe(f"retrying: {message}", backups.RETRYING)
            await self.store()
            await asyncio.sleep(max(RETRY_S, (now - failing_since) / 10))

    def _set_message(self, message: str, reason: str) -> None:
        status, now = self.backup.status, self._term.clock()
        status.message = message[:MESSAGE_CHARACTERS_MAX]
        conditions.set_condition(
            status.conditions, backups.RECONCILING, "True", now, reason, status.message
        )
