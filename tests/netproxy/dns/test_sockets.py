"""No query is lost between two DNS servers. The test keeps the sockets, as systemd does."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator

import pytest

from holdfast.netproxy.dns.sockets import DnsSocketStore
from tests.netproxy.dns.servers import HOST, WEB, DnsHarness, example_answer, fake_upstream
from tests.support.async_waiting import until
from tests.support.ports import free_port


@pytest.fixture
def systemd() -> Iterator[socket.socket]:
    """Yield a notification socket with an abstract name."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind("")
        listener.settimeout(10)
        yield listener


def path_of(systemd: socket.socket) -> str:
    return f"@{systemd.getsockname()[1:].decode()}"


async def test_queries_wait_for_the_next_process(systemd: socket.socket) -> None:
    first, second = DnsHarness(), DnsHarness()
    await first.server.start(HOST, first.port, DnsSocketStore((), path_of(systemd)))
    message, descriptors, *_ = socket.recv_fds(systemd, 100, 2)
    assert b"FDSTORE=1" in message.splitlines()
    await first.server.stop()
    answers = asyncio.gather(first.udp(WEB), first.tcp(WEB))
    await asyncio.sleep(0.05)
    inherited = [socket.socket(fileno=descriptor) for descriptor in descriptors]
    await second.server.start(HOST, first.port, DnsSocketStore(inherited))
    assert all(reply.answer for reply in await answers)
    await second.server.stop()


def test_sockets_of_another_address_are_given_up(systemd: socket.socket) -> None:
    stale, port = DnsSocketStore().open(HOST, free_port()), free_port()
    udp, tcp = DnsSocketStore(stale, path_of(systemd)).open(HOST, port)
    with udp, tcp:
        assert udp.getsockname() == tcp.getsockname() == (HOST, port)
    assert b"FDSTOREREMOVE=1" in systemd.recv(100)


async def test_a_stopping_server_answers_what_it_has_forwarded() -> None:
    harness = DnsHarness()
    await harness.server.start(HOST, harness.port)
    port = free_port()
    await harness.upstream.set_servers([HOST], port)
    async with fake_upstream(port, lambda _: None) as upstream:
        answer = asyncio.create_task(harness.udp("example.org"))
        await until(lambda: upstream.asked)
        stopping = asyncio.create_task(harness.server.stop(30))
        await asyncio.sleep(0)
        upstream.transport.sendto(example_answer(upstream.asked[0]), (HOST, *upstream.ports))
        assert (await answer).answer
        await stopping
    await harness.upstream.close()
