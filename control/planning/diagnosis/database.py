"""The health rule of the cluster's database, which warns before it reaches its quota.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry.database_quota import CURE, DatabaseQuota

WARNING_SHARE = 0.8


def diagnose(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report a database that is full, or nearly so."""
    quota = context.find(DatabaseQuota)
    if quota is None or (share := quota.used_share(context.now)) < WARNING_SHARE:
        return {}
    cause = (
        f"the database uses {share:.0%} of its quota of {quota.limit_mib} MiB, "
        "past which users cannot create objects"
    )
    diagnosis = Diagnosis()
    diagnosis.report("DatabaseFull" if share >= 1 else "DatabaseNearlyFull", cause, CURE)
    return {"database": diagnosis}
