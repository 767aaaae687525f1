"""The site behind all proxies. It uses less CPU time than they do, and counts what reaches it."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import random
import re
from collections import Counter
from typing import cast

import uvloop

from bench.gateway_servers import BACKEND_PORT, BACKENDS

_RANDOM = random.Random(0)
_HTML = b"".join(
    b'<li class="item"><a href="/items/%d">Item %x</a></li>\n' % (number, _RANDOM.getrandbits(48))
    for number in range(400)
)
SMALL, CHUNKED, PAGE = _HTML[:1000], _HTML[:1100], _HTML[:16_000]
"""The first is served as an image, which no proxy compresses."""
FILE = _RANDOM.randbytes(20_000_000)
PHOTO = FILE[:4_000_000]
"""Small enough for the gateway to collect it."""
GREETING = b"data: hello\n\n"
"""The only message of a WebSocket or an event stream."""

_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)")
_KEY = re.compile(rb"\r\nsec-websocket-key: *(\S+)", re.IGNORECASE)
_WEBSOCKET_GUID = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"  # RFC 6455, section 1.3


def _whole(body: bytes, media_type: bytes = b"text/html") -> bytes:
    head = b"HTTP/1.1 200 OK\r\ncontent-type: %s\r\ncontent-length: %d\r\n\r\n"
    return head % (media_type, len(body)) + body


def _first_chunk(body: bytes, headers: bytes) -> bytes:
    response = b"HTTP/1.1 200 OK\r\n%s\r\ntransfer-encoding: chunked\r\n\r\n%x\r\n%s\r\n"
    return response % (headers, len(body), body)


def _upgrade(head: bytes) -> bytes:
    accept = base64.b64encode(hashlib.sha1(_KEY.findall(head)[0] + _WEBSOCKET_GUID).digest())
    return (
        b"HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: upgrade\r\n"
        b"sec-websocket-accept: %s\r\n\r\n\x81%c%s" % (accept, len(GREETING), GREETING)
    )


_RESPONSES = {
    b"/": _whole(SMALL, b"image/png"),
    b"/photo": _whole(SMALL, b"image/png"),
    b"/unsized": _first_chunk(SMALL, b"content-type: image/png") + b"0\r\n\r\n",
    b"/page": _whole(PAGE),
    b"/file": _whole(FILE, b"application/octet-stream"),
    b"/chunked": _first_chunk(CHUNKED, b"content-type: text/html") + b"0\r\n\r\n",
    b"/events": _first_chunk(GREETING, b"content-type: text/event-stream\r\nx-accel-buffering: no"),
}


class _Connection(asyncio.Protocol):
    def __init__(self, totals: Counter[str]) -> None:
        self._totals = totals
        self._head = b""
        self._remaining: int | None = None  # the bytes of the body, once the head is complete
        self._is_stream = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, _error: Exception | None) -> None:
        self._totals["streams"] -= self._is_stream

    def data_received(self, data: bytes) -> None:
        if self._remaining is None:
            self._head, end, data = (self._head + data).partition(b"\r\n\r\n")
            if not end:
                return
            length = _LENGTH.search(self._head.lower())
            self._remaining = int(length[1]) if length else 0
        self._remaining -= len(data)
        self._totals["body_bytes"] += len(data)
        if not self._remaining:
            head, self._head, self._remaining = self._head, b"", None
            self._transport.write(self._respond(head))
            if not self._is_stream and b"\r\nconnection: close" in head.lower():
                self._transport.close()

    def _respond(self, head: bytes) -> bytes:
        path = head.split(b" ", 2)[1]
        if path == b"/totals":
            return _whole(json.dumps(self._totals).encode())
        if path == b"/headers":
            return _whole(head)
        self._is_stream = path in (b"/events", b"/socket")
        self._totals["streams"] += self._is_stream
        self._totals["requests"] += 1
        return _upgrade(head) if path == b"/socket" else _RESPONSES[path]


async def _serve() -> None:
    totals: Counter[str] = Counter()
    server = await asyncio.get_running_loop().create_server(
        lambda: _Connection(totals), BACKENDS[0], BACKEND_PORT, backlog=1024
    )
    await server.serve_forever()


if __name__ == "__main__":
    uvloop.run(_serve())
