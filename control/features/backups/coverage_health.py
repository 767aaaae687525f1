"""Reports a cluster whose data or objects have no recent backup. A schedule reports its own delays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.backups import backups, coverage
from holdfast.api.objects.storage import claims
from holdfast.api.values import times
from holdfast.control.features.backups import schedule_health
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.core.v1 import core_pb2 as core

_REASON = "NoRecentBackup"


def diagnose(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report the data that is due for a backup, or else the objects if they are."""
    entry, diagnosis = context.get("namespaces", "", "kube-system"), Diagnosis()
    if not entry or backups.are_waived(entry.message):
        return {}
    if overdue := _overdue_data(context):
        _report_data(context, overdue, diagnosis)
    elif not schedule_health.has_active_schedule(context):
        _check_objects(context, entry.message, diagnosis)
    return {"backups": diagnosis}


def own_backups(context: DiagnosisContext) -> list[Backup]:
    """Return the usable backups that this cluster has made."""
    cluster = backups.cluster_uid(context.cluster)
    stored = (entry.message for entry in context.cluster.list(backups.BACKUPS))
    return [item for item in stored if item.status.cluster == cluster and backups.is_usable(item)]


def _overdue_data(context: DiagnosisContext) -> list[coverage.NamespaceData]:
    view = context.cluster
    schedules = [entry.message for entry in view.list(backups.SCHEDULES)]
    namespaces = [
        entry.message
        for entry in view.list("namespaces")
        if context.now > entry.message.metadata.creationTimestamp.seconds + backups.FIRST_S
        and not coverage.is_scheduled(entry.key.name, schedules)
    ]
    if not namespaces:
        return []
    names = [item.metadata.name for item in namespaces]
    found = coverage.survey(
        namespaces,
        (entry.message for name in names for entry in view.list(claims.CLAIMS, name)),
        {
            resource: [entry.message for name in names for entry in view.list(resource, name)]
            for resource in coverage.WORKLOADS
        },
        context.once(own_backups),
    )
    return [data for data in found if context.now > data.due_at]


def _report_data(
    context: DiagnosisContext, overdue: Sequence[coverage.NamespaceData], diagnosis: Diagnosis
) -> None:
    first, names = overdue[0], format_names(data.namespace for data in overdue)
    subject = f"the data of the {'namespace' if len(overdue) == 1 else 'namespaces'} {names}"
    if all(data.saved_at for data in overdue):
        newest_at = max(data.saved_at for data in overdue)
        cause = f"the newest good backup of {subject} was taken {context.ago(newest_at)}"
    else:
        recent = "recent " if any(data.saved_at for data in overdue) else ""
        cause = f"{subject} is in no {recent}good backup"
    steps = _backup_steps(context)
    diagnosis.report(
        _REASON,
        cause,
        "back it up every night" if steps else "add a repository, and back it up every night",
        ("" if steps else "holdfast backup repository add main URL --password-file FILE\n")
        + "holdfast backup schedule nightly --cron '0 3 * * *'",
        steps=steps,
        since=first.due_at,
        label="Overdue",
    )
    diagnosis.suggest(
        "if you do not need a namespace's data, declare that",
        f"holdfast annotate namespace {first.namespace} {backups.CLAIM_ANNOTATION}=false",
    )


def _check_objects(
    context: DiagnosisContext, kube_system: core.Namespace, diagnosis: Diagnosis
) -> None:
    saved_at = backups.saved_at(kube_system)
    taken = (item for item in context.once(own_backups) if not backups.team_of(item))
    if newest_at := max([saved_at or 0, *map(backups.taken_at, taken)]):
        due_at = newest_at + backups.OLD_S
        cause = f"the newest backup was taken {context.ago(newest_at)}"
    else:
        created_at = kube_system.metadata.creationTimestamp.seconds
        due_at = created_at + backups.FIRST_S
        cause = f"there is no backup, and the cluster was created {context.ago(created_at)}"
    if context.now > due_at:
        text = "save the objects, without the volumes' data, to a file that you keep elsewhere"
        day = times.time_text(int(context.now)).partition("T")[0]
        to_file = RecoveryStep(text, (f"holdfast backup save cluster-{day}.backup",))
        diagnosis.report(
            _REASON,
            cause,
            "set up `holdfast backup schedule`, or declare that the cluster needs no backups",
            f"holdfast annotate namespace kube-system {backups.CLAIM_ANNOTATION}=false",
            steps=_backup_steps(context) or [to_file],
            since=due_at,
            label="Overdue",
            is_quiet=saved_at is None,  # Without data, only a routine that has stopped is an alert.
        )


def _backup_steps(context: DiagnosisContext) -> list[RecoveryStep]:
    for entry in context.list(backups.REPOSITORIES):
        if not entry.message.spec.readOnly and not backups.failed_condition(entry.message):
            command = shell_line("holdfast", "backup", "create", f"--repository={entry.key.name}")
            return [RecoveryStep("take a backup now", (command,))]
    return []
