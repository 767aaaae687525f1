"""Test the gRPC client channel: queueing at the stream limit, reconnection and error messages.

`handlers` implements the test service `t.T` (see servers.py), whose `Wait` method blocks until
`handlers.release` is set. `handlers.at_once` is the number of `Wait` calls in progress, and
`handlers.most` is its peak. `handlers.seen` has an entry for each `Echo` call.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.transport import clientcall
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.http2 import frames
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.server import GrpcServer, GrpcServerLimits
from holdfast.api.transport.status import RpcError, StatusCode
from tests.api.transport.servers import Handlers, client_error, connect, holdfast_server, raw_server
from tests.support.async_waiting import until


@pytest.fixture
def port() -> Iterator[int]:
    """Yield a port that is reserved but not listening."""
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        yield sock.getsockname()[1]


async def start_server(handlers: Handlers, address: str) -> GrpcServer:
    server = GrpcServer()
    server.add_services([handlers.service()])
    await server.listen(address)
    return server


@pytest.mark.parametrize("client_impl", ["ours", "grpcio"])
async def test_calls_beyond_the_stream_limit_are_queued(client_impl: str) -> None:
    """The server allows 5 streams. `client_impl` is "ours" (Holdfast's client) or "grpcio"."""
    async with (
        holdfast_server(GrpcServerLimits(streams=5)) as (handlers, address, _),
        connect(client_impl, address) as channel,
    ):
        wait = channel.unary_unary("/t.T/Wait")
        calls = asyncio.gather(*(wait(b"%d" % n) for n in range(60)))
        await until(lambda: handlers.at_once == 5)
        handlers.release.set()
        assert await calls == [b"%d" % n for n in range(60)]
        assert handlers.most <= 5


async def test_queued_calls_run_in_order() -> None:
    async with (
        holdfast_server(GrpcServerLimits(streams=1)) as (handlers, address, _),
        GrpcChannel(address) as channel,
    ):
        handlers.release.set()
        finished: list[int] = []

        async def send_request(number: int) -> None:
            await channel.unary_unary("/t.T/Wait")(b"")
            finished.append(number)

        await asyncio.gather(*(send_request(n) for n in range(30)))
        assert finished == list(range(30))


async def test_stream_of_a_cancelled_waiter_goes_to_the_next_call() -> None:
    async with (
        holdfast_server(GrpcServerLimits(streams=1)) as (handlers, address, _),
        GrpcChannel(address) as channel,
    ):
        wait = channel.unary_unary("/t.T/Wait")
        first = asyncio.create_task(wait(b"1"))
        await handlers.handler_started.wait()
        second, third = asyncio.create_task(wait(b"2")), asyncio.create_task(wait(b"3"))
        timing_out = asyncio.create_task(wait(b"4", timeout=0.01))
        await asyncio.gather(timing_out, return_exceptions=True)
        assert isinstance(timing_out.exception(), RpcError)
        assert len(channel._waiting) == 2
        release_stream = channel.release_stream

        def release_and_cancel() -> None:
            release_stream()
            second.cancel()  # right after it was granted the stream

        channel.release_stream = release_and_cancel  # type: ignore[method-assign]
        handlers.release.set()
        assert await first == b"1"
        assert await asyncio.wait_for(third, 5) == b"3"


async def test_raising_the_stream_limit_releases_queued_calls() -> None:
    connection = Http2Connection(client=False, streams_max=0)
    async with raw_server(connection) as (address, writers), GrpcChannel(address) as channel:
        call = asyncio.create_task(channel.unary_unary("/t.T/Echo")(b"x"))
        await until(lambda: len(channel._waiting) == 1)
        settings = frames.settings({frames.Http2Setting.MAX_CONCURRENT_STREAMS: 1})
        writers[0].write(settings)
        await until(lambda: channel._link is not None and bool(channel._link.streams))
        call.cancel()
        await asyncio.gather(call, return_exceptions=True)


async def test_calls_end_on_deadline_cancel_or_close_while_connecting(port: int) -> None:
    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(-1)
        writer.close()

    listener = await asyncio.start_server(hold, "127.0.0.1", 0)
    address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
    async with GrpcChannel(address) as channel:
        echo = channel.unary_unary("/t.T/Echo")
        with pytest.raises(RpcError) as excinfo:
            await echo(b"", timeout=0.05)
        assert excinfo.value.code() is StatusCode.DEADLINE_EXCEEDED
        other = asyncio.create_task(echo(b""))
        await asyncio.sleep(0)
        other.cancel()
        with pytest.raises(asyncio.CancelledError):
            await other
        last = asyncio.create_task(echo(b""))
        await asyncio.sleep(0.01)
        await channel.close()
        with pytest.raises(RpcError, match="channel was closed"):
            await last
        with pytest.raises(RpcError, match="channel is closed"):
            await echo(b"")
    listener.close()


async def test_channel_reconnects_promptly_after_a_server_restart() -> None:
    handlers = Handlers()
    server = GrpcServer()
    server.add_services([handlers.service()])
    address = await server.listen("127.0.0.1:0")
    loop = asyncio.get_running_loop()
    async with GrpcChannel(address) as channel:
        echo = channel.unary_unary("/t.T/Echo")
        for _ in range(3):
            assert await echo(b"1") == b"1"
            await server.stop()
            with pytest.raises(RpcError, match="connection refused"):
                await echo(b"2")
            server = await start_server(handlers, address)
            start = loop.time()
            while True:
                try:
                    await echo(b"3")
                    break
                except RpcError:
                    await asyncio.sleep(0.01)
            assert loop.time() - start < 0.5
        await server.stop()


async def test_calls_fail_when_the_server_stops_and_new_ones_reconnect() -> None:
    async with holdfast_server() as (handlers, address, server), GrpcChannel(address) as channel:
        call = asyncio.create_task(channel.unary_unary("/t.T/Wait")(b""))
        await handlers.handler_started.wait()
        await server.stop(0.05)
        with pytest.raises(RpcError, match="stopping") as excinfo:
            await call
        assert excinfo.value.code() is StatusCode.UNAVAILABLE
        restarted = await start_server(handlers, address)
        assert await channel.unary_unary("/t.T/Echo")(b"x") == b"x"
        await restarted.stop()


async def test_unprocessed_calls_are_retried_after_goaway() -> None:
    """A call that crosses the server's GOAWAY is retried on a new connection."""
    async with holdfast_server() as (handlers, address, server), GrpcChannel(address) as channel:
        echo = channel.unary_unary("/t.T/Echo")
        await echo(b"")
        for link in list(server._links):
            link.connection.send_goaway(frames.Http2ErrorCode.NO_ERROR)
            link.draining = True
            link.flush()
        assert await echo(b"again", timeout=5) == b"again"
        assert len(handlers.seen) == 2


async def test_channel_reconnects_when_stream_ids_run_out() -> None:
    async with holdfast_server() as (_, address, _server), GrpcChannel(address) as channel:
        echo = channel.unary_unary("/t.T/Echo")
        await echo(b"")
        first = channel._link
        assert first is not None
        # Skip to the last stream IDs. Like a window size, a stream ID is at most 2**31 - 1.
        first.connection._next = frames.WINDOW_MAX - 2
        assert await echo(b"1") == b"1"
        assert await echo(b"2", timeout=5) == b"2"
        assert channel._link is not first


async def test_lost_connection_wakes_all_queued_calls() -> None:
    async with (
        holdfast_server(GrpcServerLimits(streams=1)) as (handlers, address, server),
        GrpcChannel(address) as channel,
    ):
        wait = channel.unary_unary("/t.T/Wait")
        calls = [asyncio.create_task(wait(b"")) for _ in range(20)]
        await handlers.handler_started.wait()
        handlers.release.set()
        for link in list(server._links):
            link.abort("gone")
        results = await asyncio.gather(*calls, return_exceptions=True)
        assert results.count(b"") >= 19


async def test_call_queue_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("holdfast.api.transport.channel.WAITING_MAX", 2)
    async with (
        holdfast_server(GrpcServerLimits(streams=1)) as (handlers, address, _),
        GrpcChannel(address) as channel,
    ):
        wait = channel.unary_unary("/t.T/Wait")
        calls = [asyncio.create_task(wait(b"")) for _ in range(3)]
        await until(lambda: len(channel._waiting) == 2)
        with pytest.raises(RpcError, match="too many calls are waiting"):
            await wait(b"")
        handlers.release.set()
        await asyncio.gather(*calls)


# --- connection failures and their error messages


@pytest.mark.parametrize("client_impl", ["ours", "grpcio"])
async def test_wait_for_ready_waits_for_the_server(client_impl: str, tmp_path: Path) -> None:
    handlers, address = Handlers(), f"unix:{tmp_path / 'late.sock'}"
    async with connect(client_impl, address) as channel:
        echo = channel.unary_unary("/t.T/Echo")
        with pytest.raises(client_error(client_impl)) as excinfo:
            await echo(b"", timeout=0.2, wait_for_ready=True)
        assert excinfo.value.code().name == "DEADLINE_EXCEEDED"
        call = asyncio.create_task(_await_call(echo(b"patient", wait_for_ready=True)))
        with pytest.raises(client_error(client_impl)):
            await echo(b"", timeout=5)
        server = await start_server(handlers, address)
        assert await call == b"patient"
        await server.stop()


async def _await_call(call: Any) -> Any:
    return await call


async def failure_message(address: str) -> str:
    """Call `address`, assert that the call fails with UNAVAILABLE, and return its message."""
    async with GrpcChannel(address) as channel:
        with pytest.raises(RpcError) as excinfo:
            await channel.unary_unary("/t.T/Echo")(b"", timeout=5)
        assert excinfo.value.code() is StatusCode.UNAVAILABLE
        return excinfo.value.details() or ""


async def test_errors_when_nothing_is_listening(port: int, tmp_path: Path) -> None:
    refused = "connection refused (is it running?)"
    assert (await failure_message(f"127.0.0.1:{port}")).endswith(f"127.0.0.1:{port}: {refused}")
    assert (await failure_message(f"localhost:{port}")).endswith(refused)
    assert (await failure_message(f"unix:{tmp_path}/none")).endswith("the socket does not exist")
    assert "no address" in await failure_message("nonsense")


@pytest.mark.parametrize(
    ("answer", "expected_error"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "does not speak HTTP/2"),
        (b"\x15\x03\x03\x00\x02\x02\x46", "does not speak HTTP/2"),
        (b"", "the peer closed the connection"),
    ],
)
async def test_errors_when_the_peer_is_not_an_http2_server(
    answer: bytes, expected_error: str
) -> None:
    async def talk(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(answer)
        await writer.drain()
        writer.close()

    listener = await asyncio.start_server(talk, "127.0.0.1", 0)
    address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
    assert expected_error in await failure_message(address)
    listener.close()


async def test_server_that_closes_after_its_preface_is_not_retried_forever() -> None:
    server_connection = Http2Connection(client=False, streams_max=10)
    server_connection.start()
    attempts = []

    async def talk(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        attempts.append(1)
        writer.write(b"".join(server_connection.out))
        writer.close()

    listener = await asyncio.start_server(talk, "127.0.0.1", 0)
    assert await failure_message(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}")
    assert len(attempts) < 3
    listener.close()


async def test_non_grpc_response_reports_the_http_status() -> None:
    block = b"\x00\x07:status\x03404\x00\x0ccontent-type\x09text/html"
    connection = Http2Connection(client=False, streams_max=10)
    async with raw_server(connection) as (address, writers), GrpcChannel(address) as channel:
        call = asyncio.create_task(channel.unary_unary("/t.T/Echo")(b"x"))
        await until(lambda: channel._link is not None and bool(channel._link.streams))
        writers[0].write(frames.frame(frames.HEADERS, frames.END_HEADERS, 1, block))
        writers[0].write(frames.frame(frames.DATA, 0, 1, b"<html>"))
        with pytest.raises(RpcError, match="HTTP status 404") as excinfo:
            await call
        assert excinfo.value.code() is StatusCode.UNIMPLEMENTED


async def test_unary_call_waits_for_trailers() -> None:
    response_headers = b"\x00\x07:status\x03200\x00\x0ccontent-type\x10application/grpc"
    ok_status = b"\x00\x0bgrpc-status\x010"
    connection = Http2Connection(client=False, streams_max=10)
    async with raw_server(connection) as (address, writers), GrpcChannel(address) as channel:
        call = asyncio.create_task(channel.unary_unary("/t.T/Echo")(b"x", timeout=5))
        await until(lambda: channel._link is not None and bool(channel._link.streams))
        writers[0].write(frames.frame(frames.HEADERS, frames.END_HEADERS, 1, response_headers))
        writers[0].write(frames.frame(frames.DATA, 0, 1, b"\0\0\0\0\x02hi"))
        await until(lambda: channel._link.streams[1]._waiting)
        await asyncio.sleep(0.01)  # let the event loop run while the call waits
        assert not call.done()
        # The flags, 5, are END_STREAM and END_HEADERS.
        writers[0].write(frames.frame(frames.HEADERS, 5, 1, ok_status))
        assert await call == b"hi"


async def test_goaway_with_an_unknown_error_code() -> None:
    connection = Http2Connection(client=False, streams_max=10)
    async with raw_server(connection) as (address, writers), GrpcChannel(address) as channel:
        call = asyncio.create_task(channel.unary_unary("/t.T/Echo")(b"x"))
        await until(lambda: channel._link is not None and bool(channel._link.streams))
        writers[0].write(frames.goaway(1, 4711))
        writers[0].close()
        with pytest.raises(RpcError, match="code 4711"):
            await call


def test_message_size_limit() -> None:
    assert clientcall.MESSAGE_BYTES_MAX == 64 << 20
