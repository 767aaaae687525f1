"""Test every gRPC call type between Holdfast's client and server, and between each and grpcio.

The tests call the service `t.T`, whose methods (`Echo`, `Talk`, `Deaf` and so on) are defined by
`Handlers` in servers.py. `connected_pair` yields those handlers and a channel to their server.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import AsyncIterator
from typing import Any

import pytest

from holdfast.api.transport.clientcall import ClientCall
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.link import Http2Link
from holdfast.api.transport.servercall import ServerCall
from tests.api.transport.servers import client_error, connected_pair, end_of_stream
from tests.support.async_waiting import until

# The parameter `makes` names the gRPC implementations to connect, as "CLIENT-SERVER". "ours" is
# Holdfast's own transport.
PAIRINGS = ["ours-ours", "ours-grpcio", "grpcio-ours"]
every_pairing = pytest.mark.parametrize("makes", PAIRINGS)
our_client = pytest.mark.parametrize("makes", PAIRINGS[:2])
our_server = pytest.mark.parametrize("makes", [PAIRINGS[0], PAIRINGS[2]])


async def request_stream(*requests: bytes) -> AsyncIterator[bytes]:
    for request in requests:
        yield request


@every_pairing
async def test_unary_call(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        echo = channel.unary_unary("/t.T/Echo")
        assert await echo(b"hello") == b"hello"
        assert await echo(b"") == b""
        replies = await asyncio.gather(*(echo(b"%d" % n, timeout=10) for n in range(300)))
        assert replies == [b"%d" % n for n in range(300)]


@every_pairing
async def test_server_streaming(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        call = channel.unary_stream("/t.T/Count")(b"500")
        assert [reply async for reply in call] == [b"%d" % n for n in range(500)]
        assert [reply async for reply in channel.unary_stream("/t.T/Count")(b"0")] == []


@every_pairing
async def test_initial_metadata(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        call = channel.stream_stream("/t.T/Greets")(request_stream(b"a", b"b"))
        greeting = dict(tuple(await call.initial_metadata()))
        assert [reply async for reply in call] == [b"a", b"b"]
        assert greeting["hint"] == "first"
        assert greeting["hint-bin"] == b"\0\xff"


@every_pairing
async def test_client_streaming(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        total = channel.stream_unary("/t.T/Total")
        assert await total(request_stream(b"a", b"bc", b"")) == b"3"
        assert await total(request_stream()) == b"0"


@every_pairing
async def test_bidirectional_streaming(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        call = channel.stream_stream("/t.T/Chat")(request_stream(b"a", b"b"))
        assert [reply async for reply in call] == [b"A", b"B"]
        call = channel.stream_stream("/t.T/Talk")()
        for _ in range(50):
            await call.write(b"x" * 100)
            assert await call.read() == b"x" * 100
        await call.done_writing()
        assert await call.read() is end_of_stream(makes.partition("-")[0])


@every_pairing
async def test_a_reply_of_20_mib(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        reply = await channel.unary_unary("/t.T/Sized")(b"%d" % (20 << 20))
        assert len(reply) == 20 << 20


@our_server
async def test_a_request_that_is_too_large(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        echo = channel.unary_unary("/t.T/Echo")
        with pytest.raises(client_error(makes)) as excinfo:
            await echo(bytes((4 << 20) + 1))
        assert excinfo.value.code().name == "RESOURCE_EXHAUSTED"
        assert "4194305 vs. 4194304" in (excinfo.value.details() or "")
        assert len(await echo(bytes(4 << 20))) == 4 << 20


@every_pairing
async def test_errors_with_metadata(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        with pytest.raises(client_error(makes)) as excinfo:
            await channel.unary_unary("/t.T/Fail")(b"")
        error = excinfo.value
        assert error.code().name == "FAILED_PRECONDITION"
        assert error.details() == "nicht möglich: 100 %\n日本"
        trailing = [tuple(pair) for pair in error.trailing_metadata() or ()]
        assert ("why-bin", b"\0\xff") in trailing
        assert ("hint", "later") in trailing


@every_pairing
async def test_a_code_that_the_handler_sets(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        with pytest.raises(client_error(makes)) as excinfo:
            await channel.unary_unary("/t.T/Coded")(b"")
        assert (excinfo.value.code().name, excinfo.value.details()) == (
            "NOT_FOUND",
            "gone",
        )


@every_pairing
async def test_unknown_method_is_unimplemented(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        for call in (
            channel.unary_unary("/t.T/None")(b""),
            channel.stream_stream("/t.T/None")().read(),
        ):
            with pytest.raises(client_error(makes)) as excinfo:
                await call
            assert excinfo.value.code().name == "UNIMPLEMENTED"


@our_server
@pytest.mark.parametrize(
    ("method", "code"),
    [("Broken", "UNKNOWN"), ("GivesUp", "CANCELLED")],
)
async def test_handler_exception_is_not_leaked_to_the_client(
    makes: str, method: str, code: str
) -> None:
    async with connected_pair(makes) as (_, channel):
        with pytest.raises(client_error(makes)) as excinfo:
            await channel.unary_unary(f"/t.T/{method}")(b"", timeout=5)
        assert excinfo.value.code().name == code
        assert "secret" not in (excinfo.value.details() or "")


@every_pairing
async def test_metadata_arrives(makes: str) -> None:
    async with connected_pair(makes) as (handlers, channel):
        sent = (("authorization", "Bearer x"), ("b-bin", bytes(range(256))), ("empty", ""))
        await channel.unary_unary("/t.T/Echo")(b"", metadata=sent)
        received = [tuple(pair) for pair in handlers.seen[0]]
        assert [pair for pair in received if pair[0] != "user-agent"] == list(sent)


@every_pairing
async def test_deadline_expires_on_client_and_server(makes: str) -> None:
    async with connected_pair(makes) as (handlers, channel):
        while not handlers.handler_started.is_set():  # The deadline can pass on the way there.
            with pytest.raises(client_error(makes)) as excinfo:
                await channel.unary_unary("/t.T/Wait")(b"", timeout=0.1)
            assert excinfo.value.code().name == "DEADLINE_EXCEEDED"
        await asyncio.wait_for(handlers.cancelled.wait(), 30)


@every_pairing
async def test_a_deadline_of_a_stream(makes: str) -> None:
    async with connected_pair(makes) as (_handlers, channel):
        call = channel.stream_stream("/t.T/Talk")(timeout=0.1)
        with pytest.raises(client_error(makes)) as excinfo:
            await call.read()
        assert excinfo.value.code().name == "DEADLINE_EXCEEDED"


@every_pairing
async def test_a_cancelled_call_cancels_its_handler(makes: str) -> None:
    async with connected_pair(makes) as (handlers, channel):

        async def send_request() -> bytes:
            reply: bytes = await channel.unary_unary("/t.T/Wait")(b"")
            return reply

        task = asyncio.create_task(send_request())
        await asyncio.wait_for(handlers.handler_started.wait(), 5)
        task.cancel()
        await asyncio.wait_for(handlers.cancelled.wait(), 5)
        await asyncio.gather(task, return_exceptions=True)


@every_pairing
async def test_a_cancelled_stream_cancels_its_handler(makes: str) -> None:
    async with connected_pair(makes) as (handlers, channel):
        call = channel.stream_stream("/t.T/Talk")()
        await call.write(b"x")
        assert await call.read() == b"x"
        assert call.cancel()
        if makes != "ours-grpcio":  # grpcio's server may see the end of the requests instead
            await asyncio.wait_for(handlers.cancelled.wait(), 5)
        call = channel.unary_stream("/t.T/Large")(b"10000")  # more than any buffer holds
        assert len(await call.read()) == 10_000
        handlers.cancelled.clear()
        call.cancel()
        await asyncio.wait_for(handlers.cancelled.wait(), 5)


@every_pairing
async def test_slow_reader_applies_backpressure(makes: str) -> None:
    async with connected_pair(makes) as (handlers, channel):
        call = channel.unary_stream("/t.T/Large")(b"10000")
        await call.read()
        count = -1
        while count != len(handlers.seen):  # until flow control blocks the handler
            count = len(handlers.seen)
            await asyncio.sleep(0.2)
        assert count < 4000
        for _ in range(count + 100):
            assert len(await call.read()) == 10_000
        call.cancel()


@our_client
async def test_unread_streams_do_not_block_other_calls(makes: str) -> None:
    async with connected_pair(makes) as (_handlers, channel):
        stuck = [channel.unary_stream("/t.T/Large")(b"60000") for _ in range(40)]
        await asyncio.gather(*(call.read() for call in stuck))
        for _ in range(20):
            assert await channel.unary_unary("/t.T/Echo")(b"x", timeout=5) == b"x"
            await asyncio.sleep(0.01)
        for call in stuck:
            call.cancel()
        link = channel._link
        await until(lambda: not link.connection.streams_open)
        assert link.held_bytes == 0


@our_client
async def test_a_read_may_be_cancelled_and_tried_again(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        call = channel.stream_stream("/t.T/Talk")()
        await call.write(b"1")
        assert await call.read() == b"1"
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(call.read(), 0.01)
        await call.write(b"2")
        assert await call.read() == b"2"
        call.cancel()


@our_client
async def test_writing_after_the_end(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        call = channel.stream_stream("/t.T/Leaves")()
        await call.write(b"x")
        with pytest.raises(client_error(makes), match="enough"):
            await call.read()
        with pytest.raises(client_error(makes), match="enough"):
            await call.write(b"x")
        call = channel.stream_stream("/t.T/Talk")()
        await call.write(b"x")
        await call.done_writing()
        assert await call.read() == b"x"
        assert await call.read() is end_of_stream(makes.partition("-")[0])
        with pytest.raises(asyncio.InvalidStateError):
            await call.write(b"x")
        assert not call.cancel()


@our_client
async def test_blocked_writer_fails_when_the_call_ends(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        call = channel.stream_stream("/t.T/Deaf")(timeout=0.5)

        async def write() -> None:
            while True:
                await call.write(bytes(1 << 20))

        with pytest.raises(client_error(makes)) as excinfo:
            await asyncio.wait_for(write(), 5)
        assert excinfo.value.code().name == "DEADLINE_EXCEEDED"


@our_client
async def test_failing_request_iterator_fails_the_call(makes: str) -> None:
    async def requests() -> AsyncIterator[bytes]:
        yield b"a"
        raise ValueError("no more")

    async with connected_pair(makes) as (_, channel):
        call = channel.stream_stream("/t.T/Talk")(requests())
        with pytest.raises(client_error(makes), match="stream failed: ValueError: no more"):
            while await asyncio.wait_for(call.read(), 5):
                pass


@our_client
async def test_serialization_and_metadata_errors(makes: str) -> None:
    def refuse(_: Any) -> Any:
        raise TypeError("unfit")

    async with connected_pair(makes) as (_, channel):
        with pytest.raises(TypeError):
            await channel.unary_unary("/t.T/Echo", request_serializer=refuse)(b"")
        for call in (
            channel.unary_unary("/t.T/Echo", response_deserializer=refuse)(b""),
            channel.unary_stream("/t.T/Count", response_deserializer=refuse)(b"1").read(),
        ):
            with pytest.raises(client_error(makes)) as excinfo:
                await call
            assert excinfo.value.code().name == "INTERNAL"
        with pytest.raises(ValueError, match="metadata"):
            await channel.unary_unary("/t.T/Echo")(b"", metadata=(("grpc-x", "1"),))
        await until(lambda: not channel._link.streams)


@our_client
async def test_unreferenced_call_is_cancelled(makes: str) -> None:
    async with connected_pair(makes) as (handlers, channel):
        call = channel.unary_stream("/t.T/Large")(b"10")
        async for _ in call:
            break
        del call
        gc.collect()
        await asyncio.wait_for(handlers.cancelled.wait(), 5)
        assert not channel._link.streams


@our_client
async def test_finished_calls_leak_no_state(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        for _ in range(30):
            call = channel.stream_stream("/t.T/Leaves")()
            await call.write(b"x" * 1000)
            with pytest.raises(client_error(makes)):
                await call.read()
            await channel.unary_unary("/t.T/Sized")(b"100000")
        connection = channel._link.connection
        await until(lambda: not connection.streams_open)
        assert not connection._outgoing._streams
        assert not connection._incoming
        assert channel._link.held_bytes == 0


@our_client
async def test_cancelled_call_releases_its_flow_control_window(makes: str) -> None:
    async with connected_pair(makes) as (_, channel):
        for _ in range(10):
            call = channel.unary_stream("/t.T/Large")(b"100000")
            await call.read()
            await asyncio.sleep(0.02)
            call.cancel()
        link = channel._link
        reply = await channel.unary_unary("/t.T/Sized")(b"%d" % (20 << 20), timeout=10)
        assert len(reply) == 20 << 20
        window = link.connection._receive_window
        assert window._left + window._used == window._size


async def test_closed_connection_leaves_no_reference_cycles() -> None:
    transport_types = (Http2Connection, Http2Link, ServerCall, ClientCall)

    def alive() -> int:
        return sum(isinstance(obj, transport_types) for obj in gc.get_objects())

    async def connect_call_and_close() -> None:
        async with connected_pair("ours-ours") as (handlers, channel):
            await channel.unary_unary("/t.T/Sized")(b"10")
            call = channel.unary_stream("/t.T/Large")(b"10")
            async for _ in call:
                break
            call.cancel()
            await asyncio.wait_for(handlers.cancelled.wait(), 5)

    await connect_call_and_close()
    gc.collect()
    before = alive()
    gc.disable()
    try:
        for _ in range(3):
            await connect_call_and_close()
        await until(lambda: alive() <= before, most_s=1)
    finally:
        gc.enable()
