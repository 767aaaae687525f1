"""Explains an Operation for `holdfast why`, and which pods it would affect for `holdfast plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import PodResult
from holdfast.api.objects import conditions, eviction
from holdfast.control.planning.diagnosis.context import (
    Diagnosis,
    DiagnosisContext,
    format_count,
    format_names,
)

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation
    from holdfast.control.cache import CacheEntry

GROUPS_MAX = 5
"""The most distinct results that are reported."""
PLANNED_NAMES_MAX = 20


def diagnose(
    _context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report what an Operation waits for, or in which pods it did not succeed."""
    status, key = entry.message.status, entry.key
    diagnosis = Diagnosis(summary=operations.summary(status))
    progress = conditions.condition(status.conditions, operations.RECONCILING)
    if progress is not None and progress.reason == operations.WAITS_FOR_BUDGET:
        hint = "it continues once more of the budget's pods are Ready, or the budget is relaxed"
        diagnosis.add(f"it is {progress.message}", hint)
    has_failed = conditions.is_true(status.conditions, operations.FAILED)
    if has_failed:
        diagnosis.add(f"it did not succeed: {diagnosis.summary}")
    pods_by_result: dict[str, list[str]] = {}
    for target in status.pods:
        is_skipped = target.result == PodResult.SKIPPED
        if target.result in operations.FAILURES or (has_failed and is_skipped):
            pods_by_result.setdefault(operations.result_text(target), []).append(target.name)
    for result, names in list(pods_by_result.items())[:GROUPS_MAX]:
        diagnosis.add(f"its result in {format_names(names)} is {result}")
    if status.failed:
        command = f"holdfast describe operation {key.name} -n {key.namespace}"
        diagnosis.suggest("read the output of each pod", command)
    if status.unknown:
        diagnosis.suggest("check the pods with an Unknown result before you repeat it there")
    return diagnosis


def plan_remarks(
    context: DiagnosisContext, written_keys: Iterable[tuple[str, str, str]]
) -> Iterator[str]:
    """Yield what each written Operation would do. A plan never runs one."""
    for key in written_keys:
        if key[0] == operations.RESOURCE and (entry := context.get(*key)) is not None:
            yield from (f"operation/{key[2]}: {text}" for text in _effects(context, entry.message))


def _effects(context: DiagnosisContext, operation: Operation) -> Iterator[str]:
    spec, namespace = operation.spec, operation.metadata.namespace
    if operation.status.HasField("startTime"):
        yield "it has started already, and does not run again"
        return
    if spec.cancel:
        yield "it is cancelled, and would do nothing"
        return
    if not spec.podNames and not context.may("list", "pods", namespace):
        yield "you may not list the pods that it would affect"
        return
    pods = operations.selected_pods(context, operation)
    if not 0 < len(pods) <= operations.PODS_MAX:
        yield f"it would fail: {len(pods)} pods match, and it needs 1 to {operations.PODS_MAX}"
        return
    names_by_reason: dict[str, list[str]] = {}
    for pod in pods:
        names_by_reason.setdefault(operations.skip_reason(spec, pod), []).append(pod.metadata.name)
    if names := names_by_reason.pop("", None):
        more = ", ..." if len(names) > PLANNED_NAMES_MAX else ""
        yield (
            f"it would affect {format_count(len(names), 'pod')}, {spec.parallelism} at a time "
            f"({operations.action_text(spec)}): {', '.join(names[:PLANNED_NAMES_MAX])}{more}"
        )
    for reason, skipped in names_by_reason.items():
        yield f"it would skip {format_names(skipped)}: {reason}"
    for budget in context.list(eviction.RESOURCE, namespace) if operations.disrupts(spec) else ():
        is_spent = not eviction.allowed(budget.message)
        if is_spent and any(eviction.covers(budget.message, pod.metadata.labels) for pod in pods):
            yield f"it would wait for the disruption budget {budget.key.name}"
