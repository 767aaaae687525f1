"""An HTTP/1.1 server that behaves as one case says, and records what reaches it."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator
from typing import Any

import h11

from tests.integration.visitors.cases import WITHIN_RESPONSE
from tests.integration.visitors.visits import WARM_UP_PATH, DrainingReader, Visit

_GARBAGE = b"HTTP/1.1 200 OK\r\n\x00\x01\x02\r\n\r\n"
"""Without the status line, nginx would take it for a response in HTTP/0.9."""
_INTERIM = {
    "100": b"HTTP/1.1 100 Continue\r\n\r\n",
    "103": b"HTTP/1.1 103 Early Hints\r\nlink: </a.css>; rel=preload\r\n\r\n",
}


class ScriptedPod:
    def __init__(self, visit: Visit) -> None:
        self.visit = visit
        self.ports: list[int] = []
        """Its own port, and that of its replacement, which continues the same script."""
        self.has_failed = False
        self.warm_up = asyncio.Barrier(visit.idle_connections or 1)
        self._connections: dict[asyncio.Task[None], asyncio.StreamWriter] = {}

    @contextlib.asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        def protocol() -> asyncio.Protocol:
            return asyncio.StreamReaderProtocol(DrainingReader(), self._accept)

        loop = asyncio.get_running_loop()
        servers = [await loop.create_server(protocol, "127.0.0.1", 0) for _ in range(2)]
        self.ports = [server.sockets[0].getsockname()[1] for server in servers]
        try:
            yield
        finally:
            for server in servers:
                server.close()
            for task, writer in self._connections.items():
                writer.transport.abort()
                task.cancel()
            for result in await asyncio.gather(*self._connections, return_exceptions=True):
                if isinstance(result, Exception):
                    raise result

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(_PodConnection(self, reader, writer).serve())
        self._connections[task] = writer


class _PodConnection:
    """Its methods raise EOFError when the connection is over."""

    def __init__(
        self, pod: ScriptedPod, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._pod, self._reader, self._writer = pod, reader, writer
        self._visit, self._behavior = pod.visit, pod.visit.case.pod

    async def serve(self) -> None:
        ends = EOFError, OSError, h11.RemoteProtocolError
        with contextlib.closing(self._writer), contextlib.suppress(*ends):
            await self._reach("accept")
            is_reused = False
            while data := await self._reader.read(65536):
                if is_reused:
                    await self._reach("reuse")
                parser = h11.Connection(h11.SERVER)
                parser.receive_data(data)
                await self._serve_request(parser)
                is_reused = True

    async def _next_event(self, parser: h11.Connection) -> Any:
        while (event := parser.next_event()) is h11.NEED_DATA:
            parser.receive_data(await self._reader.read(65536))
        return event

    async def _serve_request(self, parser: h11.Connection) -> None:
        visit, moment = self._visit, self._behavior.moment
        request = await self._next_event(parser)
        if request.target.decode() == WARM_UP_PATH:
            await self._pod.warm_up.wait()
            closing = b"connection: close\r\n" if moment == "accept" else b""
            self._writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n%b\r\n" % closing)
            return
        visit.runs += 1
        await self._reach("request-head")
        if moment == "early":
            await self._reach("early")
            await self._respond(b"403 Forbidden", closes=True)
        if parser.they_are_waiting_for_100_continue:
            self._writer.write(_INTERIM["100"])
        body = b""
        while isinstance(event := await self._next_event(parser), h11.Data):
            body += event.data
        visit.has_damaged_upload |= body != visit.upload
        await self._reach("request-body")
        if moment in _INTERIM:
            if not visit.is_reference:  # Debian's nginx would take it for the final response.
                self._writer.write(_INTERIM[moment])
            await self._reach(moment)
        closes = self._behavior.framing == "close" or (b"connection", b"close") in request.headers
        await self._respond(b"200 OK", closes=closes)

    async def _respond(self, status: bytes, *, closes: bool) -> None:
        body, framing = self._visit.download, self._behavior.framing
        first, second = body[: len(body) // 2], body[len(body) // 2 :]
        head = b"connection: close\r\n" if closes else b""
        if framing == "length":
            head += b"content-length: %d\r\n" % len(body)
        elif framing == "chunked":
            head += b"transfer-encoding: chunked\r\n"
            first, second = (b"%x\r\n%b\r\n" % (len(part), part) for part in (first, second))
            second += b"0\r\n\r\n"
        if self._visit.case.method == "HEAD":
            first = second = b""
        parts = {
            "mid-head": b"HTTP/1.1 %b\r\ncontent-ty" % status,
            "head": b"pe: text/plain\r\n%b\r\n" % head,
            "mid-body": first,
            "end": second,
        }
        unsent = b""
        for moment, part in parts.items():
            unsent += part
            if moment in (self._behavior.moment, "end"):
                if moment == self._behavior.moment == "end":
                    await self._visit.pause()
                self._writer.write(unsent)
                unsent = b""
                await self._reach(moment)
        if closes:
            await self._end("fin")

    async def _reach(self, moment: str) -> None:
        """If this is the case's moment, wait for the change and then fail."""
        visit, behavior = self._visit, self._behavior
        has_recovered = behavior.recovers and self._pod.has_failed
        if moment != behavior.moment or has_recovered or not visit.has_begun:
            return
        self._pod.has_failed = True
        if moment in WITHIN_RESPONSE and self._waits_for_visitor():
            await visit.responded.wait()
        if behavior.way == "stall":
            visit.paused.set()
        else:
            await visit.pause()
        if behavior.way != "answer":
            await self._end(behavior.way)

    def _waits_for_visitor(self) -> bool:
        """Return whether the visitor must have the response's headers before the pod goes on."""
        case = self._visit.case
        if self._visit.is_reference:  # Over HTTP/2, nginx holds them back until more follows.
            return (case.protocol, case.pod.moment) != ("https2", "head")
        return case.change != "none"  # They may then reach the gateway together with the failure.

    async def _end(self, way: str) -> None:
        if way == "rst":
            linger = socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
            self._writer.get_extra_info("socket").setsockopt(*linger)
            raise EOFError
        if way == "fin":
            self._writer.write_eof()
        elif way == "garbage":
            self._writer.write(_GARBAGE)
        self._visit.stalled_connections += way == "stall"
        while await self._reader.read(65536):
            pass
        self._visit.stalled_connections -= way == "stall"
        raise EOFError
