"""Validation of a pod's volumes: their sources, file paths and modes.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import labels
from holdfast.api.objects.pods import containers, resources
from holdfast.api.objects.storage import claim_spec, claims, csi_migration
from holdfast.api.objects.storage.csi_migration import validation as cloud_rules
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

MODE_MAX = 0o777
TOKEN_S_MIN = 600
TOKEN_S_MAX = 1 << 32
HOST_PATH_TYPES = (
    "",
    "DirectoryOrCreate",
    "Directory",
    "FileOrCreate",
    "File",
    "Socket",
    "CharDevice",
    "BlockDevice",
)
_DOWNWARD_API_FIELD_PATHS = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)
_MEDIA = ("Memory", "HugePages", "HugePages-2Mi", "HugePages-1Gi")
_MODE_RULE = "must be a number between 0 and 0777 (octal), both inclusive"


def validate(volumes: Iterable[core.Volume], path: str, errors: FieldErrors) -> Mapping[str, bool]:
    """Validate a pod's volumes, and return the valid ones, which containers may mount.

    The result maps each volume's name to whether a PersistentVolumeClaim backs it. Only such a
    volume may appear in a container's volumeDevices.
    """
    seen: set[str] = set()
    mountable: dict[str, bool] = {}
    for index, volume in enumerate(volumes):
        volume_path = f"{path}[{index}]"
        errors_before = len(errors)
        errors.name(f"{volume_path}.name", volume.name, names.label(volume.name))
        if volume.name in seen:
            errors.duplicate(f"{volume_path}.name", volume.name)
        seen.add(volume.name)
        _source(volume.volumeSource, volume_path, errors)
        if len(errors) == errors_before:
            mountable[volume.name] = claims.is_claim(volume)
    return mountable


def _source(source: core.VolumeSource, path: str, errors: FieldErrors) -> None:
    volume_types = [field.name for field, _ in source.ListFields()]
    if not volume_types:
        errors.required(path, "must specify a volume type")
        return
    for name in volume_types[1:]:
        errors.forbidden(f"{path}.{name}", "may not specify more than 1 volume type")
    rule = _RULES.get(volume_types[0])
    if rule is not None:
        rule(getattr(source, volume_types[0]), f"{path}.{volume_types[0]}", errors)
    elif volume_types[0] == csi_migration.kind_of(source):
        cloud_rules.validate(source, path, errors)


def _claim(source: core.PersistentVolumeClaimVolumeSource, path: str, errors: FieldErrors) -> None:
    if not source.claimName:
        errors.required(f"{path}.claimName")


def _image(source: core.ImageVolumeSource, path: str, errors: FieldErrors) -> None:
    if not source.reference:
        errors.required(f"{path}.reference")
    errors.one_of(f"{path}.pullPolicy", source.pullPolicy, containers.PULL_POLICIES)


def validate_nfs(source: core.NFSVolumeSource, path: str, errors: FieldErrors) -> None:
    """Validate an NFS volume source."""
    if not source.server:
        errors.required(f"{path}.server")
    elif source.server.startswith("-") or not source.server.isprintable() or " " in source.server:
        errors.invalid(f"{path}.server", source.server, "must be a host's name or address")
    if not source.path:
        errors.required(f"{path}.path")
    elif not source.path.startswith("/"):
        errors.invalid(f"{path}.path", source.path, "must be an absolute path")


def _csi(source: core.CSIVolumeSource, path: str, errors: FieldErrors) -> None:
    """Validate a CSI ephemeral inline volume."""
    claim_spec.driver_name(source.driver, f"{path}.driver", errors)
    if source.HasField("nodePublishSecretRef"):
        name = source.nodePublishSecretRef.name
        errors.name(f"{path}.nodePublishSecretRef.name", name, names.subdomain(name))


def _config_map(source: core.ConfigMapVolumeSource, path: str, errors: FieldErrors) -> None:
    if not source.localObjectReference.name:
        errors.required(f"{path}.name")
    _key_items(source, path, errors)


def _secret(source: core.SecretVolumeSource, path: str, errors: FieldErrors) -> None:
    if not source.secretName:
        errors.required(f"{path}.secretName")
    _key_items(source, path, errors)


def _downward(source: core.DownwardAPIVolumeSource, path: str, errors: FieldErrors) -> None:
    _mode(source, "defaultMode", path, errors)
    _downward_api_items(source.items, path, errors)


def host_path(source: core.HostPathVolumeSource, path: str, errors: FieldErrors) -> None:
    """Validate a hostPath volume source."""
    errors.name(f"{path}.path", source.path, names.no_upward(source.path))
    if source.type not in HOST_PATH_TYPES:
        errors.unsupported(f"{path}.type", source.type, HOST_PATH_TYPES[1:])


def _ephemeral(source: core.EphemeralVolumeSource, path: str, errors: FieldErrors) -> None:
    """Validate the claim template of a generic ephemeral volume."""
    path = f"{path}.volumeClaimTemplate"
    if not source.HasField("volumeClaimTemplate"):
        errors.required(path)
        return
    meta = source.volumeClaimTemplate.metadata
    labels.validate_annotations(meta.annotations, f"{path}.metadata.annotations", errors)
    labels.validate(meta.labels, f"{path}.metadata.labels", errors)
    for field, _ in meta.ListFields():
        if field.name not in ("annotations", "labels"):
            field_path = f"{path}.metadata.{field.name}"
            errors.forbidden(field_path, "cannot be set for an ephemeral volume")
    claim_spec.validate(source.volumeClaimTemplate.spec, f"{path}.spec", errors)


def _empty_dir(source: core.EmptyDirVolumeSource, path: str, errors: FieldErrors) -> None:
    if source.HasField("sizeLimit"):
        resources.parse_quantity(source.sizeLimit.string, f"{path}.sizeLimit", errors)
    base_medium, dash, page_size = source.medium.partition("-")
    if source.medium in ("", "Memory", resources.HUGE_MEDIUM):
        return
    if base_medium != resources.HUGE_MEDIUM or not dash:
        errors.unsupported(f"{path}.medium", source.medium, _MEDIA)
    elif resources.parse_quantity(page_size, f"{path}.medium", errors) == 0:
        errors.invalid(f"{path}.medium", source.medium, "the size of a page must be positive")


def _mode(item: Any, field: str, path: str, errors: FieldErrors) -> None:
    mode = getattr(item, field)
    if not 0 <= mode <= MODE_MAX:
        errors.invalid(f"{path}.{field}", mode, _MODE_RULE)


def _key_items(source: Any, path: str, errors: FieldErrors) -> None:
    """Validate the modes and items of a configMap or secret source."""
    if hasattr(source, "defaultMode"):
        _mode(source, "defaultMode", path, errors)
    seen: set[str] = set()
    for index, item in enumerate(source.items):
        item_path = f"{path}.items[{index}]"
        if not item.key:
            errors.required(f"{item_path}.key")
        _file(item, item_path, errors)
        if item.path and item.path in seen:
            errors.duplicate(f"{item_path}.path", item.path)
        seen.add(item.path)


def _file(item: Any, path: str, errors: FieldErrors) -> None:
    """Validate the path and mode of one file."""
    _file_path(item.path, path, errors)
    _mode(item, "mode", path, errors)


def _file_path(text: str, path: str, errors: FieldErrors) -> None:
    if not text:
        errors.required(f"{path}.path")
        return
    violation = names.relative_path(text)
    if not violation and text.startswith(".."):
        violation = "must not start with '..'"
    errors.rule(f"{path}.path", text, violation)


def _downward_api_items(
    items: Iterable[core.DownwardAPIVolumeFile], path: str, errors: FieldErrors
) -> None:
    """Validate the items of a downwardAPI source."""
    for index, item in enumerate(items):
        item_path = f"{path}.items[{index}]"
        _file(item, item_path, errors)
        if item.HasField("fieldRef") and item.HasField("resourceFieldRef"):
            detail = "fieldRef and resourceFieldRef can not be specified simultaneously"
            errors.invalid(item_path, "resource", detail)
        elif item.HasField("fieldRef"):
            ref_path = f"{item_path}.fieldRef.fieldPath"
            containers.field_reference(
                item.fieldRef.fieldPath, ref_path, errors, _DOWNWARD_API_FIELD_PATHS
            )
        elif item.HasField("resourceFieldRef"):
            if not item.resourceFieldRef.containerName:
                errors.required(f"{item_path}.resourceFieldRef.containerName")
            resources.validate_resource_field_ref(
                item.resourceFieldRef, f"{item_path}.resourceFieldRef", errors
            )
        else:
            errors.required(item_path, "one of fieldRef and resourceFieldRef is required")


def _validate_projected(source: core.ProjectedVolumeSource, path: str, errors: FieldErrors) -> None:
    _mode(source, "defaultMode", path, errors)
    seen: set[str] = set()
    for index, part in enumerate(source.sources):
        source_path = f"{path}.sources[{index}]"
        source_types = [field.name for field, _ in part.ListFields()]
        for name in source_types[1:]:
            errors.forbidden(f"{source_path}.{name}", "may not specify more than 1 volume type")
        if not source_types:  # Kubernetes also accepts an empty source, which yields no file
            continue
        if source_types[0] in ("configMap", "secret"):
            key_source = getattr(part, source_types[0])
            if not key_source.localObjectReference.name:
                errors.required(f"{source_path}.{source_types[0]}.name")
            _key_items(key_source, f"{source_path}.{source_types[0]}", errors)
        elif source_types[0] == "downwardAPI":
            _downward_api_items(part.downwardAPI.items, f"{source_path}.downwardAPI", errors)
        elif source_types[0] == "serviceAccountToken":
            _token(part.serviceAccountToken, f"{source_path}.serviceAccountToken", errors)
        for item in _items(part):
            if item.path and item.path in seen:
                errors.invalid(path, item.path, "conflicting duplicate paths")
            seen.add(item.path)


def _token(token: core.ServiceAccountTokenProjection, path: str, errors: FieldErrors) -> None:
    if token.expirationSeconds < TOKEN_S_MIN:
        detail = "may not specify a duration less than 10 minutes"
        errors.invalid(f"{path}.expirationSeconds", token.expirationSeconds, detail)
    elif token.expirationSeconds > TOKEN_S_MAX:
        detail = "may not specify a duration larger than 2^32 seconds"
        errors.invalid(f"{path}.expirationSeconds", token.expirationSeconds, detail)
    _file_path(token.path, path, errors)


def _items(part: core.VolumeProjection) -> Iterator[Any]:
    """Yield the items that a projection lists explicitly."""
    yield from part.secret.items
    yield from part.configMap.items
    yield from part.downwardAPI.items


_RULES: dict[str, Callable[[Any, str, FieldErrors], None]] = {
    "hostPath": host_path,
    "persistentVolumeClaim": _claim,
    "csi": _csi,
    "ephemeral": _ephemeral,
    "configMap": _config_map,
    "image": _image,
    "nfs": validate_nfs,
    "emptyDir": _empty_dir,
    "secret": _secret,
    "downwardAPI": _downward,
    "projected": _validate_projected,
}
