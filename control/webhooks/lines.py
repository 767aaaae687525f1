"""Connections to other people's servers: HTTP/1.1, one request at a time."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, NamedTuple, Protocol

import h11

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport import failures, security
from holdfast.control.registry.admission.calling import CallError
from holdfast.control.sessions.streams import FRAME_BYTES_MAX
from holdfast.control.webhooks.places import Place

REPLY_BYTES_MAX = 16 << 20
HEAD_BYTES_MAX = 64 << 10
READ_BYTES = 64 << 10
AUTHORITIES_MAX = 256
"""Of servers, remembered as they are when they were read."""


class Dialled(Protocol):
    """A stream to a port of a pod, as far as it is needed."""

    async def read(self) -> wire.Frame | None: ...

    async def write(self, frame: wire.Frame) -> None: ...

    def finish(self) -> None: ...


class BrokenLineError(Exception):
    """It broke, or ended before an answer began."""


FAILURES = (OSError, CallError, ApiError, ValueError, BrokenLineError, h11.ProtocolError)
"""All that a call of a server may raise; `why` puts it in words."""
Head = h11.Response | h11.InformationalResponse
"""Of an answer; the latter has status 101."""


class Message(NamedTuple):
    """A request. target: path and query, encoded. headers: all but Content-Length."""

    method: str
    target: str
    headers: Sequence[tuple[str, str]]
    body: bytes = b""


class Trust(NamedTuple):
    """authority: who signed the server's certificate, b"" = one that this machine knows, None = it
    is not checked. shown: our own certificate and its key. All are PEM."""

    authority: bytes | None
    shown: tuple[bytes, bytes] | None = None


def why(error: Exception) -> str:
    """One of FAILURES, in the words that people know from Go."""
    if isinstance(error, TimeoutError):
        return "context deadline exceeded"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: {error.verify_message}"
    if isinstance(error, ConnectionRefusedError):
        return "connect: connection refused"
    if isinstance(error, h11.RemoteProtocolError):
        return f"what answers there does not speak HTTP: {str(error)[:200]}"
    return failures.of_attempt(error) if isinstance(error, OSError) else str(error)


@lru_cache(maxsize=AUTHORITIES_MAX)
def trusting(trust: Trust) -> ssl.SSLContext:
    """A client's side of TLS.

    As Go: an authority is whoever is named, its own certificate may lack what OpenSSL would want to
    see in it. Raises ValueError for PEM that is none.
    """
    try:
        if trust.authority is None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        else:
            pem = trust.authority.decode("ascii", errors="replace")
            context = ssl.create_default_context(cadata=pem or None)
    except ssl.SSLError as error:
        text = "unable to load root certificates: unable to parse bytes as PEM block"
        raise ValueError(text) from error
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.hostname_checks_common_name = False
    context.set_alpn_protocols(["http/1.1"])
    if trust.shown is not None:
        security.load(context, *trust.shown)
    return context


async def through(dialled: Dialled, tls: ssl.SSLContext | None, name: str) -> Line:
    """A connection over a stream to a pod, which it finishes in any case. tls: None = none."""
    with contextlib.ExitStack() as failed:
        failed.callback(dialled.finish)
        await dialled.read()  # tells that the pod takes the connection
        ours, theirs = socket.socketpair()
        failed.callback(ours.close)
        reader, writer = await asyncio.open_connection(sock=theirs)
        failed.pop_all()
    joined = asyncio.create_task(_join(dialled, reader, writer))
    try:
        streams = await asyncio.open_connection(
            sock=ours, ssl=tls, server_hostname=name if tls else None
        )
    except BaseException:
        joined.cancel()
        raise
    return Line(*streams, joined)


async def to(place: Place, tls: ssl.SSLContext) -> Line:
    """A connection to an address."""
    streams = await asyncio.open_connection(
        place.host, place.port, ssl=tls, server_hostname=place.name
    )
    return Line(*streams)


async def _join(
    dialled: Dialled, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> Exception | None:
    """Pass bytes on until the pod has ended, or our side is closed; what broke it, if anything."""

    async def onward() -> None:
        while data := await reader.read(FRAME_BYTES_MAX):
            await dialled.write(wire.Frame(channel=wire.STDIN, data=data))

    ours = asyncio.create_task(onward())
    try:
        while (frame := await dialled.read()) is not None and not frame.end:
            writer.write(frame.data)
            await writer.drain()
    except (ApiError, OSError) as error:
        return error
    finally:
        ours.cancel()
        try:
            await asyncio.gather(ours, return_exceptions=True)
        finally:
            writer.close()
            dialled.finish()
    return None


class Line:
    """One connection: `ask`, then `read` the answer. Its methods raise FAILURES."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        joined: asyncio.Task[Exception | None] | None = None,
    ) -> None:
        """joined: what passes its bytes on."""
        self._reader, self._writer, self._joined = reader, writer, joined
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._early = b""  # what came with the answer that switched protocols
        self.gone: Callable[[], None] = lambda: None  # ends the wait for its next use

    @property
    def is_good(self) -> bool:
        """Whether another request may be sent."""
        return self._http.our_state is h11.IDLE and not self._reader.at_eof()

    async def ask(self, message: Message) -> Head:
        """Send a request, and wait until its answer begins."""
        headers = [
            (name.encode(), text.encode(errors="surrogateescape")) for name, text in message.headers
        ]
        if message.body:
            headers.append((b"Content-Length", b"%d" % len(message.body)))
        head = h11.Request(method=message.method, target=message.target, headers=headers)
        events = (head, h11.Data(data=message.body), h11.EndOfMessage())
        # Not drained: a server may answer without having read it all.
        self._writer.write(b"".join(self._http.send(event) or b"" for event in events))
        while True:
            answer: Head = await self._event(begun=False)
            if self._http.their_state is h11.SWITCHED_PROTOCOL:
                self._early = self._http.trailing_data[0]
                return answer
            if isinstance(answer, h11.Response):
                return answer

    async def read(self) -> bytes:
        """The next piece of the answer's body, or of what follows status 101; b"" = it is over."""
        if self._http.their_state is h11.SWITCHED_PROTOCOL:
            early, self._early = self._early, b""
            return early or await self._received()
        event = await self._event(begun=True)
        if isinstance(event, h11.Data):
            return bytes(event.data)
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
        return b""

    async def whole(self) -> bytes:
        """The answer's body, up to REPLY_BYTES_MAX."""
        answer = bytearray()
        while piece := await self.read():
            answer += piece
            if len(answer) > REPLY_BYTES_MAX:
                raise ValueError(f"its answer is longer than {REPLY_BYTES_MAX >> 20} MiB")
        return bytes(answer)

    async def write(self, data: bytes) -> None:
        """Send bytes of the protocol that follows status 101."""
        self._writer.write(data)
        await self._writer.drain()

    async def _event(self, *, begun: bool) -> Any:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            data = await self._received()
            if not data and not begun:
                raise BrokenLineError("EOF")
            self._http.receive_data(data)
        return event

    async def _received(self) -> bytes:
        data, joined = await self._reader.read(READ_BYTES), self._joined
        if data or joined is None or not joined.done() or joined.cancelled():
            return data
        if (error := joined.result()) is not None:
            raise BrokenLineError(str(error))
        return b""

    def close(self) -> None:
        """End it."""
        self.gone()
        with contextlib.suppress(OSError, RuntimeError):  # the loop may have ended
            self._writer.close()
        if self._joined is not None:
            self._joined.cancel()
