"""Reports for `holdfast plan` when schedules would run, and which backups would be deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backup_retention, backups, restores
from holdfast.api.objects.storage import claims
from holdfast.api.values import cron, times
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks
from holdfast.control.planning.simulation.provisioners import SimulatedProvisioner
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.control.cache import CacheUpdate


def plan_remarks(
    context: DiagnosisContext, written_keys: Iterable[tuple[str, str, str]]
) -> Iterator[str]:
    """Yield when each written schedule would run, and which backups the change would delete."""
    for key in written_keys:
        entry = context.get(*key) if key[0] in (backups.SCHEDULES, backups.BACKUPS) else None
        if entry is not None and key[0] == backups.SCHEDULES:
            for text in _schedule_effects(context, entry.message):
                yield f"backupschedule/{key[2]}: {text}"
        elif entry is not None and backups.is_deleted(entry.message):
            yield f"backup/{key[2]}: its data would be deleted from the repository"


def _schedule_effects(context: DiagnosisContext, schedule: BackupSchedule) -> Iterator[str]:
    spec = schedule.spec
    if spec.suspend:
        yield "it is suspended, so it would neither take nor delete backups"
        return
    since = schedule.status.lastScheduleTime.seconds or schedule.metadata.creationTimestamp.seconds
    next_at = cron.parse(spec.schedule).after(since, cron.zone(spec.timeZone)) or 0
    when = f"at {times.time_text(int(next_at))}" if next_at > context.now else "at once"
    yield f"its next backup would start {when}"
    history = backups.schedule_history(context, schedule, backups.cluster_uid(context.cluster))
    if expired := backup_retention.apply(spec.retention, history, context.now).expired:
        names = format_names(backup.metadata.name for backup in expired)
        yield f"it would delete {format_count(len(expired), 'backup')}: {names}"


class _SimulatedRestorer(SimulatedProvisioner):
    """Gives each new claim from a backup a volume that is already filled."""

    name = "assumed-restorer"

    def __init__(self) -> None:
        self.event_handlers = {claims.CLAIMS: _on_claim_created}


def _on_claim_created(_view: ClusterView, update: CacheUpdate) -> Iterator[ReconcileKey]:
    if update.old is None and update.new and restores.is_incomplete(update.new.message):
        yield ReconcileKey(update.new.key.namespace, update.new.key.name)


def register(hooks: PlanHooks) -> None:
    """Simulate restores, and add the remarks about backups and their schedules."""
    hooks.controllers.append(_SimulatedRestorer)
    hooks.add_remarks(plan_remarks)
