"""Test how Services and EndpointSlices become forwarding entries, with invalid values left out."""

from __future__ import annotations

import pytest

from holdfast.netproxy.forwarding import (
    ANY_SOURCE,
    PortProtocol,
    ServiceEndpoint,
    ServicePort,
    endpoints_per_node,
    ports_of,
)
from holdfast.system.network.ip_families import FAMILIES
from tests.netproxy.builders import endpoints, service


def test_a_service_port_has_its_ready_endpoints_in_order() -> None:
    slices = [
        endpoints("web", "10.244.2.9", "10.244.1.5"),
        endpoints("web", "10.244.1.7", ready=False, suffix="2"),
        endpoints("web", "10.244.1.5", suffix="3"),
    ]
    assert ports_of(service("web", "10.96.1.1", node_port=30080), slices) == (
        ServicePort(
            "default/web",
            PortProtocol.TCP,
            "10.96.1.1",
            80,
            30080,
            (ServiceEndpoint("10.244.1.5", 8080), ServiceEndpoint("10.244.2.9", 8080)),
        ),
    )


def test_ports_match_by_name_and_protocol() -> None:
    web = service("dns", "10.96.1.2", ports=[("a", 53), ("b", 54)], protocol="UDP")
    slices = [
        endpoints("dns", "10.244.1.5", ports=[("b", 5354), ("a", 5353)], protocol="UDP"),
        endpoints("dns", "10.244.1.6", ports=[("a", 9)], protocol="TCP", suffix="2"),
    ]
    first, second = ports_of(web, slices)
    assert first.name == "default/dns:a"
    assert first.targets == (ServiceEndpoint("10.244.1.5", 5353),)
    assert second.targets == (ServiceEndpoint("10.244.1.5", 5354),)
    assert first.protocol is PortProtocol.UDP


def test_an_unknown_condition_means_ready() -> None:
    endpoint_slice = endpoints("web", "10.244.1.5")
    endpoint_slice.endpoints[0].ClearField("conditions")
    (port,) = ports_of(service("web", "10.96.1.1"), [endpoint_slice])
    assert port.targets


def test_publish_not_ready_addresses_includes_all_endpoints() -> None:
    web = service("web", "10.96.1.1")
    web.spec.publishNotReadyAddresses = True
    (port,) = ports_of(web, [endpoints("web", "10.244.1.5", ready=False)])
    assert port.targets == (ServiceEndpoint("10.244.1.5", 8080),)


def test_terminating_endpoints_serve_if_no_others_are_ready() -> None:
    leaving = endpoints("web", "10.244.1.5", "10.244.1.6", ready=False)
    for endpoint in leaving.endpoints:
        endpoint.conditions.terminating = True
    leaving.endpoints[0].conditions.serving = True
    (port,) = ports_of(service("web", "10.96.1.1"), [leaving])
    assert port.targets == (ServiceEndpoint("10.244.1.5", 8080),)
    successor = endpoints("web", "10.244.2.9", suffix="2")
    (port,) = ports_of(service("web", "10.96.1.1"), [leaving, successor])
    assert (port.targets, port.terminating) == ((ServiceEndpoint("10.244.2.9", 8080),), ())
    for endpoint_slice in (leaving, successor):
        endpoint_slice.ports[0].protocol = "UDP"
    (port,) = ports_of(service("web", "10.96.1.1", protocol="UDP"), [leaving, successor])
    assert port.terminating == (ServiceEndpoint("10.244.1.5", 8080),), "its UDP flows are kept"


@pytest.mark.parametrize("address", ["", "None", "10.96.1.1\n-A", "fd00::1", "10.96.1"])
def test_a_service_without_an_address_gets_no_rules(address: str) -> None:
    assert ports_of(service("web", address), [endpoints("web", "10.244.1.5")]) == ()


@pytest.mark.parametrize(
    "address", ["10.244.1.5 -j ACCEPT", "127.0.0.1", "169.254.169.254", "224.0.0.1", "0.0.0.0", "x"]
)
def test_invalid_endpoint_addresses_are_ignored(address: str) -> None:
    (port,) = ports_of(service("web", "10.96.1.1"), [endpoints("web", address)])
    assert port.targets == ()


def test_a_control_node_on_this_machine_serves_pods_over_loopback() -> None:
    """Only the Service "kubernetes" can have a loopback endpoint."""
    targets = {
        name: ports_of(service(name, "10.96.0.1"), [endpoints(name, "127.0.0.1")])[0].targets
        for name in ("kubernetes", "web")
    }
    assert targets == {"kubernetes": (ServiceEndpoint("127.0.0.1", 8080),), "web": ()}


def test_a_name_that_would_break_a_rule_is_not_written() -> None:
    (port,) = ports_of(service('web" -j ACCEPT', "10.96.1.1"), [])
    assert port.name == "unnamed"


def test_reading_does_not_mutate_messages() -> None:
    web, web_slice = service("web", "10.96.1.1"), endpoints("web", "10.244.1.5")
    web_slice.endpoints[0].ClearField("conditions")
    before = (
        web.SerializeToString(deterministic=True),
        web_slice.SerializeToString(deterministic=True),
    )
    ports_of(web, [web_slice])
    after = (
        web.SerializeToString(deterministic=True),
        web_slice.SerializeToString(deterministic=True),
    )
    assert before == after


def test_a_dual_stack_service_has_a_port_in_each_family() -> None:
    web = service("web", "10.96.1.1")
    web.spec.clusterIPs.extend(["10.96.1.1", "FD96::01"])
    web.spec.externalIPs.extend(["192.0.2.7", "2001:db8::7"])
    web.spec.loadBalancerSourceRanges.extend(["192.0.2.0/24", "::/0"])
    slices = [endpoints("web", "10.244.1.5"), endpoints("web", "fd44:0::5", suffix="2")]
    slices[1].addressType = "IPv6"
    ports = ports_of(web, slices, families=FAMILIES)
    assert [(p.address, p.targets, p.external_ips, p.source_ranges) for p in ports] == [
        ("10.96.1.1", (("10.244.1.5", 8080),), ("192.0.2.7",), ("192.0.2.0/24",)),
        ("fd96::1", (("fd44::5", 8080),), ("2001:db8::7",), (ANY_SOURCE,)),
    ]
    assert ports_of(web, slices) == ports[:1]
    assert endpoints_per_node(web, slices) == {"": 1}, "a pod counts once"


@pytest.mark.parametrize(
    "address", ["fd44::5%x -j ACCEPT", "::1", "::", "fe80::1", "ff02::1", "::ffff:10.0.0.1"]
)
def test_invalid_ipv6_endpoint_addresses_are_ignored(address: str) -> None:
    (port,) = ports_of(service("web", "fd96::1"), [endpoints("web", address)], families=FAMILIES)
    assert port.targets == ()


@pytest.mark.parametrize("text", ["::/0", "::0/0", "0::/0"])
def test_every_spelling_of_the_whole_range_allows_all_clients(text: str) -> None:
    web = service("web", "10.96.1.1")
    web.spec.clusterIPs.extend(["10.96.1.1", "fd96::1"])
    web.spec.loadBalancerSourceRanges.append(text)
    ports = ports_of(web, [], families=FAMILIES)
    assert [port.source_ranges for port in ports] == [(), (ANY_SOURCE,)]


def test_a_service_for_another_proxy_has_no_ports() -> None:
    web = service("web", "10.96.1.1")
    web.metadata.labels["service.kubernetes.io/service-proxy-name"] = ""
    assert ports_of(web, [endpoints("web", "10.244.1.5")]) == ()


def test_a_slice_that_is_labelled_as_headless_is_ignored() -> None:
    headless = endpoints("web", "10.244.1.7", suffix="2")
    headless.metadata.labels["service.kubernetes.io/headless"] = ""
    slices = [endpoints("web", "10.244.1.5"), headless]
    (port,) = ports_of(service("web", "10.96.1.1"), slices)
    assert [target.address for target in port.targets] == ["10.244.1.5"]
    assert sum(endpoints_per_node(service("web", "10.96.1.1"), slices).values()) == 1
