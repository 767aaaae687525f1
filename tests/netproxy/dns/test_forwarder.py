"""Test caching, forwarded domains and `on_answer` against DNS servers on loopback."""

from __future__ import annotations

import asyncio

import dns.asyncquery
import dns.message
import dns.rcode

from holdfast.netproxy.cluster_state import SERVICES
from holdfast.netproxy.dns.server import DnsServer
from holdfast.netproxy.dns.upstream import SOCKET_QUERIES_MAX, SOCKETS
from tests.netproxy.builders import service
from tests.netproxy.dns.forwarders import ForwarderHarness, port_of, world
from tests.netproxy.dns.servers import HOST, FakeUpstream
from tests.support.ports import free_port

__all__ = ["world"]

ADDRESSES = ("93.184.216.34",)


def names_asked(server: FakeUpstream) -> set[str]:
    """Return the names that a server was asked for. A slow machine causes repeated queries."""
    questions = [dns.message.from_wire(wire).question[0] for wire in server.asked]
    return {question.name.to_text(omit_final_dot=True) for question in questions}


async def test_a_cached_answer_needs_no_server_and_is_reported_too(world: ForwarderHarness) -> None:
    first = await world.ask("A.example")
    await world.upstream.set_servers([])
    second = await world.ask("a.Example", tcp=True)
    assert first.answer[0].ttl == 30
    assert world.reports == [
        ("a.example", ADDRESSES, reply.answer[0].ttl) for reply in (first, second)
    ]


async def test_equal_queries_share_one_upstream_query(world: ForwarderHarness) -> None:
    waiters = [asyncio.create_task(world.ask("a.example")) for _ in range(20)]
    await asyncio.sleep(0)
    waiters[0].cancel()
    assert all(reply.answer for reply in await asyncio.gather(*waiters[1:]))
    assert len(world.default.asked) <= 3, "one query and its retries"


async def test_the_longest_matching_domain_chooses_the_servers(world: ForwarderHarness) -> None:
    world.forward(f"corp={{}}; www.corp={HOST}:{port_of(world.default)}; 10.in-addr.arpa={{}}")
    corporate, public = {"corp", "a.b.corp", "1.0.0.10.in-addr.arpa"}, {"a.www.corp", "notcorp"}
    for name in corporate | public:
        assert (await world.ask(name)).answer
    assert (names_asked(world.corporate), names_asked(world.default)) == (corporate, public)


async def test_new_rules_apply_at_once_unless_they_are_invalid(world: ForwarderHarness) -> None:
    await world.ask("a.corp")
    world.forward(".={}")
    await world.ask("a.corp")
    world.forward("nonsense")
    await world.ask("b.corp")
    world.state.drop(SERVICES, service("kube-dns", namespace="kube-system"))
    await world.ask("c.corp")
    assert names_asked(world.corporate) == {"a.corp", "b.corp"}
    assert names_asked(world.default) == {"a.corp", "c.corp"}


async def test_a_domain_is_never_forwarded_to_this_server(world: ForwarderHarness) -> None:
    world.state.zone.dns_address = HOST
    world.forward("corp={}")
    assert (await world.ask("a.corp")).rcode() == dns.rcode.SERVFAIL
    assert world.corporate.asked == world.default.asked == []


async def test_a_failure_of_on_answer_does_not_fail_the_query(world: ForwarderHarness) -> None:
    assert (await world.ask("broken.example")).answer


async def test_a_name_with_a_dot_inside_a_label_is_not_reported(world: ForwarderHarness) -> None:
    assert (await world.ask(r"a\.b.example")).answer
    assert world.reports == []


async def test_sockets_are_replaced_after_the_query_limit(world: ForwarderHarness) -> None:
    """A socket is replaced after SOCKET_QUERIES_MAX queries, which changes the source port."""
    wire = dns.message.make_query("a.example", "A").to_wire()
    for _ in range(2 * SOCKETS * SOCKET_QUERIES_MAX):
        assert await world.upstream.ask(wire, tcp=False)
    assert len(world.default.ports) > SOCKETS


async def test_the_target_of_an_external_name_is_reported(world: ForwarderHarness) -> None:
    server, port = DnsServer(world.state.zone, world.upstream, world.on_answer), free_port()
    await server.start(HOST, port)
    try:
        query = dns.message.make_query("outside.default.svc.cluster.local", "A")
        await dns.asyncquery.udp(query, HOST, timeout=30, port=port)
        assert world.reports == [("example.org", ADDRESSES, 30)]
    finally:
        await server.stop()
