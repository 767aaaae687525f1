"""Defaulting and validation of HorizontalPodAutoscalers.

`minReplicas: 0` is always allowed, whereas Kubernetes needs the HPAScaleToZero feature gate.
Source: Kubernetes' pkg/apis/autoscaling.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.kinds.columns.hpa import SOURCES
from holdfast.api.messages import set_defaults
from holdfast.api.objects.pods import resources
from holdfast.api.values import names, quantity

if TYPE_CHECKING:
    from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling
    from holdfast.api.objects.field_errors import FieldErrors

CPU_PERCENT = 80
"""The target CPU utilization of the default metric."""
PERIOD_S, PERIOD_S_MAX, WINDOW_S_MAX = 15, 1800, 3600
"""The default and maximum `periodSeconds`, and the maximum `stabilizationWindowSeconds`."""
SELECT = ("Disabled", "Max", "Min")
"""The values of `selectPolicy`."""
POLICIES = ("Percent", "Pods")
"""The values of a scaling policy's `type`."""
TARGETS = ("Utilization", "Value", "AverageValue")
"""The values of a metric target's `type`."""
ONLY_ONE = "must populate the given metric source only"
ROUTE_RESOURCES = {
    "Ingress": "ingresses.networking.k8s.io",
    "HTTPRoute": "httproutes.gateway.networking.k8s.io",
    "GRPCRoute": "grpcroutes.gateway.networking.k8s.io",
    "TLSRoute": "tlsroutes.gateway.networking.k8s.io",
    "TCPRoute": "tcproutes.gateway.networking.k8s.io",
}
"""The resources whose requests the gateway measures, by kind."""
REQUEST_RATE_METRIC = "requests-per-second"
"""The name under which autoscalers get the gateway's request rates."""


def default(autoscaler: autoscaling.HorizontalPodAutoscaler) -> None:
    """Default to `minReplicas: 1` and a target of 80% CPU, and complete a partial `behavior`."""
    spec = autoscaler.spec
    set_defaults(spec, minReplicas=1)
    if not spec.metrics:
        metric = spec.metrics.add(type="Resource")
        metric.resource.name = "cpu"
        metric.resource.target.type = "Utilization"
        metric.resource.target.averageUtilization = CPU_PERCENT
    if spec.HasField("behavior"):
        scale_up, scale_down = spec.behavior.scaleUp, spec.behavior.scaleDown
        set_defaults(scale_up, stabilizationWindowSeconds=0)
        _default_policies(scale_up, (("Pods", 4), ("Percent", 100)))
        _default_policies(scale_down, (("Percent", 100),))


def _default_policies(
    rules: autoscaling.HPAScalingRules, policies: tuple[tuple[str, int], ...]
) -> None:
    set_defaults(rules, selectPolicy="Max")
    if not rules.policies:
        for policy_type, value in policies:
            rules.policies.add(type=policy_type, value=value, periodSeconds=PERIOD_S)


def validate(autoscaler: autoscaling.HorizontalPodAutoscaler, errors: FieldErrors) -> None:
    """Validate an HPA's replica bounds, target, metrics and scaling behaviour."""
    spec = autoscaler.spec
    errors.not_negative("spec.minReplicas", spec.minReplicas)
    if not spec.maxReplicas:
        errors.required("spec.maxReplicas", "must be set and greater than 0")
    elif spec.maxReplicas < 0:
        errors.invalid("spec.maxReplicas", spec.maxReplicas, "must be greater than or equal to 1")
    if spec.maxReplicas < spec.minReplicas:
        message = "must be greater than or equal to `minReplicas`"
        errors.invalid("spec.maxReplicas", spec.maxReplicas, message)
    target = spec.scaleTargetRef
    _reference(target, "spec.scaleTargetRef", errors)
    if "/" not in target.apiVersion and target.kind != "ReplicationController":
        message = "apiVersion must specify API group"
        errors.invalid("spec.scaleTargetRef.apiVersion", target.apiVersion, message)
    for index, metric in enumerate(spec.metrics):
        _metric(metric, f"spec.metrics[{index}]", errors)
    if not spec.minReplicas and not any(m.type in ("Object", "External") for m in spec.metrics):
        message = "must specify at least one Object or External metric to support scaling to zero"
        errors.forbidden("spec.metrics", f"{message} replicas")
    for field in ("scaleUp", "scaleDown"):
        if spec.behavior.HasField(field):
            _scaling_rules(getattr(spec.behavior, field), f"spec.behavior.{field}", errors)


def _reference(
    reference: autoscaling.CrossVersionObjectReference, path: str, errors: FieldErrors
) -> None:
    for field, value in (("kind", reference.kind), ("name", reference.name)):
        errors.name(f"{path}.{field}", value, names.path_segment(value))
    if reference.apiVersion.count("/") > 1:
        message = f"unexpected GroupVersion string: {reference.apiVersion}"
        errors.invalid(f"{path}.apiVersion", reference.apiVersion, message)


def _scaling_rules(rules: autoscaling.HPAScalingRules, path: str, errors: FieldErrors) -> None:
    window = rules.stabilizationWindowSeconds
    if window < 0:
        errors.invalid(
            f"{path}.stabilizationWindowSeconds", window, "must be greater than or equal to zero"
        )
    if window > WINDOW_S_MAX:
        message = f"must be less than or equal to {WINDOW_S_MAX}"
        errors.invalid(f"{path}.stabilizationWindowSeconds", window, message)
    errors.among(f"{path}.selectPolicy", rules.selectPolicy, SELECT)
    for index, policy in enumerate(rules.policies):
        policy_path = f"{path}.policies[{index}]"
        errors.among(f"{policy_path}.type", policy.type, POLICIES)
        for field, value in (("value", policy.value), ("periodSeconds", policy.periodSeconds)):
            if value <= 0:
                errors.invalid(f"{policy_path}.{field}", value, "must be greater than zero")
        if policy.periodSeconds > PERIOD_S_MAX:
            message = f"must be less than or equal to {PERIOD_S_MAX}"
            errors.invalid(f"{policy_path}.periodSeconds", policy.periodSeconds, message)
    if rules.HasField("tolerance"):
        resources.parse_quantity(rules.tolerance.string, f"{path}.tolerance", errors)


def _metric(metric: autoscaling.MetricSpec, path: str, errors: FieldErrors) -> None:
    """Check that a metric has exactly one source, and that it matches the metric's type."""
    if not metric.type:
        errors.required(f"{path}.type", "must specify a metric source type")
    if metric.type not in SOURCES:
        errors.unsupported(f"{path}.type", metric.type, sorted(SOURCES))
    expected_field = SOURCES.get(metric.type, "")
    present = [field for field in _SOURCE_VALIDATORS if metric.HasField(field)]  # type: ignore[arg-type]
    if present:
        _SOURCE_VALIDATORS[present[0]](getattr(metric, present[0]), f"{path}.{present[0]}", errors)
    if expected_field and expected_field not in present:
        errors.required(
            f"{path}.{expected_field}", "must populate information for the given metric source"
        )
    if len(present) > 1:
        for field in present:
            if field != expected_field:
                errors.forbidden(f"{path}.{field}", ONLY_ONE)


def _object(source: autoscaling.ObjectMetricSource, path: str, errors: FieldErrors) -> None:
    _reference(source.describedObject, f"{path}.describedObject", errors)
    _identifier(source.metric, path, errors)
    _target(source.target, path, errors, ("value", "averageValue"))


def _external(source: autoscaling.ExternalMetricSource, path: str, errors: FieldErrors) -> None:
    _identifier(source.metric, path, errors)
    _target(source.target, path, errors, ("value", "averageValue"))
    if source.target.HasField("value") and source.target.HasField("averageValue"):
        message = "may not set both a target value for metric and a per-pod target"
        errors.forbidden(f"{path}.target.value", message)


def _pods(source: autoscaling.PodsMetricSource, path: str, errors: FieldErrors) -> None:
    _identifier(source.metric, path, errors)
    _target(source.target, path, errors, ("averageValue",))


def _container(
    source: autoscaling.ContainerResourceMetricSource, path: str, errors: FieldErrors
) -> None:
    _resource(source, path, errors)
    if source.name:
        errors.rule(f"{path}.name", source.name, resources.name_error(source.name))
    if not source.container:
        errors.required(f"{path}.container", "must specify a container")
    else:
        errors.rule(f"{path}.container", source.container, names.label(source.container))


def _resource(
    source: autoscaling.ResourceMetricSource | autoscaling.ContainerResourceMetricSource,
    path: str,
    errors: FieldErrors,
) -> None:
    if not source.name:
        errors.required(f"{path}.name", "must specify a resource name")
    _target(source.target, path, errors, ("averageValue", "averageUtilization"))
    if source.target.HasField("averageUtilization") and source.target.HasField("averageValue"):
        message = "may not set both a target raw value and a target utilization"
        errors.forbidden(f"{path}.target.averageValue", message)


def _identifier(metric: autoscaling.MetricIdentifier, path: str, errors: FieldErrors) -> None:
    if not metric.name:
        errors.required(f"{path}.metric.name", "must specify a metric name")
    else:
        errors.rule(f"{path}.metric.name", metric.name, names.path_segment(metric.name))


def _target(
    target: autoscaling.MetricTarget, path: str, errors: FieldErrors, needed: tuple[str, ...]
) -> None:
    """Validate a target, which must set one of `needed`. The error names the last of them."""
    target_path = f"{path}.target"
    if not target.type:
        errors.required(f"{target_path}.type", "must specify a metric target type")
    if target.type not in TARGETS:
        message = "must be either Utilization, Value, or AverageValue"
        errors.invalid(f"{target_path}.type", target.type, message)
    for field in ("value", "averageValue"):
        if target.HasField(field):
            text = getattr(target, field).string
            try:
                if quantity.parse(text) <= 0:
                    errors.invalid(f"{target_path}.{field}", text, "must be positive")
            except quantity.QuantityError as error:
                errors.invalid(f"{target_path}.{field}", text, str(error))
    if target.HasField("averageUtilization") and target.averageUtilization < 1:
        message = "must be greater than 0"
        errors.invalid(f"{target_path}.averageUtilization", target.averageUtilization, message)
    if not any(target.HasField(field) for field in needed):  # type: ignore[arg-type]
        errors.required(f"{target_path}.{needed[-1]}", "must set " + " or ".join(needed))


_SOURCE_VALIDATORS: Mapping[str, Callable[[Any, str, FieldErrors], None]] = {
    "object": _object,
    "external": _external,
    "pods": _pods,
    "resource": _resource,
    "containerResource": _container,
}
"""The validator of each metric source field.

The order is Kubernetes', which matters because only the first source that is set is validated.
"""
