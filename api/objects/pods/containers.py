"""Validation of containers: image, ports, environment, mounts and resources.

The module `spec` calls this one with the names of the pod's volumes.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.objects.pods import resources, restarts
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

PULL_POLICIES = ("Always", "IfNotPresent", "Never")
MESSAGE_POLICIES = ("File", "FallbackToLogsOnError")
PROTOCOLS = ("TCP", "UDP", "SCTP")

_ENV_FIELD_PATHS = (
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName",
    "spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs",
)  # fmt: skip
_KEYED_FIELD = re.compile(r"metadata\.(labels|annotations)\['([^']*)'\]")
_VALUE_FROM_SOURCES = (
    "fieldRef",
    "resourceFieldRef",
    "configMapKeyRef",
    "secretKeyRef",
    "fileKeyRef",
)
_ENV_FROM_SOURCES = ("configMapRef", "secretRef")

PROPAGATIONS = ("Bidirectional", "HostToContainer", "None")
RECURSIVE_READ_ONLY = ("Disabled", "Enabled", "IfPossible")


def validate_container(
    container: core.Container, path: str, volumes: Mapping[str, bool], errors: FieldErrors
) -> None:
    """Validate a container or init container.

    `volumes` maps the name of each mountable volume to whether a claim backs it.
    """
    errors.name(f"{path}.name", container.name, names.label(container.name))
    if not container.image:
        errors.required(f"{path}.image")
    errors.one_of(f"{path}.imagePullPolicy", container.imagePullPolicy, PULL_POLICIES)
    policy = container.terminationMessagePolicy
    errors.one_of(f"{path}.terminationMessagePolicy", policy, MESSAGE_POLICIES)
    if container.ports:
        _ports(container.ports, f"{path}.ports", errors)
    if container.env:
        _environment(container.env, f"{path}.env", errors)
    if container.envFrom:
        _environment_sources(container.envFrom, f"{path}.envFrom", errors)
    if container.volumeMounts:
        validate_mounts(container, f"{path}.volumeMounts", volumes, errors)
    if container.volumeDevices:
        validate_devices(container, f"{path}.volumeDevices", volumes, errors)
    if container.HasField("resources"):
        resources.validate(container.resources, f"{path}.resources", errors)
    restarts.validate(container, path, errors)


def validate_images(spec: core.PodSpec, errors: FieldErrors) -> None:
    """Reject whitespace around image names. Templates are exempt: some tools use " " there."""
    for field in ("initContainers", "containers"):
        for index, container in enumerate(getattr(spec, field)):
            if container.image != container.image.strip():
                detail = "must not have leading or trailing whitespace"
                errors.invalid(f"spec.{field}[{index}].image", container.image, detail)


def _ports(ports: Iterable[core.ContainerPort], path: str, errors: FieldErrors) -> None:
    seen: set[str] = set()
    for index, port in enumerate(ports):
        port_path = f"{path}[{index}]"
        if port.name:
            errors.rule(f"{port_path}.name", port.name, names.port_name(port.name))
            if port.name in seen:
                errors.duplicate(f"{port_path}.name", port.name)
            seen.add(port.name)
        if not port.containerPort:
            errors.required(f"{port_path}.containerPort")
        elif violation := names.port(port.containerPort):
            errors.invalid(f"{port_path}.containerPort", port.containerPort, violation)
        if port.hostPort and (violation := names.port(port.hostPort)):
            errors.invalid(f"{port_path}.hostPort", port.hostPort, violation)
        if port.protocol not in PROTOCOLS:
            errors.one_of(f"{port_path}.protocol", port.protocol, PROTOCOLS)
        if port.hostIP:
            errors.rule(f"{port_path}.hostIP", port.hostIP, names.ip(port.hostIP))


def _environment(variables: Iterable[core.EnvVar], path: str, errors: FieldErrors) -> None:
    for index, variable in enumerate(variables):
        name = variable.name
        if not name or names.env(name):
            errors.name(f"{path}[{index}].name", name, names.env(name))
        if variable.HasField("valueFrom"):
            _value_from(variable, f"{path}[{index}].valueFrom", errors)


def _exactly_one(message: Any, fields: tuple[str, ...], path: str, errors: FieldErrors) -> str:
    """Return the one field of `fields` that is set, or report an error and return ""."""
    present = [field for field in fields if message.HasField(field)]
    if len(present) == 1:
        return present[0]
    if present:
        errors.invalid(path, ", ".join(present), "may not have more than one field specified")
    else:
        errors.invalid(path, "", "must specify one of: " + ", ".join(fields))
    return ""


def _value_from(variable: core.EnvVar, path: str, errors: FieldErrors) -> None:
    source = variable.valueFrom
    if variable.value:
        detail = "may not be specified when `value` is not empty"
        errors.invalid(path, variable.name, detail)
    chosen = _exactly_one(source, _VALUE_FROM_SOURCES, path, errors)
    if chosen == "fieldRef":
        field_reference(source.fieldRef.fieldPath, f"{path}.fieldRef.fieldPath", errors)
    elif chosen == "resourceFieldRef":
        resources.validate_resource_field_ref(
            source.resourceFieldRef, f"{path}.resourceFieldRef", errors
        )
    elif chosen in ("configMapKeyRef", "secretKeyRef"):
        selector = getattr(source, chosen)
        name = selector.localObjectReference.name
        errors.rule(f"{path}.{chosen}.name", name, names.subdomain(name))
        errors.name(f"{path}.{chosen}.key", selector.key, names.config_key(selector.key))
    elif chosen == "fileKeyRef":
        file_ref, ref_path = source.fileKeyRef, f"{path}.fileKeyRef"
        errors.name(f"{ref_path}.key", file_ref.key, names.env(file_ref.key))
        errors.name(f"{ref_path}.volumeName", file_ref.volumeName, names.label(file_ref.volumeName))
        errors.name(f"{ref_path}.path", file_ref.path, names.no_upward(file_ref.path))


def field_reference(
    field: str, path: str, errors: FieldErrors, fields: tuple[str, ...] = _ENV_FIELD_PATHS
) -> None:
    """Validate the fieldPath of a fieldRef: one of `fields`, or a single label or annotation."""
    if not field:
        errors.required(path)
    elif keyed := _KEYED_FIELD.fullmatch(field):
        errors.rule(path, field, names.qualified(keyed[2].lower()))
    elif field not in fields:
        supported = ", ".join(
            (*fields, "metadata.labels['<KEY>']", "metadata.annotations['<KEY>']")
        )
        errors.invalid(path, field, f"no such field: it must be one of {supported}")


def _environment_sources(
    sources: Iterable[core.EnvFromSource], path: str, errors: FieldErrors
) -> None:
    for index, source in enumerate(sources):
        source_path = f"{path}[{index}]"
        if source.prefix:
            errors.rule(f"{source_path}.prefix", source.prefix, names.env(source.prefix))
        chosen = _exactly_one(source, _ENV_FROM_SOURCES, source_path, errors)
        if chosen:
            name = getattr(source, chosen).localObjectReference.name
            errors.name(f"{source_path}.{chosen}.name", name, names.subdomain(name))


def validate_mounts(
    container: core.Container, path: str, volumes: Mapping[str, bool], errors: FieldErrors
) -> None:
    """Validate a container's mounts. The keys of `volumes` are the volumes that they may name."""
    seen: set[str] = set()
    devices = {device.name: device.devicePath for device in container.volumeDevices}
    for index, mount in enumerate(container.volumeMounts):
        item_path = f"{path}[{index}]"
        if not mount.name:
            errors.required(f"{item_path}.name")
        if mount.name not in volumes:
            errors.not_found(f"{item_path}.name", mount.name)
        if not mount.mountPath:
            errors.required(f"{item_path}.mountPath")
        elif mount.mountPath in seen:
            errors.invalid(f"{item_path}.mountPath", mount.mountPath, "must be unique")
        seen.add(mount.mountPath)
        if mount.name in devices:
            errors.invalid(
                f"{item_path}.name", mount.name, "must not already exist in volumeDevices"
            )
        if mount.mountPath in devices.values():
            detail = "must not already exist as a path in volumeDevices"
            errors.invalid(f"{item_path}.mountPath", mount.mountPath, detail)
        if mount.subPath or mount.subPathExpr:
            _sub_path(mount, item_path, errors)
        if mount.HasField("mountPropagation"):
            _propagation(container, mount.mountPropagation, f"{item_path}.mountPropagation", errors)
        if mount.HasField("recursiveReadOnly"):
            _recursive(mount, f"{item_path}.recursiveReadOnly", errors)


def validate_devices(
    container: core.Container, path: str, volumes: Mapping[str, bool], errors: FieldErrors
) -> None:
    """Validate a container's block devices. `volumes` maps names to whether a claim backs them."""
    names_seen: set[str] = set()
    paths_seen: set[str] = set()
    mounted = {mount.name: mount.mountPath for mount in container.volumeMounts}
    for index, device in enumerate(container.volumeDevices):
        item_path = f"{path}[{index}]"
        name, device_path = device.name, device.devicePath
        if not name:
            errors.required(f"{item_path}.name")
        elif name in names_seen:
            errors.invalid(f"{item_path}.name", name, "must be unique")
        if name not in volumes:
            errors.not_found(f"{item_path}.name", name)
        elif not volumes[name]:
            detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral"
            errors.invalid(f"{item_path}.name", name, f"{detail} for block mode")
        if not device_path:
            errors.required(f"{item_path}.devicePath")
        elif device_path in paths_seen:
            errors.invalid(f"{item_path}.devicePath", device_path, "must be unique")
        errors.rule(f"{item_path}.devicePath", device_path, names.no_upward(device_path))
        if name in mounted:
            errors.invalid(f"{item_path}.name", name, "must not already exist in volumeMounts")
        if device_path in mounted.values():
            detail = "must not already exist as a path in volumeMounts"
            errors.invalid(f"{item_path}.devicePath", device_path, detail)
        names_seen.add(name)
        paths_seen.add(device_path)


def _sub_path(mount: core.VolumeMount, path: str, errors: FieldErrors) -> None:
    if mount.subPath and mount.subPathExpr:
        detail = "subPathExpr and subPath are mutually exclusive"
        errors.invalid(f"{path}.subPathExpr", mount.subPathExpr, detail)
    for field, value in (("subPath", mount.subPath), ("subPathExpr", mount.subPathExpr)):
        errors.rule(f"{path}.{field}", value, names.relative_path(value))


def _propagation(container: core.Container, value: str, path: str, errors: FieldErrors) -> None:
    if value not in PROPAGATIONS:
        errors.unsupported(path, value, PROPAGATIONS)
    elif value == "Bidirectional" and not container.securityContext.privileged:
        detail = "Bidirectional mount propagation is available only to privileged containers"
        errors.forbidden(path, detail)


def _recursive(mount: core.VolumeMount, path: str, errors: FieldErrors) -> None:
    if mount.recursiveReadOnly not in RECURSIVE_READ_ONLY:
        errors.unsupported(path, mount.recursiveReadOnly, RECURSIVE_READ_ONLY)
    elif mount.recursiveReadOnly != "Disabled":
        if not mount.readOnly:
            errors.forbidden(path, "may only be specified when readOnly is true")
        if mount.mountPropagation not in ("", "None"):
            detail = "may only be specified when mountPropagation is None or not specified"
            errors.forbidden(path, detail)
