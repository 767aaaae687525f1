"""Reports the backups that do not go on after a restore, and the hooks that have lost their author.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restore import resumption
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.control.features.backups import lost_volumes, ownership, team_rules

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis
    from holdfast.control.planning.diagnosis.rules import HealthRules

RESUME_S = 86400.0
"""How long the backups may stay suspended after a restore without an alert."""


def register(rules: HealthRules) -> None:
    """Extend the rules of schedules, namespaces, and whatever uses a claim."""
    rules.extend([backups.SCHEDULES], _add_to_schedule)
    rules.extend(["namespaces"], _add_to_namespace)
    lost_volumes.register(rules)


def _add_to_schedule(
    context: DiagnosisContext, entry: CacheEntry[BackupSchedule], diagnosis: Diagnosis
) -> None:
    schedule, name = entry.message, entry.key.name
    if resumption.is_waiting(schedule):
        diagnosis.problems.clear()  # Its repository is read-only or renamed for the same reason.
        diagnosis.hints.clear()
        cause = "it has been suspended since its restore, and takes no backups"
        _report_waiting(context, entry, diagnosis, cause, "")
    elif not schedule.spec.suspend and (why := ownership.stopped_hooks(context.cluster, schedule)):
        # A schedule runs its hooks as the user who last changed its spec.
        patches = (json.dumps({"spec": {"suspend": value}}) for value in (True, False))
        words = "holdfast", "patch", f"backupschedule/{name}", "--type=merge", "-p"
        commands = tuple(shell_line(*words, patch) for patch in patches)
        diagnosis.report(
            "HooksStopped",
            f"its backups go on without their hooks, because {why}",
            steps=[RecoveryStep("read its hooks, and then have them run as you", commands)],
            blocks=False,
            is_quiet=bool(backups.team_of(schedule)),  # The team gets the alert.
            topic="hooks",
        )


def _add_to_namespace(
    context: DiagnosisContext, entry: CacheEntry[Namespace], diagnosis: Diagnosis
) -> None:
    view, name = context.cluster, entry.key.name
    if entry.is_deleting or not context.may("list", CLAIMS, name):
        return
    schedule = team_rules.schedule_of(view, name)
    offered = view.get(backups.REPOSITORIES, "", team_rules.offered_repository(view, name))
    if resumption.has_broken_offer(entry.message, offered.message if offered else None) or (
        schedule is not None and resumption.is_waiting(schedule.message)
    ):
        cause = "its team's backups have not been resumed since its restore"
        _report_waiting(context, entry, diagnosis, cause, "backups")


def _report_waiting(
    context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis, cause: str, topic: str
) -> None:
    since, steps = entry.message.metadata.creationTimestamp.seconds, []
    if not context.may("list", backups.REPOSITORIES):
        hint = f"ask an administrator to run `{resumption.COMMAND}`"
    elif not (hint := context.once(_obstacle)):
        text = "if the original cluster no longer runs, go on with all its backups"
        steps = [RecoveryStep(text, (resumption.COMMAND,))]
        hint = "if it still runs, add a repository for this cluster, and name it with --repository"
    diagnosis.report(
        "ScheduleNotResumed",
        cause,
        hint,
        steps=steps,
        since=since,
        label="Suspended",
        blocks=False,
        is_quiet=context.now < since + RESUME_S,
        topic=topic,
    )


def _obstacle(context: DiagnosisContext) -> str:
    """Return why `backup resume` would be refused, or ""."""
    view = context.cluster
    setup = resumption.BackupSetup(
        backups.cluster_uid(view),
        {entry.key.name: entry.message for entry in view.list(backups.REPOSITORIES)},
        {entry.key.name: entry.message for entry in view.list(backups.BACKUPS)},
        [entry.message for entry in view.list(backups.SCHEDULES)],
        [entry.message for entry in view.list("namespaces")],
    )
    try:
        resumption.plan(setup)
    except ApiError as error:
        return error.message
    return ""
