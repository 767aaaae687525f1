"""The declaration of Standby. No default role includes it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import names
from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.standbys.v1.standbys_pb2 import Standby

MAX_AGE_S_DEFAULT = 26 * 3600
MAX_AGE_S_MAX = 366 * 86400


def _default(standby: Standby) -> None:
    if not standby.spec.HasField("maxAgeSeconds"):
        standby.spec.maxAgeSeconds = MAX_AGE_S_DEFAULT


def _validate(standby: Standby, errors: FieldErrors) -> None:
    spec = standby.spec
    errors.name("spec.repository", spec.repository, names.subdomain(spec.repository))
    if spec.schedule:
        errors.rule("spec.schedule", spec.schedule, names.label(spec.schedule))
    for index, namespace in enumerate(spec.namespaces):
        errors.rule(f"spec.namespaces[{index}]", namespace, names.label(namespace))
    for old, new in sorted(spec.storageClasses.items()):
        errors.rule(f"spec.storageClasses[{old}]", new, names.subdomain(new))
    if not 1 <= spec.maxAgeSeconds <= MAX_AGE_S_MAX:
        errors.invalid("spec.maxAgeSeconds", spec.maxAgeSeconds, "must be from a second to a year")
    if spec.force and not spec.promote:
        errors.forbidden("spec.force", "needs spec.promote")


def _validate_update(old: Standby, new: Standby, errors: FieldErrors) -> None:
    from holdfast.api.features.backups.standbys import StandbyPhase
    from holdfast.api.objects.field_errors import IMMUTABLE

    for field in ("repository", "schedule", "namespaces", "storageClasses"):
        if getattr(old.spec, field) != getattr(new.spec, field):
            errors.forbidden(f"spec.{field}", IMMUTABLE)
    if old.status.phase in (StandbyPhase.PROMOTING, StandbyPhase.PROMOTED) and not new.spec.promote:
        errors.forbidden("spec.promote", "a promotion cannot be undone")


def _backup_age(standby: Standby, now: float) -> str:
    time = standby.status.backup.startTime
    return cells.age(time, now) if time.seconds else cells.NONE


def _reason(standby: Standby, _now: float) -> str:
    return next((item.reason for item in standby.status.conditions), "")


KINDS = (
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
        rules=lambda: KindRules(_default, _validate, _validate_update),
        status_ignores_metadata=True,
        built=True,
    ),
)
