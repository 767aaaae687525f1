"""Conversion of HorizontalPodAutoscalers between autoscaling/v1 and the stored autoscaling/v2.

Version 1 has fields only for CPU utilization. As in Kubernetes, everything else goes into
annotations. Source: pkg/apis/autoscaling/v1/conversion.go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from holdfast.api.autoscaling.v1 import autoscaling_pb2 as v1
from holdfast.api.autoscaling.v2 import autoscaling_pb2 as v2
from holdfast.api.codec.decode import from_json
from holdfast.api.codec.documents import load_json
from holdfast.api.errors import ApiError
from holdfast.api.kinds.columns.hpa import SOURCES

if TYPE_CHECKING:
    from holdfast.api.errors import Cause

PREFIX = "autoscaling.alpha.kubernetes.io/"
METRICS, BEHAVIOR = PREFIX + "metrics", PREFIX + "behavior"
CURRENT, CONDITIONS = PREFIX + "current-metrics", PREFIX + "conditions"
_CPU = "CPUUtilizationPercentage"


def stored(tree: dict[str, Any]) -> tuple[v2.HorizontalPodAutoscaler, list[Cause]]:
    """Convert v1 JSON to the stored v2 message. Return that message and the decoding errors."""
    old, causes = from_json(v1.HorizontalPodAutoscaler, tree)
    new = v2.HorizontalPodAutoscaler(metadata=old.metadata)
    for name in [name for name in old.metadata.annotations if name.startswith(PREFIX)]:
        new.metadata.annotations.pop(name)
    spec = old.spec
    if old.HasField("spec"):
        new.spec.scaleTargetRef.MergeFromString(spec.scaleTargetRef.SerializeToString())
        for field in ("minReplicas", "maxReplicas"):
            if spec.HasField(field):
                setattr(new.spec, field, getattr(spec, field))
    v1_metrics = _parse_annotation(old, METRICS, list)
    if all(map(_is_v1_metric, v1_metrics)):
        for v1_metric in v1_metrics:
            new.spec.metrics.append(from_json(v2.MetricSpec, _metric_to_v2(v1_metric))[0])
    if spec.HasField("targetCPUUtilizationPercentage"):
        metric = new.spec.metrics.add(type="Resource")
        metric.resource.name = "cpu"
        metric.resource.target.type = "Utilization"
        metric.resource.target.averageUtilization = spec.targetCPUUtilizationPercentage
    behavior = _lowercase_keys(_parse_annotation(old, BEHAVIOR, dict))
    if behavior:
        new.spec.behavior.CopyFrom(from_json(v2.HorizontalPodAutoscalerBehavior, behavior)[0])
    return new, causes


def shown(new: dict[str, Any]) -> dict[str, Any]:
    """Convert the JSON of a stored v2 object to v1. This is the reverse of `stored`."""
    spec, status = dict(new.get("spec", {})), dict(new.get("status", {}))
    metadata = dict(new.get("metadata", {}))
    annotations = {
        k: v for k, v in metadata.pop("annotations", {}).items() if not k.startswith(PREFIX)
    }
    metrics, current_metrics = (
        spec.pop("metrics", None) or [],
        status.pop("currentMetrics", None) or [],
    )
    utilizations = [
        utilization
        for metric in metrics
        if (utilization := _cpu_utilization(metric, "target")) is not None
    ]
    if utilizations:
        spec[f"target{_CPU}"] = utilizations[0]
    for metric in current_metrics:
        if (utilization := _cpu_utilization(metric, "current")) is not None:
            status[f"current{_CPU}"] = utilization
    others = [
        _metric_to_v1(metric, "target")
        for metric in metrics
        if _cpu_utilization(metric, "target") is None
    ]
    behavior = _capitalize_keys(spec.pop("behavior", None))
    extras = {
        METRICS: others,
        CURRENT: [_metric_to_v1(metric, "current") for metric in current_metrics],
        BEHAVIOR: behavior,
        CONDITIONS: status.pop("conditions", None),
    }
    annotations |= {
        key: json.dumps(value, separators=(",", ":")) for key, value in extras.items() if value
    }
    if annotations:
        metadata["annotations"] = annotations
    head = {"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler"}
    status = {"currentReplicas": 0, "desiredReplicas": 0, **status}  # required in v1
    return {**head, "metadata": metadata, "spec": spec, "status": status}


def _cpu_utilization(metric: dict[str, Any], amount: str) -> int | None:
    """Return a metric's CPU utilization, or None if it is another kind of metric.

    `amount` is the field to read: "target" in a spec, and "current" in a status.
    """
    source = metric.get("resource") or {}
    utilization: int | None = source.get(amount, {}).get("averageUtilization")
    return utilization if source.get("name") == "cpu" else None


def _metric_to_v1(new: dict[str, Any], amount: str) -> dict[str, Any]:
    """Convert a metric to v1. `amount` is "target" for a spec and "current" for a status."""
    field = SOURCES.get(new.get("type", ""), "")
    source = new.get(field) or {}
    old: dict[str, Any] = {key: source[key] for key in ("name", "container") if key in source}
    if "metric" in source:
        old["metricName"] = source["metric"].get("name", "")
        if "selector" in source["metric"]:
            old["metricSelector" if field == "external" else "selector"] = source["metric"][
                "selector"
            ]
    if "describedObject" in source:
        old["target"] = source["describedObject"]
        old[f"{amount}Value"] = "0"  # required in v1
    for key, value in source.get(amount, {}).items():
        if field == "object" and key == "averageValue":
            old[key] = value
        elif key != "type":
            old[amount + key[:1].upper() + key[1:]] = value
    return {"type": new.get("type"), field: old}


def _is_v1_metric(value: Any) -> bool:
    """Return whether a JSON value has the structure that `_metric_to_v2` relies on."""
    if not isinstance(value, dict) or not isinstance(value.get("type", ""), str):
        return False
    return isinstance(value.get(SOURCES.get(value.get("type", ""), "")) or {}, dict)


def _metric_to_v2(old: dict[str, Any]) -> dict[str, Any]:
    """Convert a v1 metric to v2."""
    field = SOURCES.get(old.get("type", ""), "")
    source = old.get(field) or {}
    target = {
        "averageUtilization": source.get("targetAverageUtilization"),
        "averageValue": source.get("targetAverageValue", source.get("averageValue")),
        "value": source.get("targetValue"),
    }
    kinds = ("Utilization", "AverageValue", "Value")
    kind = next((k for k, value in zip(kinds, target.values(), strict=True) if value), "Value")
    if kind != "Value" and target["value"] == "0":  # v1 cannot omit the value
        del target["value"]
    new: dict[str, Any] = {"target": {"type": kind, **target}}
    if field in ("resource", "containerResource"):
        new |= {key: source[key] for key in ("name", "container") if key in source}
    else:
        selector = source.get("selector", source.get("metricSelector"))
        new["metric"] = {"name": source.get("metricName"), "selector": selector}
    if field == "object":
        new["describedObject"] = source.get("target")
    return {"type": old.get("type"), field: new}


def _parse_annotation(old: v1.HorizontalPodAutoscaler, name: str, kind: type) -> Any:
    """Parse an annotation's JSON. As in Kubernetes, an invalid annotation counts as empty."""
    try:
        parsed = load_json(old.metadata.annotations.get(name) or "null")
    except ApiError:
        parsed = None
    return parsed if isinstance(parsed, kind) else kind()


def _capitalize_keys(tree: Any) -> Any:
    """Capitalize the first letter of all keys, recursively."""
    if isinstance(tree, dict):
        return {key[:1].upper() + key[1:]: _capitalize_keys(value) for key, value in tree.items()}
    return [_capitalize_keys(item) for item in tree] if isinstance(tree, list) else tree


def _lowercase_keys(tree: Any) -> Any:
    """Lower-case the first letter of all keys, recursively, and drop keys with null values.

    Kubernetes uses Go field names in the behavior annotation.
    """
    if isinstance(tree, dict):
        lowered = {key[:1].lower() + key[1:]: _lowercase_keys(value) for key, value in tree.items()}
        return {key: value for key, value in lowered.items() if value is not None}
    return [_lowercase_keys(item) for item in tree] if isinstance(tree, list) else tree
