"""Reports for `holdfast plan` which workloads a ServiceLevelObjective would scale.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from holdfast.api.features.objectives import slo
from holdfast.api.objects.conditions import condition
from holdfast.control.features.objectives.policy import ScalingReason
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks
from holdfast.system.text.phrases import format_count


def plan_remarks(context: DiagnosisContext, written: Iterable[Sequence[str]]) -> Iterator[str]:
    """Yield what the objectives among the written keys would do once requests arrive."""
    for resource, namespace, name, *_ in written:
        entry = context.get(resource, namespace, name) if resource == slo.RESOURCE else None
        active = condition(entry.message.status.conditions, slo.ACTIVE) if entry else None
        if entry is None or active is None or active.status != "True":
            continue
        spec = entry.message.spec
        idle = (
            ScalingReason.OTHER_SCALER,
            ScalingReason.NOT_SCALABLE,
            ScalingReason.ZERO,
            ScalingReason.NOT_NAMED,
        )
        names = (
            f"{w.kind.lower()}/{w.name}"
            + (" (if it serves requests)" if w.reason == slo.NOT_MEASURED else "")
            for w in entry.message.status.workloads
            if w.reason not in idle
        )
        bounds = f"at least {format_count(spec.minReplicas, 'replica')}"
        bounds += f", at most {spec.maxReplicas}" if spec.maxReplicas else ""
        bounds += f", for up to {spec.cost}" if spec.cost else ""
        target = slo.format_target(entry.message)
        yield f"slo/{name} would scale {format_names(names)} to answer {target} ({bounds})"


def register(hooks: PlanHooks) -> None:
    """Add the remarks about objectives."""
    hooks.add_remarks(plan_remarks)
