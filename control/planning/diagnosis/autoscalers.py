"""The health rule of HorizontalPodAutoscalers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.objects import readiness
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import (
    DiagnosisContext,
    detail_suffix,
    format_names,
)
from holdfast.control.planning.diagnosis.result import Diagnosis, first_of, reason_code
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.autoscaling.v2.autoscaling_pb2 import (
        HorizontalPodAutoscaler,
        HorizontalPodAutoscalerSpec,
    )
    from holdfast.control.cache import CacheEntry

_TARGETS = {
    (kind.group, kind.kind): kind.resource for kind in map(kinds.by_resource, workloads.OWNERS)
}
AUTOSCALERS = "horizontalpodautoscalers.autoscaling"
METRICS_S = 300.0
"""How long an autoscaler may lack metrics, as it does while pods start."""


def diagnose_autoscaler(
    context: DiagnosisContext,
    entry: CacheEntry[HorizontalPodAutoscaler],
    _pods: Sequence[CacheEntry],
) -> Diagnosis:
    """Check an autoscaler's target, its metrics and its limits."""
    spec, status = entry.message.spec, entry.message.status
    diagnosis = diagnose_configuration(context, entry, ())
    if diagnosis.problems:
        created_at = entry.message.metadata.creationTimestamp.seconds
        diagnosis.update(state=context.lasting_after(created_at), since=created_at)
        return diagnosis
    for condition_type, text in (
        ("AbleToScale", "it cannot scale its target"),
        ("ScalingActive", "it does not scale"),
    ):
        condition = readiness.condition(status.conditions, condition_type)
        if condition is not None and condition.status == "False":
            diagnosis.report(
                reason_code(condition.reason, "NotScaling"),
                f"{text} ({condition.reason}){detail_suffix(condition.message)}",
                state=context.lasting_after(condition.lastTransitionTime.seconds, METRICS_S),
                origins=tuple(target.key for target in diagnosis.related),
                is_muted=condition.reason == "ScalingDisabled",  # Its target was scaled to 0.
                since=condition.lastTransitionTime.seconds,
                detail=condition.message,
                blocks=False,
            )
    limited = readiness.condition(status.conditions, "ScalingLimited")
    if limited is not None and (limited.status, limited.reason) == ("True", "TooManyReplicas"):
        diagnosis.note(
            "TooManyReplicas",
            f"its metrics ask for more replicas than its maxReplicas of {spec.maxReplicas}",
            "raise maxReplicas, or give each pod more resources",
        )
    if not status.conditions:
        diagnosis.note(
            "NoMetricsYet",
            "it has not made a decision yet: it waits for the first metrics of its pods",
        )
    diagnosis.summary = (
        f"it keeps {_target_name(spec)} at {format_count(status.desiredReplicas, 'replica')} "
        f"(at least {spec.minReplicas}, at most {spec.maxReplicas})"
    )
    able_to_scale = readiness.condition(status.conditions, "AbleToScale")
    if able_to_scale is not None and able_to_scale.reason.endswith("Stabilized"):
        diagnosis.summary += f"; {able_to_scale.message}"
    return diagnosis


def diagnose_configuration(
    context: DiagnosisContext,
    entry: CacheEntry[HorizontalPodAutoscaler],
    _pods: Sequence[CacheEntry],
) -> Diagnosis:
    """Return the problems of an autoscaler that do not depend on metric values."""
    diagnosis, spec = Diagnosis(), entry.message.spec
    group = spec.scaleTargetRef.apiVersion.rpartition("/")[0]
    resource = _TARGETS.get((group, spec.scaleTargetRef.kind))
    if resource is None:
        return diagnosis
    target_key = (resource, entry.key.namespace, spec.scaleTargetRef.name)
    target = context.get(*target_key)
    if context.is_missing(*target_key):
        diagnosis.report(
            "TargetNotFound",
            f"its target {_target_name(spec)} does not exist",
            "correct its scaleTargetRef",
            blocks=False,
        )
    elif target is not None and hasattr(target.message.spec, "template"):
        diagnosis.related.append(target)
        for metric in spec.metrics:
            _check_requests(
                metric, target.message.spec.template.spec, _target_name(spec), diagnosis
            )
    return diagnosis


def _target_name(spec: HorizontalPodAutoscalerSpec) -> str:
    return f"{spec.scaleTargetRef.kind.lower()}/{spec.scaleTargetRef.name}"


def _check_requests(metric: Any, pod_spec: Any, target: str, diagnosis: Diagnosis) -> None:
    """Report the containers that lack the resource request that a Utilization target needs."""
    source = metric.containerResource if metric.type == "ContainerResource" else metric.resource
    if source.target.type != "Utilization" or source.name in pod_spec.resources.requests:
        return
    without_request = [
        container.name
        for container in pod_spec.containers
        if getattr(source, "container", container.name) == container.name
        and source.name not in (*container.resources.requests, *container.resources.limits)
    ]
    if without_request:
        diagnosis.report(
            "RequestMissing",
            f"it cannot compute the {source.name} utilization, because these containers of "
            f"{target} have no {source.name} request: {format_names(without_request)}",
            f"set resources.requests.{source.name} in these containers",
            blocks=False,
        )


def scalers_of(
    context: DiagnosisContext, workload: CacheEntry
) -> Iterator[tuple[CacheEntry, str, bool]]:
    """Yield the autoscalers of a workload, as a `ScalerFinder`."""
    for entry in context.list(AUTOSCALERS, workload.key.namespace):
        spec, replicas = entry.message.spec, entry.message.status.currentReplicas
        target = spec.scaleTargetRef
        if (target.kind, target.name) == (workload.message.DESCRIPTOR.name, workload.key.name):
            problem = first_of(diagnose_autoscaler(context, entry, ()).lasting())
            summary = f"{replicas} of {spec.minReplicas} to {spec.maxReplicas} pods"
            yield entry, problem.detail if problem else summary, True
