"""Tests that a client can tell a whole response without a length from one that was cut off."""

import asyncio
import contextlib
import json
import os

import pytest
from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded, StreamReset
from h2.settings import SettingCodes

from holdfast.gateway.haproxy.directory import send_command
from tests.integration.gateway.haproxy.harness import backend, curl, frontend, route, to
from tests.integration.gateway.haproxy.raw_http import chunk
from tests.integration.gateway.haproxy.routes import mirror
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

HTTP2 = "--http2-prior-knowledge"
CHUNKED = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"
RULES = {"plain": {}, "mirrored": {"mirrors": [mirror("echo")]}}


@contextlib.asynccontextmanager
async def serving(site, response, rule):
    """Route a.test to a backend that sends `response` and closes the connection.

    Afterwards, check that HAProxy frees the requests.
    """

    async def respond(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            await reader.read(65536)
            writer.write(response)
            await writer.drain()

    async with await asyncio.start_server(respond, "127.0.0.1") as server:
        await site.plane.put(
            route("a.test", RULES[rule] | {"backends": [to("raw")]}),
            backend("raw", server.sockets[0].getsockname()[1]),
        )
        yield
    await until(lambda: has_no_requests(site))


async def has_no_requests(site):
    admin = max(site.directory.glob("admin*.sock"), key=os.path.getmtime)
    return " srv=next " not in await send_command(admin, "show sess")


async def download(site, response, rule, *flags):
    async with serving(site, response, rule):
        return await curl(f"http://a.test:{site.ports['http']}", "--fail", *flags)


async def read_slowly(port, window_bytes):
    """Return the size of a body that flow control holds back, or None if its stream is reset."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    connection, size = H2Connection(), 0
    connection.initiate_connection()
    connection.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: window_bytes})
    connection.increment_flow_control_window(1 << 30)
    headers = {":method": "GET", ":scheme": "http", ":authority": "a.test", ":path": "/"}
    connection.send_headers(1, list(headers.items()), end_stream=True)
    with contextlib.closing(writer):
        while True:
            writer.write(connection.data_to_send())
            await asyncio.sleep(0.05)
            data = await asyncio.wait_for(reader.read(1 << 20), 30)
            assert data
            for event in connection.receive_data(data):
                size += len(event.data) if isinstance(event, DataReceived) else 0
                if isinstance(event, StreamEnded | StreamReset):
                    return size if isinstance(event, StreamEnded) else None
            connection.increment_flow_control_window(window_bytes, 1)


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("ending", [b"", b"9\r\nhalf", chunk(0)])
async def test_a_slow_client_learns_the_outcome_however_full_the_buffers_are(site, ending, rule):
    async with serving(site, CHUNKED + chunk(60_000) + ending, rule):
        windows = range(5_000, 65_000, 1_500)
        sizes = await asyncio.gather(*(read_slowly(site.ports["http"], size) for size in windows))
    assert set(sizes) == {60_000 if ending == chunk(0) else None}


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("flags", [[HTTP2], [HTTP2, "-dformat=csv"], ["--http1.1"]], ids=" ".join)
@pytest.mark.parametrize("ending", [b"", b"9\r\nhalf", b"no chunk\r\n"])
@pytest.mark.parametrize("size", [10, 8 << 20])
async def test_a_response_that_is_cut_off_fails(site, size, ending, flags, rule):
    response = CHUNKED + chunk(size) + ending
    code, _ = await download(site, response, rule, *flags)
    assert code in (18, 22, 52, 56, 92)  # These exclude curl's own timeout.


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize(
    ("response", "size"),
    [
        pytest.param(CHUNKED + chunk(0), 0, id="empty"),
        pytest.param(CHUNKED + chunk(8 << 20) + chunk(0), 8 << 20, id="large"),
        pytest.param(CHUNKED + chunk(5) + b"0\r\nx-sum: 1\r\n\r\n", 5, id="trailers"),
        pytest.param(b"HTTP/1.0 200 OK\r\n\r\n" + bytes(8 << 20), 8 << 20, id="until closed"),
        pytest.param(b"HTTP/1.1 204 No Content\r\n\r\n", 0, id="204"),
        pytest.param(b"HTTP/1.1 304 Not Modified\r\n\r\n", 0, id="304"),
        pytest.param(b"HTTP/1.1 103 Hints\r\n\r\n" + CHUNKED + chunk(5) + chunk(0), 5, id="103"),
    ],
)
async def test_a_whole_response_succeeds(site, response, size, rule):
    code, body = await download(site, response, rule, HTTP2)
    assert (code, len(body)) == (0, size)


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("protocol", [HTTP2, "--http1.1"])
async def test_a_large_response_right_after_hints_is_whole_or_an_error(site, protocol, rule):
    response = b"HTTP/1.1 103 Hints\r\n\r\n" + CHUNKED + chunk(1 << 20) + chunk(0)
    code, body = await download(site, response, rule, protocol)
    assert (code, len(body)) in ((0, 1 << 20), (22, 0)), body[:100]


@pytest.mark.parametrize("rule", RULES)
async def test_a_client_that_leaves_frees_its_request(site, rule):
    response = CHUNKED + chunk(64 << 20) + chunk(0)
    code, _ = await download(site, response, rule, HTTP2, "-o/dev/full")
    assert code == 23


@pytest.mark.parametrize("rule", RULES)
async def test_the_client_gets_no_internal_headers(site, rule):
    _, output = await download(site, CHUNKED + chunk(5) + chunk(0), rule, HTTP2, "--include")
    assert output == b"HTTP/2 200 \r\n\r\n" + bytes(5)


async def test_the_backend_gets_the_same_request_over_both_protocols(site):
    await site.plane.put(route("a.test"))
    url = f"http://a.test:{site.ports['http']}/p?q=%C3%A9"
    flags = ("--interface", "127.0.0.9", "-Hx-real-ip: 192.0.2.1", "-Hx-holdfast-client: 1")
    flags += ("-Hx-request-id: 1", "-Hb3: 0", "-dformat=csv")
    new, old = [json.loads((await curl(url, flag, *flags))[1]) for flag in (HTTP2, "--http1.1")]
    assert new == old
    assert new["x-real-ip"] == "127.0.0.9"


async def test_clients_keep_their_addresses_on_reused_connections_and_across_reloads(site):
    async def addresses_seen(source):
        url = f"https://a.test:{site.ports['ingress-tls']}/[1-100]"
        flags = ("--http2", "--rate", "50/s", "--interface", source, "-w\\n")
        return [json.loads(line)["x-real-ip"] for line in (await curl(url, *flags))[1].splitlines()]

    await site.plane.put(route("a.test", listeners=["ingress-tls/all"]))
    sources = [f"127.0.0.{number}" for number in range(2, 8)]
    results = asyncio.gather(*map(addresses_seen, sources))
    await asyncio.sleep(0.5)
    await site.plane.put(*frontend("added", free_port()))
    assert await results == [[source] * 100 for source in sources]
