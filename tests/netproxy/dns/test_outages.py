"""Test that a dead upstream server is told apart from a broken domain."""

from __future__ import annotations

from collections.abc import Callable

import dns.message
import dns.rcode
import pytest

from holdfast.netproxy.dns.outages import DOMAINS_MIN, FAILING_S, QUIET_S, UpstreamOutage
from tests.netproxy.dns import forwarders
from tests.netproxy.dns.forwarders import ForwarderHarness
from tests.netproxy.dns.servers import example_answer

world = forwarders.world


def answering_only(*names: str) -> Callable[[bytes], bytes]:
    def respond(wire: bytes) -> bytes:
        reply = dns.message.make_response(dns.message.from_wire(wire))
        reply.set_rcode(dns.rcode.SERVFAIL)
        return example_answer(wire) if str(reply.question[0].name) in names else reply.to_wire()

    return respond


def test_only_lookups_that_keep_failing_raise_a_doubt() -> None:
    outage = UpstreamOutage()
    assert not outage.is_suspected(0)
    outage.record_failure("a.example", 0)
    assert not outage.is_suspected(FAILING_S)
    outage.record_failure("a.example", FAILING_S)
    assert outage.is_suspected(FAILING_S)
    assert not outage.is_suspected(FAILING_S + QUIET_S + 1)
    outage.record_answer(b"query")
    assert not outage.is_suspected(FAILING_S)
    outage.record_failure("a.example", FAILING_S + 1)
    assert not outage.is_suspected(FAILING_S + 1)


@pytest.mark.parametrize(
    ("answered", "is_working"), [((".",), True), (("good.example.",), True), ((), False)]
)
async def test_a_broken_domain_is_not_blamed_on_the_server(
    world: ForwarderHarness, answered: tuple[str, ...], is_working: bool
) -> None:
    await world.ask("good.example")
    world.default.respond = answering_only(*answered)
    for number in range(2 * DOMAINS_MIN):
        await world.ask(f"host-{number}.broken.example")
    assert await world.forwarder.is_upstream_working() is is_working


async def test_a_server_that_answers_only_from_its_cache_is_failing(
    world: ForwarderHarness,
) -> None:
    world.default.respond = answering_only(".")
    for number in range(DOMAINS_MIN):
        await world.ask(f"domain-{number}.example")
    assert not await world.forwarder.is_upstream_working()


async def test_the_server_of_a_forwarded_domain_does_not_count(world: ForwarderHarness) -> None:
    world.forward("corp={}")
    world.corporate.respond = answering_only()
    for number in range(DOMAINS_MIN):
        await world.ask(f"domain-{number}.corp")
    assert world.corporate.asked
    assert await world.forwarder.is_upstream_working()


async def test_an_emptied_list_of_servers_remembers_one(world: ForwarderHarness) -> None:
    (address,) = world.upstream.addresses
    await world.upstream.set_servers([])
    assert not await world.forwarder.is_upstream_working()
    assert (world.upstream.addresses, world.upstream.former_address) == ([], address)
