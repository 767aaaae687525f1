"""Validation of in-place changes to a pod's CPU and memory, through the "resize" subresource.

The node updates the running containers, or restarts those whose `resizePolicy` requires it. The
rules follow validateResizePolicy and ValidatePodResize in Kubernetes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.objects import requests

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

RESOURCES = ("cpu", "memory")
POLICIES = ("NotRequired", "RestartContainer")
LISTS = ("initContainers", "containers")
"""The fields of a PodSpec whose containers can be resized."""

_ONLY_CPU_AND_MEMORY = "only cpu and memory resources are mutable"


def validate_policies(
    container: core.Container, path: str, restart_policy: str, errors: FieldErrors, *, init: bool
) -> None:
    """Validate a container's resizePolicy.

    `restart_policy` is the pod's restartPolicy, and `init` is true for an init container.
    """
    seen: set[str] = set()
    for index, policy in enumerate(container.resizePolicy):
        policy_path = f"{path}.resizePolicy[{index}]"
        errors.one_of(f"{policy_path}.resourceName", policy.resourceName, RESOURCES)
        errors.one_of(f"{policy_path}.restartPolicy", policy.restartPolicy, POLICIES)
        if policy.resourceName in seen:
            errors.duplicate(f"{policy_path}.resourceName", policy.resourceName)
        seen.add(policy.resourceName)
        if policy.restartPolicy != "RestartContainer":
            continue
        if init and not requests.is_sidecar(container):
            detail = "must not be set to 'RestartContainer' for non-sidecar initContainers"
            errors.invalid(f"{policy_path}.restartPolicy", policy.restartPolicy, detail)
        elif restart_policy == "Never":
            detail = "must be 'NotRequired' when pod `restartPolicy` is 'Never'"
            errors.invalid(f"{policy_path}.restartPolicy", policy.restartPolicy, detail)


def copy_resources(spec: core.PodSpec, wanted: core.PodSpec, errors: FieldErrors) -> None:
    """Copy the resources of `wanted` into `spec`, which must have the same containers."""
    for field in LISTS:
        containers, desired = getattr(spec, field), getattr(wanted, field)
        if [entry.name for entry in containers] != [entry.name for entry in desired]:
            detail = "containers may not be added, removed, renamed or reordered on resize"
            errors.forbidden(f"spec.{field}", detail)
            continue
        for index, (container, new) in enumerate(zip(containers, desired, strict=True)):
            if container.resizePolicy != new.resizePolicy:
                errors.forbidden(f"spec.{field}[{index}].resizePolicy", _ONLY_CPU_AND_MEMORY)
            _copy_resources(container, new)
    _copy_resources(spec, wanted)


def _copy_resources(into: Any, source: Any) -> None:
    into.ClearField("resources")
    if source.HasField("resources"):
        into.resources.CopyFrom(source.resources)


def validate_update(old: core.Pod, new: core.Pod, errors: FieldErrors) -> None:
    """Validate a resize. Both pods must be defaulted and have the same containers."""
    if old.spec.HasField("resources") and not new.spec.HasField("resources"):
        errors.forbidden("spec.resources", "pod-level resources cannot be removed")
    else:
        _reject_forbidden_changes(old.spec.resources, new.spec.resources, "spec.resources", errors)
    for field in LISTS:
        pairs = zip(getattr(old.spec, field), getattr(new.spec, field), strict=True)
        for index, (before, after) in enumerate(pairs):
            field_path = f"spec.{field}[{index}].resources"
            _reject_forbidden_changes(before.resources, after.resources, field_path, errors)
    try:
        new_qos_class = requests.qos_class(new)
    except ValueError:
        return  # `spec.validate` reports the bad quantity
    if new_qos_class != (old.status.qosClass or requests.qos_class(old)):
        errors.invalid(
            "spec", new_qos_class, "Pod QOS Class may not change as a result of resizing"
        )


def _reject_forbidden_changes(
    old: core.ResourceRequirements, new: core.ResourceRequirements, path: str, errors: FieldErrors
) -> None:
    """Report removed requests and limits, and changes to resources other than CPU and memory."""
    for section in ("requests", "limits"):
        before, after = getattr(old, section), getattr(new, section)
        for name in sorted({*before, *after}):
            if name not in after:
                errors.forbidden(
                    f"{path}.{section}[{name}]", f"resource {section} cannot be removed"
                )
            elif name not in RESOURCES and before.get(name) != after.get(name):
                errors.forbidden(f"{path}.{section}[{name}]", _ONLY_CPU_AND_MEMORY)
