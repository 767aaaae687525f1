"""Reports the failures of a team's schedule as a problem of its namespace.

A team may not read the schedule, so it would not otherwise hear of them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import shell_line
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restore import resumption
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.control.features.backups import ownership, schedule_health, team_rules

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis

_TOPIC = "backups"


def add_schedule(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add to a Namespace's health why its own schedule takes no good backups."""
    namespace, view = entry.key.name, context.cluster
    found = team_rules.schedule_of(view, namespace)
    if found is None or not context.may("list", CLAIMS, namespace):
        return
    if resumption.is_waiting(schedule := found.message):
        return  # `recovery_health` reports it.
    history = backups.schedule_history(view, schedule, backups.cluster_uid(view))
    newest = view.get(backups.BACKUPS, "", schedule.status.lastSuccessfulBackup)
    show = shell_line("holdfast", "backup", "schedule", "-n", namespace)
    reason, since, command = "", 0, show
    if withdrawal := team_rules.withdrawal(view, schedule):
        reason, cause = "ScheduleStopped", f"its backup schedule has stopped, because {withdrawal}"
        hint, command = _resumption(context, schedule, show)
    elif schedule.spec.suspend:
        reason, cause = "ScheduleSuspended", "its backup schedule is suspended"
        hint = "look at its settings, and set them again with --replace to resume it"
    elif failure := backups.failed_condition(schedule):
        reason, cause = failure.reason, f"its backup schedule fails: {failure.message}"
        since = failure.lastTransitionTime.seconds
        hint = "fix the cause; this is listed until a scheduled backup succeeds"
    elif since := schedule_health.missed_at(schedule, history, context.now):
        reason, hint = "BackupMissed", "tell an administrator"
        cause = f"the backup that was due {context.ago(since)} has not started"
    elif why := ownership.stopped_hooks(view, schedule):
        reason, cause = "HooksStopped", f"its backups go on without their hooks, because {why}"
        hint = "look at the schedule's settings, and set them again with --replace"
    elif newest is not None and backups.warnings(newest.message):
        reason, since = "BackupIncomplete", newest.message.status.completionTime.seconds
        cause = f"in its newest scheduled backup, {backups.summary(newest.message)}"
        hint = "look at the schedule's settings, and at the backup in `holdfast backup list`"
    if reason:
        is_quiet = reason == "BackupIncomplete" and not (newest and backups.defects(newest.message))
        diagnosis.report(
            reason, cause, hint, command, since=since, blocks=False, is_quiet=is_quiet, topic=_TOPIC
        )


def _resumption(context: DiagnosisContext, schedule: BackupSchedule, show: str) -> tuple[str, str]:
    """Return the hint and the command for a schedule that has stopped."""
    if team_rules.offered_repository(context.cluster, backups.team_of(schedule)):
        return "look at its settings, and set them again with --replace", show
    return "ask an administrator to offer a repository, or remove the schedule", f"{show} --remove"
