"""A connection that was HTTP and speaks another protocol from an answer on."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

from aiohttp import hdrs, web

READ_BYTES = 64 << 10
WAITING_BYTES_MAX = 1 << 20
"""Of a client that sends faster than the pod reads; then its connection waits."""


class Switched(web.StreamResponse):
    """messages.Socket on a connection that is not HTTP any more."""

    _length_check = False  # what follows is no body

    def __init__(self, headers: Mapping[str, str], protocol: str = "") -> None:
        super().__init__(status=101, headers=headers)
        self.force_close()
        self.protocol = protocol
        self._bytes = asyncio.StreamReader(WAITING_BYTES_MAX)

    @classmethod
    def to_spdy(cls, version: str) -> Switched:
        """One that speaks this stream protocol over SPDY."""
        headers = {
            hdrs.CONNECTION: "Upgrade",
            hdrs.UPGRADE: "SPDY/3.1",
            "X-Stream-Protocol-Version": version,
        }
        return cls(headers, f"SPDY/3.1+{version}")

    async def begin(self, http: web.BaseRequest) -> None:
        """Answer the request, and take all that comes after it."""
        assert http.transport is not None
        self._bytes.set_transport(http.transport)
        parser: Any = self
        http.protocol.set_parser(parser)
        http.protocol.keep_alive(False)
        await self.prepare(http)

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        """See aiohttp's parsers."""
        self._bytes.feed_data(data)
        return False, b""

    def feed_eof(self) -> None:
        """See aiohttp's parsers."""
        self._bytes.feed_eof()

    async def receive(self) -> bytes | None:
        return await self._bytes.read(READ_BYTES) or None

    async def send(self, data: bytes) -> None:
        await self.write(data)
