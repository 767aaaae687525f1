"""The health rules of backups, schedules, repositories, standbys and claims being restored.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.backups import backups, remedies, restores, standbys
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.features.backups.standbys import StandbyReason
from holdfast.api.features.operations import operations
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims
from holdfast.control.features.backups import (
    coverage_health,
    hooks,
    lost_objects,
    recovery_health,
    schedule_health,
    team_health,
)
from holdfast.control.planning.diagnosis import nodes, storage
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.store.commands import Key
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import (
        Backup,
        BackupRepository,
        BackupSchedule,
        BackupSpec,
    )
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.control.cache import CacheEntry


WARNINGS_MAX = 5
TRANSFER_S = 6 * 3600.0
"""How long restoring a claim or deleting a backup's data may take without an alert."""
FAILED_S = 86400.0
"""How long a bad backup without a schedule is listed, unless a later one succeeds."""
_REPOSITORY_HINTS = {
    "ResticNotInstalled": "install it on all control nodes and nodes",
    "WrongPassword": 'put the right password into the key "password" of the Secret {secret}',
    "AccessDenied": "check the storage's permissions, and the credentials in the Secret {secret}",
    "InvalidSecret": "correct the Secret {secret}, or repeat `holdfast backup repository add`",
    "RepositoryUnreachable": "check that the server runs, and that the control nodes can reach it",
    "RepositoryNotFound": "check the URL; a directory must be the same mount on all machines",
    "RepositoryFull": "free some space there, and then delete backups that you do not need",
}


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(backups.REPOSITORIES, diagnose_repository, condition=backups.READY)
    rules.add(backups.SCHEDULES, diagnose_schedule, configuration=diagnose_configuration)
    rules.add(backups.BACKUPS, diagnose_backup, configuration=diagnose_configuration)
    rules.add(standbys.RESOURCE, diagnose_standby)
    rules.extend([operations.RESOURCE], _mute_hook)
    rules.extend(["namespaces"], team_health.add_schedule)
    rules.cluster_rules.append(coverage_health.diagnose)
    rules.deletion_limits_s[backups.BACKUPS] = TRANSFER_S
    rules.populators.append((_add_restore, restores.CONDITION))
    lost_objects.register(rules)
    recovery_health.register(rules)


def diagnose_repository(
    _context: DiagnosisContext, entry: CacheEntry[BackupRepository], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why a repository cannot be opened, or which backups could not be listed."""
    spec, ready = entry.message.spec, conditions.condition(entry.message.status.conditions, "Ready")
    diagnosis = Diagnosis(summary="it is ready" if ready else "it has not been opened yet")
    if ready is not None and ready.message:
        secret = f"{spec.secretRef.namespace}/{spec.secretRef.name}"
        diagnosis.note(
            ready.reason,
            ready.message,
            _REPOSITORY_HINTS.get(ready.reason, "").format(secret=secret),
        )
        if backups.failed_condition(entry.message):
            diagnosis.update(state=ProblemState.LASTING, since=ready.lastTransitionTime.seconds)
            steps = _credential_steps(entry.message)
            lost_objects.offer_steps(diagnosis, steps, "InvalidSecret", "WrongPassword")
    return diagnosis


def _credential_steps(repository: BackupRepository) -> list[RecoveryStep]:
    """Return the step that asks for the password. SFTP needs files that only the user knows."""
    spec, text = repository.spec, "enter the repository's password again"
    words = ["holdfast", "backup", "repository", "add", repository.metadata.name, spec.url]
    words += ["--read-only"] if spec.readOnly else []
    if spec.url.startswith("s3:"):
        text += ", with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment"
    return [] if spec.url.startswith("sftp:") else [RecoveryStep(text, (shell_line(*words),))]


def diagnose_schedule(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why a schedule has no recent good backup, and the warnings of the one that it has."""
    schedule: BackupSchedule = entry.message
    status = schedule.status
    diagnosis = diagnose_configuration(context, entry, pods)
    diagnosis.summary = "it has no backup yet"
    if status.lastSuccessfulBackup:
        age = context.ago(status.lastSuccessfulTime.seconds)
        diagnosis.summary = f"its newest good backup is {status.lastSuccessfulBackup}, from {age}"

    if schedule.spec.suspend:
        diagnosis.summary = f"it is suspended, and {diagnosis.summary}"
    else:
        if context.has_lasted(schedule.metadata.creationTimestamp.seconds):
            reasons = "RepositoryMissing", "RepositoryReadOnly"  # Its next backup cannot succeed.
            diagnosis.update(*reasons, state=ProblemState.LASTING, blocks=False)
        schedule_health.check_active(context, schedule, diagnosis)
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
        diagnosis.note(
            "BackupDeleted", f"it is being deleted: {status.message or 'its data is being removed'}"
        )
    elif status.phase == BackupPhase.FAILED:
        diagnosis.report(
            "BackupFailed",
            f"it failed: {status.message}",
            "once the cause is fixed, take another backup",
            steps=_steps_after_failure(context, backup),
            state=ProblemState.FAILED,
            since=status.completionTime.seconds,
            origins=(Key(backups.REPOSITORIES, "", backup.spec.repository),),
            is_muted=context.now >= status.completionTime.seconds + FAILED_S
            or _is_superseded(context, backup),
        )
    elif not backups.is_finished(backup):
        diagnosis.summary = f"it is {status.phase.lower()}: {status.message or 'not started'}"
        activity = conditions.condition(status.conditions, backups.RECONCILING)
        if status.phase == BackupPhase.PENDING or (
            activity and activity.reason == backups.RETRYING
        ):
            diagnosis.report("BackupWaiting", diagnosis.summary, state=ProblemState.IN_PROGRESS)
    elif damage := backups.damage(backup):
        hint = "repair the repository with restic first, or a new backup may reuse the damaged data"
        diagnosis.report(
            "BackupDamaged",
            f"it is damaged: {damage}",
            hint,
            since=conditions.condition(
                status.conditions, backups.VERIFIED
            ).lastTransitionTime.seconds,
            blocks=False,
            is_muted=_is_superseded(context, backup),
        )
    elif defects := backups.defects(backup):
        diagnosis.report(
            "BackupIncomplete",
            f"it is {backups.grade(backup).lower()}: {defects[0]}",
            *next(remedies.remedies(backup)),
            state=ProblemState.FAILED,
            since=status.completionTime.seconds,
            label=backups.grade(backup),
            is_muted=context.now >= status.completionTime.seconds + FAILED_S
            or _is_superseded(context, backup),
        )
    _add_warnings(diagnosis, backup, "")
    repository = context.get(backups.REPOSITORIES, "", backup.spec.repository)
    if repository is not None and diagnosis.problems:
        diagnosis.related.append(repository)
    return diagnosis


def _steps_after_failure(context: DiagnosisContext, backup: Backup) -> list[RecoveryStep]:
    """Return the step after a failed backup, unless it was repeated or flags cannot say it."""
    spec, name = backup.spec, f"{backup.metadata.name[:50].rstrip('-.')}-again"
    if any(context.is_missing("namespaces", "", each) for each in spec.namespaces):
        command = shell_line("holdfast", "backup", "delete", backup.metadata.name)
        return [RecoveryStep("delete it, because it names a missing namespace", (command,))]
    is_tried = backup.metadata.name.endswith("-again") or context.get(backups.BACKUPS, "", name)
    if is_tried or spec.hooks or spec.schedule:
        return []
    words = ["holdfast", "backup", "create", name, f"--repository={spec.repository}"]
    words += [f"--namespaces={','.join(spec.namespaces)}"] if spec.namespaces else []
    words += [f"--max-pause={spec.maxPauseSeconds}s"] if spec.HasField("maxPauseSeconds") else []
    words += [f"--exclude-claim={claim}" for claim in spec.excludedClaims]
    return [RecoveryStep("take the backup again", (shell_line(*words),))]


def _is_superseded(context: DiagnosisContext, backup: Backup) -> bool:
    """Return whether a bad backup is left to its schedule or its cluster, or has been repeated."""
    is_foreign = backup.status.cluster not in ("", backups.cluster_uid(context.cluster))
    if is_foreign or backup.spec.schedule:
        return True
    wanted = set(backup.spec.namespaces)
    return any(
        backups.taken_at(good) >= backups.taken_at(backup)
        and (not good.spec.namespaces or (wanted and wanted <= set(good.spec.namespaces)))
        and all(backups.is_good(good, name) for name in wanted or [""])
        for good in context.once(coverage_health.own_backups)
    )


def _mute_hook(_context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Leave the failure of a hook to its backup."""
    if hooks.OPERATION_NAME.match(entry.key.name):
        diagnosis.update(is_muted=True)


def _add_warnings(diagnosis: Diagnosis, backup: Backup, prefix: str) -> None:
    for text in backups.warnings(backup)[:WARNINGS_MAX]:
        if not any(text in cause for cause in diagnosis.causes):
            diagnosis.note("BackupWarning", prefix + text)
    for remedy in remedies.remedies(backup):
        diagnosis.suggest(*remedy)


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
        diagnosis.note(
            "RepositoryMissing",
            f'its repository "{spec.repository}" does not exist',
            "add it",
            command,
        )
    elif repository is not None and repository.message.spec.readOnly:
        diagnosis.note("RepositoryReadOnly", f'its repository "{spec.repository}" is read-only')
        command = schedule_health.writable_command(spec.repository)
        diagnosis.propose("RepositoryReadOnly", RecoveryStep("make it writable", (command,)))
    if missing := [name for name in spec.namespaces if context.is_missing("namespaces", "", name)]:
        diagnosis.note(
            "NamespaceNotFound", f"it names namespaces that do not exist: {format_names(missing)}"
        )
    return diagnosis


def diagnose_standby(
    context: DiagnosisContext, entry: CacheEntry[Standby], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report the backup that a standby holds, why it has no newer one, and its warnings."""
    standby = entry.message
    diagnosis = Diagnosis(summary=standbys.summary(standby, context.now))
    if condition := standbys.problem(standby):
        diagnosis.report(
            condition.reason, condition.message, since=condition.lastTransitionTime.seconds
        )
        if condition.reason == StandbyReason.REPOSITORY:
            diagnosis.suggest(f"`holdfast why backuprepository/{standby.spec.repository}`")
            diagnosis.update(origins=(Key(backups.REPOSITORIES, "", standby.spec.repository),))
        elif condition.reason == StandbyReason.NODE and context.may("list", "nodes"):
            diagnosis.update(origins=tuple(context.once(nodes.absent_nodes))[:1])
    for warning in standby.status.warnings:
        diagnosis.note("StandbyWarning", warning)
    return diagnosis


def add_progress(claim: core.PersistentVolumeClaim, diagnosis: Diagnosis) -> None:
    """Add how far the data of an incomplete claim is."""
    condition = conditions.condition(claim.status.conditions, restores.CONDITION)
    backup = claims.backup_of(claim)
    if restores.state(claim) == restores.RestoreReason.FAILED:
        diagnosis.report(
            "RestoreFailed",
            f"its data cannot be restored from the backup {backup}: {condition.message}",
            "remove the cause, or delete the claim and restore another backup",
            state=ProblemState.FAILED,
            since=claim.metadata.creationTimestamp.seconds,
            label="Restore failed",
        )
    else:
        detail = f": {condition.message}" if condition else ""
        diagnosis.report(
            "Restoring",
            f"its data from the backup {backup} is not complete yet{detail}",
            label="Not restored yet",
        )


def _add_restore(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    if restores.is_incomplete(entry.message):
        add_progress(entry.message, diagnosis)
        since = entry.message.metadata.creationTimestamp.seconds
        state = context.lasting_after(since, storage.PROVISIONING_S)
        diagnosis.update(
            "Restoring", state=state, since=since, is_quiet=context.now < since + TRANSFER_S
        )
