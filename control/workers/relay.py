"""Relays one HTTP request from an API worker to the control process, and its response back.

The request travels over a socket pair of its own, together with the credentials of the client's
connection. The control process authenticates, authorizes, counts and audits it as if the client had
connected directly, and the worker copies the response without changing it. The client's connection
stays with the worker.

The pair is used without a transport, which would discard the rest of the response when a write
fails. The control process may close its end while the client is still sending.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from functools import partial

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

from holdfast.api.errors import ApiError
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.rest.http.connections import ServerConnection
from holdfast.control.rest.http.parser import IncomingRequest
from holdfast.control.rest.http.upgrades import READ_BYTES, RawSocket
from holdfast.control.rest.watch import WATCH_S_MAX
from holdfast.control.workers.link import SocketChannel
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait

STALL_S = WATCH_S_MAX
"""A client that reads nothing of a response for this long is disconnected."""


async def relay(
    channel: SocketChannel,
    connection: ServerConnection,
    incoming: IncomingRequest,
    credentials: RequestCredentials,
) -> None:
    """Relay a request, and clear `incoming.keep_alive` if the connection must close afterwards.

    Raises ConnectionError.
    """
    own_end, other_end = socket.socketpair()
    with own_end:
        with other_end:
            await channel.send(other_end.fileno(), credentials)
        own_end.setblocking(False)
        sending = asyncio.create_task(_send_request(connection, incoming, own_end))
        try:
            await _copy_response(connection, incoming, own_end)
        finally:
            # Wait for that, because only one task at a time may wait for the connection's input.
            await cancel_and_wait(sending)


async def _copy_response(
    connection: ServerConnection, incoming: IncomingRequest, control: socket.socket
) -> None:
    response = _ResponseProgress(incoming)
    try:
        while data := await _receive(control):
            connection.write(data)
            if incoming.keep_alive and response.ends_with(data):
                incoming.keep_alive = response.keep_alive and incoming.is_complete
                return
            async with concurrency.timeout(STALL_S):
                await connection.drain()
        incoming.keep_alive = False
    except TimeoutError:
        connection.abort()
        raise ConnectionAbortedError from None
    finally:
        response.close()


async def _receive(control: socket.socket) -> bytes:
    """Return the next bytes of the response, or b"" once the control process has closed its end."""
    try:
        return await asyncio.get_running_loop().sock_recv(control, READ_BYTES)
    except ConnectionResetError:  # it left input unread; Linux reports that after the last byte
        return b""


async def _send_request(
    connection: ServerConnection, incoming: IncomingRequest, control: socket.socket
) -> None:
    """Send the request as fast as the control process reads it, and then an upgrade's bytes."""
    headers, is_chunked = incoming.headers, "Transfer-Encoding" in incoming.headers
    version = "1.0" if incoming.is_http_1_0 else "1.1"
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    send = partial(asyncio.get_running_loop().sock_sendall, control)
    with contextlib.suppress(ConnectionError):
        head = f"{incoming.method} {incoming.target} HTTP/{version}\r\n{lines}\r\n".encode()
        # One write, because the server closes a connection whose body arrives after the response.
        unsent, is_complete = head, False
        while not is_complete:
            part, is_complete = b"".join(incoming.body), incoming.is_complete
            incoming.body.clear()
            unsent += b"%x\r\n%s\r\n" % (len(part), part) if is_chunked and part else part
            await send(unsent + b"0\r\n\r\n" if is_chunked and is_complete else unsent)
            unsent = b""
            try:
                if not (incoming.body or incoming.is_complete):
                    await connection.wait_for_input()
            except ApiError:  # the control process gets a malformed chunk too, and reports it
                await send(b"?\r\n")
                return
        if "Upgrade" in headers and not incoming.keep_alive:
            client = RawSocket(connection)
            connection.hand_over(client, b"")
            while data := await client.receive():
                await send(data)


class _ResponseProgress:
    """Finds the end of a response. The `on_…` methods are llhttp's callbacks."""

    def __init__(self, incoming: IncomingRequest) -> None:
        self.keep_alive = False
        self._has_body = incoming.method != "HEAD"
        self._parser: HttpResponseParser | None = HttpResponseParser(self)

    def ends_with(self, data: bytes) -> bool:
        """Parse the next bytes of the response, and return whether they were its last."""
        assert self._parser is not None, "the response has ended"
        try:
            self._parser.feed_data(data)
        except (HttpParserError, HttpParserUpgrade):
            raise ConnectionAbortedError from None
        return self._parser is None

    def close(self) -> None:
        """Release the parser, which would otherwise form a reference cycle with this object."""
        self._parser = None

    def on_headers_complete(self) -> None:
        assert self._parser is not None
        self.keep_alive = self._parser.should_keep_alive()
        if not self._has_body:
            self.on_message_complete()

    def on_message_complete(self) -> None:
        if self._parser is not None and self._parser.get_status_code() != 100:
            self.close()
