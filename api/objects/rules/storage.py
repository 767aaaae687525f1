"""Defaulting and validation of PersistentVolumes, their claims, and storage and attributes classes.

The rules follow Kubernetes' pkg/apis/core/validation (ValidatePersistentVolumeSpec,
ValidatePersistentVolumeClaimSpec and their update rules) and pkg/apis/storage/validation.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.messages import copy_of, set_defaults
from holdfast.api.objects import changes, requests
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods import placement, volumes
from holdfast.api.objects.storage import claim_spec as spec_rules
from holdfast.api.objects.storage import claims, csi_migration, matching
from holdfast.api.objects.storage.csi_migration import validation as cloud_rules
from holdfast.api.values import names, quantity

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.storage.v1 import storage_pb2 as storage

RECLAIM_POLICIES = ("Delete", "Recycle", "Retain")
BINDING_MODES = ("Immediate", claims.WAIT)
_PARAMETERS_MAX = 512
_PARAMETERS_BYTES_MAX = 256 << 10


def default_volume(volume: core.PersistentVolume) -> None:
    """Fill in a PersistentVolume's defaults: phase Pending, mode Filesystem, policy Retain."""
    if not volume.status.phase:
        volume.status.phase = "Pending"
    spec = volume.spec
    if not spec.persistentVolumeReclaimPolicy:
        spec.persistentVolumeReclaimPolicy = "Retain"
    set_defaults(spec, volumeMode="Filesystem")
    requests.round_up(spec.capacity)
    source = spec.persistentVolumeSource
    if source.HasField("hostPath") and not source.hostPath.HasField("type"):
        source.hostPath.type = ""
    cloud_rules.default(source)


def default_claim(claim: core.PersistentVolumeClaim) -> None:
    """Fill in a claim's defaults.

    If only one of `dataSource` and `dataSourceRef` is set, it is copied to the other.
    """
    if not claim.status.phase:
        claim.status.phase = "Pending"
    spec = claim.spec
    spec_rules.default(spec)
    source, source_ref = spec.dataSource, spec.dataSourceRef
    if spec_rules.may_be_data_source(source) and not spec.HasField("dataSourceRef"):
        source_ref.MergeFromString(source.SerializeToString())  # the field numbers are the same
    elif source_ref.kind and not spec.HasField("dataSource"):
        source.kind, source.name = source_ref.kind, source_ref.name
        if source_ref.HasField("apiGroup"):
            source.apiGroup = source_ref.apiGroup


def default_class(item: storage.StorageClass) -> None:
    """Default a StorageClass to the Delete reclaim policy and Immediate binding."""
    set_defaults(item, reclaimPolicy="Delete", volumeBindingMode="Immediate")


def validate_volume(volume: core.PersistentVolume, errors: FieldErrors) -> None:
    """Validate a PersistentVolume's source, capacity, access modes and node affinity."""
    spec = volume.spec
    if not spec.accessModes:
        errors.required("spec.accessModes")
    spec_rules.access_modes(spec.accessModes, "spec.accessModes", errors)
    if not spec.capacity:
        errors.required("spec.capacity")
    if matching.STORAGE not in spec.capacity or len(spec.capacity) > 1:
        errors.unsupported("spec.capacity", ", ".join(sorted(spec.capacity)), (matching.STORAGE,))
    for name, value in spec.capacity.items():
        spec_rules.validate_positive_quantity(value, f"spec.capacity[{name}]", errors)
    errors.one_of(
        "spec.persistentVolumeReclaimPolicy", spec.persistentVolumeReclaimPolicy, RECLAIM_POLICIES
    )
    if spec.HasField("nodeAffinity"):
        if spec.nodeAffinity.HasField("required"):
            field_path = "spec.nodeAffinity.required"
            placement.node_selector(spec.nodeAffinity.required, field_path, errors)
        else:
            errors.required("spec.nodeAffinity.required", "must specify required node constraints")
    _volume_source(spec, errors)
    if spec.HasField("volumeAttributesClassName"):
        if not spec.volumeAttributesClassName:
            errors.required("spec.volumeAttributesClassName", "an empty string is disallowed")
        if not spec.persistentVolumeSource.HasField("csi"):
            detail = "has to be specified when using volumeAttributesClassName"
            errors.required("spec.csi", detail)
    if csi_migration.kind_of(spec.persistentVolumeSource) and not errors:
        try:
            csi_migration.volume(volume)  # only checks that the volume can be translated to CSI
        except ValueError as error:
            errors.forbidden("metadata.labels", str(error))
    spec_rules.class_and_mode(spec, "spec", errors)


def _volume_source(spec: core.PersistentVolumeSpec, errors: FieldErrors) -> None:
    source = spec.persistentVolumeSource
    sources = [field.name for field, _ in source.ListFields()]
    if not sources:
        errors.required("spec", "must specify a volume type")
    for name in sources[1:]:
        errors.forbidden(f"spec.{name}", "may not specify more than 1 volume type")
    if sources[:1] == ["hostPath"]:
        volumes.host_path(source.hostPath, "spec.hostPath", errors)
    elif sources[:1] == ["local"]:
        if not source.local.path:
            errors.required("spec.local.path")
        errors.rule("spec.local.path", source.local.path, names.no_upward(source.local.path))
        if not spec.HasField("nodeAffinity"):
            errors.required("spec.nodeAffinity", "Local volume requires node affinity")
    elif sources[:1] == ["nfs"]:
        volumes.validate_nfs(source.nfs, "spec.nfs", errors)
    elif sources[:1] == ["csi"]:
        _csi_source(source.csi, errors)
    elif csi_migration.kind_of(source):
        cloud_rules.validate(source, "spec", errors)
    is_node_local = sources[:1] in (["hostPath"], ["local"])
    if spec.mountOptions and is_node_local:
        errors.forbidden("spec.mountOptions", "may only be set for CSI and nfs volumes")
    if spec.volumeMode == "Block" and sources[:1] in (["hostPath"], ["nfs"]):
        errors.forbidden("spec.volumeMode", f"a {sources[0]} volume cannot be a block device")


def _csi_source(source: core.CSIPersistentVolumeSource, errors: FieldErrors) -> None:
    spec_rules.driver_name(source.driver, "spec.csi.driver", errors)
    if not source.volumeHandle:
        errors.required("spec.csi.volumeHandle")
    for field, value in source.ListFields():
        if not field.name.endswith("SecretRef"):
            continue
        field_path = f"spec.csi.{field.name}"
        errors.name(f"{field_path}.name", value.name, names.subdomain(value.name))
        errors.name(f"{field_path}.namespace", value.namespace, names.label(value.namespace))


def validate_volume_update(
    old: core.PersistentVolume, new: core.PersistentVolume, errors: FieldErrors
) -> None:
    """Reject changes to a PersistentVolume's source, its mode and, once set, its node affinity.

    The node affinity can change while a VolumeMove holds the volume.
    """
    before, after = old.spec, new.spec
    if path := changes.first_difference(
        before.persistentVolumeSource, after.persistentVolumeSource, "spec"
    ):
        errors.forbidden(path, "the source of a volume is immutable after creation")
    if before.volumeMode != after.volumeMode:
        errors.invalid("spec.volumeMode", after.volumeMode, IMMUTABLE)
    is_fixed = before.HasField("nodeAffinity") and not claims.holding_move(old)
    if is_fixed and before.nodeAffinity != after.nodeAffinity:
        errors.forbidden("spec.nodeAffinity", IMMUTABLE)


def validate_claim(claim: core.PersistentVolumeClaim, errors: FieldErrors) -> None:
    """Validate a PersistentVolumeClaim's spec."""
    spec_rules.validate(claim.spec, "spec", errors)


def validate_claim_update(
    old: core.PersistentVolumeClaim, new: core.PersistentVolumeClaim, errors: FieldErrors
) -> None:
    """Reject changes to a claim's spec.

    The volume name and the storage class may be set if they were unset. A bound claim may change
    its attributes class and its requested size. If the request is reduced, it must remain greater
    than `status.capacity`. See `claims.REBOUND_TO` for the one exception.
    """
    # Revert the permitted changes in a copy of the new spec, which must then equal the old one.
    masked_spec = copy_of(new.spec)
    before, after = (item.metadata.annotations.get(claims.REBOUND_TO) for item in (old, new))
    is_rebound = before != after == new.spec.volumeName
    if is_rebound or not old.spec.volumeName:
        _copy_field(masked_spec, old.spec, "volumeName")
    if is_rebound or not claims.specifies_class(old):
        _copy_field(masked_spec, old.spec, "storageClassName")
    if is_rebound:
        masked_spec.accessModes[:] = old.spec.accessModes
    old_request = old.spec.resources.requests.get(matching.STORAGE)
    if old.status.phase == "Bound":
        _copy_field(masked_spec, old.spec, "volumeAttributesClassName")
        if old_request is not None and matching.STORAGE in masked_spec.resources.requests:
            masked_spec.resources.requests.get_or_create(matching.STORAGE).CopyFrom(old_request)
    if path := changes.first_difference(old.spec, masked_spec, "spec"):
        detail = "spec is immutable after creation except resources.requests and"
        errors.forbidden(path, f"{detail} volumeAttributesClassName for bound claims")
    elif old.status.currentVolumeAttributesClassName and not new.spec.volumeAttributesClassName:
        detail = (
            "update to nil is forbidden when status.currentVolumeAttributesClassName is not nil"
        )
        errors.forbidden("spec.volumeAttributesClassName", detail)
    elif _shrinks_to_capacity(old, new):
        field_path = "spec.resources.requests.storage"
        errors.forbidden(field_path, "field can not be less than status.capacity")


def _shrinks_to_capacity(old: core.PersistentVolumeClaim, new: core.PersistentVolumeClaim) -> bool:
    """Return whether an update lowers the requested size to the claim's capacity or below."""
    try:
        requested = matching.requested_bytes(new)
    except quantity.QuantityError:
        return False  # the validation of the spec reports it
    if requested >= matching.requested_bytes(old):
        return False
    capacity = old.status.capacity.get(matching.STORAGE)
    return requested <= quantity.parse(capacity.string if capacity else "0")


def _copy_field(target: Any, old: Any, field: str) -> None:
    """Copy a field from `old` to `target`, clearing it if it is unset in `old`."""
    if old.HasField(field):
        setattr(target, field, getattr(old, field))
    else:
        target.ClearField(field)


def validate_class(item: storage.StorageClass, errors: FieldErrors) -> None:
    """Validate a StorageClass's provisioner, parameters, policies and allowed topologies."""
    errors.name("provisioner", item.provisioner, names.qualified(item.provisioner.lower()))
    _parameters(item.parameters, errors)
    if item.provisioner == claims.LOCAL:
        for field in ("mountOptions", "parameters"):
            if getattr(item, field):
                errors.forbidden(field, f"not supported by {item.provisioner}")
    if item.reclaimPolicy not in ("", "Delete", "Retain"):
        errors.unsupported("reclaimPolicy", item.reclaimPolicy, ("Delete", "Retain"))
    if item.volumeBindingMode not in BINDING_MODES:
        errors.unsupported("volumeBindingMode", item.volumeBindingMode, BINDING_MODES)
    elif item.provisioner == claims.LOCAL and item.volumeBindingMode != claims.WAIT:
        detail = f"{claims.LOCAL} provisions on the node of the first pod: it must be {claims.WAIT}"
        errors.invalid("volumeBindingMode", item.volumeBindingMode, detail)
    _topologies(item.allowedTopologies, errors)
    try:
        csi_migration.storage_class(item)  # only checks that the class can be translated to CSI
    except ValueError as error:
        errors.forbidden("allowedTopologies", str(error))


def validate_class_update(
    old: storage.StorageClass, new: storage.StorageClass, errors: FieldErrors
) -> None:
    """Reject changes to a class's parameters, provisioner, reclaim policy and binding mode."""
    for field in ("parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"):
        before, after = getattr(old, field), getattr(new, field)
        if before != after:
            errors.invalid(field, after, IMMUTABLE)


def validate_attributes(item: storage.VolumeAttributesClass, errors: FieldErrors) -> None:
    """Validate a VolumeAttributesClass's driver name and parameters."""
    errors.name("driverName", item.driverName, names.qualified(item.driverName.lower()))
    if not item.parameters:
        errors.required("parameters", "must contain at least one key/value pair")
    _parameters(item.parameters, errors)


def validate_attributes_update(
    old: storage.VolumeAttributesClass, new: storage.VolumeAttributesClass, errors: FieldErrors
) -> None:
    """Reject changes to a VolumeAttributesClass's driver name and parameters."""
    for field in ("driverName", "parameters"):
        if getattr(old, field) != getattr(new, field):
            errors.forbidden(field, f"updates to {field} are forbidden.")


def _parameters(parameters: Mapping[str, str], errors: FieldErrors) -> None:
    size = sum(len(key.encode()) + len(value.encode()) for key, value in parameters.items())
    if len(parameters) > _PARAMETERS_MAX:
        errors.too_long("parameters", _PARAMETERS_MAX)
    elif size > _PARAMETERS_BYTES_MAX:
        errors.too_long("parameters", _PARAMETERS_BYTES_MAX)
    if "" in parameters:
        errors.invalid("parameters", "", "field can not be empty.")


def _topologies(terms: Iterable[core.TopologySelectorTerm], errors: FieldErrors) -> None:
    seen_terms: list[dict[str, frozenset[str]]] = [{}]  # an empty term is reported as a duplicate
    for index, term in enumerate(terms):
        term_path = f"allowedTopologies[{index}].matchLabelExpressions"
        seen: dict[str, frozenset[str]] = {}
        for expr_index, expression in enumerate(term.matchLabelExpressions):
            expr_path = f"{term_path}[{expr_index}]"
            if not expression.values:
                errors.required(f"{expr_path}.values")
            for value_index, value in enumerate(expression.values):
                if value in expression.values[:value_index]:
                    errors.duplicate(f"{expr_path}.values[{value_index}]", value)
            errors.rule(f"{expr_path}.key", expression.key, names.qualified(expression.key))
            if expression.key in seen:
                errors.duplicate(f"{expr_path}.key", expression.key)
            seen[expression.key] = frozenset(expression.values)
        if seen in seen_terms:
            errors.duplicate(term_path, "")
        seen_terms.append(seen)
