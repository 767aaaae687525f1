"""The declarations of BackupRepository, BackupSchedule, Backup and Standby.

No default role includes them, because they are cluster-scoped, and deleting a Backup deletes data.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells, held_data
from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column
from holdfast.api.values import names
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRepository, BackupSchedule
    from holdfast.api.standbys.v1.standbys_pb2 import Standby


_MODULE = "backups.v1.backups_pb2"


def _repository_rules() -> KindRules:
    from holdfast.api.features.backups import rules

    return KindRules(
        rules.default_repository, rules.validate_repository, rules.validate_repository_update
    )


def _schedule_rules() -> KindRules:
    from holdfast.api.features.backups import rules

    return KindRules(rules.default_schedule, rules.validate_schedule, name_rule=names.label)


def _backup_rules() -> KindRules:
    from holdfast.api.features.backups import rules

    return KindRules(rules.default_backup, rules.validate_backup, rules.validate_backup_update)


def _backup_indexes() -> CacheIndexes:
    from holdfast.api.features.backups import backups

    return CacheIndexes(
        {
            backups.BY_REPOSITORY: lambda backup: backup.spec.repository,
            backups.BY_SCHEDULE: lambda backup: backup.spec.schedule,
            backups.BY_WORK: backups.work,
        }
    )


def _condition_column(name: str, condition_type: str, field: str) -> Column:
    def cell(message: BackupSchedule | BackupRepository, _now: float) -> str:
        matching = (item for item in message.status.conditions if item.type == condition_type)
        return next((str(getattr(item, field)) for item in matching), "")

    return Column(name, "string", 0, cell)


def _last_success(schedule: BackupSchedule, now: float) -> str:
    time = schedule.status.lastSuccessfulTime
    return cells.age(time, now) if time.seconds else cells.NONE


def _template_scope(schedule: BackupSchedule, _now: float) -> str:
    from holdfast.api.features.backups import backups

    return backups.scope_text(schedule.spec.template)


def _scope(backup: Backup, _now: float) -> str:
    from holdfast.api.features.backups import backups

    return backups.scope_text(backup.spec)


def _phase(backup: Backup, _now: float) -> str:
    from holdfast.api.features.backups import backups

    return backups.shown_phase(backup)


def _claims(backup: Backup, _now: float) -> str:
    status = backup.status
    saved = sum(bool(volume.snapshot) for volume in status.volumes)
    return f"{saved}/{len(status.volumes) + len(status.skipped)}"


def _size(backup: Backup, _now: float) -> str:
    from holdfast.api.features.backups import backups

    return size_text(backups.size_bytes(backup))


def _data_age(backup: Backup, now: float) -> str:
    """Return the age of the data, which is older than an object that was imported."""
    started = backup.status.startTime
    return cells.age(started if started.seconds else backup.metadata.creationTimestamp, now)


def _message(backup: Backup, _now: float) -> str:
    from holdfast.api.features.backups import backups

    return backups.summary(backup)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="BackupRepository",
        plural="backuprepositories",
        module=_MODULE,
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("URL", "spec.url"),
            Column("Read-only", "string", 0, lambda item, _: str(item.spec.readOnly)),
            _condition_column("Ready", "Ready", "status"),
            AGE,
            _condition_column("Message", "Ready", "message"),
        ),
        held_data=lambda repository: "it may hold backups" if repository.status.id else "",
        rules=_repository_rules,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="BackupSchedule",
        plural="backupschedules",
        module=_MODULE,
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Schedule", "spec.schedule"),
            Column("Namespaces", "string", 0, _template_scope),
            field_column("Repository", "spec.template.repository"),
            Column("Last Success", "string", 0, _last_success),
            _condition_column("Status", "Healthy", "reason"),
            AGE,
        ),
        rules=_schedule_rules,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Backup",
        plural="backups",
        module=_MODULE,
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            Column("Status", "string", 0, _phase),
            Column("Namespaces", "string", 0, _scope),
            Column("Claims", "string", 0, _claims),
            Column("Size", "string", 0, _size),
            Column("Age", "date", 0, _data_age),
            field_column("Repository", "spec.repository")._replace(priority=1),
            field_column("Schedule", "spec.schedule")._replace(priority=1),
            Column("Message", "string", 0, _message),
        ),
        held_data=held_data.always,
        rules=_backup_rules,
        indexes=_backup_indexes,
        status_ignores_metadata=True,
        built=True,
    ),
)


def _standby_rules() -> KindRules:
    from holdfast.api.features.backups import rules

    return KindRules(rules.default_standby, rules.validate_standby, rules.validate_standby_update)


def _backup_age(standby: Standby, now: float) -> str:
    time = standby.status.backup.startTime
    return cells.age(time, now) if time.seconds else cells.NONE


def _reason(standby: Standby, _now: float) -> str:
    return next((item.reason for item in standby.status.conditions), "")


STANDBY_KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Standby",
        plural="standbys",
        module="standbys.v1.standbys_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Repository", "spec.repository"),
            Column("Status", "string", 0, _reason),
            field_column("Backup", "status.backup.name"),
            Column("Backup Age", "string", 0, _backup_age),
            AGE,
        ),
        held_data=lambda standby: "it holds a backup" if standby.status.backup.name else "",
        rules=_standby_rules,
        status_ignores_metadata=True,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS + STANDBY_KINDS)
