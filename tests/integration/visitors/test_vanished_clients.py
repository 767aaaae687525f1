"""A client that vanishes without closing its connection holds nothing for longer than a minute."""

import asyncio
import contextlib
import ctypes
import re
import socket
import ssl
import struct

import h2.connection
import pytest

from tests.integration.gateway.haproxy.conftest import site  # noqa: F401
from tests.integration.gateway.haproxy.harness import backend, route, to
from tests.integration.gateway.haproxy.raw_http import chunk
from tests.integration.gateway.haproxy.routes import LISTENERS, admin
from tests.support.async_waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

LIMIT_S = 60
SO_ATTACH_FILTER = 26
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
"""The BPF program `ret #0`."""
STREAM = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"
UPGRADE = {"connection": "upgrade", "upgrade": "websocket", "sec-websocket-key": "A" * 22 + "=="}
UPGRADED = (
    b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
    b"sec-websocket-accept: ICX+Yqv66kxgM0FcWaLWlFLwTAI=\r\n\r\n"
)
RESPONSES = {
    "none": (b"", b""),
    "whole": (b"HTTP/1.1 204 No Content\r\n\r\n", b""),
    "quiet": (STREAM, b""),
    "events": (STREAM, chunk(10)),
    "download": (STREAM, chunk(1_000_000)),
    "websocket": (UPGRADED, b""),
}
"""What the pod sends at once, and then every second."""
REQUESTS = [
    *(("GET", name, {}) for name in RESPONSES if name != "websocket"),
    ("POST", "none", {"content-length": "3000"}),
    ("POST", "none", {"content-length": "900000"}),
    ("POST", "none", {"content-length": "90000000"}),
    ("POST", "none", {"transfer-encoding": "chunked"}),
]
"""The method, the response and the headers. Only the start of a body is sent."""


def http1(method, response, headers):
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    head = f"{method} /{response} HTTP/1.1\r\nhost: raw.test\r\n{lines}\r\n".encode()
    return head + (chunk(100) if method == "POST" else b"")


def http2(method, response, headers):
    connection = h2.connection.H2Connection()
    connection.initiate_connection()
    target = {":method": method, ":scheme": "https", ":authority": "raw.test"}
    lines = [*target.items(), (":path", f"/{response}"), *headers.items()]
    connection.send_headers(1, lines, end_stream=method == "GET")
    if method == "POST":
        connection.send_data(1, bytes(100))
    return connection.data_to_send()


def vanish(writer):
    """Make the kernel drop all that arrives for a connection, and acknowledge nothing."""
    program = struct.pack("HP", 1, ctypes.addressof(DROP_ALL))
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)


@pytest.mark.timeout(180)
async def test_the_connections_of_vanished_clients_end(site):  # noqa: F811
    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(EOFError, ConnectionError):
            name = (await reader.readuntil(b"\r\n\r\n")).split()[1][1:].decode()
            start, repeated = RESPONSES[name]
            writer.write(start)
            if name != "whole":
                at_pod.append(name)
                with contextlib.suppress(ConnectionError):
                    while not reader.at_eof():
                        writer.write(repeated)
                        await writer.drain()
                        with contextlib.suppress(TimeoutError):
                            await asyncio.wait_for(reader.read(65536), 1)
                at_pod.remove(name)

    async def begin(protocol, request):
        port, context = site.ports["http"], None
        if protocol:
            port, context = site.ports["ingress-tls"], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            context.set_alpn_protocols([protocol])
        _, writer = await asyncio.open_connection(
            "127.0.0.1", port, ssl=context, server_hostname=context and "raw.test"
        )
        stack.callback(writer.transport.abort)
        writer.write(request)
        return writer

    async def connections():
        return int(re.search(r"\nCurrConns: (\d+)", await admin(site, "show info"))[1])

    async def is_free():
        return not at_pod and not await connections()

    at_pod = []
    upgrade = http1("GET", "websocket", UPGRADE)
    older = [*(http1(*request) for request in REQUESTS), upgrade, b"GET / HT"]
    visits = [(protocol, request) for protocol in ("", "http/1.1") for request in older]
    visits += [("h2", http2(*request)) for request in REQUESTS]
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(
            contextlib.closing(await asyncio.start_server(serve, "127.0.0.1"))
        )
        rule = {"backends": [to("raw")], "timeout_ms": 3_600_000}
        await site.plane.put(
            route("raw.test", rule, listeners=LISTENERS),
            backend("raw", server.sockets[0].getsockname()[1]),
        )
        writers = [await begin(*visit) for visit in visits]
        # With each protocol, four GETs and two streamed bodies stay. Two can also upgrade.
        await until(lambda: len(at_pod) == 3 * 6 + 2)
        await asyncio.sleep(1)  # A client would keep repeating what is not acknowledged yet.
        for writer in writers:
            vanish(writer)
        assert await connections() >= len(visits)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LIMIT_S):
                while not await is_free():  # noqa: ASYNC110
                    await asyncio.sleep(0.5)
        assert await is_free(), (at_pod, await admin(site, "show sess"))
