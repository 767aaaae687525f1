"""Answers on their way to the client, for `server`: small ones in one write, large ones in portions
between which others are served, and streams as they come.
"""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import AsyncGenerator, Iterator
from functools import lru_cache
from http import HTTPStatus

from aiohttp import HttpVersion11, hdrs, web
from aiohttp.helpers import rfc822_formatted_time
from multidict import CIMultiDict

from holdfast.control.rest.media import PROTOBUF
from holdfast.control.rest.messages import JSON, Response
from holdfast.control.verbs.refusals import refusal

ANSWER_S = 60.0
"""Who has not taken a large answer by then is cut off."""
GZIP_FROM_BYTES = 128 << 10
"""Compressing less costs more than it saves, on the networks where clusters are."""
PORTION_BYTES = 128 << 10
"""Encrypted in one turn of the loop. A connection keeps a buffer as large as its largest write."""


class _Plain(web.StreamResponse):
    """A success with a small body and no headers of its own, on a connection that stays. Its head
    is made once a second, where aiohttp's would be a sixth of what reading an object costs."""

    _keep_alive = True

    def __init__(self, answer: Response, body: bytes) -> None:
        super().__init__(status=answer.status)
        head = _head(answer.status, answer.content_type, rfc822_formatted_time())
        self._whole = b"%s%d\r\n\r\n%s" % (head, len(body), body)

    async def prepare(self, request: web.BaseRequest) -> None:
        # The answers of one turn are written together, once all are made: 7 % more reads a second.
        await asyncio.sleep(0)
        await request.writer.write(self._whole)
        if request.protocol.writing_paused:  # who does not read gets no further answer
            await request.writer.drain()

    async def write_eof(self, data: bytes = b"") -> None:
        """All is written."""


@lru_cache(maxsize=4)
def _head(status: int, content_type: str, date: str) -> bytes:
    return (
        f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nContent-Type: {content_type}\r\n"
        f"Date: {date}\r\nContent-Length: "
    ).encode()


async def send(http: web.BaseRequest, answer: Response) -> web.StreamResponse:
    """The answer for aiohttp to finish; a large one or a stream is sent by then."""
    body = answer.body
    if isinstance(body, bytes) and len(body) < GZIP_FROM_BYTES and answer.close is None:
        if _is_plain(http, answer):
            return _Plain(answer, body)
        return _ending(
            http, web.Response(body=body, status=answer.status, headers=_headers(answer))
        )
    response = _ending(http, web.StreamResponse(status=answer.status, headers=_headers(answer)))
    try:
        if isinstance(body, bytes | list):
            await _large(http, response, [body] if isinstance(body, bytes) else body)
        else:
            await _stream(http, response, body, answer.lasts_s)
    except ConnectionError:
        pass  # the client has gone
    except Exception as error:  # too late for a status: the client sees an answer cut short
        refusal("REST", error)
        http.protocol.force_close()
    finally:
        if answer.close is not None:
            answer.close()
    return response


def _is_plain(http: web.BaseRequest, answer: Response) -> bool:
    return (
        answer.status in (200, 201)
        and answer.content_type in (JSON, PROTOBUF)
        and not (answer.headers or answer.warnings or http.can_read_body)
        and http.keep_alive
        and http.version == HttpVersion11
        and http.method != "HEAD"
    )


def _ending(http: web.BaseRequest, response: web.StreamResponse) -> web.StreamResponse:
    """It ends the connection after a body that nobody wanted, or not to its end."""
    if http.can_read_body:
        response.force_close()
    return response


async def _large(http: web.BaseRequest, response: web.StreamResponse, pieces: list[bytes]) -> None:
    """Return when the client has taken it, or was cut off."""
    size = sum(map(len, pieces))
    if size >= GZIP_FROM_BYTES and "gzip" in http.headers.get(hdrs.ACCEPT_ENCODING, ""):
        pieces = await asyncio.to_thread(_packed, pieces)
        size = sum(map(len, pieces))
        response.headers[hdrs.CONTENT_ENCODING] = "gzip"
    response.content_length = size
    try:
        async with asyncio.timeout(ANSWER_S):
            await response.prepare(http)
            for portion in () if http.method == "HEAD" else _portions(pieces):
                await response.write(portion)
                await asyncio.sleep(0)
            await response.write_eof()
    except TimeoutError:
        if http.transport is not None:
            http.transport.abort()


def _portions(pieces: list[bytes]) -> Iterator[memoryview]:
    """The same bytes, PORTION_BYTES to twice as many at a time but for what is left over."""
    start = size = 0
    for end, piece in enumerate(pieces, 1):
        size += len(piece)
        if size >= PORTION_BYTES or end == len(pieces):
            joined = memoryview(b"".join(pieces[start:end]))
            for at in range(0, size, 2 * PORTION_BYTES):
                yield joined[at : at + 2 * PORTION_BYTES]
            start, size = end, 0


def _packed(pieces: list[bytes]) -> list[bytes]:
    gzip = zlib.compressobj(1, wbits=zlib.MAX_WBITS | 16)
    return [*map(gzip.compress, _portions(pieces)), gzip.flush()]


async def _stream(
    http: web.BaseRequest, response: web.StreamResponse, parts: AsyncGenerator[bytes, None],
    lasts_s: float | None,
) -> None:  # fmt: skip
    response.enable_chunked_encoding()
    async with contextlib.aclosing(parts):
        writer = await response.prepare(http)
        assert writer is not None
        try:
            async with asyncio.timeout(lasts_s) as limit:
                async for part in parts:
                    await writer.write(part)  # whole: it waits only afterwards
        except TimeoutError:
            if not limit.expired():
                raise
        await response.write_eof()


def _headers(answer: Response) -> CIMultiDict[str]:
    headers = CIMultiDict([*answer.headers.items(), ("Content-Type", answer.content_type)])
    for text in answer.warnings:
        headers.add("Warning", f'299 - "{_quoted(text)}"')
    return headers


def _quoted(text: str) -> str:
    """For a Warning header (RFC 7234 5.5): no end of line, quotes escaped."""
    plain = " ".join(text.split()).encode("ascii", "replace").decode()
    return plain.replace("\\", "\\\\").replace('"', '\\"')
