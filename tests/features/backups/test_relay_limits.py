"""Test what a task can read and write through the relay."""

from __future__ import annotations

import hashlib
import shutil
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import orjson
import pytest

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restic import framing
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.rpc.v1.repository_relay_pb2 import (
    RelayOrder,
    RelayOutput,
    RepositoryReply,
    RepositoryRequest,
)
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess, VolumeTask
from holdfast.control.features.backups.relay import encoding, server
from holdfast.control.features.backups.relay.encoding import BlobHandle, PackEntry
from tests.features.backups.restic_files import create_repository
from tests.support.backup_objects import REPOSITORY, write
from tests.support.world import World

NOW = datetime(2030, 1, 1, tzinfo=UTC)
KEY = encoding.ResticKey(hashlib.sha512(b"task").digest())


def tree(*contents: bytes) -> bytes:
    return orjson.dumps({"nodes": [{"content": [encoding.file_name(data)]} for data in contents]})


def save(directory: str, data: bytes) -> RepositoryRequest:
    return RepositoryRequest(verb=RepositoryRequest.SAVE, directory=directory, data=data)


def load(directory: str, name: str) -> RepositoryRequest:
    return RepositoryRequest(verb=RepositoryRequest.LOAD, directory=directory, name=name)


def pack(*contents: bytes, labelled_as: bytes = b"") -> RepositoryRequest:
    blobs = {}
    for data in contents:
        handle = BlobHandle(data.startswith(b"{"), hashlib.sha256(labelled_as or data).digest())
        blobs[PackEntry(handle, "", 0, len(data) + 32, 0)] = KEY.encrypt(data)
    return save("data", encoding.encode_pack(KEY, blobs))


def snapshot(root: bytes, claim: str = "db") -> RepositoryRequest:
    document = {"tree": encoding.file_name(root), "hostname": claim}
    return save("snapshots", encoding.encode_document(KEY, document, 2))


class Relay:
    """A repository with two snapshots, whose data shares a pack."""

    def __init__(self, root: Path) -> None:
        self.root, self.access = root, RepositoryAccess(url=str(root), password="namespace")
        self.outputs: list[RelayOutput] = []
        create_repository(self.access)
        self.mine = self.fill(b"theirs", b"mine")

    def fill(self, *contents: bytes) -> str:
        trees = list(map(tree, contents))
        self.serve(self.backup(), [pack(*contents, *trees), *map(snapshot, trees)])
        return self.outputs[-2].saved.id

    def backup(self, parent: str = "") -> VolumeTask:
        volume = {"location": {"claim": "db"}, "parent": parent}
        return VolumeTask(backup={"repository": self.access, "volumes": [volume]})

    def restore(self) -> VolumeTask:
        return VolumeTask(restore={"repository": self.access, "snapshot": self.mine})

    def serve(self, task: VolumeTask, requests: Iterable[RepositoryRequest]) -> None:
        server.serve(
            RelayOrder(task=task, node_password="task"), requests, self.outputs.append, lambda: NOW
        )

    @property
    def reply(self) -> RepositoryReply:
        return RepositoryReply.FromString(self.outputs[-1].frame[framing.PREFIX_BYTES :])

    def read_everything(self, found: set[bytes]) -> Iterator[RepositoryRequest]:
        yield RepositoryRequest(verb=RepositoryRequest.LIST, directory="index")
        yield load("index", *self.reply.sizes)
        for entry in encoding.index_entries(encoding.decode_document(KEY, self.reply.data)):
            yield load("data", entry.pack)
            if not self.reply.not_found:
                found.add(KEY.decrypt(self.reply.data))

    def files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.root.rglob("*") if path.is_file()}


@pytest.fixture
def relay(tmp_path: Path) -> Relay:
    return Relay(tmp_path)


def test_a_task_reads_only_what_it_needs(relay: Relay) -> None:
    for task, expected in (
        (relay.restore(), {tree(b"mine"), b"mine"}),
        (relay.backup(relay.mine), {tree(b"mine")}),
        (relay.backup(), set()),
    ):
        found: set[bytes] = set()
        relay.serve(task, relay.read_everything(found))
        assert found == expected


def test_no_stored_file_is_served_by_its_name(relay: Relay) -> None:
    def requests() -> Iterator[RepositoryRequest]:
        for path in relay.files():
            yield load(path.relative_to(relay.root).parts[0], path.name)
            assert relay.reply.not_found

    relay.serve(relay.backup(relay.mine), requests())


@pytest.mark.parametrize(
    ("requests", "error"),
    [
        ([save("keys", b"key")], "may save only"),
        ([save("config", b"config")], "may save only"),
        ([save("data", b"not a pack")], "verification failed"),
        ([pack(b"other", labelled_as=b"theirs")], "does not match its hash"),
        ([pack(b'{"nodes": [1]}')], "invalid transfer"),
        ([snapshot(tree(b"theirs"))], "has not sent"),
        ([pack(tree(b"theirs")), snapshot(tree(b"theirs"))], "has not sent"),
        ([snapshot(tree(b"mine"), claim="other")], "the task's claims"),
        ([save("index", b"wrong"), RepositoryRequest()], "does not allow"),
    ],
)
def test_bad_input_changes_nothing(relay: Relay, requests: Any, error: str) -> None:
    before = relay.files()
    with pytest.raises(ResticError, match=error):
        relay.serve(relay.backup(relay.mine), requests)
    assert relay.files() == before


def test_a_restore_cannot_write(relay: Relay) -> None:
    with pytest.raises(ResticError, match="does not allow"):
        relay.serve(relay.restore(), [pack(b"new")])


def test_a_restore_finds_data_that_has_moved(relay: Relay) -> None:
    def requests() -> Iterator[RepositoryRequest]:
        for name in ("data", "index"):
            shutil.rmtree(relay.root / name)
        relay.fill(b"mine")
        yield from relay.read_everything(found)

    found: set[bytes] = set()
    relay.serve(relay.restore(), requests())
    assert b"mine" in found


def test_a_backup_that_has_lost_its_lock_saves_no_snapshot(relay: Relay) -> None:
    def requests() -> Iterator[RepositoryRequest]:
        shutil.rmtree(relay.root / "locks")
        yield snapshot(tree(b"mine"))

    with pytest.raises(ResticError, match="unlocked"):
        relay.serve(relay.backup(relay.mine), requests())


async def test_direct_access_is_accepted() -> None:
    world = await World().boot()
    access = {"nodes": ["b"], "until": "2999-01-01T00:00:00Z"}
    await write(world, backups.REPOSITORIES, REPOSITORY | {"directAccess": access})
    assert world.get(backups.REPOSITORIES, "main").spec.directAccess.nodes == ["b"]
