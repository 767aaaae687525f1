"""Trace packets through the iptables rules to test load balancing, masquerading and rejection.

A trace returns each possible outcome of a packet with its probability. `made_here` means that a
process on the node sends the packet. Invariant I6 in docs/ARCHITECTURE.md requires that only ready
endpoints get new connections.
"""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.netproxy.forwarding import (
    Forwarding,
    PortProtocol,
    ServiceEndpoint,
    ServicePort,
    ports_of,
)
from holdfast.netproxy.iptables import chains
from tests.netproxy.builders import SITE, endpoints, service
from tests.netproxy.iptables.examples import (
    BALANCER,
    NODE,
    OUTSIDE,
    POD,
    applied,
    example_forwarding,
    trace_packet,
)
from tests.support.packet_trace import Packet, PacketAction, trace

WEB = {("10.244.1.5", 8080), ("10.244.1.6", 8080), ("10.244.2.7", 8080)}


@pytest.mark.parametrize(
    ("source", "destination", "port", "made_here", "masqueraded"),
    [
        (POD, "10.96.1.1", 80, False, False),
        (OUTSIDE, "10.96.1.1", 80, False, True),
        (NODE[0], "10.96.1.1", 80, True, True),
        (OUTSIDE, NODE[0], 30080, False, True),
        (POD, NODE[0], 30080, False, True),
        (NODE[0], NODE[0], 30080, True, True),
    ],
)
async def test_every_target_is_reached_evenly(
    source: str, destination: str, port: int, made_here: bool, masqueraded: bool
) -> None:
    packet = Packet(source, destination, "tcp", port)
    outcomes = trace_packet(await applied(example_forwarding()), packet, made_here=made_here)
    assert {outcome.destination for outcome in outcomes} == WEB
    assert all(outcome.action is PacketAction.DELIVERED for outcome in outcomes)
    assert all(outcome.probability == pytest.approx(1 / 3) for outcome in outcomes)
    assert all(outcome.masqueraded == masqueraded for outcome in outcomes)


async def test_a_pod_that_reaches_itself_is_masqueraded() -> None:
    outcomes = trace_packet(
        await applied(example_forwarding()), Packet("10.244.1.5", "10.96.1.1", "tcp", 80)
    )
    assert {outcome.destination[0]: outcome.masqueraded for outcome in outcomes} == {
        "10.244.1.5": True,
        "10.244.1.6": False,
        "10.244.2.7": False,
    }


@pytest.mark.parametrize("made_here", [True, False])
@pytest.mark.parametrize(
    ("destination", "protocol", "port"),
    [
        ("10.96.1.2", "tcp", 80),  # no ready endpoints
        ("10.96.1.1", "tcp", 81),  # no such port
        ("10.96.1.1", "udp", 80),  # no such protocol
        ("10.96.77.77", "tcp", 80),  # no such service
        (NODE[0], "tcp", 30081),  # a node port without endpoints
    ],
)
async def test_unserved_addresses_and_ports_are_rejected(
    made_here: bool, destination: str, protocol: str, port: int
) -> None:
    source = NODE[0] if made_here else POD
    packet = Packet(source, destination, protocol, port)
    (outcome,) = trace_packet(await applied(example_forwarding()), packet, made_here=made_here)
    assert outcome.action is PacketAction.REJECTED


async def test_trace_shows_why_a_packet_was_rejected() -> None:
    (outcome,) = trace_packet(
        await applied(example_forwarding()), Packet(POD, "10.96.1.2", "tcp", 80)
    )
    assert "default/empty has no ready endpoints" in outcome.path[-1]


async def test_localhost_has_node_ports_for_this_machine_only() -> None:
    fake = await applied(example_forwarding())
    from_node = trace_packet(fake, Packet("127.0.0.1", "127.0.0.1", "tcp", 30080), made_here=True)
    assert {outcome.destination for outcome in from_node} == WEB
    assert all(outcome.masqueraded for outcome in from_node), "pods cannot reply to 127.0.0.1"
    for source in (OUTSIDE, POD, "127.0.0.9"):
        for port in (30080, 30081, 22):
            (outcome,) = trace_packet(fake, Packet(source, "127.0.0.1", "tcp", port))
            assert (outcome.action, outcome.destination) == (
                PacketAction.DROPPED,
                ("127.0.0.1", port),
            )
    reply = Packet("10.244.2.7", "127.0.0.1", "tcp", 40000, state="ESTABLISHED")
    (reply_outcome,) = trace_packet(fake, reply)
    assert reply_outcome.action is PacketAction.DELIVERED


@pytest.mark.parametrize(
    ("source", "made_here", "served"),
    [(OUTSIDE, False, True), ("203.0.113.9", False, False), (NODE[0], True, True)],
)
async def test_load_balancer_source_ranges_are_enforced(
    source: str, made_here: bool, served: bool
) -> None:
    fake = await applied(example_forwarding())
    outcomes = trace_packet(fake, Packet(source, BALANCER, "tcp", 443), made_here=made_here)
    if served:
        assert {outcome.destination for outcome in outcomes} == {
            ("10.244.1.5", 8080),
            ("10.244.2.7", 8080),
        }
        assert all(outcome.masqueraded for outcome in outcomes)
    else:
        assert [outcome.action for outcome in outcomes] == [PacketAction.REJECTED]
        assert "does not serve this client" in outcomes[0].path[-1]
    (other_port,) = trace_packet(fake, Packet(source, BALANCER, "tcp", 22), made_here=made_here)
    assert other_port.action is PacketAction.DELIVERED, "the address may also belong to a host"


@pytest.mark.parametrize(
    ("source", "made_here", "reached", "masqueraded"),
    [
        (OUTSIDE, False, {"10.244.1.5"}, False),  # The source address is preserved.
        ("10.244.9.1", False, {"10.244.1.5"}, False),  # A pod on another node.
        (POD, False, {"10.244.1.5", "10.244.2.7"}, False),
        (NODE[0], True, {"10.244.1.5", "10.244.2.7"}, True),
        ("127.0.0.1", True, {"10.244.1.5", "10.244.2.7"}, True),
    ],
)
async def test_external_traffic_policy_local(
    source: str, made_here: bool, reached: set[str], masqueraded: bool
) -> None:
    """With externalTrafficPolicy Local, external clients reach only endpoints on the same node."""
    targets = ServiceEndpoint("10.244.1.5", 8080), ServiceEndpoint("10.244.2.7", 8080)
    web = ServicePort("default/web", PortProtocol.TCP, "10.96.1.1", 80, 30080, targets, (BALANCER,))
    fake = await applied(Forwarding(SITE, (replace(web, local_targets=targets[:1]),)))
    for destination, port in ((NODE[0], 30080), (BALANCER, 80)):
        packet = Packet(source, destination, "tcp", port)
        outcomes = trace_packet(fake, packet, made_here=made_here)
        assert {outcome.destination[0] for outcome in outcomes} == reached
        assert all(outcome.masqueraded == masqueraded for outcome in outcomes)
        assert sum(outcome.probability for outcome in outcomes) == pytest.approx(1.0)
    no_local = await applied(Forwarding(SITE, (replace(web, local_targets=()),)))
    for destination, port in ((NODE[0], 30080), (BALANCER, 80)):
        outcomes = trace_packet(no_local, Packet(OUTSIDE, destination, "tcp", port))
        assert [outcome.action for outcome in outcomes] == [PacketAction.DROPPED]


@pytest.mark.parametrize("protocol", ["udp", "tcp"])
@pytest.mark.parametrize(("source", "made_here"), [(POD, False), (NODE[0], True)])
@pytest.mark.parametrize("pods", [(), ("10.244.2.53",)])
async def test_dns_of_this_machine_is_left_alone(
    protocol: str, source: str, made_here: bool, pods: tuple[str, ...]
) -> None:
    kube_dns = service("kube-dns", "10.96.0.10", ports=[("", 53)], protocol=protocol.upper())
    ports = ports_of(kube_dns, [endpoints("kube-dns", *pods, protocol=protocol.upper())])
    forwarding = example_forwarding()
    fake = await applied(replace(forwarding, ports=(*forwarding.ports, *ports)))
    packet = Packet(source, "10.96.0.10", protocol, 53)
    (outcome,) = trace_packet(fake, packet, made_here=made_here)
    assert (outcome.action, outcome.masqueraded) == (PacketAction.DELIVERED, False)
    assert outcome.destination == ("10.96.0.10", 53)


async def test_pod_traffic_is_masqueraded_only_outside_the_cluster() -> None:
    fake = await applied(example_forwarding())
    (inside,) = trace_packet(fake, Packet(POD, "10.244.2.9", "tcp", 80))
    (outside,) = trace_packet(fake, Packet(POD, "1.1.1.1", "tcp", 443))
    assert (inside.masqueraded, outside.masqueraded) == (False, True)


async def test_gateway_masquerades_only_outbound_node_traffic() -> None:
    site = replace(SITE, pod_cidr="", gateway_for=("10.89.0.11", "10.89.0.12"))
    fake = await applied(Forwarding(site))
    (between,) = trace_packet(fake, Packet("10.89.0.11", "10.89.0.12", "tcp", 80))
    (out,) = trace_packet(fake, Packet("10.89.0.11", "1.1.1.1", "tcp", 443))
    assert (between.masqueraded, out.masqueraded) == (False, True)
    assert any(step.endswith("-j ACCEPT") for step in between.path)


async def test_invalid_conntrack_state_is_dropped() -> None:
    packet = Packet("10.244.1.5", POD, "tcp", 4711, state="INVALID")
    (outcome,) = trace_packet(await applied(example_forwarding()), packet)
    assert outcome.action is PacketAction.DROPPED


@given(
    counts=st.lists(st.integers(0, 9), min_size=1, max_size=12),
    source=st.sampled_from([POD, OUTSIDE, "10.244.9.1"]),
)
def test_only_ready_endpoints_evenly_at_any_size(counts: list[int], source: str) -> None:
    """Check I6 for Services with any number of endpoints."""
    ports: list[ServicePort] = []
    for number, count in enumerate(counts):
        name, address = f"s{number}", f"10.96.{number * 20}.{number + 1}"
        ready = endpoints(name, *(f"10.244.{number}.{host + 1}" for host in range(count)))
        not_ready = endpoints(name, f"10.244.{number}.99", ready=False, suffix="2")
        ports += ports_of(service(name, address), [not_ready, ready])
    tables = {
        table: {name: list(lines) for name, lines in {**content.chains, **content.jumps}.items()}
        for table, content in chains.build_tables(Forwarding(SITE, tuple(ports))).items()
    }
    tables["nat"].setdefault("POSTROUTING", [])
    for port in ports:
        packet = Packet(source, port.address, "tcp", port.port)
        outcomes = trace(tables, packet, made_here=False, addresses=NODE)
        assert sum(outcome.probability for outcome in outcomes) == pytest.approx(1.0)
        if port.targets:
            assert {outcome.destination for outcome in outcomes} == set(port.targets)
            for outcome in outcomes:
                assert outcome.probability == pytest.approx(1 / len(port.targets), abs=1e-6)
        else:
            assert [outcome.action for outcome in outcomes] == [PacketAction.REJECTED]


@pytest.mark.parametrize(("source", "made_here"), [(POD, False), (NODE[0], True)])
async def test_an_address_of_another_range_is_served_alike(source: str, made_here: bool) -> None:
    ports = ports_of(service("web", "10.97.0.5"), [endpoints("web", "10.244.2.7")])
    fake = await applied(Forwarding(SITE, ports))
    served, closed, foreign = (
        trace_packet(fake, Packet(source, address, "tcp", port), made_here=made_here)[0]
        for address, port in (("10.97.0.5", 80), ("10.97.0.5", 81), ("10.97.0.6", 80))
    )
    assert (served.destination, served.masqueraded) == (("10.244.2.7", 8080), made_here)
    assert (closed.action, foreign.action) == (PacketAction.REJECTED, PacketAction.DELIVERED)
