"""Defaulting and validation of VolumeMoves.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.volumes import moves
from holdfast.api.messages import set_defaults
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove

_SECONDS_MAX = 30 * 86400


def default(move: VolumeMove) -> None:
    """Fill in the time limits."""
    set_defaults(move.spec, activeDeadlineSeconds=86400, downtimeLimitSeconds=600)


def validate(move: VolumeMove, errors: FieldErrors) -> None:
    """Validate the names, the access modes and the time limits."""
    spec = move.spec
    errors.name("spec.claimName", spec.claimName, names.subdomain(spec.claimName))
    for field in ("targetNode", "targetStorageClassName"):
        if name := getattr(spec, field):
            errors.rule(f"spec.{field}", name, names.subdomain(name))
    if spec.accessModes and not spec.targetStorageClassName:
        errors.forbidden("spec.accessModes", "they can change only with targetStorageClassName")
    if len(spec.accessModes) > moves.ACCESS_MODES_MAX:
        errors.too_many("spec.accessModes", len(spec.accessModes), moves.ACCESS_MODES_MAX)
    for claim, mode in sorted(spec.accessModes.items())[: moves.ACCESS_MODES_MAX]:
        errors.one_of(f"spec.accessModes[{claim}]", mode, ("ReadWriteMany", "ReadWriteOnce"))
    for field in ("activeDeadlineSeconds", "downtimeLimitSeconds"):
        errors.between(f"spec.{field}", getattr(spec, field), 1, _SECONDS_MAX)
    errors.not_negative("spec.ttlSecondsAfterFinished", spec.ttlSecondsAfterFinished)


def validate_update(old: VolumeMove, new: VolumeMove, errors: FieldErrors) -> None:
    """Reject every change of the spec, except cancelling."""
    before, after = (
        {field.name: value for field, value in move.spec.ListFields()} for move in (old, new)
    )
    for name in sorted((before.keys() | after.keys()) - {"cancel"}):
        if before.get(name) != after.get(name):
            errors.forbidden(f"spec.{name}", "is immutable: create a VolumeMove with a new name")
