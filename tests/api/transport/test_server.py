"""Test the gRPC server against misbehaving clients, its shutdown, and its built-in services.

The tests call the service `t.T`, which `Handlers` in servers.py defines. A link is the server's
side of one HTTP/2 connection, and its `held_bytes` counts the request bytes that it buffers. In raw
responses, grpc-status 8 is RESOURCE_EXHAUSTED and 13 is INTERNAL.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc

from holdfast.api.transport import link as links
from holdfast.api.transport import server as serving
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.http2 import frames
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.http2.events import Event, GoAwayReceived, HeadersReceived, StreamReset
from holdfast.api.transport.http2.fields import encode
from holdfast.api.transport.http2.frames import Http2ErrorCode
from holdfast.api.transport.messages import frame_message
from holdfast.api.transport.server import GrpcServer, GrpcServerLimits
from holdfast.api.transport.status import RpcError
from holdfast.control.rpc.server import GrpcListener, serve
from tests.api.transport.http2.peers import CLIENT_PREFACE, headers
from tests.api.transport.servers import OPTIONS, holdfast_server
from tests.support.async_waiting import until


def request_headers(path: bytes, *extra: tuple[bytes, bytes]) -> bytes:
    return encode(
        [
            (b":method", b"POST"),
            (b":scheme", b"http"),
            (b":path", path),
            (b"content-type", b"application/grpc"),
            *extra,
        ]
    )


class RawClient:
    """A low-level HTTP/2 client that writes raw frames and reads events."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer
        self.seen: list[Event] = []
        self._connection = Http2Connection(client=True, streams_max=0)
        # Make the parser treat every stream ID that a test uses as already opened.
        self._connection._next = 1 << 20

    def send(self, *sent: bytes) -> None:
        self.writer.write(b"".join(sent))

    async def observe(self, kind: type) -> Any:
        """Return the next event of this type."""
        async with asyncio.timeout(5):
            while True:
                for event in self.seen:
                    if isinstance(event, kind):
                        self.seen.remove(event)
                        return event
                data = await self.reader.read(65536)
                assert data, "the server closed the connection"
                # Raw frames opened these streams, so register them with the connection that parses
                # replies.
                for stream in range(1, 60, 2):
                    if stream not in self._connection._open:
                        self._connection._open.add(stream)
                        self._connection._incoming[stream] = _huge_window()
                self.seen += self._connection.receive(data)

    async def closed(self) -> None:
        """Wait until the server closes the connection."""
        async with asyncio.timeout(5):
            while await self.reader.read(65536):
                pass


def _huge_window() -> Any:
    """Return a receive window that is too large for a test to exhaust."""
    from holdfast.api.transport.http2.windows import ReceiveWindow

    return ReceiveWindow(1 << 30)


@asynccontextmanager
async def raw_client(address: str) -> Any:
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    client = RawClient(reader, writer)
    client.send(CLIENT_PREFACE)
    try:
        yield client
    finally:
        writer.close()


async def test_client_without_a_complete_preface_is_disconnected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(links, "PREFACE_TIMEOUT_S", 0.05)
    async with holdfast_server() as (_, address, server):
        host, _, port = address.rpartition(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(frames.PREFACE[:10])
        while await asyncio.wait_for(reader.read(1000), 5):
            pass
        assert not server._links
        writer.close()


async def test_protocol_error_is_answered_with_goaway() -> None:
    async with holdfast_server() as (_, address, server), raw_client(address) as client:
        client.send(frames.frame(frames.DATA, 0, 0, b"x"))
        goaway = await client.observe(GoAwayReceived)
        assert (goaway.code, goaway.text) == (Http2ErrorCode.PROTOCOL_ERROR, "data on stream 0")
        await client.closed()
        await until(lambda: not server._links)


async def test_protocol_error_disconnects_a_client_that_does_not_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(links, "CLOSING_S_MAX", 0.05)
    async with holdfast_server() as (_, address, server), raw_client(address) as client:
        window = frames.settings({frames.Http2Setting.INITIAL_WINDOW_SIZE: 1 << 30})
        client.send(window, frames.window_update(0, 1 << 30))
        client.send(headers(1, block=request_headers(b"/t.T/Sized")))
        client.send(frames.frame(frames.DATA, 1, 1, frame_message(b"%d" % (60 << 20))))
        await until(lambda: any(link._paused for link in server._links))
        client.send(frames.frame(frames.DATA, 0, 0, b"x"))
        await until(lambda: not server._links)


async def test_reset_calls_leak_no_state() -> None:
    async with holdfast_server() as (_handlers, address, server), raw_client(address) as client:
        for stream in range(1, 400, 2):
            client.send(headers(stream, block=request_headers(b"/t.T/Talk")))
            client.send(frames.frame(frames.DATA, 0, stream, b"\0\0\0\0\x09part"))
            client.send(frames.rst_stream(stream, Http2ErrorCode.CANCEL))
        client.send(frames.ping(b"12345678"))
        await until(lambda: any(link.connection.last_received == 399 for link in server._links))
        await until(lambda: not server._tasks)
        (link,) = server._links
        assert not link.streams
        assert (link.held_bytes, link.busy, link.connection.streams_open) == (0, 0, 0)
        window = link.connection._receive_window
        assert window._left + window._used == window._size


async def test_rapid_resets_end_the_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    # A busy machine sends too slowly to exhaust the budget within the real interval.
    monkeypatch.setattr(links, "FLOOD_INTERVAL_S", 3600.0)
    async with holdfast_server() as (_, address, server), raw_client(address) as client:
        stream = 1
        with pytest.raises((ConnectionError, AssertionError)):
            for _ in range(100):
                for _ in range(200):
                    client.send(headers(stream, block=request_headers(b"/t.T/Talk")))
                    client.send(frames.rst_stream(stream, Http2ErrorCode.CANCEL))
                    stream += 2
                await client.writer.drain()
                await asyncio.sleep(0)
                assert server._links
        await until(lambda: not server._tasks)


async def test_malformed_grpc_requests_are_rejected() -> None:
    async with holdfast_server() as (_, address, _), raw_client(address) as client:
        client.send(headers(1, ended=True, block=encode([(b":method", b"GET")])))
        assert (b":status", b"400") in (await client.observe(HeadersReceived)).block.fields
        client.send(
            headers(3, ended=True, block=request_headers(b"/t.T/Echo", (b"\xff-bin", b"x")))
        )
        assert (b":status", b"400") in (await client.observe(HeadersReceived)).block.fields
        client.send(headers(5, ended=True, block=request_headers(b"/t.T/Echo")))
        assert (b"grpc-status", b"13") in (await client.observe(HeadersReceived)).block.fields


async def test_unary_call_with_two_requests_fails() -> None:
    async with holdfast_server() as (_, address, _), raw_client(address) as client:
        client.send(headers(1, block=request_headers(b"/t.T/Echo")))
        client.send(frames.frame(frames.DATA, 1, 1, frame_message(b"1") + frame_message(b"2")))
        assert (b"grpc-status", b"13") in (await client.observe(HeadersReceived)).block.fields


async def test_oversized_request_is_rejected_before_it_is_complete() -> None:
    async with holdfast_server() as (_, address, _), raw_client(address) as client:
        client.send(headers(1, block=request_headers(b"/t.T/Echo")))
        client.send(frames.frame(frames.DATA, 0, 1, b"\0\x7f\0\0\0"))
        trailers = await client.observe(HeadersReceived)
        assert (b"grpc-status", b"8") in trailers.block.fields


async def test_incomplete_messages_share_a_buffer_limit() -> None:
    limits = GrpcServerLimits(held_bytes=600_000, request_bytes=1 << 20)
    async with holdfast_server(limits) as (_, address, server), raw_client(address) as client:
        partial_message = b"\0\x00\x0f\xff\xff" + bytes(16_000)
        for stream in range(1, 40, 2):
            client.send(headers(stream, block=request_headers(b"/t.T/Echo")))
            client.send(frames.frame(frames.DATA, 0, stream, partial_message))
            for _ in range(5):
                client.send(frames.frame(frames.DATA, 0, stream, bytes(16_000)))
        refused = await client.observe(HeadersReceived)
        assert (b"grpc-status", b"8") in refused.block.fields
        (link,) = server._links
        assert link.held_bytes < 700_000


async def test_unread_requests_are_bounded() -> None:
    """At the connection's buffer limit, its window stays closed until a handler reads."""
    async with (
        holdfast_server(GrpcServerLimits(held_bytes=2 << 20)) as (handlers, address, server),
        GrpcChannel(address) as channel,
    ):
        calls = [channel.stream_stream("/t.T/Deaf")() for _ in range(30)]

        async def fill(call: Any) -> None:
            while True:
                await call.write(bytes(50_000))

        fillers = [asyncio.create_task(fill(call)) for call in calls]
        await until(lambda: any(server_link.held_bytes > 2 << 20 for server_link in server._links))
        (link,) = server._links
        for _ in range(50):
            await asyncio.sleep(0.002)
            assert link.held_bytes < 18 << 20
        handlers.release.set()
        await asyncio.gather(*fillers, return_exceptions=True)
        await until(lambda: link.held_bytes == 0)
        echo = channel.unary_unary("/t.T/Echo")
        for _ in range(20):  # more than one window, which proves that it was replenished
            assert len(await echo(bytes(1 << 20), timeout=5)) == 1 << 20


async def test_unread_replies_are_bounded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("holdfast.api.transport.servercall.BACKLOG_BYTES_MAX", 100_000)
    async with holdfast_server() as (_, address, server), raw_client(address) as client:
        client.send(headers(1, block=request_headers(b"/t.T/Sized")))
        client.send(frames.frame(frames.DATA, 1, 1, frame_message(b"300000")))
        await until(lambda: any(link.connection.unsent_bytes for link in server._links))
        client.send(headers(3, block=request_headers(b"/t.T/Sized")))
        await client.observe(HeadersReceived)
        assert (b"grpc-status", b"8") in (await client.observe(HeadersReceived)).block.fields
        monkeypatch.setattr(links, "BACKLOG_BYTES_MAX", 100_000)
        client.send(frames.ping(b"12345678"))
        await until(lambda: not server._links)


async def test_number_of_connections_is_limited() -> None:
    async with holdfast_server(GrpcServerLimits(connections=2)) as (_, address, server):
        channels = [GrpcChannel(address) for _ in range(3)]
        for channel in channels[:2]:
            await channel.unary_unary("/t.T/Echo")(b"")
        with pytest.raises(RpcError):
            await channels[2].unary_unary("/t.T/Echo")(b"")
        assert len(server._links) == 2
        for channel in channels:
            await channel.close()


# --- shutdown


async def test_shutdown_completes_with_the_last_call() -> None:
    async with holdfast_server() as (handlers, address, server), GrpcChannel(address) as channel:
        call = asyncio.create_task(channel.unary_unary("/t.T/Wait")(b"x"))
        await handlers.handler_started.wait()
        stopping = asyncio.create_task(server.stop(600))
        await asyncio.sleep(0.02)
        handlers.release.set()
        assert await call == b"x"
        await asyncio.wait_for(stopping, 30)
        await asyncio.wait_for(server.wait_for_termination(), 30)


async def test_shutdown_is_not_blocked_by_hanging_clients() -> None:
    async with holdfast_server() as (handlers, address, server), raw_client(address) as client:
        client.send(headers(1, block=request_headers(b"/t.T/Deaf")))
        await handlers.handler_started.wait()
        await asyncio.gather(server.stop(0.1), server.stop(0.1))
        assert not server._links


async def test_shutdown_is_not_blocked_by_hanging_handlers(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(serving, "HANDLERS_END_S", 0.05)
    caplog.set_level(logging.CRITICAL)
    started, release = asyncio.Event(), asyncio.Event()

    async def ignore_cancellation(_data: bytes, _context: Any) -> bytes:
        started.set()
        while not release.is_set():
            try:
                await release.wait()
            except asyncio.CancelledError:
                continue
        return b""

    server = GrpcServer()
    methods = {"U": MethodHandler.unary_unary(ignore_cancellation)}
    server.add_services((ServiceHandler("S", methods),))
    async with GrpcChannel(await server.listen("127.0.0.1:0")) as channel:
        call = asyncio.create_task(channel.unary_unary("/S/U")(b""))
        await started.wait()
        await server.stop()  # The handler runs until `release` is set.
        with pytest.raises(RpcError):
            await call
        release.set()
        await until(lambda: not server._tasks)


async def test_shutdown_ends_open_streams() -> None:
    async with holdfast_server() as (handlers, address, server), GrpcChannel(address) as channel:
        call = channel.stream_stream("/t.T/Talk")()
        await call.write(b"x")
        await call.read()
        await server.stop()
        with pytest.raises(RpcError, match="stopping"):
            await call.read()
        assert handlers.cancelled.is_set()


async def test_connection_accepted_during_shutdown_is_closed() -> None:
    """The connection is accepted in the last iteration of the event loop before the shutdown."""
    loop = asyncio.get_running_loop()
    server = GrpcServer()
    host, port = (await server.listen("127.0.0.1:0")).split(":")
    with socket.create_connection((host, int(port))) as client:
        client.setblocking(False)
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        await server.stop()
        received = b"-"
        async with asyncio.timeout(30):
            with contextlib.suppress(ConnectionResetError):  # a reset also closes the connection
                while received:
                    received = await loop.sock_recv(client, 1000)


# --- built-in services, called with grpcio's client


async def test_health_and_reflection() -> None:
    server = await serve([GrpcListener("127.0.0.1:0")], [], ["t.T"])
    async with grpc.aio.insecure_channel(server.addresses[0], options=OPTIONS) as channel:
        health = health_pb2_grpc.HealthStub(channel)
        reply = await health.Check(health_pb2.HealthCheckRequest(service="t.T"))
        assert reply.status == health_pb2.HealthCheckResponse.SERVING
        watch = health.Watch(health_pb2.HealthCheckRequest(service="t.T"))
        assert (await watch.read()).status == health_pb2.HealthCheckResponse.SERVING
        stub = reflection_pb2_grpc.ServerReflectionStub(channel)
        request = reflection_pb2.ServerReflectionRequest(list_services="")
        answers = [entry async for entry in stub.ServerReflectionInfo(iter([request]))]
        names = {entry.name for entry in answers[0].list_services_response.service}
        assert {"t.T", "grpc.health.v1.Health"} <= names
        stopping = asyncio.create_task(server.stop(1))
        assert (await watch.read()).status == health_pb2.HealthCheckResponse.NOT_SERVING
        watch.cancel()
        await stopping


def test_stream_reset_code_equals_its_enum_value() -> None:
    assert StreamReset(1, 0).code == Http2ErrorCode.NO_ERROR
