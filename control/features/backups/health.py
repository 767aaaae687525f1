"""Explains backups, their schedules and their repositories, for `holdfast why` and `plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.objects import conditions
from holdfast.control.planning.diagnosis.context import (
    Diagnosis,
    DiagnosisContext,
    format_count,
    format_names,
)

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule, BackupSpec
    from holdfast.control.cache import CacheEntry


WARNINGS_MAX = 5
_REPOSITORY_HINTS = {
    "ResticNotInstalled": "install it on all control nodes and nodes",
    "WrongPassword": 'put the right password into the key "password" of the Secret {secret}',
    "AccessDenied": "check the storage's permissions, and the credentials in the Secret {secret}",
    "InvalidSecret": "create or correct the Secret {secret}",
    "RepositoryUnreachable": "check that the server runs, and that the control nodes can reach it",
    "RepositoryNotFound": "check the URL; a directory must be the same mount on all machines",
    "RepositoryFull": "free some space there, and then delete backups that you do not need",
}


def diagnose_repository(
    _context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why a repository cannot be opened, or which backups could not be listed."""
    spec, ready = entry.message.spec, conditions.condition(entry.message.status.conditions, "Ready")
    diagnosis = Diagnosis(summary="it is ready" if ready else "it has not been opened yet")
    if ready is not None and ready.message:
        secret = f"{spec.secretRef.namespace}/{spec.secretRef.name}"
        diagnosis.add(ready.message, _REPOSITORY_HINTS.get(ready.reason, "").format(secret=secret))
    return diagnosis


def diagnose_schedule(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why a schedule has no recent good backup, and the warnings of the one that it has."""
    schedule: BackupSchedule = entry.message
    status, name = schedule.status, entry.key.name
    diagnosis = diagnose_configuration(context, entry, pods)
    diagnosis.summary = "it has no backup yet"
    if status.lastSuccessfulBackup:
        age = context.ago(status.lastSuccessfulTime.seconds)
        diagnosis.summary = f"its newest good backup is {status.lastSuccessfulBackup}, from {age}"
    healthy = conditions.condition(status.conditions, backups.HEALTHY)
    if schedule.spec.suspend:
        diagnosis.summary = f"it is suspended, and {diagnosis.summary}"
    elif healthy is not None and healthy.reason == "FailedCreate":
        diagnosis.add(healthy.message, "its backups run as the user who last changed its spec")
    elif healthy is not None and healthy.status == "False":
        command = f"holdfast backup create --from-schedule {name}"
        diagnosis.add(healthy.message, "once the cause is fixed, take a backup at once", command)
    if newest := context.get(backups.BACKUPS, "", status.lastSuccessfulBackup):
        _add_warnings(diagnosis, newest.message, f"in backup {newest.key.name}, ")
    if repository := context.get(backups.REPOSITORIES, "", schedule.spec.template.repository):
        diagnosis.related.append(repository)
    return diagnosis


def diagnose_backup(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why a backup failed or waits, or what a completed one lacks."""
    backup: Backup = entry.message
    status = backup.status
    contents = f"{format_count(status.objects, 'object')} and "
    contents += f"the data of {format_count(len(status.volumes), 'claim')}"
    diagnosis = Diagnosis(
        summary=f"it holds {contents}, from {context.ago(backups.taken_at(backup))}"
    )
    if backups.is_deleted(backup):
        diagnosis.add(f"it is being deleted: {status.message or 'its data is being removed'}")
    elif status.phase == BackupPhase.FAILED:
        diagnosis.add(f"it failed: {status.message}")
    elif not backups.is_finished(backup):
        diagnosis.summary = f"it is {status.phase.lower()}: {status.message or 'not started'}"
        if status.phase == BackupPhase.PENDING or status.message.startswith("retrying"):
            diagnosis.add(diagnosis.summary)
    elif damage := backups.damage(backup):
        hint = "repair the repository with restic first, or a new backup may reuse the damaged data"
        diagnosis.add(f"it is damaged: {damage}", hint)
    _add_warnings(diagnosis, backup, "")
    repository = context.get(backups.REPOSITORIES, "", backup.spec.repository)
    if repository is not None and diagnosis.problems:
        diagnosis.related.append(repository)
    return diagnosis


def _add_warnings(diagnosis: Diagnosis, backup: Backup, prefix: str) -> None:
    for text in backups.warnings(backup)[:WARNINGS_MAX]:
        diagnosis.add(prefix + text)
    if any(volume.warning for volume in backup.status.volumes):
        diagnosis.suggest("set or raise maxPauseSeconds, or add a hook that stops the writes")
    if backups.unprotected(backup):
        annotation = f'{backups.CLAIM_ANNOTATION}: "false"'
        diagnosis.suggest(f"if you do not need a skipped claim, annotate it with {annotation}")


def diagnose_configuration(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report what a new Backup or a schedule names, but the cluster lacks."""
    diagnosis, is_schedule = Diagnosis(), entry.key.resource == backups.SCHEDULES
    if not is_schedule and backups.is_finished(entry.message):
        return diagnosis
    spec: BackupSpec = entry.message.spec.template if is_schedule else entry.message.spec
    repository = context.get(backups.REPOSITORIES, "", spec.repository)
    if context.is_missing(backups.REPOSITORIES, "", spec.repository):
        command = f"holdfast backup repository add {spec.repository} URL --password-file FILE"
        diagnosis.add(f'its repository "{spec.repository}" does not exist', "add it", command)
    elif repository is not None and repository.message.spec.readOnly:
        diagnosis.add(f'its repository "{spec.repository}" is read-only')
    if missing := [name for name in spec.namespaces if context.is_missing("namespaces", "", name)]:
        diagnosis.add(f"it names namespaces that do not exist: {format_names(missing)}")
    return diagnosis
