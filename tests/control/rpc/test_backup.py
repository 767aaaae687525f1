"""Tests for the Cluster.Backup RPC: completeness, consistency, authorization and concurrency."""

from __future__ import annotations

import asyncio
import io
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from holdfast.api import grpc_status
from holdfast.api.backup.reader import BackupReader, CorruptBackupError, summarize
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc
from holdfast.api.tls import keys
from holdfast.api.transport.status import RpcError
from holdfast.control.access.ca import CertificateAuthority, open_ca
from holdfast.control.features.backups.cluster_service import CONCURRENT_MAX, BackupService
from holdfast.control.rpc.server import GrpcListener, serve
from tests.support.registry import START, RegistryLab, config_map, node, registry_lab
from tests.support.rpc_server import authenticate


class Counter:
    """A deterministic stand-in for a random number generator."""

    def __init__(self) -> None:
        self._last = 0

    def getrandbits(self, k: int, /) -> int:
        self._last += 1
        return self._last % (1 << k)


@dataclass
class Site:
    """A running backup service and the state that it reads."""

    world: RegistryLab
    ca: CertificateAuthority
    client: Client
    address: str

    async def backup(self, client: Client | None = None) -> bytes:
        return b"".join([data async for data in self.pieces(client or self.client)])

    async def pieces(self, client: Client) -> AsyncGenerator[bytes, None]:
        """Request a backup, and yield its chunks as they arrive."""
        stub = cluster_pb2_grpc.ClusterStub(client.channel)
        call = stub.Backup(cluster_pb2.BackupRequest(), metadata=client.metadata())
        try:
            async for reply in call:
                yield reply.data
        except RpcError as error:
            raise grpc_status.from_rpc_error(error) from None
        finally:
            call.cancel()


@asynccontextmanager
async def site(path: Path) -> AsyncIterator[Site]:
    async with registry_lab(path / "data") as env:
        ca = open_ca(path, time.time, Counter())
        service = BackupService(env.engine, env.cache, ca, authenticate, lambda: START)
        address = f"unix:{path}/api.sock"
        server = await serve([GrpcListener(address)], [service.handler()], [])
        client = Client.connect(Endpoint((address,)))
        try:
            yield Site(env, ca, client, address)
        finally:
            await client.close()
            await server.stop(0)


@pytest.fixture
async def rpc_site(tmp_path: Path) -> AsyncIterator[Site]:
    """Yield a running backup service."""
    async with site(tmp_path) as test_site:
        yield test_site


async def test_backup_contains_all_objects_and_the_ca(rpc_site: Site) -> None:
    await rpc_site.world.create("nodes", node())
    for name in ("a", "b"):
        await rpc_site.world.create("configmaps", config_map(name))
    revision = rpc_site.world.engine.revision
    data = await rpc_site.backup()
    reader = BackupReader(io.BytesIO(data))
    header = reader.header()
    assert (header.cluster_id, header.revision) == ("test", revision)
    assert header.created_at_ms == START * 1000
    assert header.authority.certificate_pem == rpc_site.ca.pem
    assert header.authority.key_pem == keys.to_pem(rpc_site.ca.key)
    objects = {
        (frame.resource, entry.namespace, entry.name): (entry.value, entry.revision, entry.created)
        for frame in reader.frames()
        for entry in frame.objects
    }
    resources = {key[0] for key in objects}
    assert {"nodes", "configmaps", "namespaces", "~podcidrs"} <= resources
    stored = [row for name in sorted(resources) for row in rpc_site.world.engine.rows(name)]
    assert objects == {tuple(row.key): (row.value, row.revision, row.created) for row in stored}
    assert len(objects) == rpc_site.world.engine.status().objects


async def test_backup_is_at_one_revision_despite_concurrent_writes(rpc_site: Site) -> None:
    for n in range(60):
        await rpc_site.world.create("configmaps", config_map(f"map-{n:02}"))
    revision, data = rpc_site.world.engine.revision, b""
    async for piece in rpc_site.pieces(rpc_site.client):
        data += piece
        await rpc_site.world.create("configmaps", config_map(f"late-{len(data)}"))
    summary = summarize(io.BytesIO(data))
    assert summary.header.revision == revision < rpc_site.world.engine.revision
    assert summary.counts["configmaps"] == 60


async def test_nodes_and_unknown_callers_cannot_take_a_backup(rpc_site: Site) -> None:
    async with Client.connect(Endpoint((rpc_site.address,), token="node:n1")) as client:
        with pytest.raises(ApiError) as excinfo:
            await rpc_site.backup(client)
    assert excinfo.value.reason is Reason.FORBIDDEN
    assert "backups.holdfast.dev" in excinfo.value.message
    async with Client.connect(Endpoint((rpc_site.address,), token="nobody")) as client:
        with pytest.raises(ApiError) as excinfo:
            await rpc_site.backup(client)
    assert excinfo.value.reason is Reason.UNAUTHORIZED


async def test_compaction_during_a_backup_aborts_it(rpc_site: Site) -> None:
    big = config_map("big", key="v" * 400_000)
    for n in range(30):  # Exceed gRPC's buffers, so that the backup is still running below.
        big.metadata.name = f"big-{n}"
        await rpc_site.world.create("configmaps", big)
    pieces = rpc_site.pieces(rpc_site.client)
    data = await anext(pieces)
    await rpc_site.world.create("configmaps", config_map("late"))
    await rpc_site.world.engine.compact(rpc_site.world.engine.revision)
    with pytest.raises(ApiError) as excinfo:
        async for piece in pieces:
            data += piece
    assert excinfo.value.reason is Reason.EXPIRED
    with pytest.raises(CorruptBackupError, match="is cut off"):
        summarize(io.BytesIO(data))


async def test_concurrent_backups_are_limited(rpc_site: Site) -> None:
    big = config_map("big", key="v" * 400_000)
    for n in range(30):
        big.metadata.name = f"big-{n}"
        await rpc_site.world.create("configmaps", big)
    open_backups = [rpc_site.pieces(rpc_site.client) for _ in range(CONCURRENT_MAX)]
    for pieces in open_backups:
        await anext(pieces)
    with pytest.raises(ApiError) as excinfo:
        await rpc_site.backup()
    assert excinfo.value.reason is Reason.TOO_MANY_REQUESTS
    for pieces in open_backups:
        data = b"".join([piece async for piece in pieces])
        assert data
    assert summarize(io.BytesIO(await rpc_site.backup())).counts["configmaps"] == 30


async def test_cancelled_backup_frees_its_slot(rpc_site: Site) -> None:
    big = config_map("big", key="v" * 400_000)
    for n in range(30):
        big.metadata.name = f"big-{n}"
        await rpc_site.world.create("configmaps", big)
    for _ in range(CONCURRENT_MAX + 1):
        pieces = await start_backup(rpc_site)
        await pieces.aclose()
    assert summarize(io.BytesIO(await complete_backup(rpc_site))).counts["configmaps"] == 30


async def start_backup(rpc_site: Site) -> AsyncGenerator[bytes, None]:
    """Start a backup, retrying until the server has noticed that earlier ones were cancelled."""
    while True:
        pieces = rpc_site.pieces(rpc_site.client)
        try:
            await anext(pieces)
        except ApiError as error:
            assert error.reason is Reason.TOO_MANY_REQUESTS
            await asyncio.sleep(0.01)
        else:
            return pieces


async def complete_backup(rpc_site: Site) -> bytes:
    """Return a whole backup, retrying while too many backups are running."""
    while True:
        try:
            return await rpc_site.backup()
        except ApiError as error:
            assert error.reason is Reason.TOO_MANY_REQUESTS
            await asyncio.sleep(0.01)
