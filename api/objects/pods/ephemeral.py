"""Validation of ephemeral containers, which are added to an existing pod for debugging.

They have no resources, ports, probes or hooks, and run only once. They are added through the
"ephemeralcontainers" subresource and cannot be removed. Source: Kubernetes'
validateEphemeralContainers and ValidatePodEphemeralContainersUpdate.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import containers, security

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors

_FORBIDDEN = (
    "lifecycle", "livenessProbe", "ports", "readinessProbe", "resizePolicy", "resources",
    "restartPolicy", "restartPolicyRules", "startupProbe",
)  # fmt: skip
_FORBIDDEN_DETAIL = "cannot be set for an Ephemeral Container"


def as_container(ephemeral: core.EphemeralContainer) -> core.Container:
    """Return an ephemeral container as a Container that is never restarted."""
    serialized = ephemeral.ephemeralContainerCommon.SerializeToString()
    container = core.Container.FromString(serialized)
    container.restartPolicy = "Never"
    return container


def validate(
    spec: core.PodSpec, path: str, mountable: Mapping[str, bool], errors: FieldErrors
) -> None:
    """Validate a defaulted spec's ephemeral containers.

    `mountable` maps the name of each mountable volume to whether a claim backs it.
    """
    regular_names = {container.name for container in (*spec.containers, *spec.initContainers)}
    seen = set(regular_names)
    host_users = spec.hostUsers or not spec.HasField("hostUsers")
    for index, ephemeral in enumerate(spec.ephemeralContainers):
        item_path, common = (
            f"{path}.ephemeralContainers[{index}]",
            ephemeral.ephemeralContainerCommon,
        )
        _reject_forbidden_fields(common, item_path, errors)
        container: Any = as_container(ephemeral)
        for name in _FORBIDDEN:
            container.ClearField(name)
        containers.validate_container(container, item_path, mountable, errors)
        if common.HasField("securityContext"):
            security.validate_container(
                common.securityContext, host_users, f"{item_path}.securityContext", errors
            )
        if common.name in seen:
            errors.duplicate(f"{item_path}.name", common.name)
        seen.add(common.name)
        if ephemeral.targetContainerName and ephemeral.targetContainerName not in regular_names:
            errors.not_found(f"{item_path}.targetContainerName", ephemeral.targetContainerName)


def _reject_forbidden_fields(
    common: core.EphemeralContainerCommon, path: str, errors: FieldErrors
) -> None:
    for field, _value in common.ListFields():
        if field.name in _FORBIDDEN:
            errors.forbidden(f"{path}.{field.json_name}", _FORBIDDEN_DETAIL)
    for number, mount in enumerate(common.volumeMounts):
        for name in ("subPath", "subPathExpr"):
            if getattr(mount, name):
                errors.forbidden(f"{path}.volumeMounts[{number}].{name}", _FORBIDDEN_DETAIL)


def validate_update(old: core.PodSpec, new: core.PodSpec, errors: FieldErrors) -> None:
    """Reject changing or removing existing ephemeral containers. A patch may reorder them."""
    path = "spec.ephemeralContainers"
    names = [container.ephemeralContainerCommon.name for container in new.ephemeralContainers]
    for container in old.ephemeralContainers:
        name = container.ephemeralContainerCommon.name
        if name not in names:
            errors.forbidden(path, f'existing ephemeral containers "{name}" may not be removed')
        elif new.ephemeralContainers[names.index(name)] != container:
            item_path = f"{path}[{names.index(name)}]"
            errors.forbidden(
                item_path, f'existing ephemeral containers "{name}" may not be changed'
            )
