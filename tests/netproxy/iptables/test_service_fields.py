"""Trace packets for internalTrafficPolicy, topology hints, external IPs and SCTP.

The traced node is "n1" in the zone "a". Endpoint 10.244.N.x runs on the node "nN".
"""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects.topology import ZONE_LABEL
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES, ProxyState
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.filters import FilterError
from holdfast.netproxy.forwarding import Forwarding, ports_of
from holdfast.netproxy.iptables.backend import PROBE_CHAIN, IptablesFilter
from tests.netproxy.builders import SITE, endpoints, node, service
from tests.netproxy.iptables.examples import NODE, OUTSIDE, POD, applied, trace_packet
from tests.support.fake_iptables import FakeIptables
from tests.support.packet_trace import Packet, PacketAction

LOCAL, SECOND, THIRD = "10.244.1.5", "10.244.2.5", "10.244.3.5"
CLUSTER_IP, EXTERNAL_IP = "10.96.1.1", "192.0.2.50"
TO_CLUSTER_IP = Packet(POD, CLUSTER_IP, "tcp", 80)
TO_EXTERNAL_IP = Packet(OUTSIDE, EXTERNAL_IP, "tcp", 80)


def _slice(*addresses: str) -> discovery.EndpointSlice:
    endpoint_slice = endpoints("web", *addresses)
    for endpoint in endpoint_slice.endpoints:
        endpoint.nodeName = f"n{endpoint.addresses[0].split('.')[2]}"
    return endpoint_slice


async def _results(
    web: core.Service, endpoint_slice: discovery.EndpointSlice, packet: Packet
) -> set[str]:
    """Return the addresses that the packet may be delivered to, or else what happens to it."""
    rules = await applied(Forwarding(SITE, ports_of(web, [endpoint_slice], "n1", "a")))
    return {
        outcome.destination[0] if outcome.action is PacketAction.DELIVERED else outcome.action
        for outcome in trace_packet(rules, packet)
    }


@pytest.mark.parametrize("cluster_ip", [CLUSTER_IP, "10.97.0.5"])
@pytest.mark.parametrize(
    ("addresses", "results"),
    [((LOCAL, SECOND), {LOCAL}), ((SECOND,), {"dropped"}), ((), {"rejected"})],
)
async def test_internal_policy_local_affects_only_the_cluster_ip(
    cluster_ip: str, addresses: tuple[str, ...], results: set[str]
) -> None:
    web = service("web", cluster_ip, node_port=30080)
    web.spec.internalTrafficPolicy = "Local"
    assert await _results(web, _slice(*addresses), Packet(POD, cluster_ip, "tcp", 80)) == results
    to_node_port = Packet(OUTSIDE, NODE[0], "tcp", 30080)
    assert await _results(web, _slice(*addresses), to_node_port) == set(addresses or ["rejected"])


async def test_internal_policy_local_falls_back_to_a_terminating_local_endpoint() -> None:
    web, endpoint_slice = service("web", CLUSTER_IP), _slice(LOCAL, SECOND)
    web.spec.internalTrafficPolicy = "Local"
    conditions = endpoint_slice.endpoints[0].conditions
    conditions.ready, conditions.serving, conditions.terminating = False, True, True
    assert await _results(web, endpoint_slice, TO_CLUSTER_IP) == {LOCAL}


@pytest.mark.parametrize(
    ("zones", "nodes", "local_is_ready", "results"),
    [
        ("aab", "123", True, {LOCAL}),
        ("aab", "123", False, {SECOND}),
        ("aab", "12-", True, {LOCAL, SECOND}),
        ("bab", "---", True, {SECOND}),
        ("aa-", "---", True, {LOCAL, SECOND, THIRD}),
        ("bbb", "---", True, {LOCAL, SECOND, THIRD}),
        ("abb", "123", False, {SECOND, THIRD}),
    ],
)
async def test_hints_prefer_the_node_then_the_zone(
    zones: str, nodes: str, local_is_ready: bool, results: set[str]
) -> None:
    """`zones` and `nodes` hold one character per endpoint: its hint, or "-" for none."""
    endpoint_slice = _slice(LOCAL, SECOND, THIRD)
    for endpoint, zone, number in zip(endpoint_slice.endpoints, zones, nodes, strict=True):
        if zone != "-":
            endpoint.hints.forZones.add(name=zone)
        if number != "-":
            endpoint.hints.forNodes.add(name=f"n{number}")
    if not local_is_ready:
        conditions = endpoint_slice.endpoints[0].conditions
        conditions.ready, conditions.serving, conditions.terminating = False, True, True
    assert await _results(service("web", CLUSTER_IP), endpoint_slice, TO_CLUSTER_IP) == results


def test_endpoints_follow_the_zone_label_of_the_node() -> None:
    state = ProxyState(DnsZone("cluster.local", (SITE.cluster_cidr,), SITE.dns_address), "n1")
    endpoint_slice = _slice(SECOND, THIRD)
    for endpoint, zone in zip(endpoint_slice.endpoints, "ab", strict=True):
        endpoint.hints.forZones.add(name=zone)
    state.put(SERVICES, service("web", CLUSTER_IP))
    state.put(ENDPOINT_SLICES, endpoint_slice)
    for zone, addresses in (("a", [SECOND]), ("b", [THIRD]), ("", [SECOND, THIRD])):
        own_node = node("n1", SITE.pod_cidr, NODE[0])
        own_node.metadata.labels[ZONE_LABEL] = zone
        assert state.put(NODES, own_node)
        assert [target.address for target in state.ports[0].targets] == addresses


@pytest.mark.parametrize(
    ("policy", "addresses", "results"),
    [
        ("Cluster", (LOCAL, SECOND), {LOCAL, SECOND}),
        ("Cluster", (), {"rejected"}),
        ("Cluster", (EXTERNAL_IP,), {EXTERNAL_IP}),
        ("Local", (LOCAL, SECOND), {LOCAL}),
        ("Local", (SECOND,), {"dropped"}),
    ],
)
async def test_external_ip_follows_the_external_policy(
    policy: str, addresses: tuple[str, ...], results: set[str]
) -> None:
    web, endpoint_slice = service("web", CLUSTER_IP), _slice(*addresses)
    web.spec.externalIPs.append(EXTERNAL_IP)
    web.spec.externalTrafficPolicy = policy
    endpoint_slice.ports[0].port = 80
    assert await _results(web, endpoint_slice, TO_EXTERNAL_IP) == results
    other_port = Packet(OUTSIDE, EXTERNAL_IP, "tcp", 22)
    assert await _results(web, endpoint_slice, other_port) == {EXTERNAL_IP}


class IptablesWithoutSctp(FakeIptables):
    """A kernel that lacks the SCTP match until `has_sctp` is set."""

    has_sctp = False

    async def restore(self, transaction: str) -> None:
        if "-m sctp" in transaction and not self.has_sctp:
            raise FilterError("Extension sctp revision 0 not supported, missing kernel module?")
        await super().restore(transaction)


async def test_kernel_without_the_sctp_match_keeps_the_other_rules() -> None:
    kernel = IptablesWithoutSctp()
    packet_filter = IptablesFilter(kernel)
    signalling = service("signalling", "10.96.1.2", protocol="SCTP")
    ports = ports_of(signalling, [endpoints("signalling", SECOND, protocol="SCTP")])
    wanted = Forwarding(SITE, ports + ports_of(service("web", CLUSTER_IP), [_slice(LOCAL)]))
    sctp = Packet(POD, "10.96.1.2", "sctp", 80)
    await packet_filter.apply(wanted)
    assert trace_packet(kernel, TO_CLUSTER_IP)[0].destination == (LOCAL, 8080)
    assert trace_packet(kernel, sctp)[0].action is PacketAction.REJECTED
    kernel.has_sctp = True
    packet_filter.forget()
    await packet_filter.apply(wanted)
    assert trace_packet(kernel, sctp)[0].destination == (SECOND, 8080)
    assert PROBE_CHAIN not in kernel.tables["filter"]
