"""Explains a Standby for `holdfast why`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.backups import standbys
from holdfast.api.features.backups.standbys import StandbyReason
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report the backup that a standby holds, why it has no newer one, and its warnings."""
    standby = entry.message
    diagnosis = Diagnosis(summary=standbys.summary(standby, context.now))
    if condition := standbys.problem(standby):
        hint = f"`holdfast why backuprepository/{standby.spec.repository}`"
        is_repository = condition.reason == StandbyReason.REPOSITORY
        diagnosis.add(condition.message, hint if is_repository else "")
    for warning in standby.status.warnings:
        diagnosis.add(warning)
    return diagnosis
