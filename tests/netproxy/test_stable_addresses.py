"""Test the stable address of a headless Service: its endpoints, rules, DNS name and UDP flows."""

from __future__ import annotations

import pytest

from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects.service_proxy import HEADLESS_LABEL, PROXY_NAME_LABEL
from holdfast.netproxy import conntrack
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES, ProxyState
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.forwarding import Forwarding, ServicePort, ports_of
from tests.netproxy.builders import SITE, endpoints, service, stable_service
from tests.netproxy.iptables.examples import OUTSIDE, POD, applied, trace_packet
from tests.support.packet_trace import Packet, PacketAction

ADDRESS = "10.96.1.9"
READY, LEAVING, STARTING, STOPPED = (f"10.244.1.{number}" for number in range(2, 6))


def pods(*addresses: str) -> discovery.EndpointSlice:
    """Return the slice that the controller writes with publishNotReadyAddresses."""
    item = endpoints("db", *addresses, ports=())
    item.metadata.labels[HEADLESS_LABEL] = ""
    for address, endpoint in zip(addresses, item.endpoints, strict=True):
        endpoint.conditions.serving = address not in (STARTING, STOPPED)
        endpoint.conditions.terminating = address in (LEAVING, STOPPED)
    return item


def ports(*addresses: str) -> tuple[ServicePort, ...]:
    return ports_of(stable_service("db", ADDRESS), [pods(*addresses)])


def empty_state() -> ProxyState:
    return ProxyState(DnsZone("cluster.local", ("10.244.0.0/16", "10.96.0.0/16"), "10.96.0.10"))


def resolved(state: ProxyState, name: str = "db") -> list[str]:
    return [record.data for record in state.zone.find(f"{name}.default.svc.cluster.local").records]


@pytest.mark.parametrize(
    ("present", "chosen"),
    [
        ((READY, LEAVING, STARTING, STOPPED), [READY]),
        ((LEAVING, STARTING, STOPPED), [LEAVING]),
        ((STARTING, STOPPED), [STARTING]),
        ((STOPPED,), []),
    ],
)
def test_the_best_pods_get_the_connections(present: tuple[str, ...], chosen: list[str]) -> None:
    (port,) = ports(*present)
    assert [target.address for target in port.targets] == chosen


def test_pods_that_are_not_ready_must_be_published() -> None:
    private, item = stable_service("db", ADDRESS), pods(STARTING)
    private.spec.publishNotReadyAddresses = item.endpoints[0].conditions.ready = False
    assert ports_of(private, [item])[0].targets == ()


@pytest.mark.parametrize(("protocol", "port"), [("tcp", 5432), ("udp", 53), ("icmp", 0)])
@pytest.mark.parametrize(("source", "masqueraded"), [(POD, False), (READY, True), (OUTSIDE, True)])
async def test_only_the_address_is_translated(
    protocol: str, port: int, source: str, masqueraded: bool
) -> None:
    packet = Packet(source, ADDRESS, protocol, port)
    (outcome,) = trace_packet(await applied(Forwarding(SITE, ports(READY))), packet)
    assert (outcome.destination, outcome.masqueraded) == ((READY, port), masqueraded)
    (outcome,) = trace_packet(await applied(Forwarding(SITE, ports())), packet)
    assert outcome.action is PacketAction.REJECTED


def test_the_name_and_its_aliases_keep_the_address_whatever_the_pods_do() -> None:
    state, db = empty_state(), stable_service("db", ADDRESS)
    db.metadata.annotations["holdfast.dev/dns-aliases"] = "shop_db"
    state.put(SERVICES, db)
    for present in ((), (STARTING,), (READY, LEAVING)):
        state.put(ENDPOINT_SLICES, pods(*present))
        assert resolved(state) == resolved(state, "shop_db") == [ADDRESS]
    assert resolved(state, "10-244-1-2.db") == [READY]


def test_a_name_in_use_changes_only_once_the_rules_are_applied() -> None:
    state = empty_state()
    state.put(SERVICES, service("db", "None", ports=()))
    state.put(ENDPOINT_SLICES, pods(READY))
    earlier_sync = state.unapplied()
    assert state.put(SERVICES, stable_service("db", ADDRESS))
    state.mark_applied(earlier_sync)
    assert resolved(state) == [READY]
    version = state.zone.version
    state.mark_applied(state.unapplied())
    assert (resolved(state), state.unapplied()) == ([ADDRESS], {})
    assert state.zone.version > version


def test_an_address_that_is_not_forwarded_is_not_in_dns() -> None:
    state, db = empty_state(), stable_service("db", ADDRESS)
    db.metadata.labels[PROXY_NAME_LABEL] = "other"
    state.put(SERVICES, db)
    state.put(ENDPOINT_SLICES, pods(READY))
    assert (resolved(state), state.ports) == ([READY], ())


def test_udp_flows_of_all_ports_stay_until_their_pod_stops_serving() -> None:
    assert conntrack.stale_udp_flows(ports(LEAVING), ports(LEAVING, READY)) == []
    (flow,) = conntrack.stale_udp_flows(ports(LEAVING, READY), ports(READY))
    assert (
        " ".join(flow.command) == f"conntrack -D -p udp --orig-dst {ADDRESS} --reply-src {LEAVING}"
    )


def test_a_restarted_proxy_deletes_only_the_flows_that_miss_the_pods() -> None:
    listing = "\n".join(
        f"udp 17 9 src={POD} dst={ADDRESS} sport=1 dport=53 src={pod} dst={POD} sport=53 dport=1 "
        for pod in (READY, STOPPED)
    )
    flows = conntrack.flows_in(listing, conntrack.stale_udp_flows((), ports(READY)))
    assert flows == [conntrack.UdpFlow(ADDRESS, 53, STOPPED, 53)]


def test_connections_to_a_dead_node_are_forgotten() -> None:
    dead = [SITE.pod_cidr]
    assert list(map(str, conntrack.networks_to_flush(ports(READY), ports(), dead, dead))) == dead
