"""Validation of labels, annotations and label selectors, and some well-known keys.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

ANNOTATIONS_BYTES_MAX = 256 * 1024
LEAVING = "holdfast.dev/leaving"
"""The label that marks a pod that is moving to another node.

The pod is deleted once its replacement is ready.
"""

COMPOSE_PROJECT = "compose.holdfast.dev/project"
"""The label of a Compose project's objects and pods."""

GATEWAY_NODE_LABEL = "holdfast.dev/gateway"
"""The label, with the value "true", of the nodes that may run a gateway. A node cannot set it."""
GATEWAY_SWITCH_ANNOTATION = "holdfast.dev/gateway"
"""With "off" on kube-system, the built-in gateway's classes are deleted and not created again."""

MANAGER_LABEL = "holdfast.dev/manager"
"""The label, with the value "true", of the nodes that count as managers in a Swarm stack."""

EXCLUDED_FROM_LOAD_BALANCERS = "node.kubernetes.io/exclude-from-external-load-balancers"
"""The label that excludes a node from load balancer traffic."""
EXCLUDED_FOR_REBOOT = "holdfast-reboot"
"""The value of that label on a node that is about to reboot, whose gateway then gets no traffic."""

_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist")


def is_leaving_for_reboot(labels: Mapping[str, str]) -> bool:
    """Return whether a reboot has taken the node with these labels out of load balancers."""
    return labels.get(EXCLUDED_FROM_LOAD_BALANCERS) == EXCLUDED_FOR_REBOOT


def pairs(labels: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """Return labels as a sorted tuple, which can be compared and hashed."""
    return tuple([(key, labels[key]) for key in sorted(labels)])  # a map's items() is much slower


def validate(labels: Mapping[str, str], path: str, errors: FieldErrors) -> None:
    """Validate the keys and values of labels."""
    for key, value in labels.items():
        if violated_rule := names.qualified(key):
            errors.invalid(path, key, violated_rule)
        if violated_rule := names.label_value(value):
            errors.invalid(f"{path}[{key}]", value, violated_rule)


def validate_annotations(annotations: Mapping[str, str], path: str, errors: FieldErrors) -> None:
    """Validate annotation keys (qualified names, in any case) and the total size (256 KiB)."""
    size = 0
    for key, value in annotations.items():
        if violated_rule := names.qualified(key.lower()):
            errors.invalid(path, key, violated_rule)
        size += len(key.encode()) + len(value.encode())
    if size > ANNOTATIONS_BYTES_MAX:
        errors.too_long(path, ANNOTATIONS_BYTES_MAX)


def validate_selector(selector: meta.LabelSelector, path: str, errors: FieldErrors) -> None:
    """Validate a label selector's matchLabels and matchExpressions."""
    validate(selector.matchLabels, f"{path}.matchLabels", errors)
    for index, term in enumerate(selector.matchExpressions):
        expr_path = f"{path}.matchExpressions[{index}]"
        if violated_rule := names.qualified(term.key):
            errors.invalid(f"{expr_path}.key", term.key, violated_rule)
        if term.operator not in _OPERATORS:
            errors.invalid(f"{expr_path}.operator", term.operator, "not a valid selector operator")
        elif term.operator in ("In", "NotIn"):
            if not term.values:
                detail = "must be specified when `operator` is 'In' or 'NotIn'"
                errors.required(f"{expr_path}.values", detail)
        elif term.values:
            detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            errors.forbidden(f"{expr_path}.values", detail)
        for value_index, value in enumerate(term.values):
            if violated_rule := names.label_value(value):
                errors.invalid(f"{expr_path}.values[{value_index}]", value, violated_rule)


DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
"""On a pod: among equally ready replicas, a smaller scale deletes the lowest first."""
ARCHITECTURE_LABEL = "kubernetes.io/arch"
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
"""The annotation of a pod template by which `rollout restart` replaces the pods."""
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
"""The annotation in which client-side apply stores the last applied manifest, as JSON."""
