"""Printer columns of HorizontalPodAutoscalers, as in Kubernetes' printers.go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.kinds import cells
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling

SHOWN_MAX = 2
"""The number of metrics that the Targets column shows."""
SOURCES = {
    "ContainerResource": "containerResource",
    "External": "external",
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
}
"""For each metric type, the field of `MetricSpec` and `MetricStatus` that holds its details."""


def current_and_target(
    spec: autoscaling.MetricSpec, status: autoscaling.MetricStatus | None
) -> tuple[str, str]:
    """Format a metric's current value and its target, each as a quantity or a percentage."""
    field = SOURCES[spec.type]
    target: Any = getattr(spec, field).target
    has_status = status is not None and status.HasField(field)  # type: ignore[arg-type]
    current: Any = getattr(status, field).current if has_status else None

    def text(values: Any, name: str) -> str:
        if values is None or not values.HasField(name):
            return cells.UNKNOWN
        value = getattr(values, name)
        return f"{value}%" if name == "averageUtilization" else str(value.string)

    for name in ("averageValue", "value", "averageUtilization"):
        if target.HasField(name):
            return text(current, name), text(target, name)
    return cells.UNKNOWN, cells.UNKNOWN


def _target(spec: autoscaling.MetricSpec, status: autoscaling.MetricStatus | None) -> str:
    text = "/".join(current_and_target(spec, status))
    source: Any = getattr(spec, SOURCES[spec.type])
    if spec.type in ("Resource", "ContainerResource"):
        return f"{source.name}: {text}"
    is_per_pod_average = spec.type != "Pods" and source.target.HasField("averageValue")
    return f"{text} (avg)" if is_per_pod_average else text


def _targets(hpa: autoscaling.HorizontalPodAutoscaler, _now: float) -> str:
    statuses = [*hpa.status.currentMetrics, *[None] * len(hpa.spec.metrics)]
    texts = [_target(*pair) for pair in zip(hpa.spec.metrics, statuses, strict=False)]
    suffix = f" + {len(texts) - SHOWN_MAX} more..." if len(texts) > SHOWN_MAX else ""
    return ", ".join(texts[:SHOWN_MAX]) + suffix if texts else cells.NONE


def _reference(hpa: autoscaling.HorizontalPodAutoscaler, _now: float) -> str:
    return f"{hpa.spec.scaleTargetRef.kind}/{hpa.spec.scaleTargetRef.name}"


AUTOSCALERS = (
    NAME,
    Column("Reference", "string", 0, _reference),
    Column("Targets", "string", 0, _targets),
    Column("MinPods", "string", 0, lambda o, _now: str(o.spec.minReplicas)),
    Column("MaxPods", "string", 0, lambda o, _now: str(o.spec.maxReplicas)),
    Column("Replicas", "string", 0, lambda o, _now: str(o.status.currentReplicas)),
    AGE,
)
