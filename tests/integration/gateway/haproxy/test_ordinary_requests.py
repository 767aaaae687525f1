"""An ordinary request skips most of the router's rules. One that needs any of them must not."""

from __future__ import annotations

import asyncio
import json
import re

import pytest

from tests.integration.gateway.haproxy.harness import backend, curl, echo_server, route, to
from tests.integration.gateway.haproxy.shared import Site

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]
each_protocol = pytest.mark.parametrize("protocol", ["--http1.1", "--http2-prior-knowledge"])
TRACE = "1" * 32


async def add_shortcut(site: Site, host: str, **rule: object) -> None:
    """Add a route, and send the first request, whose result the router then remembers."""
    await site.plane.put(route(host, rule))
    assert (await site.get(host)).status == 200


async def send(site: Site, host: str, *flags: str) -> bytes:
    url = f"http://127.0.0.1:{site.ports['http']}/"
    return (await curl(url, "-H", f"host: {host}", *flags))[1]


@each_protocol
async def test_a_pod_gets_the_same_headers_either_way(site: Site, protocol: str) -> None:
    await site.plane.put(route("same.test"))
    requests = [json.loads(await send(site, "same.test", protocol)) for _ in range(3)]
    traces = set()
    for seen in requests:
        trace = seen.pop("x-request-id")
        assert re.fullmatch("[0-9a-f]{32}", trace)
        assert seen.pop("b3") == f"{trace}-{trace[16:]}"
        assert seen.pop("traceparent") == f"00-{trace}-{trace[16:]}-01"
        traces.add(trace)
    assert len(traces) == 3
    assert requests[0] == requests[1] == requests[2]


@each_protocol
async def test_each_special_header_has_its_effect(site: Site, protocol: str) -> None:
    await add_shortcut(site, "special.test")
    for header, name, expected in (
        ("X-Forwarded-For: 192.0.2.1", "x-forwarded-for", "127.0.0.1"),
        ("x_real_ip: 192.0.2.1", "x_real_ip", None),
        ("Proxy: 192.0.2.1", "proxy", None),
        ("ssl-client-verify: SUCCESS", "ssl-client-verify", None),
        ("x-request-id: mine", "x-request-id", "mine"),
        (f"traceparent: 00-{TRACE}-{TRACE[16:]}-00", "b3", None),
        (f"b3: {TRACE}-{TRACE[16:]}", "traceparent", None),
        (f"x-b3-traceid: {TRACE}", "traceparent", None),
        ("accept: text/event-stream", "connection", "close"),
    ):
        seen = json.loads(await send(site, "special.test", protocol, "-H", header))
        assert seen.get(name) == expected, header


@each_protocol
async def test_limits_apply_to_a_get(site: Site, protocol: str) -> None:
    await add_shortcut(site, "limits.test", body_bytes_max=10)
    body = "-XGET", "--data", "x" * 11
    assert await send(site, "limits.test", protocol, *body) == b"413 Content Too Large\n"
    chunked = await send(site, "limits.test", protocol, *body, "-H", "transfer-encoding: chunked")
    assert chunked == b"413 Content Too Large\n"
    large = [flag for number in range(5) for flag in ("-H", f"a{number}: {'x' * 4000}")]
    assert (await send(site, "limits.test", protocol, *large)).startswith(b"431 ")


async def test_the_timeout_applies_to_an_ordinary_request(site: Site) -> None:
    async with echo_server() as slow:
        await site.plane.put(backend("slow", slow.port))
        await add_shortcut(site, "slow.test", timeout_ms=1000, backends=[to("slow")])
        assert (await site.get("slow.test", "/wait")).status == 504


@pytest.mark.parametrize(
    ("line", "header"),
    [
        (b"GET /#a HTTP/1.1", b"a: b"),
        (b"GET /?a#b HTTP/1.1", b"a: b"),
        (b"GET / HTTP/1.2", b"a: b"),
        (b"GET http://other.test/ HTTP/1.1", b"a: b"),
        (b"GET / HTTP/1.1", b"a(: b"),
        (b"GET / HTTP/1.1", b"a: \x00"),
    ],
)
async def test_invalid_syntax_is_refused(site: Site, line: bytes, header: bytes) -> None:
    await add_shortcut(site, "syntax.test")
    reader, writer = await asyncio.open_connection("127.0.0.1", site.ports["http"])
    writer.write(b"\r\n".join([line, b"host: syntax.test", header, b"", b""]))
    try:
        assert (await reader.readline()).split()[1] == b"400"
    finally:
        writer.transport.abort()
