"""Defaulting and validation of a PersistentVolumeClaimSpec, in a claim or in a template.

PersistentVolumes share some of the validators. Source: ValidatePersistentVolumeClaimSpec and
ValidateCSIDriverName in Kubernetes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.kinds.columns.storage import ACCESS_MODES
from holdfast.api.messages import set_defaults
from holdfast.api.objects import labels, requests
from holdfast.api.objects.pods.resources import parse_quantity
from holdfast.api.objects.storage import claims
from holdfast.api.values import names, quantity

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

STORAGE = "storage"
CLAIM = "PersistentVolumeClaim"
VOLUME_MODES = ("Block", "Filesystem")
_ONCE_POD = "ReadWriteOncePod"


def default(spec: core.PersistentVolumeClaimSpec) -> None:
    """Default volumeMode to Filesystem, and round quantities up to whole thousandths."""
    set_defaults(spec, volumeMode="Filesystem")
    requests.round_up(spec.resources.limits)
    requests.round_up(spec.resources.requests)


def validate(spec: core.PersistentVolumeClaimSpec, path: str, errors: FieldErrors) -> None:
    """Validate a claim's access modes, selector, size, data source, classes and volume mode."""
    if not spec.accessModes:
        errors.required(f"{path}.accessModes", "at least 1 access mode is required")
    if spec.HasField("selector"):
        labels.validate_selector(spec.selector, f"{path}.selector", errors)
    access_modes(spec.accessModes, f"{path}.accessModes", errors)
    size = spec.resources.requests.get(STORAGE)
    if size is None:
        errors.required(f"{path}.resources[{STORAGE}]")
    else:
        validate_positive_quantity(size, f"{path}.resources[{STORAGE}]", errors)
    if (limit := spec.resources.limits.get(STORAGE)) is not None:
        validate_positive_quantity(limit, f"{path}.resources.limits[{STORAGE}]", errors)
    for field in ("dataSource", "dataSourceRef"):
        if spec.HasField(field):
            _validate_data_source(getattr(spec, field), f"{path}.{field}", errors)
    if spec.HasField("dataSource") and spec.HasField("dataSourceRef"):
        source, source_ref = spec.dataSource, spec.dataSourceRef
        if (source.kind, source.name, source.apiGroup) != (
            source_ref.kind,
            source_ref.name,
            source_ref.apiGroup,
        ):
            errors.invalid(path, f"{path}.dataSource", "must match dataSourceRef")
    elif spec.dataSource.apiGroup and not may_be_data_source(spec.dataSource):
        # Kubernetes drops such a source, and the claim gets an empty volume.
        detail = "must be a PersistentVolumeClaim or a VolumeSnapshot; use dataSourceRef instead"
        if spec.dataSource.kind != CLAIM:
            errors.invalid(f"{path}.dataSource.kind", spec.dataSource.kind, detail)
    class_and_mode(spec, path, errors)


def may_be_data_source(source: core.TypedLocalObjectReference) -> bool:
    """Return whether a claim may name this object in `dataSource` without a `dataSourceRef`."""
    return (source.apiGroup, source.kind) in (claims.FROM_CLAIM, claims.FROM_SNAPSHOT)


def _validate_data_source(
    source: core.TypedLocalObjectReference | core.TypedObjectReference,
    path: str,
    errors: FieldErrors,
) -> None:
    """Validate the data source of a new volume."""
    if not source.name:
        errors.required(f"{path}.name")
    if not source.kind:
        errors.required(f"{path}.kind")
    elif source.kind == CLAIM and source.apiGroup:
        errors.invalid(f"{path}.apiGroup", source.apiGroup, "must be empty for a claim")
    elif source.kind != CLAIM and not source.apiGroup:
        errors.required(f"{path}.apiGroup", f"only a {CLAIM} needs none")
    elif source.apiGroup:
        errors.rule(f"{path}.apiGroup", source.apiGroup, names.subdomain(source.apiGroup))


def access_modes(modes: Iterable[str], path: str, errors: FieldErrors) -> None:
    """Check that access modes are known, and that ReadWriteOncePod is not combined with others."""
    requested = list(modes)
    for mode in requested:
        if mode not in ACCESS_MODES:
            errors.unsupported(path, mode, sorted(ACCESS_MODES))
    if _ONCE_POD in requested and any(m != _ONCE_POD and m in ACCESS_MODES for m in requested):
        errors.forbidden(path, f"may not use {_ONCE_POD} with other access modes")


def class_and_mode(
    spec: core.PersistentVolumeSpec | core.PersistentVolumeClaimSpec, path: str, errors: FieldErrors
) -> None:
    """Validate the class names and the volume mode of a claim or a volume."""
    if spec.storageClassName:
        violation = names.subdomain(spec.storageClassName)
        errors.rule(f"{path}.storageClassName", spec.storageClassName, violation)
    if spec.volumeAttributesClassName:
        violation = names.subdomain(spec.volumeAttributesClassName)
        errors.rule(f"{path}.volumeAttributesClassName", spec.volumeAttributesClassName, violation)
    errors.among(f"{path}.volumeMode", spec.volumeMode, VOLUME_MODES)


def validate_positive_quantity(value: meta.Quantity, path: str, errors: FieldErrors) -> None:
    """Check that a quantity is valid and greater than zero."""
    error_count = len(errors)
    parse_quantity(value.string, path, errors)
    if len(errors) == error_count and quantity.parse(value.string) <= 0:
        errors.invalid(path, value.string, "must be greater than zero")


def driver_name(driver: str, path: str, errors: FieldErrors) -> None:
    """Validate the name of a CSI driver."""
    if not driver:
        errors.required(path)
    elif len(driver) > names.LABEL_BYTES_MAX:
        errors.too_long(path, names.LABEL_BYTES_MAX)
    else:
        errors.rule(path, driver, names.subdomain(driver.lower()))
