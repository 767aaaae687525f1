"""Test that the stores, backups and credentials of every release and data format open whole."""

from __future__ import annotations

import base64
import json
import sqlite3
from contextlib import closing
from pathlib import Path
from random import Random
from secrets import randbelow
from typing import Any

import pytest

from holdfast.api import codec, kinds, kubeconfig, release
from holdfast.api.backup.reader import BackupReader
from holdfast.api.client import Client
from holdfast.api.features.network import cluster_network
from holdfast.api.objects.storage.claims import CLASSES, LOCAL
from holdfast.api.tls import certificates, credentials
from holdfast.control import restore
from holdfast.control.cache import Cache
from holdfast.control.main import ControlNode
from holdfast.control.registry import IdGenerator, Intent, IntentVerb, Registry, bootstrap
from holdfast.control.registry.bootstrap import IDENTITY, STORAGE_CLASS
from holdfast.control.store import directory, formats
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.store.encryption.cipher import key_number
from holdfast.control.store.engine import FatalStoreError
from holdfast.control.store.raft_engine import RaftEngine, RaftEngineOptions
from holdfast.control.store.replicated import members, recovery
from holdfast.control.store.replicated.loader import InitialState
from tests.control.store.replicated.group import TUNING, MemoryNetwork, MemoryTransport, leads
from tests.features.rotation.clusters import admin, new_config, running
from tests.released import commits, samples
from tests.released.samples import FORMATS, MEMBERS
from tests.support.async_waiting import until

OLD = [commit for commit, number in FORMATS.items() if number < release.OLDEST_FORMAT]
PASSWORD = Key("secrets", "default", "password")
API_ENDPOINTS = Key("endpointslices.discovery.k8s.io", "default", "kubernetes")
"""The leader deletes it, because these control nodes have no REST port."""
SHORT_LIVED = ("events", "leases.coordination.k8s.io")


@pytest.fixture
def sample(commit: str, tmp_path: Path) -> Path:
    samples.unpack(commit, tmp_path)
    return tmp_path


def acknowledged(sample: Path, moment: str) -> dict[str, str]:
    texts: dict[str, str] = json.loads((sample / "configmaps.json").read_text())[moment]
    return texts


def config_maps(cache: Cache) -> dict[str, str]:
    entries = cache.list("configmaps", "default")
    return {entry.key.name: entry.message.data.get("text", "") for entry in entries}


def contains(whole: Any, part: Any) -> bool:
    """Return whether a JSON value has all of another. Later releases add defaults."""
    if isinstance(part, dict):
        return all(key in whole and contains(whole[key], value) for key, value in part.items())
    if isinstance(part, list):
        return len(whole) == len(part) and all(map(contains, whole, part))
    return bool(whole == part)


async def check_cluster(node: ControlNode, sample: Path, commit: str, moment: str) -> None:
    """Check that a control node serves all objects of a sample, in a supported format."""
    assert formats.current(node.engine.row) == max(FORMATS[commit], release.OLDEST_FORMAT)
    assert acknowledged(sample, moment).items() <= config_maps(node.cache).items()
    with (sample / "backup.hfb").open("rb") as file:
        reader = BackupReader(file)
        reader.header()
        saved = [
            Key(frame.resource, row.namespace, row.name)
            for frame in reader.frames()
            for row in frame.objects
            if frame.resource[0] != "~" and frame.resource not in SHORT_LIVED
        ]
    assert {key for key in saved if node.cache.get(*key) is None} <= {API_ENDPOINTS}
    assert node.cache.get("~nodeports", "", "30080").data == b"services default/web"
    assert node.cache.get(*cluster_network.KEY)

    async with Client.connect(admin(node.config)) as client:
        for shown in json.loads((sample / "objects.json").read_text())["items"]:
            resource = kinds.by_word(shown["kind"].lower()).resource
            served = codec.to_json(await client.get(resource, shown["metadata"]["name"], "default"))
            assert served["metadata"]["uid"] == shown["metadata"]["uid"]
            assert contains(served.get("spec"), shown.get("spec"))
        secret = codec.to_json(await client.get("secrets", "password", "default"))
        assert base64.b64decode(secret["data"]["value"]) == b"correct horse"
    await until(lambda: key_number(node.engine.inner.row(PASSWORD).value))


def test_every_release_and_format_has_a_sample() -> None:
    assert set(commits.RELEASES) <= set(FORMATS)
    assert set(range(release.FIRST, release.OLDEST_FORMAT + 1)) <= set(FORMATS.values())


@pytest.mark.parametrize("commit", FORMATS)
async def test_a_sole_member_opens_its_store(sample: Path, commit: str) -> None:
    config = new_config(sample)
    (sample / "sole").rename(config.data_dir)
    with closing(sqlite3.connect(config.data_dir / directory.FILE)) as connection:
        query = "SELECT count(*) FROM log WHERE position > (SELECT applied FROM meta)"
        assert connection.execute(query).fetchone() > (0,), "the sample has unapplied entries"
    async with running(config) as node:
        await check_cluster(node, sample, commit, "sole")
        changes = await node.engine.history(node.engine.status().floor, 10_000)
        again = [one for one in changes if one.key.name == "single-1" and one.previous]
        assert len(again) == 4
        before = await node.engine.page("configmaps", "default", again[0].revision - 1, None, 100)
        assert next(one.value for one in before if one.key.name == "single-1") == again[0].previous


@pytest.mark.parametrize("commit", FORMATS)
async def test_a_backup_is_restored(sample: Path, commit: str) -> None:
    restore.restore(sample / "backup.hfb", sample, InitialState("new", 7, (7,)))
    async with running(new_config(sample)) as node:
        await check_cluster(node, sample, commit, "backup")
        assert "single-2" not in config_maps(node.cache)


@pytest.mark.parametrize("commit", OLD)
async def test_a_member_with_peers_refuses_an_old_store_and_leaves_it_unchanged(
    sample: Path, commit: str
) -> None:
    for name in MEMBERS:
        before = (sample / name / directory.FILE).read_bytes()
        step = f"has data format {FORMATS[commit]}, .*0.5.0.*`holdfast upgrade finish`$"
        with pytest.raises(FatalStoreError, match=step):
            await RaftEngine(sample / name, randbelow).start()
        assert (sample / name / directory.FILE).read_bytes() == before


@pytest.mark.parametrize("commit", FORMATS)
async def test_each_member_can_be_recovered_alone(sample: Path) -> None:
    for name in MEMBERS:
        await recovery.force_new_cluster(sample / name, "new")
        engine = RaftEngine(sample / name, randbelow)
        await engine.start()
        names = {row.key.name for row in engine.rows("configmaps")}
        await engine.stop()
        assert names >= set(acknowledged(sample, "members"))


@pytest.mark.parametrize("commit", [commit for commit in FORMATS if commit not in OLD])
async def test_members_of_a_supported_format_form_a_quorum(
    sample: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(members, "HAND_OVER_S", 0.05)
    wires, options = MemoryNetwork(), RaftEngineOptions(tuning=TUNING)
    engines = [
        RaftEngine(sample / name, randbelow, options=options, transport=MemoryTransport(wires))
        for name in MEMBERS
    ]
    try:
        for engine in engines:
            await engine.start()
        first: Any = await until(lambda: next(filter(leads, engines), None))
        assert sorted(one.member.name for one in first.members()) == [*MEMBERS]
        await first.commit(Commit(b"", (StoreWrite(Key("pods", "default", "new"), b"x", ANY),)))
        await until(lambda: len({engine.revision for engine in engines}) == 1)
    finally:
        for engine in engines:
            await engine.stop()


@pytest.mark.parametrize("commit", commits.RELEASES[:1])
async def test_default_storage_class_is_created_only_once(sample: Path) -> None:
    engine = RaftEngine(sample / "sole", randbelow)
    cache = Cache(engine, verify=True)
    await engine.start()
    try:
        registry = Registry(engine, cache, lambda: 1e9, IdGenerator(Random(1)))
        await bootstrap(registry)
        assert cache.get(CLASSES, "", STORAGE_CLASS).message.provisioner == LOCAL
        await registry.commit([Intent(IntentVerb.DELETE, CLASSES, "", STORAGE_CLASS)], IDENTITY)
        await bootstrap(registry)
        assert cache.get(CLASSES, "", STORAGE_CLASS) is None, "who deleted it meant to"
    finally:
        await engine.stop()


@pytest.mark.parametrize("commit", FORMATS)
def test_credentials_are_readable(sample: Path) -> None:
    node, user = credentials.load(sample / "node"), kubeconfig.load((sample / "admin.kubeconfig",))
    assert node.ca_pem.strip() == user.ca_pem.strip()
    assert node.certificate_pem
    assert certificates.from_pem(node.certificate_pem).identity.name == "system:node:old0-0"
    assert len(user.addresses) >= len(MEMBERS)
