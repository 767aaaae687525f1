"""NetworkPolicies of the tier Baseline, which give a namespace a default for connections from pods.

Ordinary policies add up, so one that admits a whole namespace would undo all narrower ones. A
baseline policy differs in two ways:

- It applies only to the pods that no ordinary policy isolates for ingress, as the tier of that
  name does in Kubernetes' ClusterNetworkPolicy. Baseline policies add up among themselves.
- It keeps out only pods, so published ports, the gateway and the nodes need no rule.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.network_policy import INGRESS

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.api.objects.field_errors import FieldErrors

TIER_ANNOTATION = "holdfast.dev/tier"
BASELINE = "Baseline"


def is_baseline(policy: networking.NetworkPolicy) -> bool:
    """Return whether a policy has the tier Baseline."""
    return policy.metadata.annotations.get(TIER_ANNOTATION, "") == BASELINE


def validate(policy: networking.NetworkPolicy, errors: FieldErrors) -> None:
    """Validate the tier of a defaulted policy."""
    if (tier := policy.metadata.annotations.get(TIER_ANNOTATION)) is None:
        return
    errors.among(f"metadata.annotations[{TIER_ANNOTATION}]", tier, (BASELINE,))
    if set(policy.spec.policyTypes) != {INGRESS}:
        detail = f"must be only {INGRESS} in a policy with the annotation {TIER_ANNOTATION}"
        errors.invalid("spec.policyTypes", list(policy.spec.policyTypes), detail)
