"""Test which machines forward the ports of the classes in `api.objects.machine_ports`, and how."""

from __future__ import annotations

import socket

import pytest

from holdfast.api.objects import machine_ports
from holdfast.api.objects.port_grants import HostPortKey
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES, ProxyState
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.forwarding import ConnectionHold, Forwarding, ServicePort
from holdfast.netproxy.port_sockets import PortSockets
from tests.netproxy.builders import SITE, being_replaced, endpoints, of_application, service
from tests.netproxy.iptables.examples import NODE, OUTSIDE, applied, trace_packet
from tests.support.packet_trace import Packet

PODS = {"n1": "10.244.1.2", "n2": "10.244.2.2"}


def state_on(node: str, machines: list[str], pods: list[str], *, allowed: int = 80) -> ProxyState:
    state = ProxyState(DnsZone("cluster.local", (SITE.service_cidr,), SITE.dns_address), node)
    published = of_application(service("web", "10.96.1.9"))
    published.spec.type, published.spec.publishNotReadyAddresses = "LoadBalancer", True
    published.spec.loadBalancerClass = machine_ports.ONE_MACHINE
    for name in machines:
        machine = published.status.loadBalancer.ingress.add(hostname=name, ip="192.0.2.1")
        machine.ipMode = "Proxy"
        machine.ports.add(port=allowed, protocol="TCP")
    part = endpoints("web", *map(PODS.get, pods))
    for endpoint, name in zip(part.endpoints, pods, strict=True):
        endpoint.nodeName = name
    state.put(SERVICES, published)
    state.put(ENDPOINT_SLICES, part)
    return state


def port_of(state: ProxyState) -> ServicePort:
    (port,) = state.ports
    return port


@pytest.mark.parametrize(
    ("node", "allowed", "number"), [("n1", 80, 80), ("n2", 80, 0), ("n1", 81, 0)]
)
def test_a_port_opens_only_where_the_status_allows_it(node, allowed, number):
    port = port_of(state_on(node, ["n1"], ["n2"], allowed=allowed))
    assert (port.node_port, port.load_balancer_ips) == (number, ())


@pytest.mark.parametrize(
    ("machines", "pods", "local"),
    [
        (["n1"], ["n1"], (("10.244.1.2", 8080),)),
        (["n1", "n2"], ["n1", "n2"], (("10.244.1.2", 8080),)),
        (["n1"], ["n1", "n2"], None),
        (["n1", "n2"], ["n2"], None),
    ],
)
def test_clients_keep_their_address_unless_a_replica_needs_forwarding(machines, pods, local):
    port = port_of(state_on("n1", machines, pods))
    assert (port.local_targets, len(port.targets)) == (local, len(pods))


def test_a_pod_that_does_not_serve_yet_gets_no_connection_beside_one_that_does():
    state, starting = state_on("n1", ["n1"], ["n1"]), endpoints("web", "10.244.1.3", suffix="2")
    starting.endpoints[0].conditions.serving = False
    state.put(ENDPOINT_SLICES, starting)
    assert port_of(state).targets == (("10.244.1.2", 8080),)
    state.put(ENDPOINT_SLICES, being_replaced(endpoints("web", PODS["n1"])))
    assert (port_of(state).hold, port_of(state).targets) == (ConnectionHold.HOLDING, ())


@pytest.mark.parametrize(("pod", "is_masqueraded"), [("n1", False), ("n2", True)])
async def test_the_rules_lead_an_outside_client_to_the_pod(pod, is_masqueraded):
    rules = await applied(Forwarding(SITE, state_on("n1", ["n1"], [pod]).ports))
    (outcome,) = trace_packet(rules, Packet(OUTSIDE, NODE[0], "tcp", 80))
    assert (outcome.destination, outcome.masqueraded) == ((PODS[pod], 8080), is_masqueraded)


def test_a_busy_port_is_not_forwarded_until_it_is_free():
    state = state_on("n1", ["n1"], ["n1"])
    assert state.set_busy_ports(state.machine_ports)
    assert port_of(state).node_port == 0
    assert state.set_busy_ports(frozenset())
    assert port_of(state).node_port == 80


@pytest.mark.parametrize(
    ("protocol", "kind"), [("TCP", socket.SOCK_STREAM), ("UDP", socket.SOCK_DGRAM)]
)
def test_whoever_binds_a_port_first_has_it(protocol, kind):
    sockets = PortSockets()
    with socket.socket(socket.AF_INET, kind) as program:
        program.bind(("127.0.0.1", 0))
        address = program.getsockname()
        ports = {HostPortKey(protocol, address[1])}
        assert sockets.hold(ports) == ports
    assert sockets.hold(ports) == set()
    with socket.socket(socket.AF_INET, kind) as later:
        with pytest.raises(OSError, match="already in use"):
            later.bind(address)
        sockets.hold(set())
        later.bind(address)
