"""The health rules that warn before the database or the leader's memory reaches its quota.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.advice.recovery_steps import shell_line
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry.database_quota import CURE, WARNING_SHARE, DatabaseQuota
from holdfast.control.registry.memory_quota import MEMORY_CURE, MemoryQuota, MemoryUser

USERS_MAX = 3


def diagnose(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report a database or a memory that is full, or nearly so."""
    return _diagnose_database(context) | _diagnose_memory(context)


def _diagnose_memory(context: DiagnosisContext) -> dict[str, Diagnosis]:
    quota = context.find(MemoryQuota)
    if quota is None or (share := quota.used_share(context.now)) < WARNING_SHARE:
        return {}
    users = [
        user
        for user in quota.largest_users(USERS_MAX)
        if context.may("list", user.resource, user.namespace)
    ]
    cause = (
        f"the leader uses {share:.0%} of its memory quota of {quota.limit_mib} MiB, "
        "past which users cannot create objects"
    )
    commands = []
    if users:
        cause += f"; the most is taken by {', '.join(map(_describe, users))}"
        scope = ("-n", users[0].namespace) if users[0].namespace else ()
        commands.append(shell_line("holdfast", "get", users[0].resource, *scope))
    diagnosis, reason = Diagnosis(), "MemoryFull" if share >= 1 else "MemoryNearlyFull"
    diagnosis.report(reason, cause, MEMORY_CURE, *commands)
    return {"memory": diagnosis}


def _describe(user: MemoryUser) -> str:
    scope = f" in {user.namespace}" if user.namespace else ""
    return f"{user.objects} {user.resource}{scope} ({user.size_bytes / (1 << 20):.1f} MiB)"


def _diagnose_database(context: DiagnosisContext) -> dict[str, Diagnosis]:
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
