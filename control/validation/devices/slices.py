"""Validation of ResourceSlices, which list a driver's devices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import field_support
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods.placement import node_selector
from holdfast.api.objects.storage.claim_spec import driver_name
from holdfast.api.values import names
from holdfast.control.cel.functions.numbers import is_semver
from holdfast.control.validation.devices import parts

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.resource.v1 import resource_pb2 as resource

DEVICES_MAX = 128
VALUE_BYTES_MAX = 64
_NODE_SELECTION = ("nodeName", "nodeSelector", "allNodes")


def validate(item: resource.ResourceSlice, errors: FieldErrors) -> None:
    """Validate a slice's driver, pool, node selection and devices."""
    spec, pool = item.spec, item.spec.pool
    driver_name(spec.driver, "spec.driver", errors)
    parts.pool_name(pool.name, "spec.pool.name", errors)
    errors.not_negative("spec.pool.generation", pool.generation)
    if pool.resourceSliceCount <= 0:
        errors.invalid("spec.pool.resourceSliceCount", pool.resourceSliceCount, "must be positive")
    _check_node_selection(spec, (*_NODE_SELECTION, "perDeviceNodeSelection"), "spec", errors)
    if spec.HasField("nodeSelector") and len(spec.nodeSelector.nodeSelectorTerms) != 1:
        errors.invalid_unquoted("spec.nodeSelector.nodeSelectorTerms", "must have exactly one term")
    devices = parts.items_with_paths(
        spec.devices, "spec.devices", errors, DEVICES_MAX, attrgetter("name")
    )
    for device, device_path in devices:
        _check_device(device, device_path, errors)
        if spec.perDeviceNodeSelection:
            _check_node_selection(device, _NODE_SELECTION, device_path, errors)
        elif set_fields := _set_fields(device, _NODE_SELECTION):
            errors.invalid_unquoted(
                device_path, f"{set_fields[0]} needs spec.perDeviceNodeSelection"
            )


def validate_update(
    old: resource.ResourceSlice, new: resource.ResourceSlice, errors: FieldErrors
) -> None:
    """Reject changes to a slice's driver, pool name and node."""
    for path in ("spec.driver", "spec.pool.name", "spec.nodeName"):
        read = attrgetter(path)
        if read(old) != read(new):
            errors.invalid(path, read(new), IMMUTABLE)


def _set_fields(owner: Any, fields: tuple[str, ...]) -> list[str]:
    """Return the names in `fields` that are set in the message `owner`."""
    return [field for field in fields if owner.HasField(field)]


def _check_node_selection(
    owner: Any, field_names: tuple[str, ...], path: str, errors: FieldErrors
) -> None:
    """Check that exactly one of the node selection fields in `field_names` is set."""
    set_fields = _set_fields(owner, field_names)
    for field_name in set_fields:
        if not getattr(owner, field_name):
            errors.invalid(
                f"{path}.{field_name}", getattr(owner, field_name), "must be left out instead"
            )
    count = sum(bool(getattr(owner, field_name)) for field_name in set_fields)
    if not count:
        errors.required(path, f"one of {', '.join(field_names)}")
    elif count > 1:
        errors.invalid_unquoted(path, f"only one of {', '.join(set_fields)} may be set")
    if owner.nodeName:
        errors.rule(f"{path}.nodeName", owner.nodeName, names.subdomain(owner.nodeName))
    if "nodeSelector" in set_fields:
        node_selector(owner.nodeSelector, f"{path}.nodeSelector", errors)


def _check_device(device: resource.Device, path: str, errors: FieldErrors) -> None:
    errors.rule(f"{path}.name", device.name, names.label(device.name))
    if (count := len(device.attributes) + len(device.capacity)) > parts.ITEMS_MAX:
        errors.invalid(path, count, f"may have {parts.ITEMS_MAX} attributes and capacities in all")
        return
    for field in ("attributes", "capacity"):
        for name, value in sorted(getattr(device, field).items()):
            parts.attribute_name(name, f"{path}.{field}[{name}]", errors)
            # The check of a whole object does not descend into maps.
            field_support.check(value, errors, f"{path}.{field}[{name}]")
    for name, value in sorted(device.attributes.items()):
        _check_attribute(value, f"{path}.attributes[{name}]", errors)


def _check_attribute(value: resource.DeviceAttribute, path: str, errors: FieldErrors) -> None:
    if len(value.ListFields()) != 1:
        errors.invalid_unquoted(path, "must have exactly one value")
    for field in ("string", "version"):
        if len(getattr(value, field).encode()) > VALUE_BYTES_MAX:
            errors.too_long(f"{path}.{field}", VALUE_BYTES_MAX)
            return
    if value.HasField("version") and not is_semver(value.version):
        errors.invalid(f"{path}.version", value.version, "must be a semantic version such as 1.2.3")
