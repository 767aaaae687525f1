"""Clients that write to Holdfast members and to etcd over the same kind of connection.

`HoldfastWriter` calls a member's store engine, and `EtcdWriter` calls etcd's KV service. Each
writes to one member, which should be the leader; `leader` finds it. Writes are idempotent, so they
are retried and counted while there is no leader.
"""

from __future__ import annotations

import asyncio
import json
import ssl
import time
from collections.abc import Sequence
from typing import Any, Protocol

from bench.members import service
from bench.members.processes import Processes
from bench.members.tls import CLIENT, client_context
from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.control.store import records
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite

CONNECTIONS = 8
CALL_S = 5.0
READY_S = 30.0
RETRY_DELAY_S = 0.05
RETRY_TIMEOUT_S = 20.0
RETRYABLE_CODES = {
    StatusCode.UNAVAILABLE,
    StatusCode.FAILED_PRECONDITION,
    StatusCode.DEADLINE_EXCEEDED,
}
"""The status codes that an overloaded group returns during a leader change."""


class Writer(Protocol):
    """A client whose writes may raise RpcError. `retried` counts the retried calls."""

    retried: int

    async def put(self, worker: int, name: str, value: bytes) -> None:
        """Write one object. `worker` is the caller's number, which selects the connection."""

    async def batch(self, worker: int, names: Sequence[str], value: bytes) -> None:
        """Write several objects in one request."""

    async def each(self, worker: int, names: Sequence[str], value: bytes) -> None:
        """Write several objects concurrently, each with its own revision and result."""

    async def close(self) -> None:
        """Close the connections."""


class _Connected:
    """Connections to one member."""

    def __init__(self, address: str, tls: ssl.SSLContext, connections: int = CONNECTIONS) -> None:
        self._channels = [GrpcChannel(address, tls) for _ in range(connections)]
        self.retried = 0

    async def _call_with_retry(self, methods: Sequence[Any], worker: int, request: Any) -> Any:
        """Call on a worker's connection, retrying transient errors. Raises RpcError."""
        method, deadline = methods[worker % len(methods)], time.monotonic() + RETRY_TIMEOUT_S
        while True:
            try:
                return await method(request, timeout=CALL_S)
            except RpcError as error:
                if error.code() not in RETRYABLE_CODES or time.monotonic() > deadline:
                    raise
            self.retried += 1
            await asyncio.sleep(RETRY_DELAY_S)

    async def close(self) -> None:
        """Close the connections."""
        for channel in self._channels:
            await channel.close()


class HoldfastWriter(_Connected):
    """A writer that commits to a Holdfast member."""

    def __init__(self, address: str, tls: ssl.SSLContext, connections: int = CONNECTIONS) -> None:
        super().__init__(address, tls, connections)
        self._commits = [channel.unary_unary(service.COMMIT) for channel in self._channels]

    async def put(self, worker: int, name: str, value: bytes) -> None:
        """Write one object."""
        await self.batch(worker, (name,), value)

    async def batch(self, worker: int, names: Sequence[str], value: bytes) -> None:
        """Write several objects in one store transaction."""
        writes = [StoreWrite(Key(service.RESOURCE, "", name), value, ANY) for name in names]
        data = records.encode([Commit(b"", writes)])
        reply = await self._call_with_retry(self._commits, worker, data)
        assert len(reply) == 8 * len(names)

    each = batch
    """A batch already gives each write its own revision and result."""


class EtcdWriter(_Connected):
    """A writer that puts to an etcd member. A batch is one transaction."""

    def __init__(self, address: str, tls: ssl.SSLContext, connections: int = CONNECTIONS) -> None:
        super().__init__(address, tls, connections)
        self._puts = [_method(channel, "Put", etcd.PutResponse) for channel in self._channels]
        self._txns = [_method(channel, "Txn", etcd.TxnResponse) for channel in self._channels]

    async def put(self, worker: int, name: str, value: bytes) -> None:
        """Write one object with a Put."""
        request = etcd.PutRequest(key=name.encode(), value=value)
        await self._call_with_retry(self._puts, worker, request)

    async def batch(self, worker: int, names: Sequence[str], value: bytes) -> None:
        """Write several objects in one Txn."""
        request = etcd.TxnRequest()
        for name in names:
            put = request.success.add().request_put
            put.key, put.value = name.encode(), value
        reply = await self._call_with_retry(self._txns, worker, request)
        assert reply.succeeded

    async def each(self, worker: int, names: Sequence[str], value: bytes) -> None:
        """Send one concurrent Put for each name."""
        await asyncio.gather(
            *(self.put(worker + index, name, value) for index, name in enumerate(names))
        )


def _method(channel: GrpcChannel, name: str, reply: Any) -> Any:
    path = f"/etcdserverpb.KV/{name}"
    return channel.unary_unary(path, lambda message: message.SerializeToString(), reply.FromString)


def tls(group: Processes) -> ssl.SSLContext:
    """Return the client TLS context for a group."""
    return client_context(group.folder, CLIENT)


async def member_status(channel: GrpcChannel) -> dict[str, Any]:
    """Return a Holdfast member's leadership and revision. Raises RpcError."""
    status: dict[str, Any] = json.loads(await channel.unary_unary(service.STAND)(b"", timeout=1.0))
    return status


async def leader(group: Processes, *, of_etcd: bool = False) -> int:
    """Wait for a leader and return its number. Raises RuntimeError."""
    context = tls(group)
    channels = [GrpcChannel(address, context) for address in group.addresses]
    try:
        async with asyncio.timeout(READY_S):
            while True:
                for number, channel in enumerate(channels, 1):
                    if await is_leader(channel, of_etcd=of_etcd):
                        return number
                if exited := group.ended():
                    raise RuntimeError(f"member {exited[0]} ended: {group.log(exited[0])}")
                await asyncio.sleep(RETRY_DELAY_S)
    except TimeoutError:
        raise RuntimeError(f"no leader was elected: {group.log(1)}") from None
    finally:
        for channel in channels:
            await channel.close()


async def is_leader(channel: GrpcChannel, *, of_etcd: bool = False) -> bool:
    """Return whether the member reports that it is the leader."""
    try:
        if not of_etcd:
            return bool((await member_status(channel))["leads"])
        status = channel.unary_unary(
            "/etcdserverpb.Maintenance/Status",
            lambda message: message.SerializeToString(),
            etcd.StatusResponse.FromString,
        )
        reply = await status(etcd.StatusRequest(), timeout=1.0)
    except RpcError:
        return False
    return bool(reply.leader == reply.header.member_id != 0)
