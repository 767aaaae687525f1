"""Send HTTP responses to the client.

A small response takes one write. A large one is sent in several writes ("portions"), with other
requests served in between, and a stream is sent as it is produced.
"""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import AsyncGenerator, Iterator
from dataclasses import replace
from email.utils import formatdate
from functools import lru_cache

from holdfast.control.rest.http import heads
from holdfast.control.rest.http.connections import CHUNK, ServerConnection
from holdfast.control.rest.http.parser import IncomingRequest
from holdfast.control.rest.messages import RestResponse
from holdfast.system.process import concurrency

RESPONSE_S = 60.0
"""A client that does not read a large response within this time is disconnected."""
GZIP_FROM_BYTES = 128 << 10
"""The smallest response that is compressed.

Below this size, compression costs more than it saves on cluster networks.
"""
PORTION_BYTES = 128 << 10
"""The target size of one write of a large response, which TLS encrypts in one loop iteration.

It also bounds memory, because a connection keeps a buffer as large as its largest write.
"""
_STATUSES_WITHOUT_BODY = (204, 304)
"""The status codes whose responses have no body."""


async def send(
    connection: ServerConnection, incoming: IncomingRequest, response: RestResponse
) -> None:
    """Send a response.

    Raises ConnectionError, or any error that a streamed body raises. The client then has a
    truncated response.
    """
    body = response.body
    try:
        if isinstance(body, bytes) and len(body) < GZIP_FROM_BYTES:
            head = _head(connection, incoming, response, heads.LENGTH % len(body))
            # Let other tasks run first, so that the writes of one event loop iteration happen
            # together. That serves 7 % more read requests per second. It also limits a pipelining
            # client to one response per iteration.
            await asyncio.sleep(0)
            connection.write(head + body if _has_body(incoming, response) else head)
        elif isinstance(body, bytes | list):
            await _send_large(
                connection, incoming, response, [body] if isinstance(body, bytes) else body
            )
        elif response.length is not None:
            await _stream_sized(connection, incoming, response, body, response.length)
        elif response.is_list:
            await _stream_list(connection, incoming, response, body)
        else:
            await _stream(connection, incoming, response, body)
    finally:
        if response.close is not None:
            response.close()


def _has_body(incoming: IncomingRequest, response: RestResponse) -> bool:
    return incoming.method != "HEAD" and response.status not in _STATUSES_WITHOUT_BODY


def _head(
    connection: ServerConnection, incoming: IncomingRequest, response: RestResponse, framing: bytes
) -> bytes:
    if response.status in _STATUSES_WITHOUT_BODY:
        framing = b""
    if not incoming.keep_alive:
        framing += heads.CLOSE
    return heads.serialize_head(response, framing, _date(int(connection.clock())))


@lru_cache(maxsize=1)
def _date(now_s: int) -> str:
    return formatdate(now_s, usegmt=True)


async def _send_large(
    connection: ServerConnection,
    incoming: IncomingRequest,
    response: RestResponse,
    pieces: list[bytes],
) -> None:
    """Send a large response, and wait until the client has read it."""
    encoding_header = b""
    accepts_gzip = "gzip" in incoming.headers.get("Accept-Encoding", "")
    if accepts_gzip and sum(map(len, pieces)) >= GZIP_FROM_BYTES:
        pieces, encoding_header = await asyncio.to_thread(_compress, pieces), heads.GZIP
    head = _head(
        connection, incoming, response, encoding_header + heads.LENGTH % sum(map(len, pieces))
    )
    try:
        async with concurrency.timeout(RESPONSE_S):
            for portion in _portions([head, *pieces] if _has_body(incoming, response) else [head]):
                connection.write(portion)
                await connection.drain()
                await asyncio.sleep(0)
    except TimeoutError:
        connection.abort()
        raise ConnectionAbortedError from None


def _portions(pieces: list[bytes]) -> Iterator[memoryview]:
    """Regroup bytes into portions of one to two times PORTION_BYTES, except for remainders."""
    start = size = 0
    for end, piece in enumerate(pieces, 1):
        size += len(piece)
        if size >= PORTION_BYTES or end == len(pieces):
            joined = memoryview(b"".join(pieces[start:end]))
            for offset in range(0, size, 2 * PORTION_BYTES):
                yield joined[offset : offset + 2 * PORTION_BYTES]
            start, size = end, 0


def _compress(pieces: list[bytes]) -> list[bytes]:
    gzip = zlib.compressobj(1, wbits=zlib.MAX_WBITS | 16)
    return [*map(gzip.compress, _portions(pieces)), gzip.flush()]


async def _stream_sized(
    connection: ServerConnection,
    incoming: IncomingRequest,
    response: RestResponse,
    parts: AsyncGenerator[bytes, None],
    length: int,
) -> None:
    """Send `length` bytes of a stream. The client has RESPONSE_S for each part."""
    async with contextlib.aclosing(parts):
        connection.write(_head(connection, incoming, response, heads.LENGTH % length))
        while length and _has_body(incoming, response):
            if not (part := (await anext(parts, b""))[:length]):
                raise ConnectionAbortedError
            length -= len(part)
            connection.write(part)
            timer = asyncio.get_running_loop().call_later(RESPONSE_S, connection.abort)
            try:
                await connection.drain()
            finally:
                timer.cancel()


async def _stream_list(
    connection: ServerConnection,
    incoming: IncomingRequest,
    response: RestResponse,
    parts: AsyncGenerator[bytes, None],
) -> None:
    """Send a list as it is encoded. The client may hold it up for RESPONSE_S in all."""
    gzip = None
    if "gzip" in incoming.headers.get("Accept-Encoding", ""):
        gzip = zlib.compressobj(1, wbits=zlib.MAX_WBITS | 16)
        response = replace(response, headers={**response.headers, "Content-Encoding": "gzip"})

    async def portions() -> AsyncGenerator[bytes, None]:
        loop, left_s = asyncio.get_running_loop(), RESPONSE_S
        async for part in parts:
            data = await asyncio.to_thread(gzip.compress, part) if gzip else part
            began_at, timer = loop.time(), loop.call_later(left_s, connection.abort)
            try:
                for offset in range(0, len(data), 2 * PORTION_BYTES):
                    yield data[offset : offset + 2 * PORTION_BYTES]
            finally:
                timer.cancel()
            left_s -= loop.time() - began_at
            await asyncio.sleep(0)
        yield gzip.flush() if gzip else b""

    async with contextlib.aclosing(parts):
        await _stream(connection, incoming, response, portions())


async def _stream(
    connection: ServerConnection,
    incoming: IncomingRequest,
    response: RestResponse,
    parts: AsyncGenerator[bytes, None],
) -> None:
    """Send a streamed body.

    HTTP/1.0 has no chunked encoding, so for such a client the body ends when the connection closes.
    """
    chunked = not incoming.is_http_1_0
    async with contextlib.aclosing(parts):
        connection.write(_head(connection, incoming, response, heads.CHUNKED if chunked else b""))
        if not _has_body(incoming, response):
            return
        if response.attach is not None and chunked:
            response.attach(connection.write_chunk_if_ready)
        try:
            async with concurrency.timeout(response.duration_s) as limit:
                async for part in parts:
                    if part:  # an empty chunk would end the body
                        connection.write(CHUNK % (len(part), part) if chunked else part)
                        await connection.drain()
        except TimeoutError:
            if not limit.expired():
                raise
        if chunked:
            connection.write(b"0\r\n\r\n")
