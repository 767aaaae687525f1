"""Defaulting and validation of EndpointSlices and Endpoints.

The rules follow Kubernetes' pkg/apis/discovery/validation, and ValidateEndpoints in
pkg/apis/core/validation.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` reports that result as a field error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.values import names
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.discovery.v1 import discovery_pb2 as discovery
    from holdfast.api.objects.field_errors import FieldErrors

ADDRESS_TYPES = ("IPv4", "IPv6", "FQDN")
PROTOCOLS = ("SCTP", "TCP", "UDP")
ENDPOINTS_MAX = 1000
ADDRESSES_MAX = 100
PORTS_MAX = 100
HINTS_MAX = 8
_LINK_LOCAL_GROUPS = ipaddress.ip_network("224.0.0.0/24")
_API_SERVICE = ("default", "kubernetes")
_SERVICE_NAME = "kubernetes.io/service-name"

_ADDRESS_RULES: Mapping[str, Callable[[str], str]] = {
    "IPv4": names.ipv4,
    "IPv6": names.ipv6,
    "FQDN": names.subdomain,
}


def default(item: discovery.EndpointSlice) -> None:
    """Default each port of an EndpointSlice to the name "" and the protocol TCP."""
    for port in item.ports:
        if not port.HasField("name"):
            port.name = ""
        if not port.protocol:
            port.protocol = "TCP"


def default_endpoints(item: core.Endpoints) -> None:
    """Default the protocol of each port of an Endpoints object to TCP."""
    for subset in item.subsets:
        for port in subset.ports:
            port.protocol = port.protocol or "TCP"


def validate_endpoints(item: core.Endpoints, errors: FieldErrors) -> None:
    """Validate the addresses and ports of an Endpoints object.

    Only default/kubernetes may have loopback addresses, because a single-machine cluster may serve
    its API on loopback alone.
    """
    allow_loopback = (item.metadata.namespace, item.metadata.name) == _API_SERVICE
    for index, subset in enumerate(item.subsets):
        subset_path = f"subsets[{index}]"
        if not subset.addresses and not subset.notReadyAddresses:
            errors.required(subset_path, "must specify `addresses` or `notReadyAddresses`")
        for field in ("addresses", "notReadyAddresses"):
            for number, address in enumerate(getattr(subset, field)):
                _address(
                    address,
                    f"{subset_path}.{field}[{number}]",
                    errors,
                    allow_loopback=allow_loopback,
                )
        for number, port in enumerate(subset.ports):
            port_path = f"{subset_path}.ports[{number}]"
            if port.name:
                errors.rule(f"{port_path}.name", port.name, names.label(port.name))
            elif len(subset.ports) > 1:
                errors.required(f"{port_path}.name")
            if problem := names.port(port.port):
                errors.invalid(f"{port_path}.port", port.port, problem)
            errors.one_of(f"{port_path}.protocol", port.protocol, PROTOCOLS)
            if port.HasField("appProtocol"):
                protocol_problem = names.qualified(port.appProtocol)
                errors.rule(f"{port_path}.appProtocol", port.appProtocol, protocol_problem)


def _address(
    address: core.EndpointAddress, path: str, errors: FieldErrors, *, allow_loopback: bool
) -> None:
    if address.hostname:
        errors.rule(f"{path}.hostname", address.hostname, names.label(address.hostname))
    if address.HasField("nodeName"):
        errors.rule(f"{path}.nodeName", address.nodeName, names.subdomain(address.nodeName))
    validate_ip(address.ip, f"{path}.ip", errors, allow_loopback=allow_loopback)


def validate_ip(text: str, path: str, errors: FieldErrors, *, allow_loopback: bool = False) -> None:
    """Validate an address that traffic is sent to, as Kubernetes' ValidateEndpointIP does."""
    errors.rule(path, text, endpoint_ip(text, allow_loopback=allow_loopback))


@sized_cache(4096)
def endpoint_ip(text: str, *, allow_loopback: bool = False) -> str:
    """Return why traffic may not be sent to an address, or "" if it may."""
    if problem := names.unmapped_ip(text):
        return problem
    ip = ipaddress.ip_address(text)
    if ip.is_unspecified:
        return f"may not be unspecified ({text})"
    if ip.is_loopback and not allow_loopback:
        return "may not be in the loopback range (127.0.0.0/8, ::1/128)"
    if ip.is_link_local:
        return "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
    # The low half of the second byte of an IPv6 multicast address is its scope.
    if ip in _LINK_LOCAL_GROUPS or (ip.version == 6 and ip.is_multicast and ip.packed[1] & 15 == 2):
        return "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"
    return ""


def validate(item: discovery.EndpointSlice, errors: FieldErrors) -> None:
    """Validate an EndpointSlice."""
    errors.one_of("addressType", item.addressType, ADDRESS_TYPES)
    if len(item.endpoints) > ENDPOINTS_MAX:
        detail = f"must have at most {ENDPOINTS_MAX} items"
        errors.invalid("endpoints", len(item.endpoints), detail)
    else:
        _endpoints(item, errors)
    if len(item.ports) > PORTS_MAX:
        errors.invalid("ports", len(item.ports), f"must have at most {PORTS_MAX} items")
    else:
        _ports(item.ports, errors)


def validate_update(
    old: discovery.EndpointSlice, new: discovery.EndpointSlice, errors: FieldErrors
) -> None:
    """Reject changes to an EndpointSlice's address type."""
    if old.addressType != new.addressType:
        errors.invalid("addressType", new.addressType, IMMUTABLE)


def _endpoints(item: discovery.EndpointSlice, errors: FieldErrors) -> None:
    rule = _ADDRESS_RULES.get(item.addressType, names.ip)
    service = (item.metadata.namespace, item.metadata.labels.get(_SERVICE_NAME))
    for index, endpoint in enumerate(item.endpoints):
        path = f"endpoints[{index}]"
        if not endpoint.addresses:
            errors.required(f"{path}.addresses", "must contain at least 1 address")
        elif len(endpoint.addresses) > ADDRESSES_MAX:
            detail = f"must have at most {ADDRESSES_MAX} items"
            errors.invalid(f"{path}.addresses", len(endpoint.addresses), detail)
        for number, address in enumerate(endpoint.addresses):
            problem = rule(address)
            if not problem and item.addressType != "FQDN":
                problem = endpoint_ip(address, allow_loopback=service == _API_SERVICE)
            if problem:
                errors.invalid(f"{path}.addresses[{number}]", address, problem)
        if endpoint.hostname and (problem := names.label(endpoint.hostname)):
            errors.invalid(f"{path}.hostname", endpoint.hostname, problem)
        if endpoint.nodeName and (problem := names.subdomain(endpoint.nodeName)):
            errors.invalid(f"{path}.nodeName", endpoint.nodeName, problem)
        if endpoint.HasField("hints"):
            _hints(endpoint.hints, f"{path}.hints", errors)


def _hints(hints: discovery.EndpointHints, path: str, errors: FieldErrors) -> None:
    for field, rule in (("forZones", names.label_value), ("forNodes", names.subdomain)):
        hinted = [hint.name for hint in getattr(hints, field)]
        if len(hinted) > HINTS_MAX:
            errors.too_many(f"{path}.{field}", len(hinted), HINTS_MAX)
            return
        for index, name in enumerate(hinted):
            name_path = f"{path}.{field}[{index}].name"
            if name in hinted[:index]:
                errors.duplicate(name_path, name)
            if problem := rule(name):
                errors.invalid(name_path, name, problem)


def _ports(ports: Iterable[discovery.EndpointPort], errors: FieldErrors) -> None:
    seen: set[str] = set()
    for index, port in enumerate(ports):
        path = f"ports[{index}]"
        if port.name:
            errors.rule(f"{path}.name", port.name, names.label(port.name))
        if port.name in seen:
            errors.duplicate(f"{path}.name", port.name)
        seen.add(port.name)
        errors.one_of(f"{path}.protocol", port.protocol, PROTOCOLS)
        if port.HasField("port"):
            problem = names.port(port.port)
            if problem:
                errors.invalid(f"{path}.port", port.port, problem)
