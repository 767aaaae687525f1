"""Decides what a team may back up, when and for how long, without a role for Backups.

An administrator offers a repository with an annotation of the Namespace, which a team cannot write.
A team's backups expire in four groups, so that none displaces those of another: the ones taken on
request, the ones before release commands, the ones for copies, and the scheduled ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule, BackupSpec
from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.features.backups import backups, rules
from holdfast.api.identity import Identity
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.values import cron
from holdfast.control.features.backups.admission import SET_BY, permission_problem

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupScheduleSpec
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

SCHEDULED_KEPT_MAX = 48
INTERVAL_S_MIN = 3600
SCHEDULED_DEADLINE_S = 6 * 3600
"""The time limit of a scheduled backup, for which an administrator's backup may have to wait."""
SCHEDULED_HOOKS_MAX = 5
_NAME_CHARACTERS_MAX = 63


def offered_backup(view: ClusterView, spec: BackupSpec, caller: Identity) -> Backup:
    """Return the Backup to create as `caller`. Raises ApiError if the team may not take it."""
    backup = Backup(spec=_offered_spec(view, spec, caller))
    backup.metadata.generateName = f"{spec.namespaces[0]}-"
    backup.metadata.labels.update({backups.TEAM_LABEL: spec.namespaces[0]})
    return backup


def unfinished_backup(view: ClusterView, namespace: str) -> str:
    """Return the name of the team's backup that must end before it begins another, or ""."""
    entries = view.by_index(backups.BACKUPS, backups.BY_WORK, backups.UNFINISHED)
    own = (e for e in entries if backups.team_of(e.message) == namespace and not e.is_deleting)
    return next((entry.key.name for entry in own), "")


def displaced_by(view: ClusterView, new: Backup) -> list[CacheEntry[Backup]]:
    """Return the oldest and the failed backups of the group to which a new one belongs.

    Only good backups displace a good one.
    """
    labels = backups.GROUP_LABELS.intersection(new.metadata.labels)
    group = [
        entry
        for entry in sorted(view.list(backups.BACKUPS), key=lambda entry: entry.created)
        if backups.team_of(entry.message) == backups.team_of(new)
        and not (entry.is_deleting or entry.message.spec.schedule)
        and backups.GROUP_LABELS.intersection(entry.labels) == labels
        and backups.is_finished(entry.message)
    ]
    readable = [entry for entry in group if not backups.unreadable_reason(entry.message)]
    good = [entry for entry in readable if backups.is_good(entry.message)]
    kept = readable[-backups.TEAM_KEPT_MAX :] + good[-backups.TEAM_KEPT_MAX :]
    return [entry for entry in group if entry not in kept]


def schedule_name(namespace: str) -> str:
    """Return the name of the BackupSchedule of a namespace's team."""
    name = f"team-{namespace}"
    if len(name) < _NAME_CHARACTERS_MAX:
        return name
    digest = hashlib.sha256(namespace.encode()).hexdigest()[:16]
    return f"{name[: _NAME_CHARACTERS_MAX - len(digest) - 1]}-{digest}"


def schedule_of(view: ClusterView, namespace: str) -> CacheEntry[BackupSchedule] | None:
    """Return the schedule of a namespace's team, or None."""
    entry = view.get(backups.SCHEDULES, "", schedule_name(namespace))
    return entry if entry is not None and backups.team_of(entry.message) == namespace else None


def offered_schedule(
    view: ClusterView, spec: BackupScheduleSpec, caller: Identity
) -> BackupSchedule:
    """Return the schedule to write as `caller`. Raises ApiError if the team may not have it."""
    template = _offered_spec(view, spec.template, caller)
    namespace, schedule = template.namespaces[0], BackupSchedule(spec=spec)
    meta, retention = schedule.metadata, schedule.spec.retention
    meta.name = schedule_name(namespace)
    if view.get(backups.SCHEDULES, "", meta.name) and not schedule_of(view, namespace):
        message = f'an administrator\'s schedule has the name "{meta.name}", which yours needs'
        raise ApiError(Reason.CONFLICT, message)
    meta.labels.update({backups.TEAM_LABEL: namespace})
    meta.annotations.update({SET_BY: f"{caller.name} {caller.uid}".strip()})
    owner = view.get("namespaces", "", namespace)
    assert owner is not None, "it has the offer"
    uid = owner.message.metadata.uid
    meta.ownerReferences.add(apiVersion="v1", kind="Namespace", name=namespace, uid=uid)
    template.activeDeadlineSeconds = SCHEDULED_DEADLINE_S
    schedule.spec.template.CopyFrom(template)
    if retention.HasField("maxAgeSeconds") and not retention.HasField("count"):
        retention.count = SCHEDULED_KEPT_MAX
    rules.default_schedule(schedule)
    rules.validate_schedule(schedule, errors := FieldErrors())
    if errors or (errors := _exceeded_limits(spec)):
        raise invalid("BackupSchedule", meta.name, errors)
    return schedule


def withdrawal(view: ClusterView, schedule: BackupSchedule) -> str:
    """Return why a team's schedule may no longer take or delete backups, or ""."""
    if not (namespace := backups.team_of(schedule)):
        return ""
    repository = schedule.spec.template.repository
    if offered_repository(view, namespace) != repository:
        return f'the repository "{repository}" is no longer offered to the namespace'
    return ""


def offered_repository(view: ClusterView, namespace: str) -> str:
    """Return the name of the repository that is offered to a namespace, or ""."""
    entry = view.get("namespaces", "", namespace)
    return entry.message.metadata.annotations.get(backups.OFFER, "") if entry else ""


def _offered_spec(view: ClusterView, spec: BackupSpec, caller: Identity) -> BackupSpec:
    if len(spec.namespaces) != 1 or spec.schedule:
        message = "without a role for Backups, you can back up one namespace: give -n"
        raise ApiError(Reason.FORBIDDEN, message)
    if spec.HasField("activeDeadlineSeconds") or spec.HasField("retrySeconds"):
        message = "other backups wait for yours, so only an administrator can set time limits"
        raise ApiError(Reason.FORBIDDEN, message)
    if problem := permission_problem(caller, spec.namespaces, view):
        raise ApiError(Reason.FORBIDDEN, problem)
    offered = offered_repository(view, spec.namespaces[0])
    if not offered or spec.repository not in ("", offered):
        raise ApiError(Reason.FORBIDDEN, backups.missing_offer(spec.namespaces[0], spec.repository))
    result = BackupSpec()
    result.CopyFrom(spec)
    result.repository = offered
    return result


def _exceeded_limits(spec: BackupScheduleSpec) -> FieldErrors:
    errors, times = FieldErrors(), cron.parse(spec.schedule)
    has_one_minute = times.expression.partition(" ")[0].isdigit()
    if not has_one_minute and times.every_s < INTERVAL_S_MIN:
        errors.invalid("spec.schedule", spec.schedule, "a team can schedule one backup an hour")
    if spec.retention.count > SCHEDULED_KEPT_MAX:
        rule = f"a team's schedule keeps at most {SCHEDULED_KEPT_MAX} backups"
        errors.invalid("spec.retention.count", spec.retention.count, rule)
    hooks = spec.template.hooks
    if len(hooks) > SCHEDULED_HOOKS_MAX:
        errors.too_many("spec.template.hooks", len(hooks), SCHEDULED_HOOKS_MAX)
    for index, hook in enumerate(hooks):
        if hook.HasField("timeoutSeconds"):
            path = f"spec.template.hooks[{index}].timeoutSeconds"
            errors.forbidden(path, "only an administrator can set time limits")
    return errors
