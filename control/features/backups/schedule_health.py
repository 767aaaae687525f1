"""Finds out whether a BackupSchedule takes its backups, and what would make it do so.

Missed times are computed here too, because the controller may be unable to write its status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.backups import backups, remedies
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.values import cron
from holdfast.control.features.backups import team_rules
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule

START_S = 45.0
"""How long a backup that is due may take to start."""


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
    failure = backups.failed_condition(schedule)
    newest = next(filter(backups.is_finished, reversed(history)), None)
    if failure and failure.reason == "BackupIncomplete" and newest and backups.defects(newest):
        _report_defects(schedule, history, newest, diagnosis)
        return
    if failure:
        reason, cause, since = failure.reason, failure.message, failure.lastTransitionTime.seconds
        origins += workloads.guards_in(cause, "")
    elif since := missed_at(schedule, history, context.now):
        reason = "BackupMissed"
        cause = f"the backup that was due {context.ago(since)} has not started"
    else:
        _check_contents(context, schedule, diagnosis)
        return
    steps = []
    if reason != "FailedCreate" and not _is_tried(history) and not diagnosis.lasting():
        steps.append(RecoveryStep("take a backup now", (_create(name),)))
    hint = "" if steps else "once the cause is fixed, take a backup at once"
    diagnosis.report(
        reason, cause, hint, _create(name), steps=steps, since=since, origins=origins, blocks=False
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


def _report_defects(
    schedule: BackupSchedule, history: Sequence[Backup], newest: Backup, diagnosis: Diagnosis
) -> None:
    name, steps = schedule.metadata.name, []
    is_torn = backups.grade(newest) == backups.INCONSISTENT
    is_short = backups.pause_limit_s(schedule.spec.template) < backups.CONSISTENT_PAUSE_S
    if is_torn and is_short and not _is_tried(history):
        pause = _patch("backupschedule", name, template={"maxPauseSeconds": None})
        text = f"let its backups pause pods for up to {backups.CONSISTENT_PAUSE_S} s, and take one"
        steps.append(RecoveryStep(text, (pause, _create(name))))
    first, *others = remedies.remedies(newest)
    diagnosis.report(
        "BackupIncomplete",
        backups.defect_text(newest),
        *first,
        steps=steps,
        since=newest.status.completionTime.seconds,
        label=backups.grade(newest),
        blocks=False,
        topic="contents",
    )
    for remedy in others:
        diagnosis.suggest(*remedy)
    diagnosis.suggest("once the cause is fixed, take a backup at once", _create(name))


def _check_contents(
    context: DiagnosisContext, schedule: BackupSchedule, diagnosis: Diagnosis
) -> None:
    """List the warnings of the newest good backup, without an alert."""
    newest = context.get(backups.BACKUPS, "", schedule.status.lastSuccessfulBackup)
    if newest is not None and backups.warnings(backup := newest.message):
        diagnosis.report(
            "BackupIncomplete",
            f"in its newest backup, {backups.summary(backup)}",
            since=backup.status.completionTime.seconds,
            label="Incomplete",
            blocks=False,
            is_quiet=True,
            topic="contents",
        )


def _create(schedule: str) -> str:
    return shell_line("holdfast", "backup", "create", "--from-schedule", schedule)


def _patch(kind: str, name: str, **spec: object) -> str:
    patch = json.dumps({"spec": spec}, separators=(",", ":"))
    return shell_line("holdfast", "patch", f"{kind}/{name}", "--type=merge", "-p", patch)
