"""Test what a node reports after the cluster or its own disk has gone back in time."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.client import Event, EventType
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims, directories, forgotten
from holdfast.node.uplink.volume_auditor import RECORD_EVERY_S, VolumeAuditor
from holdfast.node.volumemanager import ledger, pvc
from tests.node.volumemanager.claims import local
from tests.support.rpc_server import Site, site

NAME = "pvc-u"
START = 1_800_000_000


class AuditedNode:
    """The node n1, on whose disk a pod uses the volume of the claim shop/data."""

    def __init__(self, server: Site, data: Path) -> None:
        self.admin, self.client = server.client, server.connect("node:n1")
        self.data, self.now = data, START
        self.ledger = pvc.volumes_dir(data) / ledger.FILE
        self.link = data / "pods/u/volumes" / pvc.LINKS / "data"
        (pvc.volumes_dir(data) / NAME).mkdir(parents=True)
        pvc.link_to(self.link, pvc.volumes_dir(data) / NAME)
        self.restart()

    def restart(self) -> None:
        self.auditor = VolumeAuditor("n1", self.data, lambda: self.now, lambda: None)

    async def audit(self, times: int = 1) -> None:
        for _ in range(times):
            self.now += RECORD_EVERY_S
            self.auditor.observe_node(await self.admin.get("nodes", "n1"))
            await self.auditor.audit(self.client)

    async def volume(self) -> core.PersistentVolume:
        return await self.admin.get(claims.VOLUMES, NAME)

    async def annotate(self, patch: str) -> None:
        await self.admin.patch(claims.VOLUMES, NAME, "", "merge", patch.encode())

    async def remove_object(self, *, on_request: bool) -> None:
        volume = await self.volume()
        await self.annotate('{"metadata": {"finalizers": null}}')
        await self.admin.delete(claims.VOLUMES, NAME)
        if on_request:
            volume.metadata.deletionTimestamp.seconds = self.now
            volume.spec.persistentVolumeReclaimPolicy = "Retain"
        self.auditor.observe_volumes([Event(EventType.DELETED, 1, volume)])

    async def forgotten(self) -> list[forgotten.RememberedVolume]:
        return forgotten.on_node(await self.admin.get("nodes", "n1"), ())


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[AuditedNode]:
    async with site(tmp_path) as server:
        volume = local(NAME)
        volume.spec.claimRef.namespace, volume.spec.claimRef.name = "shop", "data"
        await server.client.create(claims.VOLUMES, volume)
        await server.client.create("nodes", core.Node(metadata={"name": "n1"}))
        audited = AuditedNode(server, tmp_path / "node")
        async with audited.client:
            await audited.audit(2)
            yield audited


async def test_a_restored_disk_is_reported_until_that_is_acknowledged(node: AuditedNode) -> None:
    snapshot, taken_at = node.ledger.read_bytes(), node.now
    await node.audit(3)
    last_used_at = node.now
    node.ledger.write_bytes(snapshot)
    node.restart()
    await node.audit(3)
    assert directories.lost_period(await node.volume()) == (taken_at, last_used_at)
    await node.annotate(f'{{"metadata": {{"annotations": {{"{directories.REWOUND}": null}}}}}}')
    node.restart()
    await node.audit(2)
    assert directories.lost_period(await node.volume()) is None
    assert not any((pvc.volumes_dir(node.data) / NAME).iterdir())


async def test_the_cluster_never_learns_a_time_that_the_disk_lacks(node: AuditedNode) -> None:
    recorded = directories.used_at(await node.volume())
    obstacle = node.ledger.with_name(f".{ledger.FILE}.new")
    obstacle.mkdir()
    with pytest.raises(OSError, match="ledger"):
        await node.audit()
    assert directories.used_at(await node.volume()) == recorded
    obstacle.rmdir()
    node.restart()
    await node.audit(2)
    assert directories.lost_period(await node.volume()) is None


@pytest.mark.parametrize("accident", ["damaged ledger", "clock set back", "moved and back"])
async def test_other_accidents_are_not_taken_for_a_restored_disk(
    node: AuditedNode, accident: str
) -> None:
    if accident == "damaged ledger":
        node.ledger.write_text("[[")
        node.restart()
    elif accident == "clock set back":
        node.now -= 3600
    else:
        node.auditor.observe_volumes([Event(EventType.DELETED, 1, await node.volume())])
        later = node.now + 3600
        await node.annotate(
            f'{{"metadata": {{"annotations": {{"{directories.USED_AT}": "{later}"}}}}}}'
        )
    await node.audit(3)
    assert directories.lost_period(await node.volume()) is None


async def test_an_unused_volume_causes_no_writes(node: AuditedNode) -> None:
    node.link.unlink()
    before = await node.volume(), node.ledger.stat().st_ino
    await node.audit(2)
    assert (await node.volume(), node.ledger.stat().st_ino) == before


async def test_a_forgotten_volume_is_listed_once_no_pod_uses_it(node: AuditedNode) -> None:
    used_at = node.now
    await node.remove_object(on_request=False)
    await node.audit(2)
    assert not await node.forgotten()
    node.link.unlink()
    node.restart()
    await node.audit(2)
    assert await node.forgotten() == [(NAME, "shop", "data", "1Gi", "", used_at)]
    await node.admin.create(claims.VOLUMES, local(NAME))
    await node.audit()
    assert not await node.forgotten()


async def test_data_that_was_retained_on_request_is_not_forgotten(node: AuditedNode) -> None:
    node.link.unlink()
    await node.remove_object(on_request=True)
    await node.audit()
    node.restart()
    await node.audit(2)
    assert not await node.forgotten()


@pytest.mark.parametrize(
    "annotations",
    [{directories.USED_AT: "soon"}, {directories.REWOUND: "text"}, {forgotten.ADOPT_FOR: "a/b"}],
)
async def test_a_node_may_write_nothing_else(
    node: AuditedNode, annotations: dict[str, str]
) -> None:
    volume = await node.volume()
    volume.metadata.annotations.update(annotations)
    with pytest.raises(ApiError) as caught:
        await node.client.update(claims.VOLUMES, volume)
    assert caught.value.reason is Reason.FORBIDDEN
