"""Test the endpoints of Services that have IPv6 addresses."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules import endpoints as rules
from holdfast.control.cluster.api_endpoints import build_slices, rest_servers
from holdfast.control.controllers.endpointslice import members
from holdfast.control.controllers.endpointslice.controller import desired_endpoints


@pytest.mark.parametrize(
    ("families", "ips", "expected"),
    [
        (["IPv4", "IPv6"], ["10.0.0.1", "FD00::1"], {"IPv4": "10.0.0.1", "IPv6": "fd00::1"}),
        (["IPv6"], ["10.0.0.1", "fd00::1"], {"IPv6": "fd00::1"}),
        (["IPv6"], ["10.0.0.1"], {}),
        (["IPv4"], ["127.0.0.1"], {}),
    ],
)
def test_endpoints_have_the_families_of_the_service(
    families: list[str], ips: list[str], expected: dict[str, str]
) -> None:
    status = core.PodStatus(podIP=ips[0], podIPs=[core.PodIP(ip=ip) for ip in ips])
    member = members.from_pod(core.Pod(status=status))
    assert member is not None
    desired = desired_endpoints(core.Service(spec=core.ServiceSpec(ipFamilies=families)), [member])
    assert {group.family: rows[""].address for group, rows in desired.items()} == expected


@pytest.mark.parametrize(
    ("family", "address", "message"),
    [
        ("IPv6", "10.0.0.1", "must be an IPv6 address"),
        ("IPv6", "FD00::1", "canonical form"),
        ("IPv6", "::1", "loopback"),
        ("IPv6", "ff02::1", "link-local multicast"),
        ("IPv4", "169.254.0.1", "link-local range"),
    ],
)
def test_invalid_slice_addresses(family: str, address: str, message: str) -> None:
    errors, endpoint = FieldErrors(), discovery.Endpoint(addresses=[address])
    rules.validate(discovery.EndpointSlice(addressType=family, endpoints=[endpoint]), errors)
    (error,) = errors
    assert message in error.message


def test_kubernetes_service_uses_the_listeners_of_its_family() -> None:
    servers = rest_servers(["10.0.0.1:6444", "[fd00::1]:6444"], None, "IPv6")
    desired_slice = build_slices(servers)["kubernetes"]
    assert desired_slice.addressType == "IPv6"
    assert [endpoint.addresses[0] for endpoint in desired_slice.endpoints] == ["fd00::1"]
