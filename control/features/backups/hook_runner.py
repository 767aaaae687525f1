"""Runs the hooks of one backup, with the permissions of the backup's creator.

A hook is entered in the status before its first command can start. Whichever leader ends the backup
therefore knows which after commands are owed.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupHookState
from holdfast.api.features.operations import operations
from holdfast.control.features.backups import hooks
from holdfast.control.features.backups.hooks import AFTER, BEFORE
from holdfast.control.features.backups.progress import BackupFailedError
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.process.backoff import backoff_s

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupHook, BackupHookStatus
    from holdfast.api.operations.v1.operations_pb2 import Operation
    from holdfast.control.features.backups.progress import BackupProgress
    from holdfast.control.features.backups.term import BackupTerm

RETRY_S_MAX = 60


class BackupHookRunner:
    """The hooks of one backup. Both public methods continue where an earlier leader stopped."""

    def __init__(self, term: BackupTerm, progress: BackupProgress) -> None:
        self._term = term
        self._progress = progress
        self._backup = progress.backup

    async def prepare(self, namespace: str) -> None:
        """Run the before commands of a namespace in order. Raises BackupFailedError."""
        backup, progress = self._backup, self._progress
        for hook in backup.spec.hooks:
            if backups.hook_namespace(backup.spec, hook) != namespace:
                continue
            record = self._record_of(hook) or self._add_record(hook)
            if record.state == BackupHookState.PREPARING:
                progress.describe(f'running the before command of hook "{hook.name}"')
                await progress.store()
                if hook.before:
                    operation = await self._operate(hook, BEFORE, record.pods)
                    if failure := hooks.failure(operation, hook, BEFORE):
                        raise BackupFailedError(failure)
                record.state = BackupHookState.PREPARED
                await progress.store()
                await self._remove_operation(hook, BEFORE)

    async def finish(self, namespace: str = "") -> None:
        """Run the owed after commands of one or all namespaces, in reverse order.

        A failure is recorded in the status, and does not stop the other commands.
        """
        backup, progress = self._backup, self._progress
        for hook in reversed(backup.spec.hooks):
            record = self._record_of(hook)
            is_owed = record is not None and record.state != BackupHookState.FINISHED
            if not is_owed or namespace not in ("", backups.hook_namespace(backup.spec, hook)):
                continue
            assert record is not None
            if record.state == BackupHookState.PREPARING:
                await self._stop_before_command(hook)
            record.state = BackupHookState.FINISHING
            progress.describe(f'running the after command of hook "{hook.name}"')
            await progress.store()
            if failure := await self._run_after_command(hook, record.pods):
                progress.fail(failure)
            record.state = BackupHookState.FINISHED
            await progress.store()
            if not failure:
                await self._remove_operation(hook, AFTER)

    def _record_of(self, hook: BackupHook) -> BackupHookStatus | None:
        return next((item for item in self._backup.status.hooks if item.name == hook.name), None)

    def _add_record(self, hook: BackupHook) -> BackupHookStatus:
        status, pods = self._backup.status, hooks.target_pods(self._term.cache, self._backup, hook)
        if len(pods) > operations.PODS_MAX:
            limit = f"and the limit is {operations.PODS_MAX}"
            raise BackupFailedError(f'hook "{hook.name}" selects {len(pods)} pods, {limit}')
        if not pods:
            status.warnings.append(f'hook "{hook.name}" selects no running pod')
        state = BackupHookState.PREPARING if pods else BackupHookState.FINISHED
        return status.hooks.add(name=hook.name, pods=pods, state=state)

    async def _run_after_command(self, hook: BackupHook, pods: Sequence[str]) -> str:
        """Return the failure, or "". Pods on unreachable nodes are tried again for a while."""
        give_up_at, failure = self._term.clock() + self._backup.spec.retrySeconds, ""
        if not hook.after:
            return failure
        for attempt in itertools.count(1):
            try:
                operation = await self._operate(hook, AFTER, pods, attempt)
            except BackupFailedError as error:
                return str(error)
            retried = hooks.pods_to_retry(self._term.cache, operation)
            is_last = not retried or self._term.clock() >= give_up_at
            if is_last or operation.status.succeeded + len(retried) < len(pods):
                failure = failure or hooks.failure(operation, hook, AFTER)
            if is_last:
                break
            pods = retried
            await asyncio.sleep(backoff_s(attempt, 1.0, RETRY_S_MAX))
        return failure

    async def _operate(
        self, hook: BackupHook, stage: str, pods: Sequence[str], attempt: int = 1
    ) -> Operation:
        """Create an Operation unless it exists, and return it once it has finished."""
        operation = hooks.build_operation(self._backup, hook, stage, pods, attempt)
        key = (operations.RESOURCE, operation.metadata.namespace, operation.metadata.name)
        command = f'the {stage} command of hook "{hook.name}"'
        if self._term.cache.get(*key) is None:
            creator = backups.creator(self._backup.status.creator)
            error = await self._term.commit(Intent(IntentVerb.CREATE, *key, operation), creator)
            if error is not None and error.reason is not Reason.ALREADY_EXISTS:
                raise BackupFailedError(f"cannot run {command}: {error.message}")
        if finished := await self._until_finished(key):
            return finished
        raise BackupFailedError(f"the Operation of {command} was deleted")

    async def _until_finished(self, key: tuple[str, str, str]) -> Operation | None:
        while (entry := self._term.cache.get(*key)) and not operations.is_finished(entry.message):
            await self._term.next_change.wait()
        return entry.message if entry else None

    async def _stop_before_command(self, hook: BackupHook) -> None:
        """Hang up a before command that still runs, so that it cannot outlast the after command."""
        key = self._key(hook, BEFORE)

        def cancel(operation: Operation) -> None:
            if not operations.is_finished(operation):
                operation.spec.cancel = True

        await self._term.update(lambda: self._term.cache.get(*key), cancel)
        await self._until_finished(key)

    async def _remove_operation(self, hook: BackupHook, stage: str) -> None:
        if self._term.cache.get(*(key := self._key(hook, stage))) is not None:
            await self._term.commit(Intent(IntentVerb.DELETE, *key))

    def _key(self, hook: BackupHook, stage: str) -> tuple[str, str, str]:
        namespace = backups.hook_namespace(self._backup.spec, hook)
        return operations.RESOURCE, namespace, hooks.operation_name(self._backup, hook, stage)
