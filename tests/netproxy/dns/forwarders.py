"""A DNS forwarder with its upstream servers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence

import dns.asyncquery
import dns.message
import dns.rcode
import pytest

from holdfast.api.objects.dns_service import FORWARD_ANNOTATION, NameServer
from holdfast.netproxy.cluster_state import SERVICES
from holdfast.netproxy.dns.forwarder import DnsForwarder
from holdfast.netproxy.dns.upstream import UpstreamResolver
from tests.netproxy.builders import service
from tests.netproxy.dns.servers import HOST, FakeUpstream, example_answer, fake_upstream
from tests.netproxy.dns.zones import example_state


def port_of(server: FakeUpstream) -> int:
    return int(server.transport.get_extra_info("sockname")[1])


class ForwarderHarness:
    """A forwarder with a `default` upstream server, and a `corporate` one for forwarding rules.

    `reports` records the (name, addresses, TTL) that the forwarder passes to `on_answer`.
    """

    def __init__(self, default: FakeUpstream, corporate: FakeUpstream) -> None:
        self.default, self.corporate = default, corporate
        self.state = example_state()
        self.upstream = UpstreamResolver([NameServer(HOST, port_of(default))])
        self.forwarder = DnsForwarder(self.state.zone, self.upstream, self.on_answer)
        self.reports: list[tuple[str, Sequence[str], int]] = []

    async def on_answer(self, name: str, addresses: Sequence[str], ttl_s: int) -> None:
        await asyncio.sleep(0)
        if name == "broken.example":
            raise OSError("the kernel refused the addresses")
        self.reports.append((name, addresses, ttl_s))

    def forward(self, rules: str) -> None:
        """Set the forwarding annotation of kube-dns. "{}" in `rules` stands for `corporate`."""
        kube_dns = service("kube-dns", "10.96.0.10", namespace="kube-system")
        server = f"{HOST}:{port_of(self.corporate)}"
        kube_dns.metadata.annotations[FORWARD_ANNOTATION] = rules.replace("{}", server)
        assert self.state.put(SERVICES, kube_dns), "new rules must count as a change of the state"

    async def ask(self, name: str, *, tcp: bool = False) -> dns.message.Message:
        query = dns.message.make_query(name, "A")
        reply = dns.message.from_wire(await self.forwarder.ask(query.to_wire(), tcp=tcp))
        assert query.is_response(reply)
        return reply


@pytest.fixture
async def world() -> AsyncIterator[ForwarderHarness]:
    async with (
        fake_upstream(0, example_answer) as first,
        fake_upstream(0, example_answer) as second,
    ):
        harness = ForwarderHarness(first, second)
        yield harness
        await harness.forwarder.close()
        await harness.upstream.close()
