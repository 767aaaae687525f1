"""The Operations that carry out a backup's hooks, and what their results mean.

Their names follow from the backup and the hook, so a new leader finds them again, and each command
runs at most once in each pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupHookState
from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import PodResult
from holdfast.api.features.operations.rules import CONTINUE
from holdfast.api.kinds.indexes import CLAIM
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import writable
from holdfast.api.operations.v1.operations_pb2 import Operation

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupHook
    from holdfast.control.controllers.reconcile import ClusterView

BEFORE, AFTER = "before", "after"
PARALLELISM = 100
KEEP_S = 86400
"""How long the Operation of a failed hook is kept, with the command's output."""
_SLACK_S = 120
OPERATION_NAME = re.compile(rf"backup-[0-9a-f]{{12}}-({BEFORE}|{AFTER})-\d+-")
"""Matches the results of `operation_name`."""


def operation_name(backup: Backup, hook: BackupHook, stage: str, attempt: int = 1) -> str:
    """Return the name of the Operation for the stage `BEFORE` or `AFTER`."""
    return f"backup-{backup.status.id[:12]}-{stage}-{attempt}-{hook.name}"


def build_operation(
    backup: Backup, hook: BackupHook, stage: str, pods: Sequence[str], attempt: int = 1
) -> Operation:
    """Return the Operation that runs one of a hook's commands in these pods."""
    operation = Operation()
    operation.metadata.name = operation_name(backup, hook, stage, attempt)
    operation.metadata.namespace = backups.hook_namespace(backup.spec, hook)
    spec = operation.spec
    spec.podNames.extend(pods)
    spec.command.extend(getattr(hook, stage))
    if hook.container:
        spec.container = hook.container
    spec.parallelism, spec.timeoutSeconds = PARALLELISM, hook.timeoutSeconds
    rounds = -(-len(pods) // PARALLELISM)
    spec.activeDeadlineSeconds = rounds * hook.timeoutSeconds + _SLACK_S
    spec.failurePolicy, spec.ttlSecondsAfterFinished = CONTINUE, KEEP_S
    return operation


def target_pods(view: ClusterView, backup: Backup, hook: BackupHook) -> list[str]:
    """Return the hook's pods, without those that have not started and so write nothing."""
    operation = build_operation(backup, hook, BEFORE, ())
    operation.spec.selector.CopyFrom(hook.selector)
    pods = operations.selected_pods(view, operation)
    return [pod.metadata.name for pod in pods if pod.status.phase != "Pending"]


def covering(view: ClusterView, backup: Backup, namespace: str, claim: str) -> str:
    """Return the name of a hook that has prepared a claim for the backup, or "".

    Before commands must have succeeded in all running pods that can write to the claim.
    """
    records = {record.name: record for record in backup.status.hooks}
    prepared = {
        pod: hook.name
        for hook in backup.spec.hooks
        if hook.before and backups.hook_namespace(backup.spec, hook) == namespace
        if (record := records.get(hook.name)) and record.state == BackupHookState.PREPARED
        for pod in record.pods
    }
    writers = [
        entry.key.name
        for entry in view.by_index("pods", CLAIM, f"{namespace}/{claim}")
        if entry.message.status.phase == "Running" and claim in writable.claims_of(entry.message)
    ]
    return prepared[min(writers)] if writers and prepared.keys() >= set(writers) else ""


def failure(operation: Operation, hook: BackupHook, stage: str) -> str:
    """Return why a finished Operation did not succeed in all its pods, or "".

    The text has none of the command's output, which can contain credentials.
    """
    meta, status = operation.metadata, operation.status
    unsuccessful = [target for target in status.pods if target.result != PodResult.SUCCEEDED]
    missing = sorted(set(operation.spec.podNames) - {target.name for target in status.pods})
    if unsuccessful:
        detail = f"in pod {unsuccessful[0].name}: {operations.result_text(unsuccessful[0])}"
    elif missing:
        detail = f"in pod {missing[0]}: it has stopped"
    elif conditions.is_true(status.conditions, operations.COMPLETE):
        return ""
    else:
        detail = f"in any pod: {operations.summary(status)}"
    return (
        f'the {stage} command of hook "{hook.name}" did not succeed {detail} '
        f"(see `holdfast describe operation {meta.name} -n {meta.namespace}`)"
    )


def pods_to_retry(view: ClusterView, operation: Operation) -> list[str]:
    """Return the pods that still exist, and in which a finished Operation did nothing."""
    return [
        target.name
        for target in operation.status.pods
        if target.result == PodResult.SKIPPED
        and operations.find_pod(view, operation.metadata.namespace, target) is not None
    ]
