"""Start gRPC servers and channels of Holdfast's transport and of grpcio, with the same handlers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc

from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.api.transport.server import GrpcServer, GrpcServerLimits
from holdfast.api.transport.status import EOF, RpcError, StatusCode
from tests.support import grpcio

OPTIONS = [
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_receive_message_length", 64 << 20),
    ("grpc.so_reuseport", 0),
]


def end_of_stream(impl: str) -> object:
    """Return the end-of-stream marker of the implementation "ours" or "grpcio"."""
    return EOF if impl == "ours" else grpc.aio.EOF


def client_error(impls: str) -> type[Exception]:
    """Return the class of the client's errors in a pairing "CLIENT-SERVER"."""
    return RpcError if impls.startswith("ours") else grpc.aio.AioRpcError


class Handlers:
    """Handlers for every call type, which make up the test service `t.T`.

    The `Wait` and `Deaf` methods block until the `release` event is set. `seen` collects the
    metadata of each `Echo` call, and an entry for each reply of `Large`. `at_once` is the number of
    `Wait` calls in progress, and `most` is its peak. `impl` is the server's implementation.
    """

    def __init__(self, impl: str = "ours") -> None:
        self._codes = StatusCode if impl == "ours" else grpc.StatusCode
        self._eof = end_of_stream(impl)
        self.seen: list[Any] = []
        self.handler_started = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.release = asyncio.Event()
        self.at_once = 0
        self.most = 0

    async def echo(self, data: bytes, context: Any) -> bytes:
        self.seen.append(tuple(context.invocation_metadata() or ()))
        return data

    async def sized(self, data: bytes, _context: Any) -> bytes:
        """Return as many zero bytes as the decimal number in the request."""
        return bytes(int(data))

    async def wait(self, data: bytes, _context: Any) -> bytes:
        self.at_once += 1
        self.most = max(self.most, self.at_once)
        self.handler_started.set()
        try:
            await self.release.wait()
        except asyncio.CancelledError:
            self.cancelled.set()
            raise
        finally:
            self.at_once -= 1
        return data

    async def fail(self, data: bytes, context: Any) -> bytes:
        """Abort with a non-ASCII message and with trailing metadata."""
        await context.abort(
            self._codes.FAILED_PRECONDITION,
            "nicht möglich: 100 %\n日本",
            (("why-bin", b"\0\xff"), ("hint", "later")),
        )
        raise AssertionError

    async def broken(self, data: bytes, context: Any) -> bytes:
        """Raise an unexpected exception, whose text must not reach the client."""
        raise RuntimeError("a secret")

    async def gives_up(self, data: bytes, context: Any) -> bytes:
        """Raise CancelledError although the client has not cancelled the call."""
        raise asyncio.CancelledError

    async def coded(self, data: bytes, context: Any) -> bytes:
        """Set an error status on the context, and return normally."""
        context.set_code(self._codes.NOT_FOUND)
        context.set_details("gone")
        return data

    async def count(self, data: bytes, _context: Any) -> AsyncIterator[bytes]:
        """Stream the numbers below the one in the request."""
        for number in range(int(data)):
            yield b"%d" % number

    async def large(self, data: bytes, context: Any) -> AsyncIterator[bytes]:
        """Stream replies forever, appending to `seen` for each one written."""
        self.handler_started.set()
        try:
            while True:
                yield bytes(int(data))
                self.seen.append(1)
        finally:
            self.cancelled.set()

    async def total(self, requests: AsyncIterator[bytes], _context: Any) -> bytes:
        """Return the total size of the requests in bytes."""
        return b"%d" % sum([len(request) async for request in requests])

    async def chat(self, requests: AsyncIterator[bytes], _context: Any) -> AsyncIterator[bytes]:
        """Reply to each request with its upper-case form."""
        try:
            async for request in requests:
                yield request.upper()
        except asyncio.CancelledError:
            self.cancelled.set()
            raise

    async def talk(self, _requests: Any, context: Any) -> None:
        """Echo each request through `context.read` and `context.write` instead of iterators."""
        self.handler_started.set()
        try:
            while (request := await context.read()) is not self._eof:
                await context.write(request)
        except asyncio.CancelledError:
            self.cancelled.set()
            raise

    async def greets(self, requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        """Send initial metadata, then echo each request."""
        await context.send_initial_metadata((("hint", "first"), ("hint-bin", b"\0\xff")))
        async for request in requests:
            yield request

    async def deaf(self, _requests: Any, context: Any) -> None:
        """Wait for `release` without reading any request."""
        self.handler_started.set()
        await self.release.wait()

    async def leaves(self, _requests: Any, context: Any) -> None:
        """Abort after the first request, while the client may still be sending."""
        await context.read()
        await context.abort(self._codes.ABORTED, "enough")

    def service(self) -> ServiceHandler:
        """Return the service's handler, to add to a server. Method names are in CamelCase."""
        unary, stream = MethodHandler.unary_unary, MethodHandler.stream_stream
        methods: dict[str, Any] = {
            name.title().replace("_", ""): unary(getattr(self, name))
            for name in ("echo", "sized", "wait", "fail", "broken", "gives_up", "coded")
        }
        for name in ("count", "large"):
            methods[name.title()] = MethodHandler.unary_stream(getattr(self, name))
        for name in ("chat", "greets", "talk", "deaf", "leaves"):
            methods[name.title()] = stream(getattr(self, name))
        methods["Total"] = MethodHandler.stream_unary(self.total)
        return ServiceHandler("t.T", methods)


DEFAULT_LIMITS = GrpcServerLimits()


@asynccontextmanager
async def holdfast_server(
    bounds: GrpcServerLimits = DEFAULT_LIMITS,
) -> AsyncIterator[tuple[Handlers, str, GrpcServer]]:
    """Run Holdfast's gRPC server on a free port."""
    handlers, server = Handlers(), GrpcServer(bounds)
    server.add_services([handlers.service()])
    address = await server.listen("127.0.0.1:0")
    try:
        yield handlers, address, server
    finally:
        await server.stop()
        assert not server._links
        assert not server._tasks


@asynccontextmanager
async def grpcio_server() -> AsyncIterator[tuple[Handlers, str]]:
    """Run grpcio's server on a free port."""
    handlers = Handlers("grpcio")
    server = grpc.aio.server(handlers=[grpcio.generic_handler(handlers.service())], options=OPTIONS)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield handlers, f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


@asynccontextmanager
async def connected_pair(impls: str) -> AsyncIterator[tuple[Handlers, Any]]:
    """Yield handlers and a channel connected to them.

    `impls` selects the implementations as "CLIENT-SERVER", where each is "ours" or "grpcio".
    """
    client, _, server_impl = impls.partition("-")
    async with (
        holdfast_server() if server_impl == "ours" else grpcio_server() as served,
        connect(client, served[1]) as channel,
    ):
        yield served[0], channel


def connect(impl: str, address: str) -> Any:
    """Return a channel of the implementation `impl`, which is "ours" or "grpcio"."""
    if impl == "ours":
        return GrpcChannel(address)
    return grpc.aio.insecure_channel(address, options=OPTIONS)


@asynccontextmanager
async def timeout_without_stalls(limit_s: float) -> AsyncIterator[None]:
    """Act like `asyncio.timeout`, but count a stall of the process as at most 50 ms."""
    tick_s = 0.05

    async def expire() -> None:
        for _ in range(round(limit_s / tick_s)):
            await asyncio.sleep(tick_s)
        timeout.reschedule(asyncio.get_running_loop().time())

    async with asyncio.timeout(None) as timeout:
        expiry = asyncio.create_task(expire())
        try:
            yield
        finally:
            expiry.cancel()


class raw_server:  # noqa: N801  # used as a function
    """A server that sends its HTTP/2 preface, and then only the bytes that the test writes.

    Entering it gives its address and a list with the stream writer of each accepted connection.
    """

    def __init__(self, connection: Http2Connection) -> None:
        connection.start()
        self._preface = b"".join(connection.out)
        self._writers: list[Any] = []

    async def __aenter__(self) -> tuple[str, list[Any]]:
        self._listener = await asyncio.start_server(self._talk, "127.0.0.1", 0)
        return f"127.0.0.1:{self._listener.sockets[0].getsockname()[1]}", self._writers

    async def __aexit__(self, *_: object) -> None:
        self._listener.close()
        for writer in self._writers:
            writer.close()

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.append(writer)
        writer.write(self._preface)
        await reader.read(-1)
