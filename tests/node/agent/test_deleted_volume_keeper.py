"""Test how a node keeps, lists and erases its deleted volumes."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims, deleted, forgotten
from holdfast.api.objects.storage.deleted import DeletionRecord
from holdfast.node.agent import deleted_volumes
from holdfast.node.agent.deleted_volumes import DeletedVolumeKeeper, KeeperInputs, VolumeDisk
from holdfast.node.agent.settings import AgentSettings
from holdfast.node.eviction import thresholds
from holdfast.node.uplink.volume_auditor import SETTLE_S, VolumeAuditor
from holdfast.node.volumemanager import deletion_records, pvc
from tests.support.rpc_server import Site, site


def volume_of(name: str) -> core.PersistentVolume:
    record = DeletionRecord(name, 0, "shop", "u", "data", "1Gi", "standard", "", "")
    return deleted.build_volume(record, name, "n1")


class KeptNode:
    """The node n1, whose disk is short while it has more than `room` volumes."""

    def __init__(self, server: Site, data: Path) -> None:
        self.admin, self.client = server.client, server.connect("node:n1")
        self.data, self.now, self.room, self.is_connected = data, 1_800_000_000, 100, True
        self.events: list[str] = []
        inputs = KeeperInputs(
            self._client,
            lambda: self.now,
            self._is_short,
            lambda _: contextlib.nullcontext(),
            lambda _, message: self.events.append(message),
        )
        self.keeper = DeletedVolumeKeeper("n1", data, inputs)

    def _client(self) -> Client:
        if not self.is_connected:
            raise ApiError(Reason.UNAVAILABLE, "no connection")
        return self.client

    async def _is_short(self) -> bool:
        return len(self.directories()) > self.room

    def directories(self) -> list[str]:
        return sorted(path.name for path in pvc.volumes_dir(self.data).glob("*pvc-*"))

    async def delete(self, *names: str) -> None:
        for name in names:
            (pvc.volumes_dir(self.data) / name).mkdir(parents=True)
            (pvc.volumes_dir(self.data) / name / "orders").write_text("42")
            self.now += 1
            await self.keeper.remove(volume_of(name))

    async def listed(self) -> list[str]:
        node = await self.admin.get("nodes", "n1")
        return [record.name for record in deleted.listed_in(node.metadata, is_node=True)]

    async def audit(self) -> None:
        auditor = VolumeAuditor("n1", self.data, lambda: self.now, lambda: None)
        for _ in range(2):
            self.now += SETTLE_S
            await auditor.audit(self.client)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[KeptNode]:
    async with site(tmp_path) as server:
        await server.client.create("nodes", core.Node(metadata={"name": "n1"}))
        kept = KeptNode(server, tmp_path / "node")
        yield kept
        await kept.client.close()


async def test_a_deleted_volume_is_listed_for_a_week_and_is_not_forgotten(node):
    await node.delete("pvc-a")
    assert await node.listed() == node.directories() == ["pvc-a"]
    assert deletion_records.used_bytes(node.data) > 0
    expires_at = node.now + deleted.KEEP_S
    await node.audit()
    assert not forgotten.on_node(await node.admin.get("nodes", "n1"), ())
    for node.now, left in ((expires_at - 1, ["pvc-a"]), (expires_at, [])):
        await node.keeper.sync()
        assert await node.listed() == node.directories() == left
    assert not node.events


async def test_a_discarded_volume_is_erased_at_once(node):
    await node.delete("pvc-a")
    deleted.discard(volume := volume_of("pvc-a"))
    await node.keeper.remove(volume)
    assert await node.listed() == node.directories() == []


async def test_the_oldest_give_way_to_a_full_disk_without_the_control_plane(node):
    await node.delete("pvc-c", "pvc-a", "pvc-b")
    (pvc.volumes_dir(node.data) / "pvc-live").mkdir()
    node.is_connected = False
    for node.room, left in ((2, ["pvc-b", "pvc-live"]), (0, ["pvc-live"])):
        await node.keeper.make_room()
        assert node.directories() == left
    assert node.events[0] == (
        "the deleted volume pvc-c of the claim shop/data was erased early, because the disk was "
        "nearly full"
    )


async def test_a_volume_that_was_taken_back_while_its_node_was_away_does_not_expire(node):
    await node.delete("pvc-a")
    await node.admin.create(claims.VOLUMES, volume_of("pvc-a"))
    node.now, node.is_connected = node.now + deleted.KEEP_S, False
    with pytest.raises(ApiError):
        await node.keeper.sync()
    node.is_connected = True
    await node.keeper.sync()
    await node.audit()
    assert not await node.keeper.erase_oldest()
    await node.keeper.sync()
    assert (node.directories(), await node.listed()) == (["pvc-a"], [])


async def test_an_interrupted_erasure_is_finished(node):
    await node.delete("pvc-a")
    volumes = pvc.volumes_dir(node.data)
    (volumes / "pvc-a").rename(volumes / ".erasing-pvc-a")
    await node.keeper.sync()
    assert await node.listed() == node.directories() == []


@pytest.mark.parametrize(
    ("hard", "disk", "is_due"),
    [
        (thresholds.HARD, VolumeDisk(1000, 170, 1, has_images=True), False),
        (thresholds.HARD, VolumeDisk(1000, 169, 1, has_images=True), True),
        (thresholds.HARD, VolumeDisk(1000, 120, 1, has_images=False), False),
        (thresholds.HARD, VolumeDisk(1000, 119, 1, has_images=False), True),
        ("nodefs.available<10", VolumeDisk(1000, 140, 50, has_images=True), True),
        ("nodefs.available<10", VolumeDisk(1000, 140, 5, has_images=True), False),
        ("nodefs.available<10", VolumeDisk(1000, 29, 5, has_images=True), True),
    ],
)
def test_they_give_way_before_an_eviction_and_if_that_saves_the_images(hard, disk, is_due):
    settings = AgentSettings(eviction=thresholds.EvictionSettings(thresholds.parse(hard)))
    assert deleted_volumes.must_give_way(settings, disk) == is_due


@pytest.mark.parametrize(
    ("disk", "volume_bytes", "is_kept"),
    [
        (VolumeDisk(1000, 170, 0, has_images=True), None, True),
        (VolumeDisk(1000, 20, 0, has_images=True), 1, False),
        (VolumeDisk(1000, 20, 150, has_images=True), 500, True),
        (VolumeDisk(1000, 140, 0, has_images=True), 5, True),
        (VolumeDisk(1000, 140, 0, has_images=True), 50, False),
        (VolumeDisk(1000, 140, 0, has_images=True), None, False),
    ],
)
def test_the_node_foresees_whether_it_would_keep_one_more(disk, volume_bytes, is_kept):
    hard = thresholds.parse("nodefs.available<10")
    settings = AgentSettings(eviction=thresholds.EvictionSettings(hard))
    assert deleted_volumes.would_keep(settings, disk, volume_bytes) == is_kept
