"""Validation of PodDisruptionBudgets. Source: Kubernetes' pkg/apis/policy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import intorstring, labels
from holdfast.api.objects.rules import workloads

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.policy.v1 import policy_pb2 as policy

UNHEALTHY_POLICIES = ("AlwaysAllow", "IfHealthyBudget")


def validate(budget: policy.PodDisruptionBudget, errors: FieldErrors) -> None:
    """Validate a budget, which may set minAvailable or maxUnavailable, but not both."""
    spec = budget.spec
    if spec.HasField("minAvailable") and spec.HasField("maxUnavailable"):
        errors.invalid("spec", "", "minAvailable and maxUnavailable cannot be both set")
    for field, bound in (
        ("minAvailable", spec.minAvailable),
        ("maxUnavailable", spec.maxUnavailable),
    ):
        workloads.validate_int_or_percent(bound, f"spec.{field}", errors)
        if (intorstring.percent(bound) or 0) > 100:
            errors.invalid(f"spec.{field}", bound.strVal, "must not be greater than 100%")
    labels.validate_selector(spec.selector, "spec.selector", errors)
    if spec.HasField("unhealthyPodEvictionPolicy"):
        eviction_policy = spec.unhealthyPodEvictionPolicy
        errors.among("spec.unhealthyPodEvictionPolicy", eviction_policy, UNHEALTHY_POLICIES)
