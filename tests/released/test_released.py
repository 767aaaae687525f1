"""Test that the current code reads the stores, backup and credentials that release 0.1.0 wrote.

The data is in an archive that record.py created.
"""

from __future__ import annotations

import json
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from secrets import randbelow

import pytest

from holdfast.api import kubeconfig, release
from holdfast.api.backup.reader import summarize
from holdfast.api.objects.storage.claims import CLASSES, LOCAL
from holdfast.api.tls import certificates, credentials
from holdfast.control import restore
from holdfast.control.cache import Cache
from holdfast.control.registry import IdGenerator, Intent, IntentVerb, Registry, bootstrap
from holdfast.control.registry.bootstrap import IDENTITY, STORAGE_CLASS
from holdfast.control.store import formats
from holdfast.control.store.disk import FileDisk
from holdfast.control.store.engine import FatalStoreError
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.control.store.replicated import queries, recovery
from holdfast.control.store.replicated.loader import InitialState, open_store
from tests.released.record import ARCHIVE

MEMBERS = ("c1", "c2", "c3")


@pytest.fixture
def data(tmp_path: Path) -> Path:
    with tarfile.open(ARCHIVE) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # 3.11.2 has none
        archive.extractall(tmp_path)
    return tmp_path


def recorded(data: Path) -> dict[str, str]:
    """Return the ConfigMaps as of the backup."""
    found: dict[str, str] = json.loads((data / "configmaps.json").read_text())
    return found


def config_maps(cache: Cache) -> dict[str, str]:
    return {one.key.name: one.message.data["text"] for one in cache.list("configmaps", "default")}


@asynccontextmanager
async def opened(path: Path) -> AsyncIterator[tuple[RaftEngine, Cache]]:
    """Open a single-member store, and yield it with a cache of its decoded objects."""
    engine = RaftEngine(path, randbelow)
    cache = Cache(engine, verify=True)
    await engine.start()
    try:
        yield engine, cache
    finally:
        await engine.stop()


@pytest.mark.parametrize("name", MEMBERS)
async def test_a_member_with_peers_refuses_its_old_store(data: Path, name: str) -> None:
    with pytest.raises(FatalStoreError, match="has data format 1, "):
        await RaftEngine(data / name, randbelow).start()


@pytest.mark.parametrize("name", MEMBERS)
async def test_each_member_has_all_objects(data: Path, name: str) -> None:
    await recovery.force_new_cluster(data / name, "new")
    async with opened(data / name) as (_, cache):
        assert recorded(data).items() <= config_maps(cache).items()
        (web,) = cache.list("deployments.apps", "default")
        assert web.message.status.readyReplicas == len(cache.list("pods", "default")) == 3
        assert cache.get("~nodeports", "", "30080").data == b"services default/web"


async def test_default_storage_class_is_created_only_once(data: Path) -> None:
    await recovery.force_new_cluster(data / "c1", "new")
    async with opened(data / "c1") as (engine, cache):
        registry = Registry(engine, cache, lambda: 1e9, IdGenerator(Random(1)))
        await bootstrap(registry)
        assert cache.get(CLASSES, "", STORAGE_CLASS).message.provisioner == LOCAL
        await registry.commit([Intent(IntentVerb.DELETE, CLASSES, "", STORAGE_CLASS)], IDENTITY)
        await bootstrap(registry)
        assert cache.get(CLASSES, "", STORAGE_CLASS) is None, "who deleted it meant to"


async def test_old_revisions_are_readable(data: Path) -> None:
    store = await open_store(FileDisk(data / "c1"), None, "")
    changes = await queries.read_history(store, store.state.position.floor, 1_000)
    again = [one for one in changes if one.key.name == "single-1" and one.previous]
    assert len(again) == 4
    await store.reader.close()
    await store.writer.close()


async def test_old_backup_is_restored(data: Path) -> None:
    file = data / "backup.hfb"
    with file.open("rb") as opening:
        assert summarize(opening).header.version == "0.1.0"
    restore.restore(file, data / "restored", InitialState("new", 7, (7,)))
    async with opened(data / "restored" / restore.CONTROL) as (engine, cache):
        assert config_maps(cache) == recorded(data)
        assert formats.current(engine.row) == release.FIRST


def test_old_credentials_are_readable(data: Path) -> None:
    node, admin = credentials.load(data / "node"), kubeconfig.load((data / "admin.kubeconfig",))
    assert node.ca_pem.strip() == admin.ca_pem.strip()
    assert node.certificate_pem
    assert certificates.from_pem(node.certificate_pem).identity.name == "system:node:old0-0"
    assert len(admin.addresses) == len(MEMBERS)
