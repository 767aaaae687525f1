"""A visitor who speaks HTTP/1.1 or HTTP/2, and repeats a request exactly when a browser would.

A browser repeats a request of any method after REFUSED_STREAM, after a GOAWAY below its stream,
and if a used connection closes without a byte of the response.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import ssl
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, field

import h11
from h2 import events
from h2.connection import ConnectionState, H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import InvalidBodyLengthError, StreamClosedError

from holdfast.system.process.concurrency import in_background
from tests.integration.visitors.visits import WARM_UP_PATH, DrainingReader, Visit

_ATTEMPTS_MAX = 3
_SLOW_PAUSE_S = 1.0
_CONTINUE_S = 0.3
"""After this, the body is sent without a 100, which nginx does not send over HTTP/2."""


@dataclass
class _Response:
    responded: asyncio.Event = field(default_factory=asyncio.Event)
    continued: asyncio.Event = field(default_factory=asyncio.Event)
    status: int = 0
    is_compressed: bool = False
    body: bytes = b""
    is_complete: bool = False
    may_repeat: bool = False

    def add_head(self, status: int, headers: Iterable[tuple[bytes, bytes]]) -> None:
        self.may_repeat = False
        if status == 100:
            self.continued.set()
        elif status >= 200:
            self.status, self.is_compressed = status, (b"content-encoding", b"gzip") in headers
            self.responded.set()

    def ending(self, expected: bytes) -> str:
        try:  # Like a browser, this accepts a gzip stream without its end.
            body = zlib.decompressobj(31).decompress(self.body) if self.is_compressed else self.body
        except zlib.error:
            return "damaged"
        if not self.is_complete:
            return "cut"
        return "whole" if self.status not in (200, 403) or body == expected else "damaged"


class _Http1:
    def __init__(self, reader: DrainingReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self.writer = reader, writer

    def begin(self, method: str, host: str, path: str, headers: dict[str, str]) -> None:
        self._parser = h11.Connection(h11.CLIENT)
        request = h11.Request(
            method=method, target=path, headers=[("host", host), *headers.items()]
        )
        self.writer.write(self._parser.send(request))

    async def send(self, data: bytes, *, ends: bool) -> None:
        data = self._parser.send(h11.Data(data))
        self.writer.write(data + (self._parser.send(h11.EndOfMessage()) if ends else b""))

    async def receive(self, response: _Response) -> None:
        with contextlib.suppress(h11.RemoteProtocolError):
            while not isinstance(event := self._parser.next_event(), h11.EndOfMessage):
                if event is h11.NEED_DATA:
                    if data := await self._reader.read(65536):
                        response.may_repeat = False
                    elif self._reader.was_reset:
                        return
                    self._parser.receive_data(data)
                elif isinstance(event, h11.Data):
                    response.body += event.data
                else:
                    response.add_head(event.status_code, event.headers)
            response.is_complete = True


class _GracefulH2Connection(H2Connection):
    """Finishes its streams after a GOAWAY, which the library does not."""

    def _receive_goaway_frame(self, frame):
        result = super()._receive_goaway_frame(frame)
        self.state_machine.state = ConnectionState.CLIENT_OPEN
        return result


class _Http2:
    """Sends no WINDOW_UPDATE, because the responses fit into the initial window."""

    def __init__(self, reader: DrainingReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self.writer = reader, writer
        self._h2 = _GracefulH2Connection()
        self._h2.initiate_connection()
        self._received = asyncio.Event()
        self._stream = 0

    def begin(self, method: str, host: str, path: str, headers: dict[str, str]) -> None:
        lines = {":method": method, ":scheme": "https", ":authority": host, ":path": path} | headers
        has_body = lines.pop("transfer-encoding", "") or int(lines.get("content-length", 0))
        self._stream = self._h2.get_next_available_stream_id()
        self._h2.send_headers(self._stream, list(lines.items()), end_stream=not has_body)
        self._flush()

    async def send(self, data: bytes, *, ends: bool) -> None:
        while data:
            if size := min(self._h2.local_flow_control_window(self._stream), 16384):
                part, data = data[:size], data[size:]
                self._h2.send_data(self._stream, part, end_stream=ends and not data)
            else:
                self._flush()
                self._received.clear()
                await self._received.wait()
        self._flush()

    def cancel(self) -> None:
        with contextlib.suppress(StreamClosedError):
            self._h2.reset_stream(self._stream, ErrorCodes.CANCEL)
        self._flush()

    async def receive(self, response: _Response) -> None:
        with contextlib.suppress(InvalidBodyLengthError, asyncio.IncompleteReadError):
            while True:  # One frame at a time, since an error discards the events before it.
                data = await self._reader.readexactly(9)
                data += await self._reader.readexactly(int.from_bytes(data[:3]))
                if any(self._is_last(event, response) for event in self._h2.receive_data(data)):
                    return
                self._flush()
                self._received.set()

    def _is_last(self, event: events.Event, response: _Response) -> bool:
        if getattr(event, "stream_id", self._stream) != self._stream:
            return False
        match event:
            case events.ResponseReceived() | events.InformationalResponseReceived():
                response.add_head(int(dict(event.headers)[b":status"]), event.headers)
            case events.DataReceived():
                response.body += event.data
            case events.StreamEnded():
                response.is_complete = True
                return True
            case events.StreamReset():
                is_refused = event.error_code == ErrorCodes.REFUSED_STREAM
                response.may_repeat = is_refused and not response.status
                return True
            case events.ConnectionTerminated() if event.last_stream_id < self._stream:
                response.may_repeat = True
                return True
        return False

    def _flush(self) -> None:
        if data := self._h2.data_to_send():
            self.writer.write(data)


@functools.cache
def _tls_context(protocol: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2" if protocol == "https2" else "http/1.1"])
    return context


class Visitor:
    """Makes one visit. The caller must close it."""

    def __init__(self, visit: Visit, plain_port: int, tls_port: int) -> None:
        self._visit, self._case = visit, visit.case
        self._port = plain_port if visit.case.protocol == "http1" else tls_port
        self._connections: list[_Http1 | _Http2] = []

    def close(self) -> None:
        while self._connections:
            if not (writer := self._connections.pop().writer).is_closing():
                writer.transport.abort()

    async def warm_up(self) -> None:
        """Use a connection, and fill the proxy's pool, if the case requires that."""
        await asyncio.gather(*(self._load_page() for _ in range(self._visit.idle_connections)))

    async def preconnect(self) -> None:
        if self._case.connection == "new":
            await self._connect()

    async def run(self) -> None:
        visit = self._visit
        visit.has_begun = True
        if not self._case.leaves:
            await self._request()
            return
        async with in_background(self._request()):
            await visit.changed.wait()
        if self._case.change == "visitor-cancels":
            self._connections[-1].cancel()
        else:
            self.close()
        if visit.ending == "hangs":
            visit.ending = "left"

    async def _connect(self) -> _Http1 | _Http2:
        loop, reader, tls = asyncio.get_running_loop(), DrainingReader(), {}
        if self._case.protocol != "http1":
            tls = {"ssl": _tls_context(self._case.protocol), "server_hostname": self._visit.host}
        transport, protocol = await loop.create_connection(
            lambda: asyncio.StreamReaderProtocol(reader), "127.0.0.1", self._port, **tls
        )
        kind = _Http2 if self._case.protocol == "https2" else _Http1
        connection = kind(reader, asyncio.StreamWriter(transport, protocol, reader, loop))
        self._connections.append(connection)
        return connection

    async def _load_page(self) -> None:
        connection, response = await self._connect(), _Response()
        connection.begin("GET", self._visit.host, WARM_UP_PATH, {})
        await connection.receive(response)
        assert response.status == 200, f"the warm-up of {self._case} has failed"

    async def _request(self) -> None:
        visit, case = self._visit, self._case
        if case.connection == "kept":
            await visit.pause()
        for attempt in range(_ATTEMPTS_MAX):
            connection = await self._connect() if attempt else self._connections[-1]
            is_used = case.connection != "new" and not attempt
            response = _Response(visit.responded, may_repeat=is_used)
            connection.begin(case.method, visit.host, visit.path, self._headers())
            async with in_background(self._send_body(connection, response)):
                await connection.receive(response)
            if not response.may_repeat:
                break
        if case.pod.moment == "early" and case.is_slow:
            self.close()  # A browser does not leave an unfinished upload open.
        visit.status = response.status
        visit.ending = response.ending(b"" if case.method == "HEAD" else visit.download)
        visit.paused.set()
        visit.responded.set()

    def _headers(self) -> dict[str, str]:
        case = self._case
        headers = {"user-agent": "Mozilla/5.0 (X11)", "accept-encoding": case.encoding}
        if case.body.endswith("chunked"):
            headers["transfer-encoding"] = "chunked"
        elif case.body != "none" or case.method in ("PUT", "POST", "PATCH"):
            headers["content-length"] = str(len(self._visit.upload))
        if case.body == "expect":
            headers["expect"] = "100-continue"
        return headers

    async def _send_body(self, connection: _Http1 | _Http2, response: _Response) -> None:
        body = self._visit.upload
        if self._case.body == "expect":
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CONTINUE_S):
                    await response.continued.wait()
        if self._case.is_slow:
            size = len(body) // 2
            await connection.send(body[:size], ends=False)
            body = body[size:]
            await asyncio.sleep(_SLOW_PAUSE_S)
            await self._visit.pause()
            if self._case.leaves:
                return
        if body:
            await connection.send(body, ends=True)
