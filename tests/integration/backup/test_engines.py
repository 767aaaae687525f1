"""Test that a backup taken from etcd can be restored into the embedded storage engine.

A restore raises the revision by `GAP`, so that old watches expire. `registry_lab` opens the
restored data directory as a test cluster.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast.api.backup.reader import summarize
from holdfast.api.identity import ADMINS, Identity
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.control.access.ca import open_ca
from holdfast.control.cache import Cache
from holdfast.control.features.backups.cluster_service import BackupService
from holdfast.control.restore import restore
from holdfast.control.store.backup.restore import GAP
from holdfast.control.store.commands import ANY, Commit, Key, StoreRow, StoreWrite
from holdfast.control.store.engine import Engine, ExpiredError
from holdfast.control.store.etcd.engine import EtcdEngine
from holdfast.control.store.etcd.target import parse
from holdfast.control.store.replicated.loader import InitialState
from tests.support.etcd_servers import EtcdServers
from tests.support.registry import registry_lab

pytestmark = pytest.mark.integration

RESOURCES = ("~ips", "~maps")
"""Internal resources (prefix "~"), whose values need not be API objects."""


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[str]:
    """Start an etcd and yield its address."""
    servers = EtcdServers(tmp_path / "etcd")
    try:
        servers.start()
        yield f"etcd://{servers.hosts}"
    finally:
        servers.stop()


@asynccontextmanager
async def on_etcd(address: str) -> AsyncIterator[tuple[EtcdEngine, Cache]]:
    """Yield an engine on the etcd at `address`, with the cluster ID "theirs", and its cache."""
    engine = EtcdEngine(parse(address), new_cluster_id="theirs")
    cache = Cache(engine)
    await engine.start()
    try:
        yield engine, cache
    finally:
        await engine.stop()


async def backup(engine: Engine, cache: Cache, path: Path) -> bytes:
    async def authenticate(_context: object) -> Identity:
        raise AssertionError("the test calls the service directly, without authentication")

    admin = Identity("admin", (ADMINS,))
    ca = open_ca(path, time.time, random.SystemRandom())
    service = BackupService(engine, cache, ca, authenticate, time.time)
    pieces = service.backup(cluster_pb2.BackupRequest(), admin, asyncio.Event().wait)
    return b"".join([cluster_pb2.BackupReply.FromString(piece).data async for piece in pieces])


def write(resource: str, name: str, value: bytes | None = b"v") -> StoreWrite:
    return StoreWrite(Key(resource, "", name), value, ANY)


async def fill(engine: Engine) -> list[StoreRow]:
    """Create, update and delete objects, many per commit, and return the resulting rows."""
    await engine.commit(Commit(b"", [write("~maps", f"{n:04}") for n in range(500)]))
    pair = [write("~maps", "first"), write("~ips", "10.0.0.1")]
    await engine.commit(Commit(b"", pair, atomic=True))
    await engine.commit(Commit(b"", [write("~maps", f"{n:04}", b"w") for n in range(0, 500, 3)]))
    await engine.commit(Commit(b"", [write("~maps", f"{n:04}", None) for n in range(1, 500, 3)]))
    return [row for name in RESOURCES for row in engine.rows(name)]


async def test_etcd_backup_is_restored_into_the_embedded_engine(etcd: str, tmp_path: Path) -> None:
    file = tmp_path / "a.backup"
    async with on_etcd(etcd) as (engine, cache):
        rows, revision = await fill(engine), engine.revision
        data = await backup(engine, cache, tmp_path)
    file.write_bytes(data)
    with file.open("rb") as opened:
        summary = summarize(opened)
    assert summary.header.revision == revision
    assert summary.objects == len(rows)
    result = restore(file, tmp_path / "new", InitialState("test", 5, (5,)))
    assert (result.objects, result.old_id, result.revision) == (len(rows), "theirs", revision + GAP)
    async with registry_lab(tmp_path / "new/control", booted=False) as env:
        assert [row for name in RESOURCES for row in env.engine.rows(name)] == rows
        with pytest.raises(ExpiredError):
            await env.engine.history(revision, 10)
