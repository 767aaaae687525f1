"""Defaulting and validation of PriorityClasses, PodGroups and RuntimeClasses.

The rules follow Kubernetes' pkg/apis/scheduling and pkg/apis/node. The registry applies a class to
the pods that name it.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.name` reports that result as a field error, and also requires the value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import set_defaults
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods import placement, resources
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.node.v1 import node_pb2 as node
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.scheduling.v1 import scheduling_pb2 as scheduling
    from holdfast.api.scheduling.v1alpha2 import scheduling_pb2 as groups

PREEMPT = "PreemptLowerPriority"
PREEMPTION_POLICIES = (PREEMPT, "Never")
USERS_VALUE_MAX = 1_000_000_000
"""The highest value of a user-defined PriorityClass."""
SYSTEM_PREFIX = "system-"
SYSTEM_CLASSES = {
    "system-cluster-critical": (
        2_000_000_000,
        "For pods that the cluster needs, on whichever node.",
    ),
    "system-node-critical": (
        2_000_001_000,
        "For pods that their node needs.",
    ),
}
"""The PriorityClasses that every cluster has, with their value and description."""


def default_priority_class(item: scheduling.PriorityClass) -> None:
    """Default the preemption policy to PreemptLowerPriority."""
    set_defaults(item, preemptionPolicy=PREEMPT)


def validate_priority_class(item: scheduling.PriorityClass, errors: FieldErrors) -> None:
    """Validate a PriorityClass. Values above one billion and "system-" names are reserved."""
    name = item.metadata.name
    if name.startswith(SYSTEM_PREFIX):
        value, _ = SYSTEM_CLASSES.get(name, (None, ""))
        if item.value != value or item.globalDefault:
            detail = (
                f"priority class names with '{SYSTEM_PREFIX}' prefix are reserved for system use"
                " only"
            )
            errors.forbidden("metadata.name", detail)
    elif item.value > USERS_VALUE_MAX:
        detail = f"maximum allowed value of a user defined priority is {USERS_VALUE_MAX}"
        errors.forbidden("value", detail)
    errors.among("preemptionPolicy", item.preemptionPolicy, PREEMPTION_POLICIES)


def validate_priority_class_update(
    old: scheduling.PriorityClass, new: scheduling.PriorityClass, errors: FieldErrors
) -> None:
    """Reject changes to the value and the preemption policy, which pods have copied."""
    if old.value != new.value:
        errors.forbidden("value", "may not be changed in an update.")
    if old.preemptionPolicy != new.preemptionPolicy:
        errors.invalid("preemptionPolicy", new.preemptionPolicy, IMMUTABLE)


def validate_pod_group(item: groups.PodGroup, errors: FieldErrors) -> None:
    """Validate a PodGroup, which must have exactly one policy: basic or gang."""
    policy = item.spec.schedulingPolicy
    if policy.HasField("basic") == policy.HasField("gang"):
        errors.invalid("spec.schedulingPolicy", "", "must specify exactly one of: basic, gang")
    elif policy.HasField("gang") and policy.gang.minCount < 1:
        count = policy.gang.minCount
        errors.invalid("spec.schedulingPolicy.gang.minCount", count, "must be at least 1")


def validate_pod_group_update(
    old: groups.PodGroup, new: groups.PodGroup, errors: FieldErrors
) -> None:
    """Reject changes to the spec, because the group's pods were scheduled according to it."""
    if old.spec != new.spec:
        errors.invalid("spec", "", IMMUTABLE)


def validate_runtime_class(item: node.RuntimeClass, errors: FieldErrors) -> None:
    """Validate the handler, overhead and scheduling constraints of a RuntimeClass."""
    errors.name("handler", item.handler, names.label(item.handler))
    resources.validate_overhead(item.overhead.podFixed, "overhead", errors)
    scheduling = item.scheduling
    spec = core.PodSpec(nodeSelector=scheduling.nodeSelector, tolerations=scheduling.tolerations)
    placement.validate(spec, "scheduling", errors)


def validate_runtime_class_update(
    old: node.RuntimeClass, new: node.RuntimeClass, errors: FieldErrors
) -> None:
    """Reject changes to the handler."""
    if old.handler != new.handler:
        errors.invalid("handler", new.handler, IMMUTABLE)
