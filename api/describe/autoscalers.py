"""The `describe` output for a HorizontalPodAutoscaler, in kubectl's layout.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe import layout, parts
from holdfast.api.describe.layout import Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds.columns.hpa import SOURCES, current_and_target


def describe_autoscaler(autoscaler: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe the autoscaler: its target, metrics, scaling behavior and status."""
    spec, status = autoscaler.spec, autoscaler.status
    statuses = [*status.currentMetrics, *[None] * len(spec.metrics)]
    metrics = [_metric(*pair) for pair in zip(spec.metrics, statuses, strict=False)]
    behavior: Fields = []
    if spec.HasField("behavior"):
        directions = (("Scale Up", spec.behavior.scaleUp), ("Scale Down", spec.behavior.scaleDown))
        block = layout.block((label, _scaling_rules(rules)) for label, rules in directions)
        behavior = [("Behavior", block)]
    return [
        *parts.metadata_fields(autoscaler),
        ("CreationTimestamp", parts.format_time(autoscaler.metadata.creationTimestamp)),
        ("Reference", f"{spec.scaleTargetRef.kind}/{spec.scaleTargetRef.name}"),
        ("Metrics ( current / target )", layout.block(metrics)),
        ("Min replicas", str(spec.minReplicas)),
        ("Max replicas", str(spec.maxReplicas)),
        *behavior,
        (
            f"{spec.scaleTargetRef.kind} pods",
            f"{status.currentReplicas} current / {status.desiredReplicas} desired",
        ),
        ("Conditions", parts.conditions_table(status.conditions)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _metric(spec: Any, status: Any) -> tuple[str, layout.Value]:
    source = getattr(spec, SOURCES[spec.type])
    current, target = current_and_target(spec, status)
    if spec.type in ("Resource", "ContainerResource"):
        name = f"resource {source.name}"
        if spec.type == "ContainerResource":
            name += f' of container "{source.container}"'
        name += " on pods"
        if source.target.HasField("averageUtilization"):
            name += " (as a percentage of request)"
            has_status = status is not None and status.HasField(SOURCES[spec.type])
            if has_status:
                current += f" ({getattr(status, SOURCES[spec.type]).current.averageValue.string})"
        return name, f"{current} / {target}"
    name = f'"{source.metric.name}"'
    if spec.type == "Pods":
        return f"{name} on pods", f"{current} / {target}"
    if spec.type == "Object":
        name += f" on {source.describedObject.kind}/{source.describedObject.name}"
    target_type = "average value" if source.target.HasField("averageValue") else "value"
    return f"{name} (target {target_type})", f"{current} / {target}"


def _scaling_rules(rules: Any) -> layout.Value:
    fields: Fields = []
    if rules.HasField("stabilizationWindowSeconds"):
        fields.append(("Stabilization Window", f"{rules.stabilizationWindowSeconds} seconds"))
    policies = [
        f"- Type: {policy.type}  Value: {policy.value}  Period: {policy.periodSeconds} seconds"
        for policy in rules.policies
    ]
    return layout.block([*fields, ("Select Policy", rules.selectPolicy), ("Policies", policies)])
