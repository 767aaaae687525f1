"""Example Services for the iptables tests, and helpers to apply their rules and trace packets."""

from __future__ import annotations

from holdfast.netproxy.forwarding import Forwarding, ports_of
from holdfast.netproxy.iptables.backend import IptablesFilter
from tests.netproxy.builders import SITE, endpoints, service, stable_service
from tests.support.fake_iptables import FakeIptables
from tests.support.packet_trace import Packet, PacketOutcome, trace

NODE = ("192.168.7.1", "127.0.0.1", "10.96.0.10")
"""The local addresses of the node: its own, loopback and the cluster DNS address."""
BALANCER = "192.0.2.7"
"""The virtual IP of the LoadBalancer Service."""
OUTSIDE, POD = "192.168.7.99", "10.244.1.77"
"""The source addresses of a client outside the cluster and of a pod on the node."""


def example_forwarding() -> Forwarding:
    """Return Services with three endpoints, none, UDP, a load balancer and a stable address."""
    balanced = service("balanced", "10.96.1.4", ports=[("", 443)])
    balanced.spec.type = "LoadBalancer"
    balanced.spec.loadBalancerSourceRanges.extend(["192.168.0.0/16", "2001:db8::/32"])
    balanced.status.loadBalancer.ingress.add(ip=BALANCER, ipMode="VIP")
    balanced.status.loadBalancer.ingress.add(ip="192.0.2.8", ipMode="Proxy")
    ports = (
        *ports_of(
            service("web", "10.96.1.1", node_port=30080),
            [endpoints("web", "10.244.1.5", "10.244.1.6", "10.244.2.7")],
        ),
        *ports_of(service("empty", "10.96.1.2", node_port=30081), []),
        *ports_of(
            service("udp", "10.96.200.3", protocol="UDP"),
            [endpoints("udp", "10.244.2.8", protocol="UDP")],
        ),
        *ports_of(balanced, [endpoints("balanced", "10.244.1.5", "10.244.2.7")]),
        *ports_of(stable_service("db", "10.96.1.9"), [endpoints("db", "10.244.1.8", "10.244.2.9")]),
    )
    return Forwarding(SITE, ports)


async def applied(desired: Forwarding) -> FakeIptables:
    """Return a fake iptables to which the rules for `desired` have been applied."""
    fake = FakeIptables()
    await IptablesFilter(fake).apply(desired)
    return fake


def trace_packet(
    fake: FakeIptables, packet: Packet, *, made_here: bool = False
) -> list[PacketOutcome]:
    """Return the packet's possible outcomes. `made_here` means that a local process sends it."""
    return trace(fake.tables, packet, made_here=made_here, addresses=NODE)
