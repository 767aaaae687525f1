"""The health rule of Operations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import PodResult
from holdfast.api.objects import conditions
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation
    from holdfast.control.cache import CacheEntry


GROUPS_MAX = 5
"""The most distinct results that are reported."""
FAILED_S = 3600.0
"""How long a failed Operation is listed among the problems."""


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(operations.RESOURCE, diagnose, condition=operations.COMPLETE)


def diagnose(
    context: DiagnosisContext, entry: CacheEntry[Operation], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report what an Operation waits for, or in which pods it did not succeed."""
    status, key = entry.message.status, entry.key
    diagnosis = Diagnosis(summary=operations.summary(status))
    progress = conditions.condition(status.conditions, operations.RECONCILING)
    if progress is not None and progress.reason == operations.WAITS_FOR_BUDGET:
        hint = "it continues once more of the budget's pods are Ready, or the budget is relaxed"
        diagnosis.report(
            progress.reason, f"it is {progress.message}", hint, state=ProblemState.IN_PROGRESS
        )
    has_failed = conditions.is_true(status.conditions, operations.FAILED)
    if has_failed:
        diagnosis.report(
            "OperationFailed",
            f"it did not succeed: {diagnosis.summary}",
            state=ProblemState.FAILED,
            since=status.completionTime.seconds,
            is_muted=context.now >= status.completionTime.seconds + FAILED_S,
        )
    pods_by_result: dict[str, list[str]] = {}
    for target in status.pods:
        is_skipped = target.result == PodResult.SKIPPED
        if target.result in operations.FAILURES or (has_failed and is_skipped):
            pods_by_result.setdefault(operations.result_text(target), []).append(target.name)
    for result, names in list(pods_by_result.items())[:GROUPS_MAX]:
        diagnosis.note("PodResult", f"its result in {format_names(names)} is {result}")
    if status.failed:
        command = f"holdfast describe operation {key.name} -n {key.namespace}"
        diagnosis.suggest("read the output of each pod", command)
    if status.unknown:
        diagnosis.suggest("check the pods with an Unknown result before you repeat it there")
    return diagnosis
