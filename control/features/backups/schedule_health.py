"""Finds out whether a BackupSchedule takes its backups, and what would make it do so.

Missed times are computed here too, because the controller may be unable to write its status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api import cron
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.recovery_steps import RecoveryStep, shell_line
from holdfast.control.features.backups import team_rules
from holdfast.control.features.backups.admission import permission_problem
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule

START_S = 45.0
"""How long a backup that is due may take to start."""
RESUME_S = 86400.0
"""How long a restored schedule may stay suspended without an alert."""
PAUSE_S = 30
"""The longest pause of pods that is proposed for files that change."""


def has_active_schedule(context: DiagnosisContext) -> bool:
    """Return whether any schedule, other than a team's own, is not suspended."""
    schedules = (entry.message for entry in context.cluster.list(backups.SCHEDULES))
    return any(not item.spec.suspend and not backups.team_of(item) for item in schedules)


def writable_command(repository: str) -> str:
    """Return the command that lets the cluster write to a repository."""
    return _patch("backuprepository", repository, readOnly=False)


def check_active(context: DiagnosisContext, schedule: BackupSchedule, diagnosis: Diagnosis) -> None:
    """Report a backup that failed, did not happen, or lacks data."""
    view, name = context.cluster, schedule.metadata.name
    history = backups.schedule_history(view, schedule, backups.cluster_uid(view))
    origins: tuple[Key, ...] = (Key(backups.REPOSITORIES, "", schedule.spec.template.repository),)
    if withdrawal := team_rules.withdrawal(view, schedule):
        hint = "if the team is to have no schedule, delete it"
        command = shell_line("holdfast", "delete", f"backupschedule/{name}")
        cause = f"it has stopped, because {withdrawal}"
        diagnosis.report("ScheduleStopped", cause, hint, command, blocks=False, is_quiet=True)
        return
    if failure := backups.failed_condition(schedule):
        reason, cause, since = failure.reason, failure.message, failure.lastTransitionTime.seconds
        origins += workloads.guards_in(cause, "")
    elif since := missed_at(schedule, history, context.now):
        reason = "BackupMissed"
        cause = f"the backup that was due {context.ago(since)} has not started"
    else:
        _check_contents(context, schedule, history, diagnosis)
        return
    creator, steps = backups.creator(schedule.status.creator), []
    if permission_problem(creator, schedule.spec.template.namespaces, view):
        # Its backups run as the user who last changed its spec.
        changes = tuple(_patch("backupschedule", name, suspend=value) for value in (True, False))
        steps.append(RecoveryStep(f"have it run as you instead of as {creator.name}", changes))
    elif reason != "FailedCreate" and not _is_tried(history) and not diagnosis.lasting():
        steps.append(RecoveryStep("take a backup now", (_create(name),)))
    hint = "" if steps else "once the cause is fixed, take a backup at once"
    diagnosis.report(
        reason, cause, hint, _create(name), steps=steps, since=since, origins=origins, blocks=False
    )


def check_suspended(
    context: DiagnosisContext, schedule: BackupSchedule, diagnosis: Diagnosis
) -> None:
    """Report a schedule that a restore has suspended, while the cluster has no other one."""
    meta, get = schedule.metadata, context.cluster.get
    origin = meta.annotations.get(RESTORED_FROM)
    if not origin or meta.generation > 1 or has_active_schedule(context):
        return
    repository, steps = get(backups.REPOSITORIES, "", schedule.spec.template.repository), []
    if repository is None and (backup := get(backups.BACKUPS, "", origin)):
        repository = get(backups.REPOSITORIES, "", backup.message.spec.repository)
    if repository is not None:
        name = repository.key.name
        resume = _patch("backupschedule", meta.name, suspend=False, template={"repository": name})
        unlock = [writable_command(name)] if repository.message.spec.readOnly else []
        text = f'resume it with the repository "{name}", and take a backup'
        steps.append(RecoveryStep(text, (*unlock, resume, _create(meta.name))))
    diagnosis.report(
        "ScheduleNotResumed",
        "it has been suspended since its restore, so this cluster takes no backups",
        "if this cluster does not need the schedule, delete it",
        shell_line("holdfast", "delete", f"backupschedule/{meta.name}"),
        steps=steps,
        since=meta.creationTimestamp.seconds,
        label="Suspended",
        blocks=False,
        is_quiet=context.now < meta.creationTimestamp.seconds + RESUME_S,
    )


def missed_at(schedule: BackupSchedule, history: Sequence[Backup], now: float) -> int:
    """Return since when a backup should be running, in Unix seconds, or 0."""
    if unfinished := [backup for backup in history if not backups.is_finished(backup)]:
        status = unfinished[0].status
        is_untouched = status.phase == BackupPhase.PENDING and not status.message
        due_at: float = backups.taken_at(unfinished[0]) if is_untouched else now
    else:
        last_at = max(
            schedule.metadata.creationTimestamp.seconds,
            schedule.status.lastScheduleTime.seconds,
            *(backup.status.completionTime.seconds for backup in history),
        )
        plan, zone = cron.parse(schedule.spec.schedule), cron.zone(schedule.spec.timeZone)
        due_at = plan.after(last_at, zone) or now
    return int(due_at) if now >= due_at + START_S else 0


def _is_tried(history: Sequence[Backup]) -> bool:
    """Return whether a backup is under way, or the last one was taken by hand and did not help."""
    if not all(map(backups.is_finished, history)):
        return True
    return any(
        b.metadata.generateName and b.status.phase == BackupPhase.FAILED for b in history[-1:]
    )


def _check_contents(
    context: DiagnosisContext,
    schedule: BackupSchedule,
    history: Sequence[Backup],
    diagnosis: Diagnosis,
) -> None:
    """Report the warnings of the newest good backup. Only a skipped claim raises an alert."""
    newest = context.get(backups.BACKUPS, "", schedule.status.lastSuccessfulBackup)
    if newest is None or not backups.warnings(backup := newest.message):
        return
    name, steps = schedule.metadata.name, []
    has_changed = any(volume.warning for volume in backup.status.volumes)
    if has_changed and not schedule.spec.template.maxPauseSeconds and not _is_tried(history):
        pause = _patch("backupschedule", name, template={"maxPauseSeconds": PAUSE_S})
        text = f"let its backups pause the pods for up to {PAUSE_S} s, and take one"
        steps.append(RecoveryStep(text, (pause, _create(name))))
    diagnosis.report(
        "BackupIncomplete",
        f"in its newest backup, {backups.summary(backup)}",
        steps=steps,
        since=backup.status.completionTime.seconds,
        label="Incomplete",
        blocks=False,
        is_quiet=not backups.unprotected(backup),
        topic="contents",
    )


def _create(schedule: str) -> str:
    return shell_line("holdfast", "backup", "create", "--from-schedule", schedule)


def _patch(kind: str, name: str, **spec: object) -> str:
    patch = json.dumps({"spec": spec}, separators=(",", ":"))
    return shell_line("holdfast", "patch", f"{kind}/{name}", "--type=merge", "-p", patch)
