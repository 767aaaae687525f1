"""The clients that visit the site as a browser does. They exit if a response is wrong."""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import AsyncIterator
from typing import NamedTuple

import h2.connection
import httpx

from bench.gateway_clients import ADDRESS, ANSWER_S, REQUEST_ERRORS
from bench.gateway_servers import BACKEND_PORT, BACKENDS
from bench.visitors.application import GREETING
from bench.visitors.proxies import HOST, SiteProxy

_HEADERS = {
    "user-agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) "
    "Chrome/140.0.0.0 Safari/537.36",
    "accept": "text/html,application/xhtml+xml,application/xml;q=0.9,image/webp,*/*;q=0.8",
    "accept-encoding": "gzip, deflate, br, zstd",
    "accept-language": "en-US,en;q=0.9",
    "referer": f"https://{HOST}/items?page=2",
    "cookie": f"session={'5f3a9c1e' * 8}; theme=dark; consent=necessary",
    "sec-ch-ua": '"Chromium";v="140", "Not=A?Brand";v="24"',
    "sec-ch-ua-mobile": "?0",
    "sec-ch-ua-platform": '"Linux"',
    "sec-fetch-dest": "document",
    "sec-fetch-mode": "navigate",
    "sec-fetch-site": "same-origin",
}
_UPGRADE_HEADERS = {
    "host": HOST,
    "connection": "Upgrade",
    "upgrade": "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": "AAAAAAAAAAAAAAAAAAAAAA==",
}
_SETTINGS_ACK = bytes.fromhex("000000040100000000")
_OPENERS = 16
_OPEN_TIMEOUT_S = 3.0
"""A proxy that takes longer to open a stream is full."""


class SiteVisit(NamedTuple):
    """One kind of request."""

    path: str
    response: bytes
    requests: int
    """How many are sent in a round."""
    body: bytes = b""
    """Makes the request a POST."""
    is_compressed: bool = False
    connections: int = 8
    """0 opens one for each request, 400 times a second."""
    streams: int = 8
    """The concurrent requests of a connection."""


def application_totals() -> Counter[str]:
    """Return the application's "requests", "body_bytes" and open "streams"."""
    url = f"http://{BACKENDS[0]}:{BACKEND_PORT}/totals"
    return Counter(httpx.get(url, trust_env=False, verify=False, timeout=ANSWER_S).json())


def _request(proxy: SiteProxy, path: str, body: bytes = b"") -> httpx.Response:
    with httpx.Client(http2=True, verify=False, trust_env=False, timeout=ANSWER_S) as client:
        return client.request(
            "POST" if body else "GET",
            f"https://{ADDRESS}:{proxy.port}{path}",
            content=body,
            headers={"host": HOST, **_HEADERS},
            extensions={"sni_hostname": HOST},
        )


def forwarded_headers(proxy: SiteProxy) -> set[str]:
    """Return the names of the headers that the application gets."""
    return set(re.findall(r"\n([^:]+):", _request(proxy, "/headers").text.lower()))


def check_response(proxy: SiteProxy, visit: SiteVisit) -> int:
    """Compare one response with the application's, and return its body's size as it was sent."""
    response = _request(proxy, visit.path, visit.body)
    outcome = response.http_version, response.status_code, response.content
    if outcome != ("HTTP/2", 200, visit.response):
        raise SystemExit(f"{proxy.name} responds wrongly to {visit.path}: {outcome!r:.200}")
    if (response.headers.get("content-encoding") == "gzip") != visit.is_compressed:
        verb = "does not compress" if visit.is_compressed else "compresses"
        print(f"NOT COMPARABLE: {proxy.name} {verb} {visit.path}", file=sys.stderr)
    return response.num_bytes_downloaded


def send_load(proxy: SiteProxy, visit: SiteVisit, count: int, size_bytes: int) -> None:
    """Send requests. Each must reach the application once, and get a body of `size_bytes`."""
    command = ["h2load", f"https://{HOST}{visit.path}", f"--connect-to={ADDRESS}:{proxy.port}"]
    command += ["--tls13-ciphers=TLS_AES_128_GCM_SHA256", f"-N{ANSWER_S:.0f}", f"-n{count}"]
    command += [f"-H{name}: {value}" for name, value in _HEADERS.items()]
    if visit.connections:
        command += [f"-c{min(visit.connections, count)}", f"-m{visit.streams}"]
    else:
        command += [f"-c{count}", f"--rate={min(4, count)}", "--rate-period=10ms"]
    before = application_totals()
    with tempfile.NamedTemporaryFile(buffering=0) as body:
        body.write(visit.body)
        command += [f"--data={body.name}"] if visit.body else []
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    arrived = application_totals() - before
    pattern = rf"protocol: h2\n.* {count} succeeded.* {count} 2xx.*\((\d+)\) data"
    received = re.search(pattern, output, re.DOTALL)
    # A compressed size depends on the parts in which the proxy has read the response.
    tolerance = 0.1 if visit.is_compressed else 0.0
    if (
        received is None
        or abs(int(received[1]) / (count * size_bytes) - 1) > tolerance
        or arrived != Counter(requests=count, body_bytes=count * len(visit.body))
    ):
        raise SystemExit(f"{proxy.name} failed; the application got {dict(arrived)}:\n{output}")


def _stream_request(*, is_websocket: bool) -> bytes:
    if is_websocket:
        lines = (f"{name}: {value}\r\n" for name, value in (_UPGRADE_HEADERS | _HEADERS).items())
        return f"GET /socket HTTP/1.1\r\n{''.join(lines)}\r\n".encode()
    target = {":method": "GET", ":scheme": "https", ":authority": HOST, ":path": "/events"}
    headers = target | _HEADERS | {"accept": "text/event-stream"}
    connection = h2.connection.H2Connection()
    connection.initiate_connection()
    connection.send_headers(1, list(headers.items()), end_stream=True)
    return connection.data_to_send()


@contextlib.asynccontextmanager
async def idle_streams(proxy: SiteProxy, *, is_websocket: bool) -> AsyncIterator[int]:
    """Open streams until the proxy is full, and yield how many have received their greeting.

    Each has its own connection: HTTP/1.1 for a WebSocket, and HTTP/2 for an event stream.
    """
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.set_alpn_protocols(["http/1.1" if is_websocket else "h2"])
    request = _stream_request(is_websocket=is_websocket)
    writers: list[asyncio.StreamWriter] = []

    async def open_one() -> None:
        reader, writer = await asyncio.open_connection(
            ADDRESS, proxy.port, ssl=tls, server_hostname=HOST
        )
        try:
            writer.write(request)
            await reader.readuntil(GREETING)
        except BaseException:
            writer.transport.abort()
            raise
        writer.write(b"" if is_websocket else _SETTINGS_ACK)
        writers.append(writer)

    async def fill() -> None:
        with contextlib.suppress(*REQUEST_ERRORS):
            while True:
                await asyncio.wait_for(open_one(), _OPEN_TIMEOUT_S)

    try:
        await asyncio.gather(*(fill() for _ in range(_OPENERS)))
        yield len(writers)
    finally:
        for writer in writers:
            writer.transport.abort()
