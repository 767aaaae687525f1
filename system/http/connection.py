"""The client side of one HTTP/1.1 connection, which carries one request at a time.

A connection works on any pair of asyncio streams, so it can run over TCP, TLS or a tunnel to a pod.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Any, NamedTuple

import h11

HEAD_BYTES_MAX = 64 << 10
"""The default limit for the status line and headers of a response."""
READ_BYTES = 64 << 10

ResponseHead = h11.Response | h11.InformationalResponse
"""The status and headers of a response. An informational response here always has status 101."""


class HttpRequest(NamedTuple):
    """A request to send to a server."""

    method: str
    target: str
    """The path and query, percent-encoded."""
    headers: Sequence[tuple[str, str]]
    """All headers except Content-Length, which is derived from the body."""
    body: bytes = b""

    def head(self) -> h11.Request:
        """Return the request line and headers. Raises h11.LocalProtocolError if invalid."""
        headers = [
            (name.encode(), text.encode(errors="surrogateescape")) for name, text in self.headers
        ]
        if self.body:
            headers.append((b"Content-Length", b"%d" % len(self.body)))
        return h11.Request(method=self.method, target=self.target, headers=headers)


def get_header(head: ResponseHead, name: str) -> str:
    """Return the last value of a response header, or "" if there is none. `name` is lowercase."""
    return dict(head.headers).get(name.encode(), b"").decode(errors="replace")


class HttpConnection:
    """An open connection: `send` a request, then `read` the response body to its end.

    The methods raise OSError and h11.ProtocolError. The caller must close the connection.
    """

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        head_bytes_max: int = HEAD_BYTES_MAX,
    ) -> None:
        self._reader, self._writer = reader, writer
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=head_bytes_max)
        self._buffered_after_upgrade = (
            b""  # bytes of the new protocol that arrived together with status 101
        )

    @property
    def is_reusable(self) -> bool:
        """Whether another request can be sent."""
        return self._http.our_state is h11.IDLE and not self._reader.at_eof()

    @property
    def awaits_head(self) -> bool:
        """Whether a request was sent and the headers of its response have not arrived yet."""
        return self._http.their_state is h11.SEND_RESPONSE

    async def send(self, request: HttpRequest) -> ResponseHead:
        """Send a request and wait for the response headers, skipping 1xx responses except 101."""
        events = (request.head(), h11.Data(data=request.body), h11.EndOfMessage())
        # Do not drain: a server may respond before it has read the whole request.
        self._writer.write(b"".join(self._http.send(event) or b"" for event in events))
        while True:
            head: ResponseHead = await self._next_event()
            if self._http.their_state is h11.SWITCHED_PROTOCOL:
                self._buffered_after_upgrade = self._http.trailing_data[0]
                return head
            if isinstance(head, h11.Response):
                return head

    async def read(self) -> bytes:
        """Return the next chunk of the body, or of the stream after status 101; b"" at the end."""
        if self._http.their_state is h11.SWITCHED_PROTOCOL:
            early, self._buffered_after_upgrade = self._buffered_after_upgrade, b""
            return early or await self._receive()
        event = await self._next_event()
        if isinstance(event, h11.Data):
            return bytes(event.data)
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
        return b""

    async def read_up_to(self, bytes_max: int) -> bytes:
        """Return the body, cut off after `bytes_max` bytes."""
        body = bytearray()
        while len(body) < bytes_max and (chunk := await self.read()):
            body += chunk
        del body[bytes_max:]
        return bytes(body)

    async def write(self, data: bytes) -> None:
        """Send bytes of the protocol that follows status 101."""
        self._writer.write(data)
        await self._writer.drain()

    def close(self) -> None:
        """Close the connection without waiting for the peer."""
        with contextlib.suppress(OSError, RuntimeError):  # the event loop may be closed already
            self._writer.close()

    async def _next_event(self) -> Any:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._http.receive_data(await self._receive())
        return event

    async def _receive(self) -> bytes:
        """Return the next bytes from the peer, or b"" once it has closed the connection."""
        return await self._reader.read(READ_BYTES)
