"""Test the iptables rules for Services with ClientIP session affinity."""

from __future__ import annotations

from holdfast.netproxy.forwarding import Forwarding, ports_of
from holdfast.netproxy.iptables.text import parse
from tests.netproxy.builders import SITE, endpoints, service
from tests.netproxy.iptables.examples import POD, applied, trace_packet
from tests.support.packet_trace import Packet


async def test_endpoint_chains_record_recent_clients() -> None:
    web = service("web", "10.96.1.1")
    web.spec.sessionAffinity = "ClientIP"
    ports = ports_of(web, [endpoints("web", "10.244.1.5", "10.244.1.6")])
    fake = await applied(Forwarding(SITE, ports))
    (chain,) = (name for name in fake.tables["nat"] if name.startswith("HOLDFAST-SVC-"))
    rules = [parse(text) for text in fake.tables["nat"][chain]]
    assert [rule.within_s for rule in rules] == [10800, 10800, 0, 0]
    for rule in rules[:2]:
        assert rule.recent == rule.to
        assert parse(fake.tables["nat"][rule.to][-1]).recent == rule.to
    outcomes = trace_packet(fake, Packet(POD, "10.96.1.1", "tcp", 80))
    assert sorted(outcome.probability for outcome in outcomes) == [0.5, 0.5]
