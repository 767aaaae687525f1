"""What a standby records about a volume whose files it replaces."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTaskUpdate
from holdfast.control.features.backups.standby import decisions
from holdfast.control.features.backups.standby.decisions import DATA, INCOMING, OWNER, VolumeSource
from holdfast.control.features.backups.standby.volumes import StandbyVolumes
from holdfast.control.features.backups.term import BackupTerm
from tests.support.backup_objects import REPOSITORY, backup, write
from tests.support.world import World

CLAIM = BulkKey(claims.CLAIMS, "default", "data")


class FinishingAgents:
    """Nodes on which every task succeeds at once."""

    async def run(self, *_arguments: Any) -> VolumeTaskUpdate:
        return VolumeTaskUpdate(done=True)


async def create_claim(world: World, volume_annotations: dict[str, str]) -> None:
    node = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["a"]}]}
    modes, size = {"accessModes": ["ReadWriteOnce"]}, {"storage": "1Gi"}
    annotations = {claims.PROVISIONED_BY: claims.LOCAL, **volume_annotations}
    spec = {
        "capacity": size,
        "local": {"path": "/volumes/data"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [node]}},
    }
    metadata = {"name": "data", "annotations": annotations}
    await world.create(claims.VOLUMES, {"metadata": metadata, "spec": modes | spec})
    annotations = {OWNER: decisions.owner_mark("uid", CLAIM), DATA: "old 1"}
    metadata = {"name": "data", "namespace": "default", "annotations": annotations}
    spec = {"volumeName": "data", "resources": {"requests": size}}
    await world.create(claims.CLAIMS, {"metadata": metadata, "spec": modes | spec})


@pytest.mark.parametrize(
    ("annotations", "recorded"),
    [({}, ("new 2", None)), ({claims.HELD_BY_MOVE: "move"}, ("old 1", "new 2"))],
)
async def test_the_files_of_a_moving_volume_stay_uncertain(
    annotations: dict[str, str], recorded: tuple[str, str | None], tmp_path: Path
) -> None:
    world = await World().boot()
    metadata = {"name": "restic", "namespace": "default"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"password": "secret"}})
    await write(world, backups.REPOSITORIES, REPOSITORY)
    await create_claim(world, annotations)
    term = BackupTerm(
        1, world.cache, world.registry, None, FinishingAgents(), None, tmp_path, lambda: world.now
    )
    source, newest = VolumeSource("new", "2"), backup("new", spec={"repository": "main"})
    with pytest.raises(ApiError, match="being moved") if annotations else contextlib.nullcontext():
        await StandbyVolumes(term, "uid")._replace_files(CLAIM, source, newest)
    stored = world.cache.get(*CLAIM).message.metadata.annotations
    assert (stored[DATA], stored.get(INCOMING)) == recorded
