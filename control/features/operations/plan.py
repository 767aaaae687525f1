"""Reports for `holdfast plan` which pods an Operation would affect.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.operations import operations
from holdfast.api.objects import eviction
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation

PLANNED_NAMES_MAX = 20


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
    if not operations.disrupts(spec):
        return
    for budget in context.list(eviction.RESOURCE, namespace):
        is_spent = not eviction.allowed(budget.message)
        if is_spent and any(eviction.covers(budget.message, pod.metadata.labels) for pod in pods):
            yield f"it would wait for the disruption budget {budget.key.name}"


def register(hooks: PlanHooks) -> None:
    """Add the remarks about Operations."""
    hooks.add_remarks(plan_remarks)
