"""The controllers of BackupSchedules, and of Backups whose data is not to be touched.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule
from holdfast.api.features.backups import backup_retention, backups
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.objects import conditions, events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.values import cron, times
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.features.backups import ownership, team_rules
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheUpdate

SOURCE = events.EventSource("backup-controller")
OVERDUE_S_MIN = 3600
"""The least time by which a backup must be late to count as overdue."""
OUTAGE_S_MIN = 2 * 86400
"""A longer time in which two scheduled backups were missed does not make the others older."""
IN_USE_RECHECK_S = 10.0
WITHDRAWN_RECHECK_S = 30.0
"""How often a team's schedule that has stopped checks whether it may go on."""


def event(message: ApiObject, reason: str, text: str, *, warning: bool = False) -> RecordedEvent:
    """Return an Event about a BackupRepository, a BackupSchedule or a Backup."""
    kind = kinds.by_kind("holdfast.dev/v1", message.DESCRIPTOR.name)
    severity = events.EventSeverity.WARNING if warning else events.EventSeverity.NORMAL
    info = events.EventInfo(severity, reason, text)
    return RecordedEvent(events.object_reference(kind, message), info, SOURCE)


def deletion(backup: Backup, *, of_data: bool) -> Intent:
    """Return the write that deletes a Backup, with its data or only as an object."""
    meta, finalizer = backup.metadata, "" if of_data else backups.FINALIZER
    return Intent(
        IntentVerb.DELETE, backups.BACKUPS, "", meta.name, uid=meta.uid, drop_finalizer=finalizer
    )


class BackupScheduleController:
    """Creates and expires the Backups of a schedule, and reports its health."""

    name = "backup-schedule"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            backups.SCHEDULES: self._schedule_changed,
            backups.BACKUPS: _schedule_of_backup,
            backups.REPOSITORIES: _all_schedules,
        }
        self._rejections: dict[str, str] = {}
        """By the schedule's name, why its last Backup could not be created."""

    def _schedule_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.old and (
            update.new is None or update.new.message.spec != update.old.message.spec
        ):
            self._rejections.pop(update.old.key.name, None)
        return own_key(view, update)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Create the Backup that is due, delete those that have expired, and update the status."""
        entry = view.get(backups.SCHEDULES, "", key.name)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            return NOTHING
        schedule: BackupSchedule = entry.message
        history = backups.schedule_history(view, schedule, backups.cluster_uid(view))
        history = [backup for backup in history if not _is_from_the_future(backup, now)]
        plan, zone = cron.parse(schedule.spec.schedule), cron.zone(schedule.spec.timeZone)
        last_at = schedule.status.lastScheduleTime.seconds
        since = cron.counted_from(last_at or schedule.metadata.creationTimestamp.seconds, now)
        due_at = None if schedule.spec.suspend else plan.latest(since, now, zone)
        actions: list[WriteAction] = []
        withdrawal = team_rules.withdrawal(view, schedule)
        if due_at is not None:
            name, exists = _name_for(view, schedule, due_at)
            if exists:  # The time is recorded only now, so a rejected Backup is tried again.
                since = last_at = int(due_at)
                self._rejections.pop(key.name, None)
            elif not withdrawal and all(map(backups.is_finished, history)):
                actions.append(self._creation(view, schedule, name))
        next_at = None if schedule.spec.suspend else plan.after(since, zone)
        expiry_actions, expiry_at = _expire(view, schedule, history, now)
        rejection = self._rejections.get(key.name, "")
        if withdrawal:
            expiry_actions, expiry_at = [], now + WITHDRAWN_RECHECK_S
            rejection = withdrawal if due_at else ""
        overdue_at = _overdue_at(schedule, history)

        def set_status(copy: BackupSchedule) -> None:
            copy.status.observedGeneration = copy.metadata.generation
            _set_time(copy.status, "lastScheduleTime", last_at)
            _set_time(copy.status, "nextScheduleTime", next_at)
            _report(copy, history, rejection, now >= overdue_at, now)

        actions += [*expiry_actions, *updates.update_object(entry, set_status, "status").actions]
        later = (time for time in (next_at, expiry_at, overdue_at) if time and time > now)
        return Decision(actions, None if schedule.spec.suspend else min(later, default=None))

    def _creation(self, view: ClusterView, schedule: BackupSchedule, name: str) -> WriteAction:
        backup = Backup(spec=schedule.spec.template)
        backup.metadata.name, backup.spec.schedule = name, schedule.metadata.name
        if team := backups.team_of(schedule):
            backup.metadata.labels.update({backups.TEAM_LABEL: team})
        if (creator := ownership.author(view, schedule)) is None:
            backup.spec.ClearField("hooks")
        return WriteAction(
            Intent(IntentVerb.CREATE, backups.BACKUPS, "", name, backup, caller=creator),
            event(schedule, "SuccessfulCreate", "Created backup {name}"),
            event(schedule, "FailedCreate", "Cannot create a backup: {error}", warning=True),
            partial(self._rejections.__setitem__, schedule.metadata.name),
        )


def _schedule_of_backup(_view: ClusterView, update: CacheUpdate[Backup]) -> Iterable[ReconcileKey]:
    entry = update.entry
    is_progress = update.old and update.new and not backups.is_finished(entry.message)
    name = entry.message.spec.schedule
    return [ReconcileKey("", name)] if name and not is_progress else []


def _all_schedules(view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [updates.key_of(entry) for entry in view.list(backups.SCHEDULES)]


def _name_for(view: ClusterView, schedule: BackupSchedule, due_at: float) -> tuple[str, bool]:
    """Return the name of the Backup for a scheduled time, and whether that exists."""
    name = f"{schedule.metadata.name}-{datetime.fromtimestamp(due_at, UTC):%Y%m%d-%H%M%S}"
    entry, cluster = view.get(backups.BACKUPS, "", name), backups.cluster_uid(view)
    if entry is not None:
        taken: Backup = entry.message
        is_foreign = taken.status.cluster not in ("", cluster)
        if is_foreign or taken.spec.schedule != schedule.metadata.name:
            name += f"-{cluster[:8]}"  # Another cluster may have a schedule of the same name.
    return name, view.get(backups.BACKUPS, "", name) is not None


def _is_from_the_future(backup: Backup, now: float) -> bool:
    """Return whether a wrong clock has dated a backup, which would then displace all later ones."""
    return backups.is_finished(backup) and backups.taken_at(backup) > now + 86400


def _expire(
    view: ClusterView, schedule: BackupSchedule, history: Sequence[Backup], now: float
) -> tuple[list[WriteAction], float | None]:
    """Return the deletions of expired backups, and when to look again."""
    repository = view.get(backups.REPOSITORIES, "", schedule.spec.template.repository)
    if schedule.spec.suspend or repository is None or repository.message.spec.readOnly:
        return [], None
    plan, zone = cron.parse(schedule.spec.schedule), cron.zone(schedule.spec.timeZone)

    def is_outage(start: float, end: float) -> bool:
        return end - start > OUTAGE_S_MIN and end > (
            plan.after(plan.after(start, zone) or end, zone) or end
        )

    expired, next_at = backup_retention.apply(schedule.spec.retention, history, now, is_outage)
    in_use = backup_retention.in_use(view) if expired else {}
    actions = [
        WriteAction(
            deletion(backup, of_data=True),
            event(schedule, "BackupExpired", f"Deleting backup {backup.metadata.name}"),
        )
        for backup in expired[: WRITES_MAX - 2]
        if backup.metadata.name not in in_use
    ]
    return actions, now + IN_USE_RECHECK_S if len(actions) < len(expired) else next_at


def _overdue_at(schedule: BackupSchedule, history: Sequence[Backup]) -> float:
    """Return when two scheduled times will have passed without a good backup."""
    plan, zone = cron.parse(schedule.spec.schedule), cron.zone(schedule.spec.timeZone)
    ends = [backup.status.completionTime.seconds for backup in history if backups.is_good(backup)]
    first = plan.after(max((schedule.metadata.creationTimestamp.seconds, *ends)), zone)
    assert first is not None, "validation rejects a schedule that never fires"
    return max(first + OVERDUE_S_MIN, plan.after(first, zone) or 0)


def _report(
    schedule: BackupSchedule, history: Sequence[Backup], rejection: str, is_late: bool, now: float
) -> None:
    """Set the last success and the condition Healthy.

    Only a newer good backup ends a failure, and not the deletion of a Backup or a change of leader.
    """
    status = schedule.status
    good = next(filter(backups.is_good, reversed(history)), None)
    known = status.lastSuccessfulTime.seconds, status.lastSuccessfulBackup
    has_succeeded = good is not None and backups.age_order(good) > known
    _set_time(status, "lastSuccessfulTime", good and backups.taken_at(good))
    status.ClearField("lastSuccessfulBackup")
    if good is not None:
        status.lastSuccessfulBackup = good.metadata.name
    finished = [item for item in history if backups.work(item) == ""]
    last = finished[-1] if finished else None
    if schedule.spec.suspend:
        health = "Unknown", "Suspended", "the schedule is suspended"
    elif rejection:
        health = "False", "FailedCreate", f"cannot create a backup: {rejection}"
    elif last is not None and last.status.phase == BackupPhase.FAILED:
        health = "False", "BackupFailed", backups.unreadable_reason(last)
    elif last is not None and backups.damage(last):
        text = f'backup "{last.metadata.name}" is damaged: {backups.damage(last)}'
        health = "False", "BackupDamaged", text
    elif last is not None and (text := backups.defect_text(last)):
        health = "False", "BackupIncomplete", text
    elif is_late:
        since = backups.taken_at(good) if good else schedule.metadata.creationTimestamp.seconds
        health = "False", "Overdue", f"there is no good backup since {times.time_text(since)}"
    elif backups.failed_condition(schedule) and not has_succeeded:
        return
    else:
        health = "True", "UpToDate" if good else "NoBackupYet", ""
    conditions.set_condition(status.conditions, backups.HEALTHY, health[0], now, *health[1:])


def _set_time(status: Message, field: str, seconds: float | None) -> None:
    status.ClearField(field)
    if seconds:
        getattr(status, field).seconds = int(seconds)


class BackupObjectController:
    """Removes the Backup objects whose data this cluster must not or need not delete.

    Those are the backups of a repository that was removed, and deleted backups that never wrote
    anything or whose repository is read-only.
    """

    name = "backup-object"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            backups.BACKUPS: own_key,
            backups.REPOSITORIES: _backups_of_repository,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Remove the Backup if it is one of those."""
        entry = view.get(backups.BACKUPS, "", key.name)
        if entry is None or not backups.is_finished(entry.message):
            return NOTHING
        backup: Backup = entry.message
        repository = view.get(backups.REPOSITORIES, "", backup.spec.repository)
        if not backups.is_deleted(backup):
            is_obsolete = repository is None and bool(backup.status.id)
        else:
            has_own_data = backup.status.id and repository and not repository.message.spec.readOnly
            is_obsolete = backups.FINALIZER in backup.metadata.finalizers and not has_own_data
        return Decision([WriteAction(deletion(backup, of_data=False))]) if is_obsolete else NOTHING


def _backups_of_repository(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    listed = view.by_index(backups.BACKUPS, backups.BY_REPOSITORY, update.entry.key.name)
    return [updates.key_of(backup) for backup in listed]
