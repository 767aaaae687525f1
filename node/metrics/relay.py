"""The kubelet port, whose TCP connections the agent relays to the leader without reading them.

The leader terminates TLS, so the node has no serving certificate and never sees a scraper's token.
Anyone on the network can connect. The limits here bound what that costs the node, and how many
handshakes it can cause on the leader.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import structlog

from holdfast.api.client import Client
from holdfast.api.rpc.v1 import node_metrics_pb2_grpc
from holdfast.api.rpc.v1.node_metrics_pb2 import RelayedBytes
from holdfast.api.transport.status import EOF, RpcError
from holdfast.system.metrics.kubelet import CHUNK_BYTES_MAX, CONNECTIONS_MAX
from holdfast.system.process import concurrency

CONNECTIONS_PER_CLIENT_MAX = 12
ACCEPT_GAP_S = 0.05
"""The pause after each relayed connection. Further ones wait in the kernel's backlog."""
FIRST_BYTES_S = 5.0
"""A client that sends nothing for this long is disconnected, and the leader never hears of it."""
IDLE_S = 180.0
"""The longest wait for the leader's bytes to arrive and be sent. The leader has shorter limits."""

log = structlog.get_logger()


@contextlib.contextmanager
def listen(addresses: Iterable[str], port: int) -> Iterator[Sequence[socket.socket]]:
    """Yield a listening socket for each address, or none if `port` is 0 or cannot be used.

    A failure is only logged, because pods must run whether or not the node can be scraped.
    """
    with contextlib.ExitStack() as stack:
        listeners = []
        try:
            if port:
                for address in addresses:
                    family = socket.AF_INET6 if ":" in address else socket.AF_INET
                    listener = stack.enter_context(
                        socket.create_server((address, port), family=family)
                    )
                    listener.setblocking(False)
                    listeners.append(listener)
        except OSError as error:
            log.warning("the kubelet port is not served", port=port, why=error.strerror)
            stack.close()
            listeners.clear()
        yield listeners


async def serve(listeners: Iterable[socket.socket], client: Client) -> None:
    """Relay the connections of these sockets over `client`, until cancelled."""
    loop = asyncio.get_running_loop()
    open_by_address: Counter[str] = Counter()
    last_failure = ""

    async def relay(connection: socket.socket, address: str) -> None:
        nonlocal last_failure
        try:
            await _relay(connection, address, client)
        except RpcError as error:
            if (failure := error.details() or "") != last_failure:
                log.warning("the leader did not serve the kubelet port", why=failure)
                last_failure = failure
        except Exception:  # A scrape must not stop the agent.
            log.exception("connection to the kubelet port not relayed")

    async def accept(listener: socket.socket) -> None:
        while True:
            with contextlib.suppress(OSError):  # Such as a lack of file descriptors.
                connection, (address, *_) = await loop.sock_accept(listener)
                if (
                    open_by_address.total() >= CONNECTIONS_MAX
                    or open_by_address[address] >= CONNECTIONS_PER_CLIENT_MAX
                ):
                    connection.close()
                    await asyncio.sleep(0.001)
                    continue
                open_by_address[address] += 1
                start_relay(connection, address)
            await asyncio.sleep(ACCEPT_GAP_S)

    def start_relay(connection: socket.socket, address: str) -> None:
        def release(_task: asyncio.Task[None]) -> None:
            nonlocal open_by_address
            open_by_address -= Counter((address,))  # This also drops a count of zero.
            connection.close()

        group.create_task(relay(connection, address)).add_done_callback(release)

    async with asyncio.TaskGroup() as group:
        for listener in listeners:
            group.create_task(accept(listener))


async def _relay(connection: socket.socket, address: str, client: Client) -> None:
    """Copy bytes both ways until either side ends the connection. Raises RpcError."""
    loop = asyncio.get_running_loop()
    try:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        async with concurrency.timeout(FIRST_BYTES_S):
            data = await loop.sock_recv(connection, CHUNK_BYTES_MAX)
    except OSError:
        return
    if not data:
        return
    stub = node_metrics_pb2_grpc.KubeletRelayStub(client.channel)
    call = stub.Connect(metadata=client.metadata())
    first = RelayedBytes(data=data, client_address=address)
    upload = asyncio.create_task(_upload(connection, call, first))
    try:
        while True:
            async with concurrency.timeout(IDLE_S):
                if (message := await call.read()) is EOF:
                    return
                await loop.sock_sendall(connection, message.data)
    except OSError:
        return
    finally:
        upload.cancel()
        call.cancel()
        await asyncio.gather(upload, return_exceptions=True)


async def _upload(connection: socket.socket, call: Any, message: RelayedBytes) -> None:
    """Send the client's bytes to the leader. If a write fails, the call's reader gets the error."""
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        while message.data:
            await call.write(message)
            message = RelayedBytes(data=await loop.sock_recv(connection, CHUNK_BYTES_MAX))
    await call.done_writing()
