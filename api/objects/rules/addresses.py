"""Validation of ServiceCIDRs and IPAddresses, after Kubernetes' pkg/apis/networking/validation.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING

from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.api.objects.field_errors import FieldErrors

CIDRS = "servicecidrs.networking.k8s.io"
ADDRESSES = "ipaddresses.networking.k8s.io"
MANAGED_BY, ALLOCATOR = "ipaddress.kubernetes.io/managed-by", "ipallocator.k8s.io"
"""The label, and its value, that mark an IPAddress as managed by the cluster."""
IN_USE_FINALIZER = "networking.k8s.io/service-cidr-finalizer"
"""The finalizer that keeps a ServiceCIDR while Services may use IPs that no other CIDR covers."""


def is_managed(address: networking.IPAddress) -> bool:
    """Return whether the cluster manages this IPAddress as a record of a Service's address.

    Any other IPAddress is a reservation of the address that it names.
    """
    return address.metadata.labels.get(MANAGED_BY) == ALLOCATOR


def address_name(text: str) -> str:
    """Return why an IPAddress name is invalid, or "" if it is valid.

    The name must be in canonical form, so that two objects cannot name the same address.
    """
    if problem := names.ip(text):
        return problem
    address = ip_address(text)
    canonical = str(getattr(address, "ipv4_mapped", None) or address)
    return "" if text == canonical else f'must be in canonical form ("{canonical}")'


def validate_address(address: networking.IPAddress, errors: FieldErrors) -> None:
    """Validate an IPAddress, which must refer to the object that uses it."""
    parent, parent_path = address.spec.parentRef, "spec.parentRef"
    if not address.spec.HasField("parentRef"):
        errors.required(parent_path)
        return
    if parent.group:
        errors.rule(f"{parent_path}.group", parent.group, names.subdomain(parent.group))
    errors.name(f"{parent_path}.resource", parent.resource, names.path_segment(parent.resource))
    errors.name(f"{parent_path}.name", parent.name, names.path_segment(parent.name))
    errors.rule(f"{parent_path}.namespace", parent.namespace, names.path_segment(parent.namespace))


def validate_address_update(
    old: networking.IPAddress, new: networking.IPAddress, errors: FieldErrors
) -> None:
    """Reject changes to an IPAddress's parent, and to whether the cluster manages it."""
    if old.spec != new.spec:
        errors.invalid_unquoted("spec.parentRef", IMMUTABLE)
    if is_managed(old) != is_managed(new):
        errors.forbidden(f"metadata.labels[{MANAGED_BY}]", f"may not change from or to {ALLOCATOR}")


def validate_cidr(cidr: networking.ServiceCIDR, errors: FieldErrors) -> None:
    """Validate a ServiceCIDR, which has one range, or one of each IP family."""
    texts = list(cidr.spec.cidrs)
    if not texts:
        errors.required("spec.cidrs", "at least one CIDR required")
    elif len({":" in text for text in texts}) < len(texts):
        errors.invalid("spec.cidrs", texts, "may have one range for each IP family")
    for index, text in enumerate(texts):
        cidr_path = f"spec.cidrs[{index}]"
        if problem := names.cidr(text):
            errors.invalid(cidr_path, text, problem)
        elif text != str(ip_network(text)):
            errors.invalid(cidr_path, text, f'must be in canonical form ("{ip_network(text)}")')


def validate_cidr_update(
    old: networking.ServiceCIDR, new: networking.ServiceCIDR, errors: FieldErrors
) -> None:
    """Reject changes to existing ranges, because Services keep their addresses.

    A second range may be appended.
    """
    if old.spec.cidrs[:] != new.spec.cidrs[: len(old.spec.cidrs)]:
        errors.invalid("spec.cidrs", list(new.spec.cidrs), IMMUTABLE)
