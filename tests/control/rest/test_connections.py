"""Tests for HTTP/1.1 connection handling, using raw bytes on a socket."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import re
from collections.abc import AsyncGenerator, AsyncIterator

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest.http import connections, heads, sender
from holdfast.control.rest.http.connections import BODY_BYTES_MAX, ServerConnection
from holdfast.control.rest.http.parser import RequestParser
from holdfast.control.rest.messages import (
    RestRequest,
    RestResponse,
    UpgradedSocket,
    UpgradeResponse,
)
from tests.control.rest.served import Handle, served

GET = b"GET / HTTP/1.1\r\n\r\n"
CLOSING_GET = b"GET /last HTTP/1.1\r\nConnection: close\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nAuthorization: a\r\n"
CHUNKED = POST + b"Transfer-Encoding: chunked\r\n\r\n"
WEBSOCKET = b"websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %s==" % (b"A" * 22)
UPGRADE = b"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n"


async def _echo_handler(request: RestRequest) -> RestResponse:
    return RestResponse(b"<%s%s>" % (request.path.encode(), request.body))


@contextlib.asynccontextmanager
async def _connect(
    handle: Handle = _echo_handler,
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    async with served(handle) as (server, _):
        reader, writer = await asyncio.open_connection("127.0.0.1", server.ports[0])
        try:
            yield reader, writer
        finally:
            writer.transport.abort()


async def _exchange(data: bytes, handle: Handle = _echo_handler) -> bytes:
    """Send the bytes and return everything that the server sends until it closes."""
    async with _connect(handle) as (reader, writer):
        writer.write(data)
        return await reader.read()


def _status(response: bytes) -> tuple[int, str]:
    """Return the code and message of the Kubernetes Status in the response's body."""
    tree = json.loads(response.partition(b"\r\n\r\n")[2])
    return tree["code"], tree["message"]


async def test_pipelined_requests_are_answered_in_order() -> None:
    paths = [b"/%d" % number for number in range(2000)]
    sent = b"".join(b"GET %s HTTP/1.1\r\nA: %s\r\n\r\n" % (path, b"x" * 1000) for path in paths)
    assert re.findall(rb"<(.*?)>", await _exchange(sent + CLOSING_GET)) == [*paths, b"/last"]


async def test_absolute_form_target_is_decoded() -> None:
    assert "</a é>".encode() in await _exchange(b"GET https://x/a%20%C3%A9?b HTTP/1.0\r\n\r\n")


async def test_expect_100_continue() -> None:
    async with _connect() as (reader, writer):
        writer.write(POST + b"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n")
        assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
        writer.write(b"hi" + CLOSING_GET)
        assert re.findall(rb"<(.*?)>", await reader.read()) == [b"/hi", b"/last"]


@pytest.mark.parametrize("chunked", [False, True])
@pytest.mark.parametrize("size", [BODY_BYTES_MAX, BODY_BYTES_MAX + 1, 4 * BODY_BYTES_MAX])
async def test_bodies_up_to_the_limit_and_beyond(size: int, chunked: bool) -> None:
    sent = POST + b"Content-Length: %d\r\n\r\n%s" % (size, bytes(size))
    if chunked:
        sent = CHUNKED + b"%x\r\n%s\r\n0\r\n\r\n" % (size, bytes(size))
    response = await _exchange(sent.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
    if size > BODY_BYTES_MAX:
        assert _status(response) == (413, f"the body is larger than {BODY_BYTES_MAX} bytes")
    else:
        assert response.endswith(b"</%s>" % bytes(size))


@pytest.mark.parametrize("sent", [b"hello\r\n", CHUNKED + b"zz\r\n"])
async def test_unparsable_request_gets_a_status(sent: bytes) -> None:
    code, message = _status(await _exchange(sent))
    assert (code, message.partition(":")[0]) == (400, "the request cannot be read as HTTP/1.1")


async def test_missing_body_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "BODY_S", 0.01)
    monkeypatch.setattr(connections, "LINGER_S", 0.01)
    assert _status(await _exchange(CHUNKED))[1] == "the body took longer than 0.01 s"


async def test_connection_stays_open_while_busy_and_closes_when_idle(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def slow(request: RestRequest) -> RestResponse:
        await asyncio.sleep(1.2 * connections.FIRST_REQUEST_S)
        return await _echo_handler(request)

    monkeypatch.setattr(connections, "FIRST_REQUEST_S", 1.0)
    monkeypatch.setattr(connections, "IDLE_S", 0.01)
    assert (await _exchange(GET, slow)).endswith(b"</>")


class _SkippingLoop(asyncio.SelectorEventLoop):
    skipped_s = 0.0

    def time(self) -> float:
        return super().time() + self.skipped_s


def test_an_unused_connection_stays_open_for_as_long_as_go_clients_keep_it() -> None:
    async def use_after_90_s() -> bytes:
        async with _connect() as (reader, writer):
            await asyncio.sleep(0.05)
            asyncio.get_running_loop().skipped_s = 90
            await asyncio.sleep(0.05)
            writer.write(CLOSING_GET)
            return await reader.read()

    with asyncio.Runner(loop_factory=_SkippingLoop) as runner:
        assert runner.run(use_after_90_s()).endswith(b"</last>")


async def test_slow_reader_of_a_large_response_is_disconnected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ended = asyncio.Event()

    async def large(_request: RestRequest) -> RestResponse:
        return RestResponse([bytes(1 << 20)] * 200, close=ended.set)

    monkeypatch.setattr(sender, "RESPONSE_S", 0.05)
    async with _connect(large) as (reader, writer):
        writer.write(GET)
        await ended.wait()
        assert len(await reader.read()) < 100 << 20


async def test_header_newlines_are_replaced_and_warnings_are_limited() -> None:
    async def odd(_request: RestRequest) -> RestResponse:
        return RestResponse(b"x", "a\r\nb", 204, {"date": "then", "C": "d\ne"}, ["w"] * 1000)

    lines = (await _exchange(CLOSING_GET, odd)).decode().split("\r\n")
    assert lines == [
        *(
            "HTTP/1.1 204 No Content",
            "Content-Type: a  b",
            "Connection: close",
            "date: then",
            "C: d e",
        ),
        *['Warning: 299 - "w"'] * heads.WARNINGS_MAX,
        *(f'Warning: 299 - "and {1000 - heads.WARNINGS_MAX} more"', "", ""),
    ]


@pytest.mark.parametrize(
    ("sent", "body"),
    [
        (CLOSING_GET, b"1\r\na\r\n1\r\nb\r\n0\r\n\r\n"),
        (b"GET / HTTP/1.0\r\n\r\n", b"ab"),
        (CLOSING_GET.replace(b"GET", b"HEAD"), b""),
        (b"GET /broken HTTP/1.1\r\n\r\n", b"1\r\na\r\n1\r\nb\r\n"),
    ],
)
async def test_streamed_response_framing(sent: bytes, body: bytes) -> None:
    async def parts(path: str) -> AsyncGenerator[bytes, None]:
        for part in (b"a", b"", b"b"):
            yield part
        if path == "/broken":
            raise ApiError(Reason.UNAVAILABLE, "the response was interrupted")

    async def stream(request: RestRequest) -> RestResponse:
        return RestResponse(parts(request.path))

    assert (await _exchange(sent, stream)).partition(b"\r\n\r\n")[2] == body


async def _upgrade_handler(_request: RestRequest) -> UpgradeResponse:
    async def echo(socket: UpgradedSocket) -> None:
        await socket.send(await socket.receive())

    return UpgradeResponse((), echo, "v4.channel.k8s.io")


async def test_bytes_sent_right_after_an_upgrade_are_kept() -> None:
    response = await _exchange(UPGRADE % b"SPDY/3.1" + b"early", _upgrade_handler)
    assert (response[:12], response.partition(b"\r\n\r\n")[2]) == (b"HTTP/1.1 101", b"early")


async def test_a_websocket_that_cannot_be_opened_gets_a_status() -> None:
    code, message = _status(await _exchange(UPGRADE % b"websocket", _upgrade_handler))
    assert (code, message.partition(":")[0]) == (400, "WebSocket handshake failed")


@pytest.mark.parametrize("sent", [GET, UPGRADE % b"SPDY/3.1", UPGRADE % WEBSOCKET])
async def test_disconnect_cancels_the_handler_and_leaves_no_cycle(sent: bytes) -> None:
    """A reference cycle would leak, because a control node stops scanning long-lived objects.

    See system/process/gc_scheduler.py.
    """
    started, ended = asyncio.Event(), asyncio.Event()

    async def wait(_socket: UpgradedSocket | None = None) -> None:
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    async def handle(request: RestRequest) -> UpgradeResponse:
        return UpgradeResponse((), wait) if "Upgrade" in request.headers else await wait()

    def count() -> int:
        return sum(type(obj) in (ServerConnection, RequestParser) for obj in gc.get_objects())

    gc.disable()
    try:
        before = count()
        async with _connect(handle) as (_, writer):
            writer.write(sent)
            await started.wait()
            writer.close()
            await ended.wait()
        await asyncio.sleep(0)  # Let the task's callbacks run.
        assert count() == before
    finally:
        gc.enable()
