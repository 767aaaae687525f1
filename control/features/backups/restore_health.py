"""Diagnoses a claim that is waiting for its data from a backup, for `holdfast why`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.backups import restores
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.planning.diagnosis.context import Diagnosis


def add_progress(claim: core.PersistentVolumeClaim, diagnosis: Diagnosis) -> None:
    """Add how far the data of an incomplete claim is."""
    condition = conditions.condition(claim.status.conditions, restores.CONDITION)
    backup = claims.backup_of(claim)
    if restores.state(claim) == restores.RestoreReason.FAILED:
        diagnosis.add(
            f"its data cannot be restored from the backup {backup}: {condition.message}",
            "remove the cause, or delete the claim and restore another backup",
        )
    else:
        detail = f": {condition.message}" if condition else ""
        diagnosis.add(f"its data from the backup {backup} is not complete yet{detail}")
