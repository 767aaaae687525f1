"""Tests of what most sites use: the cached path, compression, error pages and uploads."""

import asyncio
import contextlib
import gzip
import random
import zlib

import pytest

from holdfast.api.features.gateway.routing.keys import SETTINGS_KEY
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from tests.integration.gateway.haproxy.harness import (
    backend,
    connect,
    curl,
    echo_server,
    route,
    to,
)
from tests.integration.gateway.haproxy.raw_http import chunk
from tests.integration.gateway.haproxy.routes import LISTENERS, admin, mirror, tls_host
from tests.support.async_waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

BROWSER = {"accept": "text/html,*/*;q=0.8", "accept-encoding": "gzip, br"}
BODY = random.Random(1).randbytes(900_000)


@contextlib.asynccontextmanager
async def raw_pod(site, respond, **rule):
    """Route raw.test to a pod that calls `respond` after a request's headers."""

    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(EOFError, ConnectionError):
            await reader.readuntil(b"\r\n\r\n")
            await respond(reader, writer)

    with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1")) as server:
        await site.plane.put(
            route("raw.test", rule | {"backends": [to("raw")]}, listeners=LISTENERS),
            backend("raw", server.sockets[0].getsockname()[1]),
        )
        yield


@contextlib.asynccontextmanager
async def upload(site, host, length):
    """Send a request's headers and the first 100 bytes of BODY, and yield its streams."""
    reader, writer = await asyncio.open_connection("127.0.0.1", site.ports["http"])
    with contextlib.closing(writer):
        writer.write(
            f"POST / HTTP/1.1\r\nhost: {host}\r\ncontent-length: {length}\r\n\r\n".encode()
        )
        writer.write(BODY[:100])
        yield reader, writer


async def test_a_site_with_the_usual_settings_is_cached_and_passes_one_stage(site):
    rule = {"redirect_to_https": True, "body_bytes_max": 9, "timeout_ms": 9000, "compresses": True}
    await site.plane.put(
        RoutingItem(key=SETTINGS_KEY, settings={"hsts": "max-age=9"}),
        route("a.test", rule, listeners=LISTENERS),
        route("www.a.test", {"redirect": {"hostname": "a.test", "status": 301}}),
    )
    async with connect(site.ports["ingress-tls"], "a.test") as client:
        for path in ("/one?a=1", "/two"):
            reply = await client.get("a.test", path)
            assert (reply.status, reply.headers["strict-transport-security"]) == (200, "max-age=9")
            assert (await site.get("a.test", path)).headers["location"] == f"https://a.test{path}"
            reply = await site.get("www.a.test", path)
            assert (reply.status, reply.headers["location"]) == (301, f"http://a.test{path}")
        for size, status in ((9, 200), (10, 413)):
            for framing in ({"content-length": str(size)}, {"transfer-encoding": "chunked"}):
                reply = await client.get("a.test", "/", framing, "POST", bytes(size))
                assert reply.status == status
        assert " srv=next " not in await admin(site, "show sess")
    shortcuts = await admin(site, "show map shortcuts.map")
    assert all(slot in shortcuts for slot in ("|z", "|redirect308|", "|redirect301|"))
    assert "|serve|" not in shortcuts


async def test_no_request_fails_while_stages_come_and_go(site):
    async def visit():
        while not done.is_set():
            async with connect(site.ports["ingress-tls"], "a.test") as client:
                assert (await client.get("a.test")).seen["x-real-ip"] == "127.0.0.1"

    await site.plane.put(route("a.test", listeners=LISTENERS))
    stages = {
        "frontend tls": tls_host("through.test", frontend="ingress-tls"),
        "frontend edge": RoutingItem(
            key=SETTINGS_KEY, settings={"proxy_protocol_sources": ["10.0.0.0/8"]}
        ),
    }
    done, config = asyncio.Event(), site.directory / "haproxy.cfg"
    async with asyncio.TaskGroup() as group:
        for _ in range(4):
            group.create_task(visit())
        for section, item in stages.items():
            await site.plane.put(item)
            assert section in config.read_text()
            await site.plane.put(removed=[item.key])
            assert section not in config.read_text()
        done.set()


async def test_only_the_routes_that_ask_for_it_compress(site):
    await site.plane.put(route("on.test", {"compresses": True}), route("off.test"))
    reply = await site.get("on.test", "/", BROWSER)
    assert reply.headers["vary"] == "Accept-Encoding"
    assert b"on.test" in gzip.decompress(reply.body)
    assert (await site.get("on.test")).seen["host"] == "on.test"
    assert (await site.get("off.test", "/", BROWSER)).seen["accept-encoding"] == "gzip, br"


@pytest.mark.parametrize("content_type", [b"text/html", b"text/event-stream"])
async def test_compression_holds_back_no_part_of_a_stream(site, content_type):
    async def respond(reader, writer):
        head = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\ncontent-type: %b\r\n\r\n"
        writer.write(head % content_type + chunk(50))
        await reader.read()

    async with raw_pod(site, respond, compresses=True):
        reader, writer = await asyncio.open_connection("127.0.0.1", site.ports["http"])
        with contextlib.closing(writer):
            writer.write(b"GET / HTTP/1.1\r\nhost: raw.test\r\naccept-encoding: gzip\r\n\r\n")
            await reader.readuntil(b"\r\n\r\n")
            part = await reader.readexactly(int(await reader.readline(), 16))
    if content_type == b"text/html":
        part = zlib.decompressobj(31).decompress(part)
    assert part == bytes(50)


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize("rule", [{}, {"mirrors": [mirror("echo")]}], ids=["plain", "mirrored"])
async def test_a_namespace_replaces_the_error_page(site, rule, method):
    def pages(namespace):
        html = namespace + "\n100%[src] {{status}} {{reason}} {{other}}"
        return RoutingItem(key="pages", error_pages={"namespace": namespace, "error_html": html})

    async with raw_pod(site, lambda *_: asyncio.sleep(0), **rule):
        await site.plane.put(pages("other"))
        reply = await site.get("raw.test", "/", BROWSER, method)
        assert reply.headers["content-type"] == "text/html; charset=utf-8"
        assert b"<h1>502 Bad Gateway</h1>" in reply.body
        await site.plane.put(pages("shop"))
        reply = await site.get("raw.test", "/", BROWSER, method)
        assert (reply.status, reply.body) == (502, b"shop 100%[src] 502 Bad Gateway {{other}}\n")
        assert (await site.get("raw.test", method=method)).body == b"502 Bad Gateway\n"
    await site.plane.put(route("a.test", rule))
    assert b"echo-status" in (await site.get("a.test", "/", BROWSER | {"echo-status": "502"})).body


async def test_maintenance_admits_only_the_exempt_clients(site):
    await site.plane.put(
        route("a.test", {"maintenance": {"exempt_sources": ["127.0.0.9/32"]}}),
        route("all.test", {"maintenance": {}}),
    )
    for host in ("a.test", "all.test"):
        reply = await site.get(host, "/", BROWSER)
        assert (reply.status, reply.headers["retry-after"]) == (503, "60")
        assert b"Down for maintenance" in reply.body
    async with connect(site.ports["http"], source="127.0.0.9") as client:
        assert (await client.get("a.test")).status == 200


async def test_a_rate_limit_says_when_to_retry(site):
    await site.plane.put(route("rate.test", {"rate_limit": {"requests_per_second": 0.001}}))
    first, second = [await site.get("rate.test") for _ in range(2)]
    assert (first.status, second.status) == (200, 429)
    assert 700 < int(second.headers["retry-after"]) <= 1000


@pytest.mark.parametrize("protocol", ["--http1.1", "--http2"])
@pytest.mark.parametrize(("kilobytes", "status"), [(15, b"200"), (17, b"431"), (31, b"431")])
async def test_oversized_headers_get_431(site, protocol, kilobytes, status):
    await site.plane.put(route("a.test", listeners=LISTENERS))
    headers = [f"-Hx-{number}: {'x' * 1000}" for number in range(kilobytes)]
    url = f"https://a.test:{site.ports['ingress-tls']}/"
    assert await curl(url, protocol, "-o/dev/null", "-w%{http_code}", *headers) == (0, status)


@pytest.mark.parametrize("length", [200, 30_000, len(BODY)])
async def test_a_slow_upload_goes_to_the_pod_that_serves_when_it_is_complete(site, length):
    async def has_begun():
        return f" fe=http{site.ports['http']} " in await admin(site, "show sess")

    await site.plane.put(route("a.test"))
    async with upload(site, "a.test", length) as (reader, writer), echo_server() as new_pod:
        await until(has_begun)
        await site.plane.put(
            route("a.test", {"backends": [to("new")]}), backend("new", new_pod.port)
        )
        writer.write(BODY[100:length])
        assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"
        (seen,) = new_pod.requests
    assert seen["body"] == BODY[:length]
    assert seen["x-request-id"] in seen["traceparent"]
    assert seen["x-real-ip"] == "127.0.0.1"


@pytest.mark.parametrize(("length", "streams"), [(len(BODY), True), ((16 << 20) + 1, False)])
async def test_other_uploads_are_forwarded_as_they_arrive(site, length, streams):
    async def respond(reader, _):
        start.set_result(await reader.readexactly(100))

    start = asyncio.Future()
    async with raw_pod(site, respond, streams_requests=streams), upload(site, "raw.test", length):
        assert await start == BODY[:100]


async def test_uploads_beyond_the_memory_limit_are_forwarded_as_they_arrive(site):
    async def respond(reader, writer):
        early.set()
        if await reader.readexactly(len(body)) == body:
            writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    body, early = BODY * 18, asyncio.Event()
    async with raw_pod(site, respond), contextlib.AsyncExitStack() as stack:
        uploads = []
        while not early.is_set():
            assert len(uploads) < 30
            reader, writer = await stack.enter_async_context(upload(site, "raw.test", len(body)))
            writer.write(body[100:-1])
            await writer.drain()
            uploads.append((reader, writer))
        assert len(uploads) > 4
        for reader, writer in uploads:
            writer.write(body[-1:])
            assert await reader.readline() == b"HTTP/1.1 204 No Content\r\n"


async def test_a_large_upload_arrives_intact_at_a_pod_that_reads_late(site, tmp_path):
    async def respond(reader, writer):
        await asyncio.sleep(0.3)
        if await reader.readexactly(len(body)) == body:
            writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    (tmp_path / "body").write_bytes(body := BODY * 18)
    async with raw_pod(site, respond):
        for protocol in ("--http1.1", "--http2"):
            url = f"https://raw.test:{site.ports['ingress-tls']}/"
            assert await curl(url, protocol, "-T", tmp_path / "body", "-w%{http_code}") == (
                0,
                b"204",
            )
