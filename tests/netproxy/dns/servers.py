"""A DNS server with a fake upstream resolver."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import asynccontextmanager

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode

from holdfast.api.local.dns_clients import DnsClients
from holdfast.netproxy.cluster_state import ProxyState
from holdfast.netproxy.dns.server import DnsServer
from holdfast.netproxy.dns.upstream import UpstreamResolver
from tests.netproxy.dns.zones import example_state
from tests.support.ports import free_port

HOST = "127.0.0.1"
WEB = "web.default.svc.cluster.local"


class DnsHarness:
    """A DNS server with its zone and its upstream resolver."""

    def __init__(self, clients: DnsClients | None = None) -> None:
        self.state: ProxyState = example_state()
        self.upstream = UpstreamResolver()
        self.server = DnsServer(self.state.zone, self.upstream, clients=clients)
        self.port = free_port()

    async def udp(self, name: str, kind: str = "A", **options: object) -> dns.message.Message:
        query = dns.message.make_query(name, kind, **options)  # type: ignore[arg-type]
        return await dns.asyncquery.udp(query, HOST, timeout=30, port=self.port)

    async def tcp(self, name: str, kind: str = "A") -> dns.message.Message:
        query = dns.message.make_query(name, kind)
        return await dns.asyncquery.tcp(query, HOST, timeout=30, port=self.port)


class FakeUpstream(asyncio.DatagramProtocol):
    """A fake upstream DNS server that answers with a function's result, or not at all for None.

    `asked` holds the queries that it received, and `ports` their source ports.
    """

    def __init__(self, responder: Callable[[bytes], bytes | None]) -> None:
        self.respond = responder
        self.asked: list[bytes] = []
        self.ports: set[int] = set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str | object, int]) -> None:
        self.asked.append(data)
        self.ports.add(addr[1])
        answer = self.respond(data)
        if answer is not None:
            self.transport.sendto(answer, addr)  # type: ignore[attr-defined]


def example_answer(data: bytes) -> bytes:
    """Answer any A query with the address of example.org."""
    reply = dns.message.make_response(dns.message.from_wire(data))
    name = reply.question[0].name
    reply.answer.append(dns.rrset.from_text(name, 60, "IN", "A", "93.184.216.34"))
    return reply.to_wire()


@asynccontextmanager
async def fake_upstream(port: int, responder: Callable[[bytes], bytes | None], host: str = HOST):  # type: ignore[no-untyped-def]
    loop = asyncio.get_running_loop()
    transport, upstream = await loop.create_datagram_endpoint(
        lambda: FakeUpstream(responder), local_addr=(host, port)
    )
    try:
        yield upstream
    finally:
        transport.close()
        await asyncio.sleep(0)
