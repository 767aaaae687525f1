"""Defaulting and validation of ResourceClaims, their templates and DeviceClasses.

The helper `items_with_paths` yields a list's items with their field paths. It also reports a list
that is too long and, if it is given a key function, duplicate items.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import field_support, metadata
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods.placement import node_selector
from holdfast.api.objects.storage.claim_spec import driver_name
from holdfast.api.values import names
from holdfast.control.validation.devices import parts
from holdfast.control.validation.devices.parts import items_with_paths

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.resource.v1 import resource_pb2 as resource

ALL, COUNTED = "All", "ExactCount"
"""The values of `allocationMode`."""
ALTERNATIVES_MAX = 8
"""The most subrequests in `firstAvailable`."""
CONSUMERS_MAX = 256
"""The most entries in `status.reservedFor`."""
_name = attrgetter("name")


def default(claim: resource.ResourceClaim | resource.ResourceClaimTemplateSpec) -> None:
    """Default each request's allocationMode to ExactCount, and in that mode its count to 1."""
    for request in claim.spec.devices.requests:
        subrequests: Any = (
            [request.exactly] if request.HasField("exactly") else request.firstAvailable
        )
        for subrequest in subrequests:
            subrequest.allocationMode = subrequest.allocationMode or COUNTED
            if subrequest.allocationMode == COUNTED and not subrequest.count:
                subrequest.count = 1


def default_template(template: resource.ResourceClaimTemplate) -> None:
    """Default the claim inside a ResourceClaimTemplate."""
    default(template.spec)


def validate_class(item: resource.DeviceClass, errors: FieldErrors) -> None:
    """Validate a DeviceClass's selectors and driver configuration."""
    parts.validate_selectors(item.spec.selectors, "spec.selectors", errors)
    for config, config_path in items_with_paths(item.spec.config, "spec.config", errors):
        parts.validate_opaque_configuration(config.deviceConfiguration, config_path, errors)


def validate(claim: resource.ResourceClaim, errors: FieldErrors) -> None:
    """Validate a ResourceClaim's requests, constraints and configuration."""
    _check_devices(claim.spec.devices, "spec.devices", errors)


def validate_template(template: resource.ResourceClaimTemplate, errors: FieldErrors) -> None:
    """Validate a ResourceClaimTemplate and the claim inside it."""
    metadata.validate_template(template.spec.metadata, "spec.metadata", errors)
    for field, _ in template.spec.metadata.ListFields():
        if field.name not in ("labels", "annotations"):
            errors.forbidden(
                f"spec.metadata.{field.name}", "only labels and annotations are allowed"
            )
    _check_devices(template.spec.spec.devices, "spec.spec.devices", errors)


def validate_update(old: Any, new: Any, errors: FieldErrors) -> None:
    """Reject changes to the spec of a claim or a template."""
    if old.spec != new.spec:
        errors.invalid_unquoted("spec", IMMUTABLE)


def _check_devices(devices: resource.DeviceClaim, path: str, errors: FieldErrors) -> None:
    request_names = _request_names(devices)
    for request, item_path in items_with_paths(
        devices.requests, f"{path}.requests", errors, key=_name
    ):
        _check_request(request, item_path, errors)
    for constraint, item_path in items_with_paths(
        devices.constraints, f"{path}.constraints", errors
    ):
        _check_references(constraint.requests, request_names, item_path, errors)
        if constraint.HasField("matchAttribute"):
            _check_attribute_name(constraint.matchAttribute, f"{item_path}.matchAttribute", errors)
        elif constraint.HasField("distinctAttribute"):
            _check_attribute_name(
                constraint.distinctAttribute, f"{item_path}.distinctAttribute", errors
            )
        else:
            errors.required(item_path, "matchAttribute or distinctAttribute")
    for config, item_path in items_with_paths(devices.config, f"{path}.config", errors):
        _check_references(config.requests, request_names, item_path, errors)
        parts.validate_opaque_configuration(config.deviceConfiguration, item_path, errors)


def _check_request(request: resource.DeviceRequest, path: str, errors: FieldErrors) -> None:
    errors.rule(f"{path}.name", request.name, names.label(request.name))
    subrequests = request.firstAvailable
    if request.HasField("exactly") and subrequests:
        errors.invalid_unquoted(path, "only one of exactly and firstAvailable may be set")
    elif request.HasField("exactly"):
        _check_exact_request(request.exactly, f"{path}.exactly", errors)
    elif not subrequests:
        errors.required(path, "exactly or firstAvailable")
    else:
        for subrequest, item_path in items_with_paths(
            subrequests, f"{path}.firstAvailable", errors, ALTERNATIVES_MAX, _name
        ):
            errors.rule(f"{item_path}.name", subrequest.name, names.label(subrequest.name))
            _check_exact_request(subrequest, item_path, errors)


def _check_exact_request(
    subrequest: resource.ExactDeviceRequest | resource.DeviceSubRequest,
    path: str,
    errors: FieldErrors,
) -> None:
    class_name = subrequest.deviceClassName
    errors.name(f"{path}.deviceClassName", class_name, names.subdomain(class_name))
    parts.validate_selectors(subrequest.selectors, f"{path}.selectors", errors)
    errors.one_of(f"{path}.allocationMode", subrequest.allocationMode, (ALL, COUNTED))
    if subrequest.allocationMode == ALL and subrequest.count:
        errors.invalid(
            f"{path}.count", subrequest.count, f"may not be set with allocationMode {ALL}"
        )
    elif subrequest.allocationMode == COUNTED and subrequest.count <= 0:
        errors.invalid(f"{path}.count", subrequest.count, "must be greater than zero")


def _check_attribute_name(name: str, path: str, errors: FieldErrors) -> None:
    parts.attribute_name(name, path, errors)
    if "/" not in name:
        errors.invalid(path, name, "must begin with a domain and a slash")


def _request_names(devices: resource.DeviceClaim) -> set[str]:
    subrequest_names = {
        f"{request.name}/{subrequest.name}"
        for request in devices.requests
        for subrequest in request.firstAvailable
    }
    return {*map(_name, devices.requests), *subrequest_names}


def _check_references(
    requests: Sequence[str], request_names: set[str], path: str, errors: FieldErrors
) -> None:
    """Check that each name in `requests` names one of the claim's requests."""
    for name, item_path in items_with_paths(requests, f"{path}.requests", errors, key=str):
        _check_reference(name, request_names, item_path, errors)


def _check_reference(name: str, request_names: set[str], path: str, errors: FieldErrors) -> None:
    if name not in request_names:
        errors.invalid(path, name, "must name a request of the claim, or REQUEST/SUBREQUEST")


def validate_status(
    old: resource.ResourceClaim, new: resource.ResourceClaim, errors: FieldErrors
) -> None:
    """Validate an update to a claim's allocation and its list of consumers."""
    status, path = new.status, "status.reservedFor"
    field_support.check(status, errors, "status")
    for consumer, item_path in items_with_paths(
        status.reservedFor, path, errors, CONSUMERS_MAX, attrgetter("uid")
    ):
        for field in ("resource", "name", "uid"):
            errors.name(f"{item_path}.{field}", getattr(consumer, field), "")
        if new.metadata.HasField("deletionTimestamp") and consumer not in old.status.reservedFor:
            errors.forbidden(item_path, "the claim is being deleted")
    if not status.HasField("allocation"):
        if status.reservedFor:
            errors.forbidden(path, "the claim has no allocation")
    elif not old.status.HasField("allocation"):
        request_names = _request_names(new.spec.devices)
        _check_allocation(status.allocation, request_names, "status.allocation", errors)
    elif status.allocation != old.status.allocation:
        errors.invalid_unquoted("status.allocation", IMMUTABLE)


def _check_allocation(
    item: resource.AllocationResult, request_names: set[str], path: str, errors: FieldErrors
) -> None:
    if item.HasField("nodeSelector"):
        node_selector(item.nodeSelector, f"{path}.nodeSelector", errors)
    for result, item_path in items_with_paths(
        item.devices.results, f"{path}.devices.results", errors
    ):
        _check_reference(result.request, request_names, f"{item_path}.request", errors)
        driver_name(result.driver, f"{item_path}.driver", errors)
        parts.pool_name(result.pool, f"{item_path}.pool", errors)
        errors.rule(f"{item_path}.device", result.device, names.label(result.device))
    limit = 2 * parts.ITEMS_MAX  # the DeviceClass's configuration plus the claim's
    for config, item_path in items_with_paths(
        item.devices.config, f"{path}.devices.config", errors, limit
    ):
        errors.one_of(f"{item_path}.source", config.source, ("FromClaim", "FromClass"))
        _check_references(config.requests, request_names, item_path, errors)
        parts.validate_opaque_configuration(config.deviceConfiguration, item_path, errors)
