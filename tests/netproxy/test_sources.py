"""Test whom a closed network admits, and the iptables rules for many nodes."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from holdfast.api.objects.network_access import NETWORKS
from holdfast.api.objects.node_network import NAT_ADDRESS, REPORT, NetworkReport
from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
from holdfast.netproxy import sources
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES, ProxyState
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.forwarding import ports_of
from holdfast.netproxy.iptables import source_rules
from holdfast.netproxy.iptables.rules import FILTER
from holdfast.netproxy.routes.rtnetlink import LinkAddress, RouteEntry
from holdfast.netproxy.sources import AllowedSources
from tests.netproxy.builders import SITE, cluster_network, endpoints, node, service
from tests.support.packet_trace import Packet, PacketAction, trace


def empty_state() -> ProxyState:
    return ProxyState(DnsZone("cluster.local", [SITE.cluster_cidr], SITE.dns_address), "n1")


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (("",), None),
        (("Open", "192.0.2.0/24"), None),
        (("Closed", "0.0.0.0/1", "128.0.0.0/1"), None),
        (("Closed", "::/0"), AllowedSources(("10.0.0.1",))),
        (("Closed", "192.0.2.7", "192.0.2.0/24"), AllowedSources(("10.0.0.1",), ("192.0.2.0/24",))),
    ],
)
def test_the_setting_applies_to_each_family(
    settings: tuple[str, ...], expected: AllowedSources | None
) -> None:
    network = cluster_network(*settings)
    assert sources.allowed_sources(network, ["10.0.0.1", "fd00::1"], "IPv4") == expected


def test_the_machines_are_nodes_control_nodes_and_peers_but_no_nat_router() -> None:
    state, member = empty_state(), node("n2", "10.244.2.0/24", "10.0.0.2")
    member.status.addresses.add(type="ExternalIP", address="203.0.113.2")
    member.metadata.annotations[NAT_ADDRESS] = "203.0.113.99"
    peer = PeerNode(spec={"member": "west", "addresses": ["10.1.0.1"], "routing": "External"})
    state.put(NODES, member)
    state.put("peernodes.holdfast.dev", peer)
    state.put(SERVICES, service("kubernetes", "10.96.0.1"))
    version = state.sources_version
    assert state.put(ENDPOINT_SLICES, endpoints("kubernetes", "10.0.0.100"))
    assert state.sources_version > version
    assert state.machine_addresses() == {"10.0.0.2", "203.0.113.2", "10.1.0.1", "10.0.0.100"}

    versions = state.nodes_version, state.sources_version
    report = NetworkReport(other_addresses=("10.0.0.22", "0.0.0.0", "} flush ruleset"))
    member.metadata.annotations[REPORT] = report.encode()
    assert state.put(NODES, member)
    assert (state.nodes_version, state.sources_version) == (versions[0], versions[1] + 1)
    assert len(state.machine_addresses() - {"10.0.0.22"}) == len(state.machine_addresses()) - 1 == 4
    state.drop(NODES, member)
    assert state.machine_addresses() == {"10.1.0.1", "10.0.0.100"}


@pytest.mark.parametrize(("access", "is_saved"), [("", False), ("Closed", True)])
def test_a_snapshot_has_the_network_once_it_is_closed(access: str, is_saved: bool) -> None:
    state = empty_state()
    assert state.put(NETWORKS, cluster_network(access))
    assert (NETWORKS in state.encoded()) == is_saved


def test_a_node_reports_the_other_addresses_of_its_uplinks() -> None:
    addresses = {
        1: ["127.0.0.1", "10.96.0.10"],
        2: ["203.0.113.5", "2001:db8::5"],
        3: ["10.0.0.7", "10.0.0.1"],
        4: ["172.17.0.1"],
        5: ["10.244.1.0"],
    }
    entries = [LinkAddress(link, ip, 24) for link, ips in addresses.items() for ip in ips]
    routes = [
        RouteEntry("0.0.0.0/0", 3, "203.0.113.1", 2),
        RouteEntry("172.17.0.0/16", 2, "", 4),
        RouteEntry("10.244.2.0/24", 72, "10.244.2.0", 5),
    ]
    outgoing = sources.outgoing_addresses(entries, routes, ["10.0.0.1"])
    own, ranges = node("n1", SITE.pod_cidr, "10.0.0.1"), (SITE.cluster_cidr, SITE.service_cidr)
    assert sources.other_addresses(own, outgoing, ranges) == ("10.0.0.7", "203.0.113.5")


@pytest.mark.parametrize(
    ("is_gateway", "ingress", "is_private"),
    [
        (False, [], False),
        (True, [], True),
        (True, [{"ip": "192.0.2.1"}], True),
        (True, [{"ip": "192.0.2.1", "ipMode": "Proxy"}], False),
        (True, [{"hostname": "lb.example"}], False),
    ],
)
def test_the_gateways_node_ports_are_private_unless_a_providers_proxy_needs_them(
    is_gateway: bool, ingress: list[dict[str, str]], is_private: bool
) -> None:
    message = service("entrance", "10.96.1.1", node_port=30443)
    message.metadata.labels.update({SERVICE_LABEL: "Ingress"} if is_gateway else {})
    for entry in ingress:
        message.status.loadBalancer.ingress.add(**entry)
    assert ports_of(message, [])[0].has_private_node_port == is_private


def source_chains(numbers: set[int]) -> dict[str, list[str]]:
    allowed = AllowedSources(tuple(str(IPv4Address(number)) for number in numbers))
    chains = source_rules.chains(FILTER, replace(SITE, allowed=allowed), [])
    return {name: list(lines) for name, lines in chains.items()}


@given(st.sets(st.integers(0, 2000) | st.integers(0, 1 << 27), max_size=90), st.integers(0, 2000))
def test_the_tree_of_chains_admits_exactly_the_machines(machines: set[int], other: int) -> None:
    jump = f"-j {source_rules.SOURCES}"
    tables = {
        "nat": {"PREROUTING": [], "POSTROUTING": []},
        FILTER: {"FORWARD": [jump], **source_chains(machines)},
    }
    for number in {other, *(each + step for each in sorted(machines)[::9] for step in (0, 1))}:
        packet = Packet(str(IPv4Address(number)), "10.244.1.2", "tcp", 80)
        (outcome,) = trace(tables, packet, made_here=False, addresses=[])
        assert (outcome.action is PacketAction.DELIVERED) == (number in machines)


@pytest.mark.parametrize("step", [1, 800_011])
def test_no_chain_grows_with_the_number_of_nodes(step: int) -> None:
    chains = source_chains({number * step for number in range(5000)})
    assert max(map(len, chains.values())) < 40
