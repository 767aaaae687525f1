"""Defaulting and validation of ServiceLevelObjectives.

Values are stored as they were written, so that GitOps tools see no drift.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.errors import ApiError
from holdfast.api.features.objectives import slo
from holdfast.api.messages import set_defaults
from holdfast.api.objects import cost, labels
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.slo.v1.slo_pb2 import LatencyHistogram, ServiceLevelObjective

WORKLOADS_MAX = 100
_METRIC_NAME = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]{0,252}")


def default(objective: ServiceLevelObjective) -> None:
    """Default to a window of 30 days, and to scaling with at least one replica."""
    spec = objective.spec
    spec.window = spec.window or "30d"
    spec.mode = spec.mode or slo.SCALE
    set_defaults(spec, minReplicas=1)


def validate(objective: ServiceLevelObjective, errors: FieldErrors) -> None:
    """Report at most one error for each field."""
    spec = objective.spec
    if not spec.percent:
        errors.required("spec.percent", "the share of requests that must be good, such as 99.9%")
    _check_text("spec.percent", spec.percent, slo.parse_percent, errors)
    _check_text("spec.latency", spec.latency, slo.parse_latency_ms, errors)
    _check_text("spec.cost", spec.cost, cost.parse_rate, errors)
    _check_text("spec.window", spec.window, slo.parse_window_s, errors)
    if not spec.selector:
        errors.required("spec.selector", "the labels of the pods, such as {app: web}")
    labels.validate(spec.selector, "spec.selector", errors)
    errors.one_of("spec.mode", spec.mode, (slo.REPORT, slo.SCALE))
    if spec.minReplicas < 1:
        errors.invalid("spec.minReplicas", spec.minReplicas, "must be at least 1")
    elif spec.HasField("maxReplicas") and spec.maxReplicas < spec.minReplicas:
        message = f"must be at least minReplicas, which is {spec.minReplicas}"
        errors.invalid("spec.maxReplicas", spec.maxReplicas, message)
    if spec.HasField("histogram"):
        _check_histogram(spec.histogram, errors)
    if (count := len(spec.workloads)) > WORKLOADS_MAX:
        errors.invalid("spec.workloads", count, f"must have at most {WORKLOADS_MAX} items")
    for index, text in enumerate(spec.workloads[:WORKLOADS_MAX]):
        kind, _, name = text.partition("/")
        if f"{kind}s.apps" not in slo.SCALABLE or not name or names.subdomain(name):
            rule = "must be deployment/NAME or statefulset/NAME"
            errors.invalid(f"spec.workloads[{index}]", text, rule)


def _check_histogram(histogram: LatencyHistogram, errors: FieldErrors) -> None:
    broken = ""
    if not _METRIC_NAME.fullmatch(histogram.name) or histogram.name.endswith("_bucket"):
        broken = "must be a metric name without _bucket, such as http_request_duration_seconds"
    errors.name("spec.histogram.name", histogram.name, broken)
    _check_text("spec.histogram.selector", histogram.selector, selectors.parse_labels, errors)
    _check_text("spec.histogram.errors", histogram.errors, selectors.parse_labels, errors)


def _check_text(path: str, text: str, parse: Callable[[str], object], errors: FieldErrors) -> None:
    """Report a value that is set but cannot be parsed."""
    try:
        if text:
            parse(text)
    except ValueError as error:
        errors.invalid(path, text, str(error))
    except ApiError as error:
        errors.invalid(path, text, error.message)
