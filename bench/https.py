"""A minimal HTTPS client and a reference server for `bench/rest`.

The client uses less CPU than any server that it measures. The reference is an aiohttp server that
only sends bytes (`python -m bench.https FOLDER`).
"""

from __future__ import annotations

import asyncio
import ssl
import subprocess
import sys
import tempfile
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple, cast

import psutil
import uvloop
from aiohttp import web

from bench.transport import certify

BACKLOG = 1024


class _Receiving(threading.local):
    """The buffer that the connections of one thread share."""

    def __init__(self) -> None:
        self.buffer = memoryview(bytearray(256 << 10))


_RECEIVING = _Receiving()


class Server(NamedTuple):
    """A local server and its process. An empty `token` means that no bearer token is sent."""

    port: int
    tls: ssl.SSLContext
    process: psutil.Process
    token: str = ""

    def cpu_s(self) -> float:
        """Return the user and system CPU time of all the server's threads."""
        times = self.process.cpu_times()
        return times.user + times.system


def request(method: str, path: str, body: bytes = b"", accept: str = "application/json") -> bytes:
    """Return the bytes of an HTTP request. The body of a PATCH is a JSON merge patch."""
    head = f"{method} {path} HTTP/1.1\r\nHost: x\r\nUser-Agent: bench/1\r\n"
    head += f"Accept: {accept}\r\n"
    if body:
        subtype = "merge-patch+json" if method == "PATCH" else "json"
        head += f"Content-Type: application/{subtype}\r\nContent-Length: {len(body)}\r\n"
    return head.encode() + b"\r\n" + body


class Connection(asyncio.BufferedProtocol):
    """A connection that sends one request at a time and only counts the response bytes."""

    def __init__(self, token: str = "") -> None:
        self._bearer = f"\r\nAuthorization: Bearer {token}\r\n".encode() if token else b""
        self._unread = b""  # incomplete response headers, or an incomplete chunk size line
        self._in_body = self._chunked = False
        self._remaining = self._size = 0
        self._on_body: Callable[[bytes], None] | None = None
        self._response: asyncio.Future[int] | None = None

    def send(self, sent: bytes, take: Callable[[bytes], None] | None = None) -> asyncio.Future[int]:
        """Send the request bytes `sent`, and return a future for the size of the response body.

        `take` is called with each part of the body as it arrives. The future fails with
        RuntimeError for an error status, or with ConnectionError.
        """
        self._response, self._on_body = asyncio.get_running_loop().create_future(), take
        self._transport.write(sent.replace(b"\r\n", self._bearer, 1) if self._bearer else sent)
        return self._response

    def close(self) -> None:
        if self._response is not None:
            self._response.cancel()
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_exception(exc or ConnectionError("the server closed the connection"))

    def get_buffer(self, _wanted: int) -> memoryview:
        return _RECEIVING.buffer

    def buffer_updated(self, nbytes: int) -> None:
        data, offset = self._unread + _RECEIVING.buffer[:nbytes], 0
        while offset < len(data):
            step = (
                self._consume_body
                if self._remaining
                else self._parse_chunk_size
                if self._in_body
                else self._parse_headers
            )
            before, offset = offset, step(data, offset)
            if offset == before:
                break
        self._unread = data[offset:]

    def _parse_headers(self, data: bytes, offset: int) -> int:
        """Parse the response headers at `offset`.

        Return the offset after them, or `offset` unchanged if they are incomplete.
        """
        end = data.find(b"\r\n\r\n", offset)
        if end < 0:
            return offset
        if not data.startswith(b"HTTP/1.1 20", offset):
            raise RuntimeError(data[offset:].decode())
        length = data[offset:end].partition(b"Content-Length: ")[2].partition(b"\r")[0]
        self._in_body, self._chunked = True, not length
        self._remaining = self._size = int(length or 0)
        # leave a CRLF, so that every chunk size follows one
        return end + (2 if self._chunked else 4)

    def _parse_chunk_size(self, data: bytes, offset: int) -> int:
        """Parse a chunk's size at `offset`. Return the new offset, or the same if incomplete."""
        end = data.find(b"\r\n", offset + 2)
        if end < 0:
            return offset
        self._remaining = int(data[offset:end], 16)
        self._size += self._remaining
        if self._remaining:
            return end + 2
        if len(data) < end + 4:
            return offset
        self._end()
        return end + 4

    def _consume_body(self, data: bytes, offset: int) -> int:
        end = min(len(data), offset + self._remaining)
        self._remaining -= end - offset
        if self._on_body is not None:
            self._on_body(data[offset:end])
        if not self._remaining and not self._chunked:
            self._end()
        return end

    def _end(self) -> None:
        assert self._response is not None
        self._in_body = False
        self._response.set_result(self._size)


def lines(take: Callable[[bytes], None]) -> Callable[[bytes], None]:
    """Return a callback that accepts body parts and passes complete lines to `take`."""
    partial_line = b""

    def on_body_part(data: bytes) -> None:
        nonlocal partial_line
        *complete, partial_line = (partial_line + data).split(b"\n")
        for line in complete:
            take(line)

    return on_body_part


@asynccontextmanager
async def connected(server: Server, count: int) -> AsyncIterator[list[Connection]]:
    """Open `count` connections concurrently, and close them on exit."""
    connect = asyncio.get_running_loop().create_connection
    factory = partial(Connection, server.token)
    opening = (connect(factory, "127.0.0.1", server.port, ssl=server.tls) for _ in range(count))
    connections = [connection for _, connection in await asyncio.gather(*opening)]
    try:
        yield connections
    finally:
        for connection in connections:
            connection.close()


@contextmanager
def reference() -> Iterator[Server]:
    """Run the reference server.

    It answers GET /N with N bytes and echoes the body of a POST. A GET with a `watch` query
    parameter stays open and receives the body of every PUT.
    """
    with tempfile.TemporaryDirectory() as folder:
        certify(Path(folder))
        argv = [sys.executable, "-m", "bench.https", folder]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as child:
            assert child.stdout is not None
            try:
                tls = ssl.create_default_context(cafile=f"{folder}/cert.pem")
                yield Server(int(child.stdout.readline()), tls, psutil.Process(child.pid))
            finally:
                child.terminate()


async def _serve(folder: Path) -> None:
    bodies: dict[str, bytes] = {}
    watchers: set[web.StreamResponse] = set()

    async def watch(http: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(http)
        await response.write(b"{}\n")
        watchers.add(response)
        try:
            return await asyncio.Future[web.StreamResponse]()
        finally:
            watchers.remove(response)

    async def handle(http: web.BaseRequest) -> web.StreamResponse:
        if http.method != "GET":
            body = await http.read()
            for watcher in list(watchers) if http.method == "PUT" else ():
                await watcher.write(body + b"\n")
        elif not (body := bodies.get(http.path, b"")):
            if "watch" in http.query:
                return await watch(http)
            body = bodies[http.path] = bytes(int(http.path[1:]))
        return web.Response(body=body, content_type="application/json")

    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    runner = web.ServerRunner(web.Server(handle, access_log=None, handler_cancellation=True))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls, backlog=BACKLOG).start()
    print(runner.addresses[0][1], flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    uvloop.run(_serve(Path(sys.argv[1])))
