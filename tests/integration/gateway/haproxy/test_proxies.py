"""What HAProxy believes about clients behind proxies, and the headers that it adds."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from pathlib import Path
from typing import Any

import h11
import pytest

from holdfast.api.features.gateway.routing.keys import SETTINGS_KEY
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy.directory import socket_address
from tests.integration.gateway.haproxy.harness import (
    Reply,
    backend,
    connect,
    echo_server,
    reference,
    route,
    server_context,
    to,
)
from tests.integration.gateway.haproxy.raw_http import lenient_server
from tests.integration.gateway.haproxy.routes import tls_host
from tests.integration.gateway.haproxy.shared import Site
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

PROXY, BALANCER, CLIENT = "127.0.0.2", "127.0.0.3", "192.0.2.7"
FOR, PROTO = "x-forwarded-for", "x-forwarded-proto"
HTTPS = {FOR: CLIENT, PROTO: "https"}
V2 = b"\r\n\r\n\0\r\nQUIT\n"
CLOSED = (OSError, h11.RemoteProtocolError)


def v1(client: str = CLIENT, port: int = 80) -> bytes:
    return f"PROXY TCP4 {client} 192.0.2.1 5000 {port}\r\n".encode()


def v2(client: str) -> bytes:
    """Return a header for IPv6 with a vendor's extension, as AWS sends one."""
    body = socket.inet_pton(socket.AF_INET6, client) * 2 + struct.pack("!HH", 5000, 80)
    return V2 + struct.pack("!BBH", 0x21, 0x21, len(body) + 5) + body + b"\xea\0\2\1x"


async def configure(site: Site, rule: dict[str, Any] | None = None, **changes: Any) -> None:
    settings = {
        "trusted_sources": [PROXY, "10.1.0.0/16", "10.0.0.0/8", "2001:db8:f::/48"],
        "proxy_protocol_sources": [BALANCER],
        "hsts": "max-age=31536000",
    }
    await site.plane.put(
        RoutingItem(key=SETTINGS_KEY, settings=settings | changes),
        route("a.test", rule or {}, listeners=["http/all", "ingress-tls/all"]),
    )
    assert not site.plane.status.problem


async def send(site: Site, source: str, headers: Any = (), preamble: bytes = b"") -> Reply:
    async with connect(site.ports["http"], source=source) as client:
        return await client.get("a.test", "/", headers, preamble=preamble)


@pytest.mark.parametrize(
    ("lines", "client"),
    [
        ([], PROXY),
        ([f"198.51.100.1, {CLIENT}, 10.2.0.1, 2001:db8:f::1"], CLIENT),
        (["198.51.100.1", CLIENT, "10.0.0.1"], CLIENT),
        ([f'", {CLIENT}'], CLIENT),
        ([f"{CLIENT}:5000"], CLIENT),
        ([f"::ffff:{CLIENT}"], CLIENT),
        (["[2001:DB8::7]:5000"], "2001:db8::7"),
        (["10.0.0.2, 10.0.0.1"], "10.0.0.2"),
        ([f"{CLIENT}, unknown, 10.0.0.1"], "10.0.0.1"),
        (["1.2.3.999"], PROXY),
        (["1:2:3:4:5:6:7:8:9::"], PROXY),
    ],
)
async def test_the_client_is_the_last_untrusted_address(
    site: Site, lines: list[str], client: str
) -> None:
    await configure(site)
    seen = (await send(site, PROXY, [(FOR, line) for line in lines])).seen
    assert (seen[FOR], seen["x-real-ip"]) == (client, client)


@pytest.mark.parametrize("scheme", ["HTTPS", "wss"])
async def test_spellings_of_a_secure_scheme(site: Site, scheme: str) -> None:
    await configure(site)
    assert (await send(site, PROXY, {FOR: CLIENT, PROTO: scheme})).seen[PROTO] == "https"


@pytest.mark.parametrize("source", ["127.0.0.1", BALANCER])
async def test_nobody_else_is_believed(site: Site, source: str) -> None:
    await configure(site)
    names = [
        "x_forwarded_for",
        "x-forwarded-ssl",
        "cf-connecting-ip",
        "true_client_ip",
        "ssl-client-verify",
        "proxy",
    ]
    seen = (await send(site, source, HTTPS | dict.fromkeys(names, "on"))).seen
    assert (seen[FOR], seen[PROTO]) == (source, "http")
    assert not seen.keys() & names


async def test_each_request_of_a_connection_has_its_own_client_even_after_a_reload(
    site: Site,
) -> None:
    await configure(site)
    async with connect(site.ports["http"], source=PROXY) as client:
        assert (await client.get("a.test", "/", HTTPS)).seen[FOR] == CLIENT
        assert (await client.get("a.test")).seen[FOR] == PROXY
        await configure(site, header_bytes=65536)
        headers = {FOR: "2001:db8::7", "x-forwarded-host": "b.test", "x-forwarded-port": "1"}
        seen = (await client.get("a.test", "/", HTTPS | headers)).seen
    assert [seen[name] for name in (*headers, PROTO)] == ["2001:db8::7", "a.test", "443", "https"]
    large = {f"x-{number}": "a" * 6000 for number in range(10)}
    assert (await send(site, PROXY, large)).status == 200


async def test_ranges_rate_limits_and_the_log_use_the_client(site: Site) -> None:
    log = bytearray()

    async def read_log(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            while b" 429:" not in log and (data := await reader.read(65536)):
                log.extend(data)

    await configure(site, {"allowed_sources": ["192.0.2.0/24"], "rate_limit": {"burst": 1}})
    with socket_address(site.directory / LOG_SOCKET) as address:
        server = await asyncio.start_unix_server(read_log, address)
    with contextlib.closing(server):
        clients = [CLIENT, "198.51.100.1", "192.0.2.88", "192.0.2.88"]
        statuses = [(await send(site, PROXY, {FOR: client})).status for client in clients]
        assert statuses == [200, 403, 200, 429]
        await until(lambda: b" 429:" in log)
    assert b" 192.0.2.88 GET a.test " in log


async def test_redirects_and_hsts_follow_the_clients_scheme(site: Site) -> None:
    rule, hsts = {"redirect_to_https": True}, "strict-transport-security"
    await configure(site, rule)
    assert (await send(site, PROXY, HTTPS)).headers[hsts] == "max-age=31536000"
    assert (await send(site, BALANCER, preamble=v1(port=443))).seen[PROTO] == "https"
    assert (await send(site, PROXY, {PROTO: "http"})).status == 308
    loop = await send(site, "127.0.0.9", HTTPS)
    assert (loop.status, hsts in loop.headers) == (308, False)
    await until(lambda: site.plane.redirect_loops == {"route/a.test": "127.0.0.9"})
    await configure(site, rule, hsts="")
    assert hsts not in (await send(site, PROXY, HTTPS)).headers
    await configure(site, rule | {"response_headers": {"set": [{"name": hsts, "value": "own"}]}})
    assert (await send(site, PROXY, HTTPS)).headers[hsts] == "own"
    await configure(site, rule | {"redirect": {"path": {"full_path": "/b"}}}, hsts="max-age=1")
    headers = (await send(site, PROXY, HTTPS)).headers
    assert (headers["location"], headers[hsts]) == ("https://a.test/b", "max-age=1")


@pytest.mark.parametrize("server_name", [None, "a.test"])
@pytest.mark.parametrize(
    ("preamble", "address"),
    [
        (v1(), CLIENT),
        (v2("2001:db8::7"), "2001:db8::7"),
        (v1("10.0.0.1"), "198.51.100.1"),
        (b"", BALANCER),
        (b"PROXY UNKNOWN\r\n", "0.0.0.0"),
        (V2 + b"\x20\0\0\0", "0.0.0.0"),
    ],
    ids=["v1", "v2", "cdn", "none", "unknown", "local"],
)
async def test_the_proxy_protocol(
    site: Site, server_name: str | None, preamble: bytes, address: str
) -> None:
    await configure(site)
    port = site.ports["ingress-tls" if server_name else "http"]
    async with connect(port, server_name, source=BALANCER, preamble=preamble) as client:
        assert (await client.get("a.test", "/", {FOR: "198.51.100.1"})).seen[FOR] == address


async def test_only_the_balancer_may_send_a_proxy_header(site: Site) -> None:
    await configure(site)
    with pytest.raises(CLOSED):
        await send(site, PROXY, preamble=v1())
    assert (await send(site, BALANCER, preamble=v1() + v1("10.0.0.1"))).status == 400


async def test_connections_are_passed_through_behind_a_balancer(site: Site, tmp_path: Path) -> None:
    def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        writer.close()

    await configure(site)
    port, greeter = free_port(), await asyncio.start_server(greet, "127.0.0.1")
    async with greeter, echo_server(tls=server_context(tmp_path, "pod")) as secure:
        await site.plane.put(
            backend("secure", secure.port, protocol="TCP"),
            tls_host("through.test", backends=[to("secure", "TCP")]),
            RoutingItem(key="tcp", frontend={"port": port, "tcp": True}),
            backend("greeter", greeter.sockets[0].getsockname()[1], protocol="TCP"),
            tls_host("", frontend="tcp", backends=[to("greeter", "TCP")]),
        )
        async with connect(
            site.ports["https"], "through.test", source=BALANCER, preamble=v1()
        ) as client:
            assert client.common_name == "pod"
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            assert await reader.read() == b"hello"


@pytest.mark.parametrize("always", [False, True])
async def test_the_authentication_server_sees_the_scheme_and_sets_cookies(
    site: Site, always: bool
) -> None:
    policy = {"backend": reference("echo"), "path": "/auth", "response_headers": ["x-user"]}
    await configure(site, {"external_authentication": policy | {"always_sets_cookies": always}})
    allowed = await send(site, PROXY, HTTPS | {"answer": "200"})
    assert allowed.seen["x-user"].startswith("ann https://a.test/")
    denied = await send(site, PROXY, {"answer": "401"})
    assert allowed.headers["set-cookie"] == denied.headers["set-cookie"] == "a=1,b=2"
    failed = await send(site, PROXY, {"answer": "200", "echo-status": "500"})
    assert ("set-cookie" in failed.headers) == always


async def test_health_checks_need_no_route(site: Site) -> None:
    hosts = ("10.0.0.5:30080", "[2001:db8::5]", "unknown.test")
    assert [(await site.get(host, "/healthz")).status for host in hosts] == [200, 200, 404]


async def test_requests_have_ids(site: Site) -> None:
    await configure(site)
    cases = [{}, {}, {"b3": "0"}, {"x-request-id": "own"}]
    *made, kept = [(await send(site, PROXY, case)).seen["x-request-id"] for case in cases]
    assert ([len(text) for text in set(made)], kept) == ([32, 32, 32], "own")


async def test_an_authentication_server_cannot_reroute_a_relayed_request(site: Site) -> None:
    async with lenient_server(b"host: b.test\r\nx-real-ip: 192.0.2.7\r\n") as port:
        policy = {"backend": reference("auth"), "response_headers": ["host", "x-real-ip"]}
        rule = {"external_authentication": policy, "backends": [to("zero")]}
        await site.plane.put(backend("auth", port), backend("zero", holds=True), route("b.test"))
        await configure(site, rule)
        held = asyncio.create_task(send(site, "127.0.0.1"))
        await until(site.plane.held)
        await configure(site, header_bytes=32768)
        seen = (await held).seen
    assert (seen["host"], seen[FOR]) == ("a.test", "127.0.0.1")
