"""Test the DNS server over real sockets on loopback, with dnspython as the client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import pytest

from holdfast.api.local.dns_clients import DnsClient, DnsClients
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES
from holdfast.netproxy.dns import server as server_module
from holdfast.netproxy.dns import upstream as upstream_module
from tests.netproxy.builders import endpoints, service
from tests.netproxy.dns.servers import (
    HOST,
    WEB,
    DnsHarness,
    example_answer,
    fake_upstream,
)
from tests.support.ports import free_port


@pytest.fixture
async def world() -> AsyncIterator[DnsHarness]:
    """Yield a running DNS server."""
    harness = DnsHarness()
    await harness.server.start(HOST, harness.port)
    yield harness
    await harness.server.stop()
    await harness.upstream.close()


async def test_udp_and_tcp(world: DnsHarness) -> None:
    for ask in (world.udp, world.tcp):
        reply = await ask(WEB)
        assert [str(item) for item in reply.answer[0]] == ["10.96.1.1"]


async def test_a_short_name_is_one_of_the_clients_own_namespace(tmp_path: Path) -> None:
    clients = DnsClients(tmp_path)
    world = DnsHarness(clients)
    await world.server.start(HOST, world.port)
    try:
        clients.set([HOST], DnsClient("default", "uid", "sandbox"))
        for ask in (world.udp, world.tcp):
            assert str((await ask("WEB")).answer[0]) == "WEB. 5 IN A 10.96.1.1"
        without_ipv6 = await world.udp("web", "AAAA")
        assert (without_ipv6.rcode(), without_ipv6.answer) == (dns.rcode.NOERROR, [])
        assert world.server.counters.forwarded == 0
        clients.set([HOST], DnsClient("other", "next", "sandbox"))
        clients.remove_pod("uid")
        assert not (await world.udp("WEB")).answer and clients.get(HOST)
        clients.remove_pod("next")
        assert clients.get(HOST) is None
    finally:
        await world.server.stop()
        await world.upstream.close()


async def test_cached_answer_has_the_id_of_the_query(world: DnsHarness) -> None:
    for number in (1, 2, 3):
        assert (await world.udp(WEB, id=number)).id == number


async def test_a_change_is_seen_at_once(world: DnsHarness) -> None:
    assert (await world.udp("new.default.svc.cluster.local")).rcode() == dns.rcode.NXDOMAIN
    world.state.put(SERVICES, service("new", "10.96.9.9"))
    reply = await world.udp("new.default.svc.cluster.local")
    assert str(reply.answer[0][0]) == "10.96.9.9"
    world.state.drop(SERVICES, service("new"))
    assert (await world.udp("new.default.svc.cluster.local")).rcode() == dns.rcode.NXDOMAIN


async def test_a_change_of_endpoints_is_seen_at_once(world: DnsHarness) -> None:
    names = {f"10-244-9-9.{WEB}": "A", "9.9.244.10.in-addr.arpa": "PTR"}
    for name, kind in names.items():
        assert (await world.udp(name, kind)).rcode() == dns.rcode.NXDOMAIN
    world.state.put(ENDPOINT_SLICES, endpoints("web", "10.244.9.9"))
    for name, kind in names.items():
        assert (await world.udp(name, kind)).answer


async def test_each_address_answers_its_own_queries(world: DnsHarness) -> None:
    await world.server.start("127.0.0.2", world.port)
    with pytest.raises(OSError, match="in use"):
        await world.server.start("127.0.0.2", world.port)
    for host in (HOST, "127.0.0.2"):
        for ask in (dns.asyncquery.udp, dns.asyncquery.tcp):
            assert (await ask(dns.message.make_query(WEB, "A"), host, 30, world.port)).answer


async def test_addresses_rotate(world: DnsHarness) -> None:
    replies = [await world.udp("db.default.svc.cluster.local") for _ in range(4)]
    assert len({str(reply.answer[0][0]) for reply in replies}) == 2


async def test_addresses_rotate_when_queries_alternate(world: DnsHarness) -> None:
    world.state.put(SERVICES, service("other", "None"))
    world.state.put(ENDPOINT_SLICES, endpoints("other", "10.244.8.1", "10.244.8.2"))
    for ask in (dns.asyncquery.udp, dns.asyncquery.tcp):
        first_addresses = set()
        for name in ("db", "other") * 2:
            query = dns.message.make_query(f"{name}.default.svc.cluster.local", "A")
            first_addresses.add(str((await ask(query, HOST, 30, world.port)).answer[0][0]))
        assert len(first_addresses) == 4


async def test_cache_is_bounded(world: DnsHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_module, "CACHE_MAX", 8)
    for number in range(20):
        await world.udp(f"absent-{number}.default.svc.cluster.local")
    assert len(world.server._cache) <= 8


async def test_long_queries_are_answered_but_not_cached(world: DnsHarness) -> None:
    query = dns.message.make_query(WEB, "A", use_edns=0, pad=1024)
    assert (await dns.asyncquery.udp(query, HOST, 30, world.port)).answer
    assert not world.server._cache


async def test_several_questions_over_one_connection(world: DnsHarness) -> None:
    reader, writer = await asyncio.open_connection(HOST, world.port)
    for number in range(3):
        wire = dns.message.make_query(WEB, "A", id=number).to_wire()
        writer.write(len(wire).to_bytes(2) + wire)
    for number in range(3):
        wire = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
        assert dns.message.from_wire(wire).id == number
    writer.close()


async def test_other_names_go_upstream_under_another_id(world: DnsHarness) -> None:
    port = free_port()
    async with fake_upstream(port, example_answer) as upstream:
        await world.upstream.set_servers([HOST], port)
        replies = await asyncio.gather(
            *(world.udp(f"{number}.example.org", id=7) for number in range(20))
        )
        assert all(reply.id == 7 and reply.answer for reply in replies)
        assert len({data[:2] for data in upstream.asked}) > 10


async def test_a_cname_is_resolved_upstream(world: DnsHarness) -> None:
    port = free_port()
    async with fake_upstream(port, example_answer):
        await world.upstream.set_servers([HOST], port)
        reply = await world.udp("outside.default.svc.cluster.local")
        assert [str(rrset[0]) for rrset in reply.answer] == ["example.org.", "93.184.216.34"]


async def test_silent_upstream_is_skipped(
    world: DnsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream_module, "TRY_TIMEOUT_S", 2.0)
    port = free_port()
    silent = fake_upstream(port, lambda _data: None)
    async with silent as first, fake_upstream(port, example_answer, "127.0.0.2") as second:
        await world.upstream.set_servers([HOST, "127.0.0.2"], port)
        assert (await world.udp("a.example.org")).answer
        assert (await world.udp("b.example.org")).answer
        assert (len(first.asked), len(second.asked)) == (1, 2)


async def test_a_forged_answer_is_ignored(
    world: DnsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream_module, "TRY_TIMEOUT_S", 0.1)

    def forge(data: bytes) -> bytes:
        other = dns.message.make_query("evil.example", "A", id=int.from_bytes(data[:2]))
        return example_answer(other.to_wire())

    port = free_port()
    async with fake_upstream(port, forge):
        await world.upstream.set_servers([HOST], port)
        assert (await world.udp("bank.example")).rcode() == dns.rcode.SERVFAIL


async def test_unreachable_upstream_fails_quickly(
    world: DnsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The failure must come from the refusal, without waiting for a try to time out."""
    monkeypatch.setattr(upstream_module, "TRY_TIMEOUT_S", 60.0)
    await world.upstream.set_servers([HOST], free_port())
    async with asyncio.timeout(20):
        assert (await world.udp("a.example.org")).rcode() == dns.rcode.SERVFAIL
        assert (await world.tcp("a.example.org")).rcode() == dns.rcode.SERVFAIL
    await world.upstream.set_servers([])
    assert (await world.udp("a.example.org")).rcode() == dns.rcode.SERVFAIL


async def test_tcp_goes_upstream_over_tcp(world: DnsHarness) -> None:
    async def responder(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        data = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
        answer = example_answer(data)
        writer.write(len(answer).to_bytes(2) + answer)
        await writer.drain()
        writer.close()

    port = free_port()
    async with await asyncio.start_server(responder, HOST, port):
        await world.upstream.set_servers([HOST], port)
        assert (await world.tcp("example.org")).answer


async def test_too_many_pending_queries_give_servfail(
    world: DnsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server_module, "TASKS_MAX", 0)
    await world.upstream.set_servers([HOST], free_port())
    assert (await world.udp("a.example.org")).rcode() == dns.rcode.SERVFAIL
